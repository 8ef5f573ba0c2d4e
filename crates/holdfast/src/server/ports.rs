//! Opens the ports of a node before it writes anything, so that a port in use is found before a
//! cluster is founded.
//!
//! The node port stays open, because founding needs it. The S3 and REST ports are closed again:
//! founding may take days, and until then clients must be refused, not left waiting.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener as StdListener, UdpSocket};
use std::sync::Arc;

use holdfast_client::types::advice::StepKind;
use holdfast_terminal::failure::Failure;
use rustix::io::Errno;
use tokio::net::TcpListener;

use crate::config::ServerConfig;
use crate::server::NodeListener;

/// Opens the node port, and checks that the S3 and REST ports can be opened.
pub async fn open(config: &ServerConfig) -> Result<NodeListener, Failure> {
    for (port, flag, address) in [
        ("S3", "--s3-bind", config.s3_bind),
        ("REST", "--rest-bind", config.rest_bind),
    ] {
        StdListener::bind(address).map_err(|error| open_failed(port, flag, address, &error))?;
    }
    let node = TcpListener::bind(config.node_bind).await;
    let node = node.map_err(|error| open_failed("node", "--node-bind", config.node_bind, &error))?;
    UdpSocket::bind(config.node_bind)
        .map_err(|error| open_failed("UDP node", "--node-bind", config.node_bind, &error))?;
    Ok(Arc::new(node))
}

pub fn open_failed(port: &str, flag: &str, address: SocketAddr, error: &std::io::Error) -> Failure {
    let flag = match flag {
        "--s3-bind" => "--s3-bind (in MinIO's command line, --address)",
        "--rest-bind" => "--rest-bind (in MinIO's command line, --console-address)",
        other => other,
    };
    let advice = match error.kind() {
        ErrorKind::AddrInUse => {
            format!("stop the process that listens there (see `ss -ltunp`), or choose another port with {flag}")
        }
        ErrorKind::PermissionDenied => {
            format!("ports below 1024 need a privilege: choose a higher one with {flag}")
        }
        ErrorKind::AddrNotAvailable => {
            format!("this machine does not have that address (see `ip addr`): correct {flag} or --bind")
        }
        _ if Errno::from_io_error(error) == Some(Errno::AFNOSUPPORT) => {
            format!("this machine has no IPv6: give {flag} or --bind an IPv4 address, such as 127.0.0.1 or 0.0.0.0")
        }
        _ => format!("correct {flag} or --bind"),
    };
    Failure::new(format!("cannot open the {port} port {address}: {error}"), advice).or_step(StepKind::CorrectSettings)
}
