//! The gRPC service `Buckets`.

use std::sync::Arc;

use futures_core::stream::BoxStream;
use futures_util::{StreamExt, stream};
use holdfast_core::types::bucket::Conflict;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::buckets;
use holdfast_objects::buckets::counts::counted_bucket;
use holdfast_objects::buckets::ownership::create_bucket;
use holdfast_objects::features::quotas::users::require_deletable;
use holdfast_proto::v1;
use holdfast_proto::v1::buckets_server::Buckets;
use tonic::{Request, Response, Status};

use super::messages::{self, NodeNames};
use super::status::status_of;
use super::target::caller_at_target;
use super::{caller_of, copies};
use crate::problem::{ApiResult, Problem};
use crate::validation::create_bucket_request;

pub(super) struct Service(pub(super) Arc<Backend>);

#[tonic::async_trait]
impl Buckets for Service {
    type ListStream = BoxStream<'static, Result<v1::Bucket, Status>>;

    async fn create(
        &self,
        request: Request<v1::CreateBucketRequest>,
    ) -> Result<Response<v1::CreateBucketResponse>, Status> {
        let caller = caller_at_target(&request)?;
        Ok(Response::new(create(&self.0, &caller, request.into_inner()).await?))
    }

    async fn get(&self, request: Request<v1::GetBucketRequest>) -> Result<Response<v1::GetBucketResponse>, Status> {
        let caller = caller_at_target(&request)?;
        let (bucket, count) = counted_bucket(&self.0, &caller, &request.get_ref().name)
            .await
            .map_err(status_of)?;
        Ok(Response::new(v1::GetBucketResponse {
            bucket: Some(messages::bucket(&self.0, &bucket)),
            objects: count.objects,
            bytes: count.bytes,
        }))
    }

    async fn list(&self, request: Request<v1::ListBucketsRequest>) -> Result<Response<Self::ListStream>, Status> {
        let (caller, pacer) = (caller_of(&request)?, &self.0.fairness.costly);
        let buckets = pacer
            .run(caller.tenant(), access::visible_buckets(&self.0, &caller))
            .await
            .map_err(status_of)?;
        // We convert all buckets now, so that a client that does not read keeps no policies in memory.
        let buckets: Vec<_> = buckets.iter().map(|bucket| messages::bucket(&self.0, bucket)).collect();
        Ok(Response::new(stream::iter(buckets).map(Ok).boxed()))
    }

    async fn delete(
        &self,
        request: Request<v1::DeleteBucketRequest>,
    ) -> Result<Response<v1::DeleteBucketResponse>, Status> {
        let caller = caller_at_target(&request)?;
        let wanted = WantedAction::on_bucket("DeleteBucket");
        let bucket = access::open_bucket(&self.0, &caller, &request.get_ref().name, wanted)
            .await
            .map_err(status_of)?;
        require_deletable(&self.0, &caller, &bucket).await.map_err(status_of)?;
        let coordinator = buckets::delete_bucket(&self.0, &bucket).await;
        let coordinator = coordinator.map_err(|error| Problem::delete_bucket_failed(&error))?;
        Ok(Response::new(v1::DeleteBucketResponse {
            node: Some(NodeNames::of(&self.0).node(coordinator)),
        }))
    }
}

async fn create(
    backend: &Backend,
    caller: &Caller,
    request: v1::CreateBucketRequest,
) -> ApiResult<v1::CreateBucketResponse> {
    let conflict = match request.conflict() {
        v1::Conflict::Siblings => Conflict::Siblings,
        v1::Conflict::Newest => Conflict::Newest,
        // An unknown `conflict` value decodes as unspecified, so only a real 0 selects the default.
        v1::Conflict::Unspecified if request.conflict == 0 => Conflict::Newest,
        v1::Conflict::Unspecified => {
            return Err(Problem::bad_request(
                "conflict has an unknown value",
                "choose newest or siblings",
            ));
        }
    };
    let mode = v1::BucketMode::try_from(request.mode)
        .map_err(|_| Problem::bad_request("mode has an unknown value", "choose available or strict"))?;
    let new = CreateBucket {
        owner: caller.principal().to_owned(),
        n: copies(request.n)?,
        r: copies(request.r)?,
        w: copies(request.w)?,
        conflict,
        sloppy: request.sloppy,
        strict: mode == v1::BucketMode::Strict,
        ..CreateBucket::default()
    };
    create_bucket_request::validate(&request.name, &new)?;
    let created = create_bucket(backend, caller, &request.name, new, None).await?;
    Ok(v1::CreateBucketResponse {
        bucket: Some(messages::bucket(backend, &created.bucket)),
        created_now: created.created,
        node: Some(NodeNames::of(backend).node(created.coordinator)),
    })
}
