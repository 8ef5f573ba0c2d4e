//! What a load balancer sees of a node or gateway between SIGTERM and the end of the process.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::wait_until;
use crate::scratch::{Scratch, holdfast, port_base, text};

const TOKEN: &str = "token-of-the-shutdown-tests";
/// A delay that no test waits for.
const HOUR_S: u64 = 3600;

/// A node or gateway that is ready. It is killed when the test ends.
struct Service {
    child: Child,
    s3: String,
    rest: String,
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

impl Service {
    fn start(arguments: &[&str], port: u16, delay_s: u64) -> Self {
        let (s3, rest) = (address(port), address(port + 1));
        let child = holdfast()
            .args(arguments)
            .args(["--s3-bind", &s3, "--rest-bind", &rest, "--admin-token", TOKEN])
            .env("HOLDFAST_SHUTDOWN_DELAY_S", delay_s.to_string())
            .stderr(Stdio::null())
            .spawn()
            .expect("starts");
        let service = Self { child, s3, rest };
        wait_until(|| TcpStream::connect(&service.rest).is_ok() && service.status("GET /health/ready") == "200");
        service
    }

    fn node(scratch: &Scratch, port: u16, delay_s: u64) -> Self {
        let (data, node) = (scratch.path("data"), address(port + 2));
        Self::start(&["server", "--data", text(&data), "--node-bind", &node], port, delay_s)
    }

    /// The status of a REST request on a new connection.
    fn status(&self, request: &str) -> String {
        ask(&TcpStream::connect(&self.rest).expect("the port is open"), request)[0][9..12].to_owned()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("the process exists");
    }

    fn ends_cleanly(&mut self) {
        wait_until(|| self.child.try_wait().expect("a child").is_some());
        assert!(self.child.wait().expect("a child").success());
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends a request without a body. Returns the status line and the headers of the response.
fn ask(mut connection: &TcpStream, request: &str) -> Vec<String> {
    let headers = format!("host: localhost\r\nauthorization: Bearer {TOKEN}\r\ncontent-length: 0");
    write!(connection, "{request} HTTP/1.1\r\n{headers}\r\n\r\n").expect("writes");
    let lines = BufReader::new(connection).lines().map(|line| line.expect("reads"));
    lines.take_while(|line| !line.is_empty()).collect()
}

#[test]
fn after_sigterm_readiness_fails_and_requests_are_served_until_a_second_signal() {
    let (scratch, port) = (Scratch::new("sigterm"), port_base(2));
    let node = Service::node(&scratch, port, HOUR_S);
    let (via, token) = (address(port + 2), scratch.path("data/gateway-token"));
    let gateway = Service::start(
        &["gateway", "--via", &via, "--token-file", text(&token)],
        port + 10,
        HOUR_S,
    );
    let is_closed = |connection: &TcpStream| {
        ask(connection, "HEAD /")
            .iter()
            .any(|line| line.eq_ignore_ascii_case("connection: close"))
    };
    for (name, mut service) in [("gateway", gateway), ("node", node)] {
        let kept = [&service.s3, &service.rest].map(|port| TcpStream::connect(port).expect("connects"));
        assert!(!kept.iter().any(is_closed), "{name}");

        service.signal(Signal::TERM);
        wait_until(|| service.status("GET /health/ready") == "503");
        assert_eq!(service.status("GET /health/live"), "200");
        assert_eq!(service.status(&format!("PUT /v1/buckets/{name}")), "201");
        assert!(kept.iter().all(is_closed), "{name}");
        assert!(is_closed(&TcpStream::connect(&service.s3).expect("the port is open")));

        service.signal(Signal::TERM);
        service.ends_cleanly();
    }
}

#[test]
fn the_process_ends_after_the_delay() {
    let scratch = Scratch::new("delay");
    let mut node = Service::node(&scratch, port_base(1), 1);
    let began = Instant::now();
    node.signal(Signal::TERM);
    node.ends_cleanly();
    assert!(began.elapsed() >= Duration::from_secs(1));
}

#[test]
fn ctrl_c_does_not_wait() {
    let scratch = Scratch::new("sigint");
    let mut node = Service::node(&scratch, port_base(1), HOUR_S);
    node.signal(Signal::INT);
    node.ends_cleanly();
}
