//! API servers on free ports. Dropping one stops it.

use std::net::SocketAddr;
use std::sync::Arc;

use holdfast_api::frontends::Frontends;
use holdfast_api::http::{ApiConfig, ShutdownSignal, TlsReloader};
use holdfast_objects::backend::Backend;
use holdfast_objects::server::MemoryNode;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub const KEY: &str = "HFTESTKEY00000000001";
pub const SECRET: &str = "a secret of the tests, with spaces/and+signs";
pub const TOKEN: &str = "token of the tests";

pub struct Server {
    pub s3: SocketAddr,
    pub rest: SocketAddr,
    pub memory: MemoryNode,
    pub backend: Arc<Backend>,
    pub tls: Option<TlsReloader>,
    pub shutdown: ShutdownSignal,
    stop: Option<oneshot::Sender<()>>,
    serving: Option<JoinHandle<()>>,
    runtime: Runtime,
}

impl Server {
    pub fn start() -> Self {
        Self::start_with(|_| {})
    }

    pub fn start_with(change: impl FnOnce(&mut ApiConfig)) -> Self {
        let any = vec![SocketAddr::from(([127, 0, 0, 1], 0))];
        let mut config = ApiConfig {
            s3_addresses: any.clone(),
            rest_addresses: any,
            base_domains: vec!["s3.example.com".to_owned()],
            admin_token: Some(TOKEN.to_owned()),
            root_key_id: Some(KEY.to_owned()),
            ..ApiConfig::default()
        };
        change(&mut config);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let memory = MemoryNode::start(KEY, SECRET);
        let frontends = runtime.block_on(Frontends::bind(config, memory.clone())).unwrap();
        let (s3, rest, tls) = (
            frontends.s3_addresses()[0],
            frontends.rest_addresses()[0],
            frontends.tls_reloader(),
        );
        let (backend, shutdown) = (frontends.backend(), frontends.shutdown_signal());
        let (stop, stopped) = oneshot::channel();
        let serving = runtime.spawn(frontends.run(Box::pin(async {
            let _ = stopped.await;
        })));
        Self {
            s3,
            rest,
            memory,
            backend,
            tls,
            shutdown,
            stop: Some(stop),
            serving: Some(serving),
            runtime,
        }
    }

    /// Runs a call of the backend on the server's own runtime.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    /// Requests shutdown without waiting for it.
    pub fn tell_to_stop(&mut self) {
        drop(self.stop.take());
    }

    /// Waits until the server has stopped.
    pub fn wait_stopped(&mut self) {
        let serving = self.serving.take().unwrap();
        self.runtime.block_on(serving).unwrap();
    }
}
