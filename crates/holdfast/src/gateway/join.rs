//! Gets a gateway admitted to its cluster: tries each seed in turn until a node admits it.

use std::path::Path;
use std::time::Duration;

use holdfast_node::founding::Seeds;
use holdfast_node::gateway::{GatewayAdmissionError, GatewayIdentity, GatewayToken, request_admission};
use holdfast_terminal::failure::{Exit, Failure};
use tracing::{info, warn};

/// The first delay before all seeds are tried again. It doubles with each retry.
const RETRY_MIN: Duration = Duration::from_millis(300);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// The size limit of the gateway's token file. A longer file cannot hold a token.
const TOKEN_BYTES_MAX: u64 = 4096;

pub enum TokenSource<'a> {
    Text(&'a str),
    /// A token file, which may appear only after the gateway has started.
    File(&'a Path),
}

/// Why a gateway is not admitted.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// A temporary failure, so admission is retried. Each text says what one seed answered.
    #[error("{}", .0.join("; "))]
    Retry(Vec<String>),
    /// A permanent failure, which an operator must fix.
    #[error("{}", .0.what)]
    Final(Failure),
}

/// Tries until a node admits this gateway, for as long as it takes: the nodes may start last.
///
/// # Errors
/// If the token is not valid, a node of its cluster refuses it, or all seeds belong to another cluster.
pub async fn join_cluster(
    seeds: &Seeds,
    source: &TokenSource<'_>,
    life_s: u32,
) -> Result<(GatewayIdentity, GatewayToken), Failure> {
    let mut wait = RETRY_MIN;
    loop {
        let attempt = async {
            let token = read(source)?;
            Ok((try_seeds(seeds, &token, life_s).await?, token))
        };
        match attempt.await {
            Ok(admitted) => return Ok(admitted),
            Err(JoinError::Final(failure)) => return Err(failure),
            Err(error) => warn!(via = %seeds, "not admitted yet, trying again: {error}"),
        }
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(RETRY_MAX);
    }
}

pub async fn try_seeds(seeds: &Seeds, token: &GatewayToken, life_s: u32) -> Result<GatewayIdentity, JoinError> {
    let (addresses, mut problems) = seeds.addresses("").await;
    let mut foreign_count = 0;
    for at in &addresses {
        let problem = match request_admission(at.address, token, life_s).await {
            Ok(admitted) => {
                info!(node = %at, gateway = %admitted.gateway, cluster = %admitted.cluster, "admitted as a gateway");
                return Ok(admitted);
            }
            // One refusal is final, because all nodes of a cluster give the same answer.
            Err(GatewayAdmissionError::Refused(why)) => return Err(denied(format!("{at}: {why}"))),
            Err(GatewayAdmissionError::WrongCluster(why)) => {
                foreign_count += 1;
                why
            }
            Err(GatewayAdmissionError::Retry(why)) => why,
        };
        problems.push(format!("{at}: {problem}"));
    }
    // Gives up only if all seeds belong to another cluster. A seed that did not answer may belong to the right one.
    if foreign_count > 0 && foreign_count == problems.len() {
        return Err(denied(problems.join("; ")));
    }
    Err(JoinError::Retry(problems))
}

fn denied(why: String) -> JoinError {
    let advice = "copy the token from the file gateway-token in a node's data directory, and check --via";
    JoinError::Final(Failure::new(why, advice).exit(Exit::Denied))
}

pub fn read(token: &TokenSource<'_>) -> Result<GatewayToken, JoinError> {
    let text = match token {
        TokenSource::Text(token) => (*token).to_owned(),
        TokenSource::File(path) => holdfast_text::text_file::read(path, TOKEN_BYTES_MAX)
            .map_err(|error| JoinError::Retry(vec![format!("{} cannot be read: {error}", path.display())]))?,
    };
    text.parse().map_err(|error| {
        JoinError::Final(Failure::usage(
            format!("this is not a gateway token: {error}"),
            "copy it from the file gateway-token in a node's data directory; it begins with hfg1-",
        ))
    })
}
