//! The ports of all workers, which the launcher opens once and keeps (rule K4).
//!
//! The kernel completes connections to a listening socket even if nobody accepts them. So the launcher
//! accepts and closes them while no worker does, or clients and members would wait in vain.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::config::ServerConfig;
use crate::failure::Failure;
use crate::server::ports::open_failed;

/// The pause after a failed accept, which would otherwise fail again at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Bounds the time spent on old datagrams if new ones keep arriving.
const STALE_DATAGRAMS_MAX: usize = 4096;

/// A listening socket that workers borrow.
pub struct HeldPort {
    listener: TcpListener,
    refusing: Option<JoinHandle<()>>,
}

impl HeldPort {
    pub async fn open(port: &str, flag: &str, address: SocketAddr) -> Result<Self, Failure> {
        let listener = tokio::net::TcpListener::bind(address).await;
        let listener = listener.and_then(tokio::net::TcpListener::into_std);
        Ok(Self {
            listener: listener.map_err(|error| open_failed(port, flag, address, &error))?,
            refusing: None,
        })
    }

    /// Says whether a worker accepts from this socket.
    pub fn set_served(&mut self, is_served: bool) {
        if is_served {
            self.refusing.take().inspect(JoinHandle::abort);
        } else if self.refusing.is_none() {
            let listener = self.listener.try_clone().and_then(tokio::net::TcpListener::from_std);
            self.refusing = listener.ok().map(|listener| tokio::spawn(refuse(listener)));
        }
    }

    pub fn fd(&self) -> BorrowedFd<'_> {
        self.listener.as_fd()
    }
}

async fn refuse(listener: tokio::net::TcpListener) {
    loop {
        if listener.accept().await.is_err() {
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }
}

/// The ports that belong to one directory.
pub struct DiskPorts {
    pub rest: HeldPort,
    pub node: HeldPort,
    pub gossip: UdpSocket,
}

impl DiskPorts {
    /// Takes the configuration of that directory's worker.
    pub async fn open(config: &ServerConfig) -> Result<Self, Failure> {
        let own_rest = config.worker.as_ref().expect("the configuration of a worker").rest_bind;
        let gossip = || UdpSocket::bind(config.node_bind).and_then(|udp| udp.set_nonblocking(true).map(|()| udp));
        Ok(Self {
            node: HeldPort::open("node", "--node-bind", config.node_bind).await?,
            rest: HeldPort::open("disk's REST", "--node-bind", own_rest).await?,
            gossip: gossip().map_err(|error| open_failed("UDP node", "--node-bind", config.node_bind, &error))?,
        })
    }

    /// Drops the gossip that arrived while no worker ran, which may be hours old.
    pub fn discard_datagrams(&self) {
        for _ in 0..STALE_DATAGRAMS_MAX {
            if self.gossip.recv_from(&mut [0]).is_err() {
                break;
            }
        }
    }
}
