//! What a server and a gateway share: from a configuration to running front ends, and to their
//! graceful end.

use std::time::Duration;

use holdfast_api::frontends::Frontends;
use holdfast_api::http::{ApiConfig, ApiLimits, ShutdownSignal, TlsFiles, TlsReloader};
use holdfast_s3::configuration::lifecycle::DAY_MS;
use holdfast_terminal::failure::Failure;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

use crate::allocator;
use crate::config::{LogFormat, ServerConfig};
use crate::server::client_limits::{self, ClientLimits};
use crate::server::signals::{SignalRequest, Signals};
use crate::server::{logging, machine, signals, supervisor, warnings};

/// How long running requests may take to finish after the ports have closed. Most supervisors kill
/// a process after 30 s, and the shutdown delay and the last sync need some of them.
const DRAIN: Duration = Duration::from_secs(20);

/// Starts logging and the runtime, and runs a server or gateway until it ends.
pub fn run(
    config: ServerConfig,
    service: impl AsyncFnOnce(ServerConfig, ClientLimits) -> Result<(), Failure>,
) -> Result<(), Failure> {
    logging::start(&config)?;
    log_warnings(&config);
    machine::check_clock()?;
    let (log_format, (runtime, limits)) = (config.log_format, start_runtime(&config)?);
    let ended = runtime.block_on(service(config, limits));
    // Tasks that outlived the drain are not waited for. They hold nothing that is not synced.
    runtime.shutdown_timeout(Duration::from_secs(1));
    conclude(log_format, ended)
}

pub fn log_warnings(config: &ServerConfig) {
    for warning in &config.warnings {
        warn!("{warning}");
    }
    if let Some(warning) = warnings::plain_http(config) {
        warn!("{warning}");
    }
    if config.trusted_proxies.trusts_everybody() {
        warn!(
            "INSECURE: --trusted-proxy holds every address, so any client can claim any address and TLS. Name only your proxies"
        );
    }
    if config.lifecycle_day_ms != DAY_MS {
        warn!("UNSAFE: lifecycle rules delete objects early. Remove --unsafe-lifecycle-day-s unless this is a test");
    }
}

pub fn start_runtime(config: &ServerConfig) -> Result<(Runtime, ClientLimits), Failure> {
    let files_max = match config.worker {
        // A worker inherits the limit of open files that its launcher has raised.
        Some(_) => machine::open_files_max(),
        None => machine::raise_open_files(),
    };
    let limits = client_limits::choose(config, files_max);
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(threads) = client_limits::runtime_threads(config) {
        builder.worker_threads(threads);
    }
    let runtime = allocator::with_thread_caches(&mut builder)
        .enable_all()
        .thread_name("holdfast")
        .build()
        .map_err(|error| Failure::io("threads cannot be started", &error))?;
    Ok((runtime, limits))
}

/// With a JSON log, whose readers see nothing else, logs a server's failure and exits. With a plain log it returns the
/// failure, to be printed as by every command.
pub fn conclude(log_format: LogFormat, ended: Result<(), Failure>) -> Result<(), Failure> {
    if let Err(failure) = &ended
        && log_format == LogFormat::Json
    {
        let next = failure.next.as_ref().map(|next| serde_json::json!(next).to_string());
        error!(advice = failure.advice, next, state = %failure.changes, "{}", failure.what);
        logging::flush_failure();
        std::process::exit(failure.exit as i32);
    }
    ended
}

