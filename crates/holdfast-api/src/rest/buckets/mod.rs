//! The routes that create, list, look up and delete buckets. The submodules serve a bucket's
//! configurations, expirations, ownership, policy and versioning, the webhooks for its events, and the cluster's
//! defaults.

pub(super) mod backups;
pub(super) mod configuration;
pub(super) mod defaults;
pub(super) mod expirations;
pub(super) mod imports;
pub(super) mod ownership;
pub(super) mod policy;
pub(super) mod remotes;
pub(super) mod replicas;
pub(super) mod replication;
pub(super) mod versioning;
pub(super) mod webhooks;

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use holdfast_client::types::buckets::{BucketInfo, BucketJson, BucketMade, BucketMode, ConflictJson, DeclaredQuorums};
use holdfast_client::types::cluster::NodeJson;
use holdfast_client::types::status::{ProblemJson, Success};
use holdfast_core::types::bucket::{self, Bucket};
use holdfast_core::types::import::ImportState;
use holdfast_node::clock::shown_date_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::buckets;
use holdfast_objects::buckets::counts::counted_bucket;
use holdfast_objects::buckets::ownership::create_bucket;
use holdfast_objects::features::quotas::usage::uploads_in;
use holdfast_objects::features::quotas::users::require_deletable;
use holdfast_objects::server::NodeControl;
use holdfast_status::layout_change::{all_nodes_needed, warning_beside_witness};
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::{AllOfBuilder, ObjectBuilder, Schema};
use utoipa::openapi::{Ref, RefOr};
use utoipa::{IntoParams, PartialSchema, ToSchema};

use super::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, ReadFaults, WriteFaults};
use super::query::Query;
use super::{App, By};
use crate::http::document;
use crate::json::{NodeNames, SortedJson, time};
use crate::problem::{ApiResult, Problem};
use crate::validation::create_bucket_request;
use crate::versioning::settings_of;

/// The bucket in a path.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct InBucket {
    /// Name of the bucket
    #[param(
        min_length = 3,
        max_length = 63,
        pattern = "^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$",
        example = "photos"
    )]
    pub(crate) bucket: String,
}

/// Settings of a new bucket, from the query or a JSON body. The query wins
#[derive(Deserialize, Default, IntoParams, ToSchema)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct NewSettings {
    /// Name of the bucket, if the path has none
    #[schema(
        min_length = 3,
        max_length = 63,
        pattern = "^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$",
        example = "photos"
    )]
    #[param(min_length = 3, max_length = 63, pattern = "^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$")]
    name: Option<String>,
    /// Replicas of each object. A node stores at most one of them. Default: 3
    #[schema(minimum = 1, maximum = 255, example = 3)]
    #[param(minimum = 1, maximum = 255)]
    n: Option<u8>,
    /// Replicas that a read asks, at most `n`. Default: 2
    #[schema(minimum = 1, maximum = 255, example = 2)]
    #[param(minimum = 1, maximum = 255)]
    r: Option<u8>,
    /// Replicas that must have synced a write before it succeeds, at most `n`. Default: 2
    #[schema(minimum = 1, maximum = 255, example = 2)]
    #[param(minimum = 1, maximum = 255)]
    w: Option<u8>,
    /// How concurrent versions are resolved: `newest` (default) or `siblings`
    #[param(inline)]
    conflict: Option<ConflictJson>,
    /// Whether other nodes accept writes for replicas that are down (sloppy quorum). Default: true
    sloppy: Option<bool>,
    /// `available` (default) or `strict`. It cannot be changed later. `strict` excludes siblings,
    /// `sloppy`, and `r` or `w` below a majority
    #[param(inline)]
    mode: Option<BucketMode>,
}

impl NewSettings {
    fn require_name(&self, in_path: &str) -> ApiResult<()> {
        if self.name.as_ref().is_some_and(|name| name != in_path) {
            return Err(Problem::bad_request(
                "the body names another bucket than the path",
                "name the bucket only in the path",
            ));
        }
        Ok(())
    }

    fn validated(&self, name: &str, caller: &Caller) -> ApiResult<CreateBucket> {
        let new = CreateBucket {
            owner: caller.principal().to_owned(),
            n: self.n,
            r: self.r,
            w: self.w,
            conflict: match self.conflict {
                None | Some(ConflictJson::Newest) => bucket::Conflict::Newest,
                Some(ConflictJson::Siblings) => bucket::Conflict::Siblings,
            },
            sloppy: self.sloppy,
            strict: self.mode == Some(BucketMode::Strict),
            ..CreateBucket::default()
        };
        create_bucket_request::validate(name, &new)?;
        Ok(new)
    }
}

