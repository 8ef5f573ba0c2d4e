//! Asks the nodes of a test cluster whether they are ready, and for a join token.

use std::time::Duration;

use holdfast_client::connection::{Endpoints, TrustedAuthorities};
use holdfast_client::types::cluster::JoinInvitation;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::ca_bundle;
use reqwest::{Client, Url};
use tokio::time::{Instant, sleep};

use crate::dev::cluster::DevCluster;
use crate::dev::node::DevNode;
use crate::dev::process::NodeProcess;

/// How long a test node may take to become ready. The slowest case is the recovery of a large store.
const READY_WITHIN: Duration = Duration::from_secs(120);
/// How long to wait for the other disks of a node that is ready. A failed disk must not block the start.
const OTHER_DISKS_WITHIN: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub struct ReadinessProbe {
    http: Client,
}

/// Why a node is not ready.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ReadinessError(String);

impl ReadinessProbe {
    pub fn new(cluster: &DevCluster) -> Result<Self, Failure> {
        let any = Url::parse(&cluster.rest_endpoint(&cluster.node(0)))
            .map_err(|error| Failure::new(format!("an endpoint is not a URL: {error}"), "report this as a bug"))?;
        let trusted = match cluster.ca_bundle() {
            Some(path) => TrustedAuthorities::Only(ca_bundle::read(&path)?),
            None => TrustedAuthorities::System,
        };
        Ok(Self {
            http: Endpoints::new(vec![any]).trusting(trusted).http()?,
        })
    }

    /// Asks a node whether it is ready. If it is not, the error says why.
    pub async fn check(&self, cluster: &DevCluster, node: &DevNode) -> Result<(), ReadinessError> {
        self.check_port(cluster, node.rest_port).await
    }

    /// Asks `/health/ready` on one REST port, such as that of a single disk.
    pub async fn check_port(&self, cluster: &DevCluster, rest_port: u16) -> Result<(), ReadinessError> {
        let url = format!("{}://127.0.0.1:{rest_port}/health/ready", cluster.state.scheme());
        match self.http.get(url).timeout(Duration::from_secs(2)).send().await {
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => {
                let reason = answer.text().await.unwrap_or_default();
                // A node whose clock is off counts as ready: it has started, and waiting would not correct its clock.
                if serde_json::from_str::<serde_json::Value>(&reason)
                    .is_ok_and(|problem| problem["error"] == "clock_off")
                {
                    return Ok(());
                }
                Err(ReadinessError(match reason.trim() {
                    "" => "not ready".to_owned(),
                    reason => reason.to_owned(),
                }))
            }
            Err(_) => Err(ReadinessError("no answer".to_owned())),
        }
    }

    /// Asks a node for a join token. Returns `None` if the node does not serve.
    pub async fn join_token(&self, cluster: &DevCluster, node: &DevNode) -> Option<String> {
        let url = format!("{}/v1/cluster/join-token", cluster.rest_endpoint(node));
        let request = self
            .http
            .post(url)
            .bearer_auth(&cluster.state.admin_token)
            .timeout(Duration::from_secs(5));
        let answer: JoinInvitation = request.send().await.ok()?.json().await.ok()?;
        Some(answer.token)
    }

    /// The default erasure code. `None`: the cluster keeps copies, or its first node does not answer.
    pub async fn default_code(&self, cluster: &DevCluster) -> Option<String> {
        let url = format!("{}/v1/layout/status", cluster.rest_endpoint(cluster.nodes().first()?));
        let request = self.http.get(url).bearer_auth(&cluster.state.admin_token);
        let answer = request.timeout(Duration::from_secs(5)).send().await.ok()?;
        let status: serde_json::Value = answer.json().await.ok()?;
        let code = status["default_erasure"].as_str()?;
        (code != "off").then(|| code.to_owned())
    }

    /// Waits until a node is ready or its process has ended.
    pub async fn wait(&self, cluster: &DevCluster, node: &DevNode, process: &NodeProcess) -> Result<(), Failure> {
        let until = Instant::now() + READY_WITHIN;
        loop {
            match self.check(cluster, node).await {
                Ok(()) => break,
                Err(_) if !process.runs(&node.config()) => return Err(ended_while_starting(node)),
                Err(reason) if Instant::now() > until => {
                    return Err(Failure::new(
                        format!(
                            "{} was not ready within {} s: {reason}",
                            node.name(),
                            READY_WITHIN.as_secs()
                        ),
                        format!("see its log: {}", node.log().display()),
                    )
                    .exit(Exit::Unavailable)
                    .changes(Changes::Partial(
                        "the nodes were started and are still running".to_owned(),
                    )));
                }
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
        let until = Instant::now() + OTHER_DISKS_WITHIN;
        for disk in node.disks().iter().filter(|_| node.disk_count > 1) {
            while !disk.has_left() && Instant::now() < until && self.check_port(cluster, disk.rest_port).await.is_err()
            {
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}

/// The failure for a node that exited during its start. It quotes the last lines of the log, which give the reason.
pub fn ended_while_starting(node: &DevNode) -> Failure {
    let log = std::fs::read_to_string(node.log()).unwrap_or_default();
    let lines: Vec<&str> = log.lines().filter(|line| !line.trim().is_empty()).collect();
    let last = lines[lines.len().saturating_sub(3)..].join("; ");
    Failure::new(
        format!("{} ended while it was starting: {last}", node.name()),
        format!("see its log: {}", node.log().display()),
    )
}
