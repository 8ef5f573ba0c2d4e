//! Replaces the master key, and says what to do about one that is missing or lost.

use holdfast_client::Error;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_client::types::recovery::ClusterGuidance;
use holdfast_client::types::secrets::NewSecret;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::{Printer, note, print_warnings};
use serde_json::json;

pub const MASTER_KEY: &str = "master-key";
/// The most buckets that the warning about a lost master key names. The rest are only counted.
const BUCKETS_NAMED_MAX: usize = 20;

/// Replaces the master key, and says where the new one is kept, because the nodes' settings decide that.
pub async fn replace(rest: &RestClient, new: &NewSecret, to_file: bool, out: &mut Printer) -> Result<(), Failure> {
    let answer = if to_file {
        rest.move_master_key_to_file(new).await
    } else {
        rest.replace_secret(MASTER_KEY, new).await
    };
    let answer = match answer {
        Ok(answer) => answer,
        Err(error) => {
            let mut command = vec!["holdfast", "secret", "replace", MASTER_KEY];
            command.extend(to_file.then_some("--to-file"));
            command.extend(new.skip_down.map(|_| "--skip-down"));
            return Err(advised(rest, error, &command).await);
        }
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

/// Gives up the master key. The node decides whether that is allowed.
pub async fn give_up(rest: &RestClient, skip_down: bool, is_confirmed: bool, out: &mut Printer) -> Result<(), Failure> {
    let findings = rest.cluster().await?.into_typed().findings;
    let of_vault = findings.iter().filter(|finding| finding.kind.starts_with("vault_"));
    let vault_says = String::from_iter(of_vault.map(|finding| format!("{} ", finding.message)));
    if !is_confirmed {
        confirm_loss(rest, &vault_says).await?;
    }
    let new = NewSecret {
        give_up: Some(true),
        skip_down: Some(skip_down),
        ..NewSecret::default()
    };
    let mut json = match rest.replace_secret(MASTER_KEY, &new).await {
        Ok(answer) => answer.into_json(),
        Err(error) => return Err(advised(rest, error, &["holdfast", "secret", "give-up", MASTER_KEY]).await),
    };
    let list = AdviceStep::run(StepKind::ListLost, ["repair", "--lost"]).followed_by(", which lists its objects");
    let next = Advice::first([list, AdviceStep::restore_objects("them")])
        .otherwise([AdviceStep::new(StepKind::DeleteObjects, "delete them")]);
    json["next"] = json!(next);
    if !vault_says.is_empty() {
        json["vault"] = json!(vault_says.trim_end());
    }
    let done = format!("{vault_says}Gave up the lost master key. Now {}.", next.text());
    out.line(&done, || json)
}

/// Adds steps to the refusal of `command`. They are those of the status if that is about the master key, because only
/// the status knows which nodes still have the key.
async fn advised(rest: &RestClient, error: Error, command: &[&str]) -> Failure {
    if !error.code.as_deref().is_some_and(concerns_master_key) {
        return error.into();
    }
    // This refusal names the nodes that lack the new key, which the status does not know.
    let status = if error.has_code("master_key_not_shared") {
        None
    } else {
        rest.cluster().await.ok()
    };
    let guidance = status.and_then(|status| RestAnswer::<ClusterGuidance>::from_json(status.into_json()).ok());
    let diagnosis = guidance.and_then(|guidance| guidance.into_typed().diagnosis);
    let next = diagnosis
        .filter(|found| concerns_master_key(&found.kind))
        .map(|found| found.next)
        .filter(|next| next.steps().next().is_some_and(|first| first.command != command));
    let next = next.unwrap_or_else(|| error.advice.as_str().into());
    Failure::from(error).with_steps(next)
}

/// Whether an error code or the kind of a finding is about the master key or its Vault.
fn concerns_master_key(name: &str) -> bool {
    name.starts_with("master_key_") || name.starts_with("vault_")
}

/// Explains what giving up the master key loses, and asks for confirmation. `vault_says` precedes the warning.
async fn confirm_loss(rest: &RestClient, vault_says: &str) -> Result<(), Failure> {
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
    if vault_says.is_empty() {
        return confirm(
            &warning,
            "look for the key in your backups, and on every node and gateway",
        );
    }
    confirm(
        &format!("{vault_says}A backup of Vault may still unwrap the key. If you give it up, {warning}"),
        "restore Vault from a backup that has the transit key, or see `holdfast cluster status`",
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