/// The schema of a bucket's settings with `name` required, for requests whose path names no bucket.
struct NamedSettings;

impl PartialSchema for NamedSettings {
    fn schema() -> RefOr<Schema> {
        let named = ObjectBuilder::new().required("name");
        let both = AllOfBuilder::new()
            .item(Ref::from_schema_name(NewSettings::name()))
            .item(named);
        RefOr::T(both.into())
    }
}

impl ToSchema for NamedSettings {}

/// A deleted bucket
#[derive(Serialize, ToSchema)]
pub(crate) struct BucketDeleted {
    status: Success,
    /// Its name
    deleted: String,
    /// The node that deleted it
    node: NodeJson,
}

fn bucket_json(backend: &Backend, bucket: &Bucket) -> BucketJson {
    let layout = backend.server.node().map(NodeControl::layout);
    let code = layout.and_then(|layout| layout.target_code(bucket.settings.copies()));
    let quorums = backend.effective_settings(bucket);
    BucketJson {
        name: bucket.name.clone(),
        id: bucket.settings.id.to_string(),
        owner: bucket.owner.clone(),
        created: time(shown_date_ms(bucket.created_ms)),
        n: quorums.n,
        r: quorums.r,
        w: quorums.w,
        erasure: code.map(|code| code.to_string()),
        shards: bucket.settings.shards,
        sloppy: bucket.settings.sloppy,
        conflict: match bucket.conflict {
            bucket::Conflict::Newest => "newest".into(),
            bucket::Conflict::Siblings => "siblings".into(),
        },
        mode: if bucket.settings.strict { "strict" } else { "available" }.into(),
        settings_version: quorums.version,
        public: access::is_public(backend, bucket),
        importing: bucket.settings.import == ImportState::Running,
        restoring: bucket.settings.import == ImportState::Restoring,
        replica: bucket.settings.import == ImportState::Replica,
        ownership: ownership::ownership_json(&bucket.access),
        versions: settings_of(bucket),
    }
}

/// All buckets
// Duplicates the client's type `Buckets`, which is released and can get no further field.
#[derive(Serialize, ToSchema)]
pub(crate) struct Buckets {
    status: Success,
    buckets: Vec<BucketJson>,
    /// By name, the buckets whose `n`, `r` and `w` come from the cluster's default of 5 copies. Absent if there are none
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    following_default: BTreeMap<String, DeclaredQuorums>,
}

/// List buckets
#[utoipa::path(
    get, path = "/v1/buckets", operation_id = "list_buckets", tag = "buckets",
    responses((status = 200, description = "The buckets that the client may see, sorted by name", body = Buckets), ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<Buckets>> {
    let buckets = access::visible_buckets(&app.backend, &caller).await?;
    let layout = app.backend.server.node().map(NodeControl::layout);
    let following = buckets.iter().filter_map(|bucket| {
        let bucket::BucketSettings { n, r, w, .. } = bucket.settings;
        let follows = layout.as_ref()?.follows_raised_default(bucket.settings.copies());
        follows.then(|| (bucket.name.clone(), DeclaredQuorums { n, r, w }))
    });
    Ok(SortedJson(Buckets {
        following_default: following.collect(),
        status: Success::Success,
        buckets: buckets.iter().map(|bucket| bucket_json(&app.backend, bucket)).collect(),
    }))
}

/// Get a bucket
///
/// Returns its settings, the number of its objects and their total size. Needs the right to list
/// the whole bucket.
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}", operation_id = "bucket_info", tag = "buckets", params(InBucket),
    responses((status = 200, description = "The bucket, its settings and its size", body = BucketInfo), NoSuchBucket, ReadFaults)
)]
pub(crate) async fn info(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
) -> ApiResult<SortedJson<BucketInfo>> {
    let (bucket, count) = counted_bucket(&app.backend, &caller, &bucket).await?;
    let uploads = uploads_in(&app.backend, &bucket).await;
    Ok(SortedJson(BucketInfo {
        status: Success::Success,
        bucket: bucket_json(&app.backend, &bucket),
        objects: count.objects,
        bytes: count.bytes,
        open_uploads: uploads.map(|uploads| uploads.count),
        open_upload_bytes: uploads.map(|uploads| uploads.bytes),
    }))
}

