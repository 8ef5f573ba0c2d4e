//! Replaces the master key, and says what to do about one that is missing or lost.

use holdfast_client::rest::RestClient;
use holdfast_client::types::secrets::NewSecret;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::{Printer, note, print_warnings};

pub const MASTER_KEY: &str = "master-key";
/// The most buckets that the warning about a lost master key names. The rest are only counted.
const BUCKETS_NAMED_MAX: usize = 20;

/// Replaces the master key, and says where the new one is kept, because the nodes' settings decide that.
pub async fn replace(rest: &RestClient, new: &NewSecret, to_file: bool, out: &mut Printer) -> Result<(), Failure> {
    let answer = if to_file {
        rest.move_master_key_to_file(new).await?
    } else {
        rest.replace_secret(MASTER_KEY, new).await?
    };
    if out.is_json() {
        return out.line("", || answer.into_json());
    }
    match answer.json()["warning"].as_str() {
        Some(warning) => print_warnings(&[warning.to_owned()]),
        None => note(format!("Replaced {MASTER_KEY}.")),
    }
    if let Ok(keys) = rest.encryption_keys().await {
        note(format!("It is now {}.", keys.master_key));
    }
    Ok(())
}

/// Explains what giving up the master key loses, and asks for confirmation.
pub async fn confirm_loss(rest: &RestClient) -> Result<(), Failure> {
    let buckets = rest.encryption_keys().await?.into_typed().encrypted_buckets;
    let (named, others) = buckets.split_at(buckets.len().min(BUCKETS_NAMED_MAX));
    let buckets = match (named.join(", "), others.len()) {
        (named, _) if named.is_empty() => "none".to_owned(),
        (named, 0) => named,
        (named, others) => format!("{named} and {others} others"),
    };
    let warning = format!(
        "no object or open upload that the cluster's keys have encrypted can ever be read again, even if the old \
         master key is found. Unencrypted and SSE-C objects stay readable. Buckets that have used encryption: {buckets}"
    );
    confirm(
        &warning,
        "look for the key in your backups, and on every node and gateway",
    )
}

/// Fails if the master key is missing or has changed. A repair checks only ciphertext, so it would report
/// success although no encrypted object can be read.
pub async fn require_after_repair(rest: &RestClient) -> Result<(), Failure> {
    let cluster = rest.cluster().await?;
    let Some(finding) = cluster
        .findings
        .iter()
        .find(|finding| finding.kind.starts_with("master_key"))
    else {
        return Ok(());
    };
    Err(Failure::new(&finding.message, &finding.what_to_do)
        .changes(Changes::Partial(
            "the repair has ended, and cannot restore a key".to_owned(),
        ))
        .exit(Exit::Unavailable))
}
