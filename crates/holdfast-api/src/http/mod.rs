//! The HTTP layer that all front ends share: settings, TLS, client sockets, request bodies and JSON
//! documents, trusted proxies, fair shares, the access log, request metrics, help at the wrong port, the
//! spelling of headers, and the steps of a shutdown.

mod access_log;
pub(crate) mod client_io;
mod config;
mod connection_info;
mod document;
mod fair_shares;
#[cfg(feature = "grpc")]
mod grpc_status;
mod header_case;
mod hold;
pub(crate) mod prometheus;
mod proxy;
mod request_audit;
mod request_body;
mod request_kind;
mod shutdown;
pub(crate) mod tls;
mod worker;
mod wrong_port;

pub use access_log::{ACCESS_TARGET, RequestInfo};
pub(crate) use access_log::{AccessLogEntry, MeteredBody};
pub use config::{ApiConfig, ApiLimits, TlsFiles};
pub(crate) use connection_info::ConnectionInfo;
pub(crate) use document::{document, large_document};
pub(crate) use fair_shares::{answer_costly, charged_bytes};
#[cfg(feature = "grpc")]
pub(crate) use grpc_status::status_in_trailers;
pub(crate) use header_case::spell_as_aws;
pub use hold::RequestHold;
pub(crate) use prometheus::metrics_page;
pub use proxy::TrustedProxies;
pub(crate) use request_audit::{AuditedAs, AuditedRequest};
pub(crate) use request_body::{BodyError, RequestBody};
pub use shutdown::ShutdownSignal;
pub use tls::{TlsError, TlsReloader};
pub use worker::{SiblingPages, Siblings, WorkerConfig};
pub(crate) use wrong_port::OtherPort;

/// Log directives to append to the user's filter. At lower levels, HTTP libraries may log the headers of requests.
pub const LOG_DIRECTIVES: &str = "hyper=warn,h2=warn,rustls=warn,tower=warn,tonic=warn";
