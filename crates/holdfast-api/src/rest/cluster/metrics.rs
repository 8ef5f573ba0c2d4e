//! `/metrics` for Prometheus. [`holdfast_status::metrics`] writes the page; a worker adds the other workers' pages.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use holdfast_objects::access::Caller;
use holdfast_status::metrics::{merged_page, server_page, sizes_page};
use http::header::CONTENT_TYPE;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::http::{Siblings, metrics_page};
use crate::rest::problem_responses::BadRequest;
use crate::rest::query::Query;
use crate::rest::{App, RestState};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct MetricsQuery {
    /// `false` leaves out the sizes of buckets and users, which every scrape counts in the whole cluster
    #[param(nullable = false)]
    sizes: Option<bool>,
}

/// Get metrics for Prometheus
///
/// Needs no credentials. With the admin token or a key without a policy, the page also has the
/// requests, objects and bytes of each bucket.
#[utoipa::path(
    get, path = "/metrics", operation_id = "metrics", tag = "health", security(()), params(MetricsQuery),
    responses((status = 200, description = "Prometheus text format", body = String, content_type = "text/plain"), BadRequest)
)]
pub(crate) async fn read(
    State(app): App,
    caller: Option<Extension<Caller>>,
    siblings: Option<Extension<Arc<dyn Siblings>>>,
    Query(query): Query<MetricsQuery>,
) -> Response {
    // Anonymous clients must neither learn the names of buckets nor make the whole cluster count objects.
    let names_buckets = caller.is_some();
    let servers = async {
        match &siblings {
            Some(Extension(siblings)) => gathered_page(&app, siblings.as_ref(), names_buckets).await,
            None => own_page(&app, names_buckets).await,
        }
    };
    let sizes = async {
        match caller.filter(|_| query.sizes != Some(false)) {
            Some(caller) => sizes_page(&app.backend, &caller).await,
            None => String::new(),
        }
    };
    let (page, sizes) = tokio::join!(servers, sizes);
    (
        [(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")],
        page + &sizes,
    )
        .into_response()
}

/// Writes a worker's own metrics page for another worker, which gathers the pages of all.
#[derive(Clone)]
pub struct OwnMetrics(pub(crate) Weak<RestState>);

impl OwnMetrics {
    /// Returns this worker's metrics page, or an empty one after the front ends have stopped. The page names buckets,
    /// so it must not reach a client as it is.
    pub async fn page(&self) -> String {
        match self.0.upgrade() {
            Some(app) => own_page(&app, true).await,
            None => String::new(),
        }
    }
}

/// Merges the metrics pages of all workers into one.
async fn gathered_page(app: &RestState, siblings: &dyn Siblings, names_buckets: bool) -> String {
    let (own, others) = tokio::join!(own_page(app, names_buckets), siblings.metrics());
    let view = app.backend.server.view();
    let own_name = view.members.iter().find(|member| member.id == view.node);
    let mut pages = BTreeMap::from_iter(others);
    pages.insert(own_name.map(|member| member.name.clone()).unwrap_or_default(), own);
    merged_page(&pages, names_buckets)
}

async fn own_page(app: &RestState, names_buckets: bool) -> String {
    server_page(
        &app.backend,
        app.watch.state(),
        &app.orphans,
        metrics_page,
        names_buckets,
    )
    .await
}
