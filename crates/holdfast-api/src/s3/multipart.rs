//! The handlers of multipart uploads.

use std::ops::Range;

use holdfast_core::types::ids::UploadId;
use holdfast_core::wire::request::UploadPart;
use holdfast_node::clock::{shown_date_ms, unix_ms};
use holdfast_objects::access::{OpenObject, WantedAction};
use holdfast_objects::attributes::StoredHeaders;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::configuration::quota::announced_size;
use holdfast_s3::error::{ErrorCode, S3Result};
use holdfast_s3::model::checksum::Checksum;
use holdfast_s3::model::checksum::UploadChecksum;
use holdfast_s3::model::multipart::{UploadCompletion, UploadName};
use holdfast_s3::operation::objects::CopyFrom;
use holdfast_s3::response::writes::{self, WriteResult};
use holdfast_s3::response::{S3Response, empty};
use http::StatusCode;

use super::body::DecodedBody;
use super::dispatch::Call;
use super::object_details::{add_abort_headers, with_source_version, with_uploaded_version};

impl Call {
    pub(super) async fn create_upload(
        &self,
        mut headers: StoredHeaders,
        checksum: Option<UploadChecksum>,
    ) -> S3Result<S3Response> {
        let wanted = WantedAction {
            creates_object: false,
            ..self.wanted()
        };
        let opened = self.open(wanted).await?;
        let object = self.object(&opened);
        self.add_attributes(object, wanted, &mut headers).await?;
        if let Some(size) = announced_size(&self.request.head.headers)? {
            object.check_room_for(size).await?;
        }
        let upload = object
            .create_upload(self.caller.initiator().to_owned(), headers, checksum)
            .await?;
        let response = add_abort_headers(object, unix_ms(), writes::upload_created(&self.request, upload)).await;
        Ok(self.add_upload_headers(object, upload.id, response).await)
    }

    pub(super) async fn upload_part(
        &self,
        upload: UploadName,
        number: u16,
        body: &mut DecodedBody,
    ) -> S3Result<S3Response> {
        let opened = self.open_upload(upload, self.wanted_for_part()).await?;
        let object = self.object(&opened);
        let part = object.put_part(upload, number, body.incoming()).await?;
        Ok(self
            .add_upload_headers(object, upload.id, part_result(&part).put_part())
            .await)
    }

    pub(super) async fn copy_part(
        &self,
        upload: UploadName,
        number: u16,
        source: CopyFrom,
        range: Option<Range<u64>>,
    ) -> S3Result<S3Response> {
        let opened = self.open_upload(upload, self.wanted_for_part()).await?;
        let object = self.object(&opened);
        let (part, source_version) = object.copy_part(upload, number, &self.caller, &source, range).await?;
        let response = with_source_version(source_version, part_result(&part).copied_part());
        Ok(self.add_upload_headers(object, upload.id, response).await)
    }

    pub(super) async fn complete_upload(
        &self,
        upload: UploadName,
        completion: UploadCompletion,
    ) -> S3Result<S3Response> {
        let wanted = WantedAction {
            continues_upload: true,
            ..self.wanted()
        };
        let opened = self.open_upload(upload, wanted).await?;
        let object = self.object(&opened);
        let whole = object.complete_upload(UploadId(upload.id), &completion).await?;
        let url = self.request.object_url(&self.app.endpoint);
        let response = writes::upload_completed(&self.request, &url, &whole.etag, whole.checksum.as_ref());
        let response = with_uploaded_version(whole.version, response);
        Ok(self.add_completion_headers(object, upload.id, response).await)
    }

    pub(super) async fn abort_upload(&self, upload: UploadName, initiated_s: Option<u64>) -> S3Result<S3Response> {
        let opened = self.open_upload(upload, self.wanted()).await?;
        abort(self.object(&opened), UploadId(upload.id), initiated_s).await?;
        Ok(empty(StatusCode::NO_CONTENT))
    }

    /// Authorizes a request about an existing upload, and checks that the caller may use that upload.
    pub(super) async fn open_upload<'a>(
        &'a self,
        upload: UploadName,
        wanted: WantedAction<'a>,
    ) -> S3Result<OpenObject<'a>> {
        let id = UploadId(upload.id);
        let wanted = WantedAction {
            upload: Some(id),
            ..wanted
        };
        let opened = self.open(wanted).await?;
        self.object(&opened)
            .require_own_upload(&self.caller, wanted, id)
            .await?;
        self.object(&opened).require_encryption_of_upload(id).await?;
        Ok(opened)
    }

    fn wanted_for_part(&self) -> WantedAction<'_> {
        WantedAction {
            continues_upload: true,
            creates_object: false,
            ..self.wanted()
        }
    }
}

/// Aborts an upload. As in AWS, a conditional abort of a missing upload succeeds.
async fn abort(object: ObjectRef<'_>, id: UploadId, initiated_s: Option<u64>) -> S3Result<()> {
    let Some(initiated_s) = initiated_s else {
        return Ok(object.abort_upload(id).await?);
    };
    let result: S3Result<()> = object.abort_upload_begun_at(id, initiated_s).await.map_err(Into::into);
    match result {
        Err(error) if error.code == ErrorCode::NoSuchUpload => Ok(()),
        result => result,
    }
}

pub(super) fn part_result(part: &UploadPart) -> WriteResult<'_> {
    WriteResult {
        etag: &part.etag,
        size: part.size,
        modified_ms: shown_date_ms(part.modified_ms),
        checksum: Checksum::stored(&part.checksums),
    }
}
