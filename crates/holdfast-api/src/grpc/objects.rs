//! The gRPC service `Objects`. Methods longer than a few lines have a file of their own.

use std::sync::Arc;

use futures_core::stream::BoxStream;
use holdfast_core::wire::request::WantedBodies;
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::operations::ObjectRef;
use holdfast_proto::v1;
use holdfast_proto::v1::objects_server::Objects;
use holdfast_s3::model::write_conditions::WriteConditions;
use tonic::{Request, Response, Status, Streaming};

use super::target::caller_at_target;
use super::{caller_of, copies, get, list, messages, put};
use crate::problem::{ApiResult, Problem};
use crate::validation::object::{context_of, validate_key, version_of};

pub(super) struct Service(pub(super) Arc<Backend>);

#[tonic::async_trait]
impl Objects for Service {
    type GetStream = BoxStream<'static, Result<v1::GetObjectResponse, Status>>;
    type ListStream = BoxStream<'static, Result<v1::ListObjectsResponse, Status>>;

    async fn put(
        &self,
        request: Request<Streaming<v1::PutObjectRequest>>,
    ) -> Result<Response<v1::WriteOutcome>, Status> {
        let caller = caller_of(&request)?;
        let limit = request.extensions().get().cloned().unwrap_or_default();
        let info = request.extensions().get().cloned().unwrap_or_default();
        let outcome = put::put(&self.0, &caller, request.into_inner(), limit, &info).await?;
        Ok(Response::new(outcome))
    }

    async fn get(&self, request: Request<v1::GetObjectRequest>) -> Result<Response<Self::GetStream>, Status> {
        let caller = caller_at_target(&request)?;
        Ok(Response::new(get::get(&self.0, &caller, request.into_inner()).await?))
    }

    async fn stat(&self, request: Request<v1::StatObjectRequest>) -> Result<Response<v1::Found>, Status> {
        let caller = caller_at_target(&request)?;
        Ok(Response::new(stat(&self.0, &caller, request.into_inner()).await?))
    }

    async fn delete(&self, request: Request<v1::DeleteObjectRequest>) -> Result<Response<v1::WriteOutcome>, Status> {
        let caller = caller_at_target(&request)?;
        Ok(Response::new(delete(&self.0, &caller, request.into_inner()).await?))
    }

    async fn list(&self, request: Request<v1::ListObjectsRequest>) -> Result<Response<Self::ListStream>, Status> {
        let caller = caller_at_target(&request)?;
        let pages = list::list(Arc::clone(&self.0), &caller, request.into_inner()).await?;
        Ok(Response::new(pages))
    }
}

async fn stat(backend: &Backend, caller: &Caller, request: v1::StatObjectRequest) -> ApiResult<v1::Found> {
    validate_key(&request.key)?;
    let version = version_of(request.version_id.as_deref())?;
    let wanted = WantedAction::get(&request.key).at(version.as_ref());
    let opened = access::open_object(backend, caller, &request.bucket, wanted).await?;
    let object = ObjectRef::of(&opened);
    let got = object.record(copies(request.r)?, WantedBodies::None).await?;
    Ok(messages::found(object, &got))
}

async fn delete(backend: &Backend, caller: &Caller, request: v1::DeleteObjectRequest) -> ApiResult<v1::WriteOutcome> {
    validate_key(&request.key)?;
    let modified_s = request
        .if_match_modified
        .map(|time| u64::try_from(time.seconds))
        .transpose();
    let too_early = |_| Problem::bad_request("if_match_modified is before 1970", "send the object's `modified`");
    let conditions = WriteConditions {
        size: request.if_match_size,
        modified_s: modified_s.map_err(too_early)?,
        ..WriteConditions::on_etags(request.if_match.as_deref(), None)?
    };
    let version = version_of(request.version_id.as_deref())?;
    let wanted = WantedAction::delete(&request.key)
        .at(version.as_ref())
        .with_conditions(&conditions);
    let bucket = access::open_bucket(backend, caller, &request.bucket, wanted).await?;
    let object = ObjectRef::new(backend, &bucket, &request.key)
        .named(version.as_ref())
        .with_caller(caller);
    // REST derives the same request id, so a retry may use either API.
    let id = request.request_id.as_deref().map(str::as_bytes);
    let options = WriteOptions {
        context: context_of(object, request.context.as_deref()).await?,
        w: copies(request.w)?,
        wait_all: request.wait_all,
        asks_bypass: request.bypass_governance,
        condition: object.condition(conditions),
        ..object.write_options(caller.principal(), "delete", id)
    };
    Ok(messages::outcome(object, &object.delete(options).await?.outcome))
}