pub fn api_config(
    config: &ServerConfig,
    limits: ClientLimits,
    admin_token: Option<String>,
    root_key_id: String,
) -> ApiConfig {
    let further = config.provisioning.further_certificates.iter().cloned();
    ApiConfig {
        s3_addresses: vec![config.s3_bind],
        rest_addresses: vec![config.rest_bind],
        s3_advertise: config.s3_advertise.clone(),
        links_follow_request: config.advertises_private_name(),
        rest_advertise: config.rest_advertise.clone(),
        region: config.region.clone(),
        default_dialect: config.provisioning.default_dialect,
        website_hosts: config.website_hosts.clone(),
        base_domains: config.base_domains.clone(),
        cors_origins: config.cors_origins.clone(),
        cors_allows_credentials: config.provisioning.cors_allows_credentials,
        admin_token,
        secrets_without_tls: config.secrets_without_tls,
        trusted_proxies: config.trusted_proxies.clone(),
        presigned_v2: config.presigned_v2,
        master_key_file: config.master_key_file.clone(),
        master_key: config.provisioning.encryption_key.clone().map(|(_, key)| key),
        vault: config.vault.clone(),
        trusts_clock: config.trusts_clock,
        lifecycle_day_ms: config.lifecycle_day_ms,
        usage_day_ms: config.usage_day_ms,
        root_key_id: Some(root_key_id),
        has_minio_root: config.provisioning.follows_root_secret,
        tls: config.tls.clone(),
        tls_flags: config.tls_flags(),
        further_certificates: further
            .map(|(certificate, key)| TlsFiles { certificate, key })
            .collect(),
        limits: ApiLimits {
            drain_timeout: DRAIN,
            connections_max: limits.connections_max,
            send_timeout: config.send_timeout,
            ..ApiLimits::default()
        },
        ..ApiConfig::default()
    }
}

/// Front ends that accept requests.
pub struct RunningFrontends {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
    shutdown: ShutdownSignal,
    tls: Option<TlsReloader>,
}

impl RunningFrontends {
    pub fn start(frontends: Frontends) -> Self {
        let (shutdown, tls) = (frontends.shutdown_signal(), frontends.tls_reloader());
        logging::publish_drops(frontends.backend().conditions.clone());
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(frontends.run(Box::pin(async move {
            let _ = stopped.await;
        })));
        supervisor::ready("serving");
        Self {
            stop,
            task,
            shutdown,
            tls,
        }
    }

    /// Serves until a signal asks to stop, and returns that request.
    pub async fn serve_until_stop(&self, signals: &mut Signals) -> SignalRequest {
        loop {
            match signals.next().await {
                SignalRequest::ReloadCertificate => self.reload_certificate(),
                stop => return stop,
            }
        }
    }

    /// After SIGTERM, goes on serving for `delay` while readiness checks fail, so that no load
    /// balancer sends a request to a closed port. Another signal ends the wait.
    pub async fn delay_stop(&self, request: SignalRequest, delay: Duration, signals: &mut Signals) {
        supervisor::stopping();
        if request == SignalRequest::StopAfterDelay && !delay.is_zero() {
            self.shutdown.announce();
            info!(
                delay_s = delay.as_secs(),
                "stopping soon: readiness checks fail, and requests are still served"
            );
            let _ = tokio::time::timeout(delay, self.serve_until_stop(signals)).await;
        }
    }

    fn reload_certificate(&self) {
        match self.tls.as_ref().map(TlsReloader::reload) {
            None => info!("SIGHUP: there is no certificate to read again"),
            Some(Ok(())) => info!("SIGHUP: certificate and key were read again; new connections use them"),
            Some(Err(error)) => error!(
                advice = error.advice(),
                "SIGHUP: the old certificate stays in use: {error}"
            ),
        }
    }

    /// Accepts no new connections, and waits for running requests. `end_events` must end the
    /// streams of events, which would otherwise never finish.
    pub async fn drain(self, end_events: impl FnOnce()) {
        signals::exit_on_next_stop();
        self.close(end_events).await;
    }

    /// Like [`Self::drain`], but a further signal does not end the process.
    pub async fn close(self, end_events: impl FnOnce()) {
        info!(
            drain_s = DRAIN.as_secs(),
            "stopping: no new connections are accepted, and running requests may finish"
        );
        end_events();
        let _ = self.stop.send(());
        let _ = self.task.await;
    }
}