/// Create a bucket
///
/// Settings come from the query or a JSON body. If the bucket exists, it is returned unchanged.
/// Asking for `strict` is a 409 if the existing bucket is not strict.
#[utoipa::path(
    put, path = "/v1/buckets/{bucket}", operation_id = "create_bucket", tag = "buckets",
    params(InBucket, NewSettings),
    request_body(content = Option<NewSettings>, description = "Settings of the bucket. Alternative: the query"),
    responses(
        (status = 201, description = "Created", body = BucketMade),
        (status = 200, description = "The bucket existed, perhaps with other settings, and was not changed", body = BucketMade),
        BadRequest, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn create(
    State(app): App,
    axum::Extension(caller): axum::Extension<Caller>,
    Path(InBucket { bucket: name }): Path<InBucket>,
    Query(in_query): Query<NewSettings>,
    body: Body,
) -> ApiResult {
    let in_body: NewSettings = document(body).await?;
    in_body.require_name(&name)?;
    in_query.require_name(&name)?;
    let settings = NewSettings {
        name: Some(name),
        n: in_query.n.or(in_body.n),
        r: in_query.r.or(in_body.r),
        w: in_query.w.or(in_body.w),
        conflict: in_query.conflict.or(in_body.conflict),
        sloppy: in_query.sloppy.or(in_body.sloppy),
        mode: in_query.mode.or(in_body.mode),
    };
    make(&app, &caller, settings).await
}

/// Create a bucket named in the body
#[utoipa::path(
    post, path = "/v1/buckets", operation_id = "create_named_bucket", tag = "buckets",
    request_body(content = NamedSettings, example = json!({"name": "photos", "conflict": "siblings"})),
    responses(
        (status = 201, description = "Created", body = BucketMade),
        (status = 200, description = "The bucket existed, perhaps with other settings, and was not changed", body = BucketMade),
        BadRequest, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn create_named(
    State(app): App,
    axum::Extension(caller): axum::Extension<Caller>,
    body: Body,
) -> ApiResult {
    make(&app, &caller, document(body).await?).await
}

async fn make(app: &super::RestState, caller: &Caller, settings: NewSettings) -> ApiResult {
    let name = settings.name.clone().unwrap_or_default();
    let new = settings.validated(&name, caller)?;
    let created = create_bucket(&app.backend, caller, &name, new, None).await?;
    let effective = app.backend.effective_settings(&created.bucket);
    // A gateway has no layout, so it can only count the members.
    let warning = if (app.backend.server.node()).is_some_and(|node| node.layout().witness().is_some()) {
        warning_beside_witness(effective)
    } else {
        let size = app.backend.cluster_size().await.ok();
        size.and_then(|size| all_nodes_needed(effective, size.members))
    };
    let response = SortedJson(BucketMade {
        status: Success::Success,
        bucket: bucket_json(&app.backend, &created.bucket),
        created_now: created.created,
        warning,
        node: NodeNames::of(&app.backend).node(created.coordinator),
    });
    let status = if created.created {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    Ok((status, response).into_response())
}

/// Delete an empty bucket
///
/// A bucket with a quota needs an operator.
#[utoipa::path(
    delete, path = "/v1/buckets/{bucket}", operation_id = "delete_bucket", tag = "buckets", params(InBucket),
    responses(
        (status = 200, description = "Deleted", body = BucketDeleted),
        (status = 400, description = "The request is invalid, or the bucket is a replica, or is being imported or restored",
            body = ProblemJson),
        NoSuchBucket, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn delete(
    State(app): App,
    caller: By,
    Path(InBucket { bucket: name }): Path<InBucket>,
) -> ApiResult<SortedJson<BucketDeleted>> {
    let bucket = access::open_bucket(&app.backend, &caller, &name, WantedAction::on_bucket("DeleteBucket")).await?;
    require_deletable(&app.backend, &caller, &bucket).await?;
    let coordinator = buckets::delete_bucket(&app.backend, &bucket).await;
    let coordinator = coordinator.map_err(|error| Problem::delete_bucket_failed(&error))?;
    Ok(SortedJson(BucketDeleted {
        status: Success::Success,
        deleted: name,
        node: NodeNames::of(&app.backend).node(coordinator),
    }))
}
