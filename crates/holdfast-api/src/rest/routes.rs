//! The routes of the REST API. The router and the OpenAPI document come from one list of handlers, so they cannot disagree.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::MethodRouter;
use futures_util::future::BoxFuture;
use utoipa::openapi::OpenApi;
use utoipa::openapi::path::HttpMethod;
use utoipa_axum::{PathItemExt, paste, routes};

use super::{RestState, access, buckets, cluster, objects, openapi, portable};

/// A handler whose type is hidden from axum. Otherwise axum's layers would be compiled for each handler, and the compiler
/// would prove at every layer that the handler's future is `Send`, which took a third of this crate's compile time.
#[derive(Clone)]
struct ErasedHandler(fn(Request, Arc<RestState>) -> BoxFuture<'static, Response>);

impl Handler<(), Arc<RestState>> for ErasedHandler {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, state: Arc<RestState>) -> Self::Future {
        self.0(request, state)
    }
}

/// The handlers of each path.
#[derive(Default)]
struct RouteTable(BTreeMap<String, MethodRouter<Arc<RestState>>>);

impl RouteTable {
    fn add(&mut self, path: String, methods: &[HttpMethod], handler: &ErasedHandler) {
        let router = self.0.entry(path).or_default();
        for method in methods {
            *router = std::mem::take(router).on(method.to_method_filter(), handler.clone());
        }
    }

    fn into_router(self) -> Router<Arc<RestState>> {
        let routes = self.0.into_iter();
        routes.fold(Router::new(), |router, (path, methods)| router.route(&path, methods))
    }
}

/// Defines `router` and `document`. It calls the inner rules of `routes!`, which find what `#[utoipa::path]` has made for
/// a handler, because that macro as a whole hands each handler to axum under its own type.
macro_rules! handlers {
    ($($handler:path,)+) => {
        pub(super) fn router() -> Router<Arc<RestState>> {
            let mut table = RouteTable::default();
            $(paste! {
                table.add(
                    routes!(@path [path()] of $handler),
                    &routes!(@path [methods()] of $handler),
                    &ErasedHandler(|request, state| Handler::call($handler, request, state)),
                );
            })+
            table.into_router()
        }

        /// The OpenAPI document with each handler's declarations, to which `openapi.rs` adds what they share.
        pub(super) fn document() -> OpenApi {
            let (mut document, mut schemas) = (openapi::frame(), Vec::new());
            $(
                let (path, operation, methods) = routes!(@resolve_types $handler : schemas);
                document.paths.add_path_operation(path, methods, operation);
            )+
            document.components.get_or_insert_default().schemas.extend(schemas);
            document
        }
    };
}

handlers! {
    openapi::document,
    buckets::list,
    buckets::create_named,
    buckets::info,
    buckets::create,
    buckets::delete,
    buckets::backups::settings,
    buckets::backups::last,
    buckets::backups::report,
    buckets::backups::remember_archive,
    buckets::backups::restore_access,
    buckets::backups::start_restore,
    buckets::backups::finish_restore,
    buckets::configuration::read,
    buckets::configuration::replace,
    buckets::configuration::remove,
    buckets::expirations::preview,
    buckets::imports::list,
    buckets::imports::start,
    buckets::imports::change,
    buckets::imports::copy_keys,
    buckets::imports::finish,
    buckets::ownership::read,
    buckets::ownership::change,
    buckets::defaults::read,
    buckets::defaults::change,
    buckets::policy::read,
    buckets::policy::replace,
    buckets::policy::remove,
    buckets::remotes::list,
    buckets::remotes::set,
    buckets::remotes::delete,
    buckets::remotes::key,
    buckets::replicas::create,
    buckets::replicas::copy_settings,
    buckets::replicas::promote,
    buckets::replicas::demote,
    buckets::replication::list,
    buckets::replication::order_pass,
    buckets::replication::read,
    buckets::versioning::read,
    buckets::versioning::change,
    buckets::webhooks::list,
    buckets::webhooks::set,
    buckets::webhooks::delete,
    buckets::webhooks::test,
    objects::batches::delete,
    objects::batches::move_objects,
    objects::chunks::read,
    objects::list::list,
    objects::lock::read,
    objects::lock::change,
    objects::meta::read,
    objects::multipart::read,
    objects::multipart::begin_or_complete,
    objects::multipart::put_part,
    objects::multipart::give_up,
    objects::object::read,
    objects::object::head,
    objects::object::delete,
    objects::orphans::count,
    objects::orphans::list_versions,
    objects::orphans::list,
    objects::orphans::recover,
    objects::orphans::discard,
    objects::put::post_form,
    objects::put::put,
    objects::put::post,
    objects::share::share,
    objects::tags::read,
    objects::tags::replace,
    objects::transfers::plan::read,
    objects::transfers::plan::write,
    objects::transfers::part::read,
    objects::transfers::part::write,
    objects::versions::list,
    objects::versions::undelete,
    objects::versions::restore,
    objects::versions::plan_rewind,
    objects::zip::download,
    portable::export_versions,
    portable::export_bodies,
    portable::restore_versions,
    portable::return_versions,
    access::deleted_names::list,
    access::encryption_keys::list,
    access::encryption_keys::create,
    access::encryption_keys::delete,
    access::explain::ask,
    access::fingerprints::list,
    access::groups::list,
    access::groups::read,
    access::groups::create,
    access::groups::change,
    access::groups::delete,
    access::keys::list,
    access::keys::create,
    access::keys::delete,
    access::keys::disable,
    access::keys::enable,
    access::keys::replace_user,
    access::keys::remove_user,
    access::keys::replace_policy,
    access::keys::remove_policy,
    access::policies::list,
    access::policies::read,
    access::policies::set,
    access::policies::delete,
    access::providers::list,
    access::providers::set,
    access::providers::delete,
    access::roles::list,
    access::roles::set,
    access::roles::delete,
    access::secrets::list,
    access::secrets::authority,
    access::secrets::replace,
    access::users::list,
    access::users::read,
    access::users::create,
    access::users::change,
    access::users::delete,
    access::users::set_quota,
    access::users::set_key_limit,
    cluster::audit::status,
    cluster::audit::enable,
    cluster::audit::disable,
    cluster::audit::search,
    cluster::chord::table,
    cluster::chord::lookup,
    cluster::clock::accept,
    cluster::clock::resume_expiry,
    cluster::events::follow,
    cluster::free_space::begin,
    cluster::health::live,
    cluster::health::ready,
    cluster::join_token::create,
    cluster::layout::read,
    cluster::layout_change::status,
    cluster::layout_change::preview,
    cluster::layout_change::apply,
    cluster::locate::locate_in,
    cluster::locate::locate,
    cluster::lost_objects::list,
    cluster::members::view,
    cluster::members::preview_maintenance,
    cluster::members::begin_maintenance,
    cluster::members::end_maintenance,
    cluster::metrics::read,
    cluster::recovery::propose,
    cluster::recovery::carry_out,
    cluster::rename_host::rename,
    cluster::repair::report,
    cluster::repair::begin,
    cluster::salvage::offer,
    cluster::salvage::check,
    cluster::stats::read,
    cluster::stream::follow,
    cluster::usage::top,
    cluster::usage::overview,
}
