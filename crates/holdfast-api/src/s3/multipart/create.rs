//! CreateMultipartUpload.

use s3s::dto::{ChecksumAlgorithm, ChecksumType, CreateMultipartUploadInput, CreateMultipartUploadOutput};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::super::{S3Handlers, errors, principal, unsupported_headers};
use super::{ALGORITHM_HEADER, ChecksumChoice, S3UploadId, TYPE_HEADER};
use crate::object_headers;
use crate::s3::adapter::NewUpload;

pub(in crate::s3) async fn create(
    s3: &S3Handlers,
    request: S3Request<CreateMultipartUploadInput>,
) -> S3Result<S3Response<CreateMultipartUploadOutput>> {
    unsupported_headers::refuse_on_write(&request.headers)?;
    unsupported_headers::refuse_conditions(&request.headers)?;
    let input = request.input;
    if input.key.is_empty() {
        return Err(s3_error!(InvalidArgument, "An object key must not be empty."));
    }
    let chosen = ChecksumChoice::new(
        input.checksum_algorithm.as_ref().map(ChecksumAlgorithm::as_str),
        input.checksum_type.as_ref().map(ChecksumType::as_str),
    )?;
    let kept = object_headers::from_request(&request.headers);
    let mut headers = kept.map_err(|refusal| errors::invalid_headers(&refusal))?;
    if let Some(chosen) = chosen {
        object_headers::set(&mut headers, ALGORITHM_HEADER, chosen.algorithm.name().to_owned());
        object_headers::set(&mut headers, TYPE_HEADER, chosen.whole.name().to_owned());
    }
    let bucket = s3.bucket(&input.bucket).await?;
    let new = NewUpload {
        headers,
        initiator: principal(request.credentials.as_ref()).to_owned(),
    };
    let id = s3
        .objects
        .create_upload(&bucket, &input.key, new)
        .await
        .map_err(|error| errors::write_error(&error))?;
    Ok(S3Response::new(CreateMultipartUploadOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(S3UploadId { id, chosen }.to_text()),
        checksum_algorithm: chosen.map(|chosen| ChecksumAlgorithm::from_static(chosen.algorithm.name())),
        checksum_type: chosen.map(|chosen| ChecksumType::from_static(chosen.whole.name())),
        ..CreateMultipartUploadOutput::default()
    }))
}
