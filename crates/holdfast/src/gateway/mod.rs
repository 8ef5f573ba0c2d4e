//! `holdfast gateway`: the front ends of a node, in front of a cluster of which it knows a few
//! nodes.

mod args;
mod join;
mod renewal;

use holdfast_api::frontends::Frontends;
use holdfast_node::founding::Seeds;
use holdfast_node::gateway::RunningGateway;
use holdfast_objects::server::GatewayServer;
use tokio::sync::watch;
use tracing::{info, warn};

pub use args::GatewayArgs;

use crate::advice::AdvisedError;
use crate::allocator;
use crate::config::{self, NODE_PORT, ServerConfig};
use crate::dev::DEV_KEY_PREFIX;
use crate::server::client_limits::ClientLimits;
use crate::server::service::{self, RunningFrontends};
use crate::server::signals::Signals;
use crate::server::stop_deadline::{self, STOP_WITHIN};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::secret_file;
use join::TokenSource;

pub fn run(args: GatewayArgs, variable_warnings: Vec<String>) -> Result<(), Failure> {
    let mut warnings = Vec::from_iter(args.token_file.as_deref().and_then(secret_file::open_to_others));
    let mut config = config::resolve(args.settings().read_secret_files(&mut warnings)?)?;
    config.warnings.extend(warnings);
    config.warnings.extend(variable_warnings);
    config.warnings.extend(plain_http_warning(&config));
    let seeds = Seeds::parse(&args.via, NODE_PORT).map_err(|error| {
        Failure::usage(
            format!("--via: {error}"),
            "name nodes of the cluster, for example --via 10.0.0.1:9002,10.0.0.2:9002",
        )
    })?;
    service::run(config, async |config, limits| {
        run_gateway(&args, config, limits, seeds).await
    })
}

/// A gateway knows nothing of the nodes' TLS, and their status knows nothing of its own, so only it can warn.
fn plain_http_warning(config: &ServerConfig) -> Option<String> {
    let is_plain = config.tls.is_none() && config.s3_advertise.starts_with("http:");
    let is_exposed = !config.s3_bind.ip().is_loopback() && config.secrets_without_tls != Some(true);
    let expects_tls = std::env::var_os("HOLDFAST_TLS_AUTO").is_some_and(|value| value == "true");
    (is_plain && (is_exposed || expects_tls)).then(|| {
        "this gateway serves plain HTTP, even if the nodes have TLS, and HOLDFAST_TLS_AUTO does not apply to it: add \
         --tls-cert and --tls-key, or --secrets-without-tls on a network that you trust"
            .to_owned()
    })
}

async fn run_gateway(
    args: &GatewayArgs,
    config: ServerConfig,
    limits: ClientLimits,
    seeds: Seeds,
) -> Result<(), Failure> {
    let mut signals = Signals::listen()?;
    stop_deadline::exit_after_signal(config.shutdown_delay + STOP_WITHIN)?;
    info!(version = env!("CARGO_PKG_VERSION"), name = config.name, via = %seeds, "Holdfast gateway starts");
    let source = match (&args.token, &args.token_file) {
        (Some(token), _) => TokenSource::Text(token),
        (None, Some(path)) => TokenSource::File(path),
        (None, None) => {
            return Err(Failure::usage(
                "there is no gateway token",
                "add --token or --token-file",
            ));
        }
    };
    let (admitted, token) = tokio::select! {
        admitted = join::join_cluster(&seeds, &source, args.certificate_s) => admitted?,
        () = signals.stop_requested() => return Ok(()),
    };
    let running = RunningGateway::start(
        &admitted,
        limits.body_bytes_max,
        config.forgetting.commit_within_ms,
        Box::new(allocator::release_all),
    )
    .map_err(|error| {
        let advice = "start this gateway again: it then gets a new certificate";
        Failure::new(error.to_string(), advice)
    })?;
    let mut admin_token = config.admin_token.clone();
    if config::has_dev_token()
        && args.shared.0.admin_token_file.is_none()
        && !admitted.root.id.starts_with(DEV_KEY_PREFIX)
    {
        warn!("{}", config::DEV_TOKEN_IGNORED);
        admin_token = None;
    }
    let api = service::api_config(&config, limits, admin_token, admitted.root.id.clone());
    let (end_events, events_ended) = watch::channel(false);
    let server = GatewayServer {
        running: running.clone(),
        name: config.name.clone(),
        cluster: admitted.cluster,
        s3: config.s3_advertise.clone(),
        rest: config.rest_advertise.clone(),
        events_ended,
    };
    let bound = Frontends::bind(api, server).await;
    let frontends = RunningFrontends::start(bound.map_err(AdvisedError::into_failure)?);
    info!(
        gateway = %admitted.gateway, cluster = %admitted.cluster, s3 = config.s3_advertise, rest = config.rest_advertise,
        console = config.console_url(), "ready to serve"
    );
    let renewal = renewal::Renewal {
        running,
        seeds,
        source,
        life_s: args.certificate_s,
    };
    let request = tokio::select! {
        request = frontends.serve_until_stop(&mut signals) => request,
        never = renewal.run(admitted, token) => match never {},
    };
    frontends.delay_stop(request, config.shutdown_delay, &mut signals).await;
    frontends
        .drain(|| {
            let _ = end_events.send(true);
        })
        .await;
    info!("ended cleanly");
    Ok(())
}
