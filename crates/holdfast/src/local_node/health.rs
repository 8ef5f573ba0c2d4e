//! `health`: reports by its exit code whether the node on this machine serves. Containers use it, as they have no curl.
//!
//! It accepts any certificate: the request holds no secret, and certificates are hardly ever made out for 127.0.0.1.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use holdfast_client::connection::{Url, error_chain, parse_endpoint, scheme_problem, unverified_http};
use holdfast_client::rest::read_problem;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::Printer;
use serde_json::json;

use crate::local_node::find;

/// The timeout of a health check. Docker allows 30 s for a check, and Kubernetes one second by default.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// Check whether the node on this machine serves: exit code 0 or 1
///
/// It finds the node by the server's own settings, and needs no token.
#[derive(Args, Debug)]
pub struct HealthArgs {
    /// Only check whether the process answers
    #[arg(long)]
    pub live: bool,
    /// REST endpoint of the node [default: that of its settings]
    #[arg(long, value_name = "URL")]
    pub rest_endpoint: Option<String>,
    /// Configuration file of the node
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// Runs `holdfast health`, which fails unless the node is ready, or with `--live` answers at all.
pub async fn run(args: HealthArgs, json: bool) -> Result<(), Failure> {
    let endpoint = match &args.rest_endpoint {
        Some(endpoint) => parse_endpoint(endpoint)?,
        None => find(args.config, None)?.rest()?,
    };
    let what = if args.live { "live" } else { "ready" };
    check(&endpoint, what).await?;
    let mut out = Printer::new(json);
    out.line(what, || json!({ "status": what }))?;
    out.finish()
}

async fn check(endpoint: &Url, what: &str) -> Result<(), Failure> {
    let client = unverified_http(ANSWER_WITHIN)?;
    let mut url = endpoint.clone();
    url.set_path(&format!("/health/{what}"));
    let no_answer = |error: reqwest::Error| {
        let cause = error_chain(&error);
        if let Some((what, advice)) = scheme_problem(&cause) {
            return Failure::new(format!("{what}: {endpoint}"), advice);
        }
        Failure::new(
            format!("the node at {endpoint} does not answer: {cause}"),
            "see the node's log; a node does not serve before its cluster is founded",
        )
    };
    let answer = client.get(url).send().await.map_err(no_answer)?;
    if answer.status().is_success() {
        return Ok(());
    }
    let status = answer.status();
    let message = read_problem(answer).await.message;
    let why = if message.is_empty() {
        format!("status {status}")
    } else {
        message
    };
    Err(Failure::new(
        format!("the node is not {what}: {why}"),
        "see `holdfast cluster status` and the node's log",
    ))
}
