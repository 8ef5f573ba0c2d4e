//! Finds and reaches a bucket's replica, for the commands that talk to both clusters.

use std::path::PathBuf;
use std::sync::Arc;

use holdfast_client::types::replication::ReplicationLedger;
use holdfast_s3::configuration::replication::{REPLICATION, ReplicationRules};
use holdfast_terminal::connection::{RestArgs, RestEndpointArgs};
use holdfast_terminal::failure::Failure;

pub fn other_site(own: &RestArgs, urls: &str, token: &str, ca_bundle: Option<&PathBuf>) -> RestArgs {
    RestArgs {
        to: RestEndpointArgs {
            rest_endpoint: None,
            rest_endpoints: Some(urls.to_owned()),
            admin_token_from_file: Some(token.to_owned()),
            admin_token: None,
            send_admin_token: false,
            root_key_file: None,
        },
        ca_bundle: ca_bundle.or(own.ca_bundle.as_ref()).cloned(),
    }
}

/// Adds to a failure which cluster has reported it.
pub fn at_site(urls: &str, failure: Failure) -> Failure {
    Failure {
        what: format!("at {urls}: {}", failure.what),
        ..failure
    }
}

pub fn rules_of(ledger: &ReplicationLedger) -> Result<Arc<ReplicationRules>, Failure> {
    let rules = REPLICATION.parse(&ledger.rules).ok();
    rules.and_then(|rules| rules.downcast().ok()).ok_or_else(|| {
        Failure::new(
            "the rules of replication are unreadable",
            "use the program of the cluster's release",
        )
    })
}
