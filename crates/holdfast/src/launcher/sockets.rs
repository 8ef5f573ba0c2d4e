//! The ports of all workers, which the launcher opens once and keeps (rule K4).
//!
//! The kernel completes connections to a listening socket even if nobody accepts them. So the launcher
//! accepts and closes them while no worker does, or clients and members would wait in vain.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use holdfast_terminal::failure::Failure;
use rustix::net::{Shutdown, shutdown};
use tokio::net::TcpSocket;
use tokio::task::JoinHandle;

use crate::server::ports::open_failed;

/// The listen backlog of the launcher's ports, equal to that of a node without a launcher.
const BACKLOG: u32 = 128;
/// The pause after a failed accept, which would otherwise fail again at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The most stale datagrams to discard at a worker's start, which bounds the time if new ones keep arriving.
const STALE_DATAGRAMS_MAX: usize = 4096;

/// A listening socket that workers borrow.
pub struct HeldPort {
    listener: TcpListener,
    refusing: Option<JoinHandle<()>>,
}

impl HeldPort {
    pub fn open(port: &str, flag: &str, address: SocketAddr) -> Result<Self, Failure> {
        Ok(Self {
            listener: listen(address).map_err(|error| open_failed(port, flag, address, &error))?,
            refusing: None,
        })
    }

    /// Sets whether a worker accepts from this socket. While none does, the launcher accepts and closes connections.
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

impl Drop for HeldPort {
    /// Shuts the socket down, which ends the listening for all its copies, so that the next launcher can open the port.
    /// A killed worker that is stuck in the kernel still has its copy.
    fn drop(&mut self) {
        self.refusing.take().inspect(JoinHandle::abort);
        let _ = shutdown(&self.listener, Shutdown::Read);
    }
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)?.into_std()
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
    pub fn open(node: SocketAddr, own_rest: SocketAddr) -> Result<Self, Failure> {
        let gossip = || UdpSocket::bind(node).and_then(|udp| udp.set_nonblocking(true).map(|()| udp));
        Ok(Self {
            node: HeldPort::open("node", "--node-bind", node)?,
            rest: HeldPort::open("disk's REST", "--node-bind", own_rest)?,
            gossip: gossip().map_err(|error| open_failed("UDP node", "--node-bind", node, &error))?,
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

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_copy_of_the_socket_stops_listening_with_the_launcher() {
        let port = HeldPort::open("S3", "--s3-bind", ([127, 0, 0, 1], 0).into()).expect("opens");
        let stuck_copy = port.listener.try_clone().expect("copies");
        let address = stuck_copy.local_addr().expect("bound");
        assert!(listen(address).is_err());
        drop(port);
        assert_eq!(rustix::net::sockopt::socket_acceptconn(&stuck_copy), Ok(false));
    }
}
