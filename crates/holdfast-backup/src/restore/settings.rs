//! Restores the settings in a backup's receipt: the audit log and the erasure codes. What the cluster refuses becomes a
//! warning, because it must not prevent the restore of the objects.

use std::time::{Duration, Instant};

use holdfast_client::Error;
use holdfast_client::rest::RestAnswer;
use holdfast_client::types::audit::AuditOptions;
use holdfast_client::types::backups::RestoredAccess;
use holdfast_client::types::layout::{ChangePhase, ChangeRequest, LayoutStatus};

use super::{BackupRestore, RestoreTarget};
use crate::format::{NO_CODE, SavedAudit, SavedCode};
use crate::nodes::ANSWER_TIMEOUT;

/// How long a restore waits for a bucket to switch to its erasure code. An empty bucket converts in seconds, unless a
/// member is down. After this time the restore continues, and the objects are converted later.
const CONVERSION_WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const AUDIT_LOG: &str = "audit log";
const COPIES_BESIDE_WITNESS: &str = "beside a witness each server keeps a whole copy";

/// Whether a witness serves, beside which there are no erasure codes. Only the JSON has that field.
fn has_witness(layout: &RestAnswer<LayoutStatus>) -> bool {
    let mut members = layout.json()["members"].as_array().into_iter().flatten();
    members.any(|member| member["witness"] == true && member["role"] == "serving")
}

impl BackupRestore<'_> {
    pub(super) async fn add_cluster_settings(&self, outcome: &mut RestoredAccess, dry_run: bool) {
        let receipt = &self.backup.receipt;
        if let Some(audit) = &receipt.audit
            && let Err(error) = self.add_audit(audit, outcome, dry_run).await
        {
            let (why, command) = (error.message, audit.command());
            (outcome.warnings).push(format!("the audit log is not restored: {why}; run `{command}`"));
        }
        if let Some(code) = &receipt.default_code
            && let Err(error) = self.add_default_code(code, outcome, dry_run).await
        {
            outcome.warnings.push(format!(
                "the default erasure code {code} is not restored: {}; `holdfast cluster erasure auto` chooses one",
                error.message
            ));
        }
    }

    /// Turns the audit log on as in the backup. Its delivery to a bucket or webhook stays off, like everything that
    /// sends data elsewhere (rule M9).
    async fn add_audit(&self, saved: &SavedAudit, outcome: &mut RestoredAccess, dry_run: bool) -> Result<(), Error> {
        let here = (self.nodes.ask(ANSWER_TIMEOUT, async |node| node.audit_status().await)).await?;
        let was_set = here.since.is_some();
        if !was_set && !dry_run {
            let options = AuditOptions {
                reads: saved.reads,
                keep_days: saved.keep_days,
                ..AuditOptions::default()
            };
            (self
                .nodes
                .ask(ANSWER_TIMEOUT, async |node| node.enable_audit(&options).await))
            .await?;
        }
        let entries = if was_set { &mut outcome.kept } else { &mut outcome.added };
        entries.push(AUDIT_LOG.to_owned());
        let had_target = saved.bucket.is_some() || saved.webhook.is_some();
        let difference = if was_set && !here.enabled {
            "was on in the backup, and has been turned off here"
        } else if had_target && here.options.bucket.is_none() && here.options.webhook.is_none() {
            "is not sent to its target yet"
        } else {
            return Ok(());
        };
        let command = saved.command();
        (outcome.warnings).push(format!(
            "the audit log {difference}; after the restore, run `{command}`"
        ));
        Ok(())
    }

    /// Restores the default erasure code, but only in an empty cluster without a default, because it would also convert
    /// buckets that are not from the backup.
    async fn add_default_code(&self, code: &str, outcome: &mut RestoredAccess, dry_run: bool) -> Result<(), Error> {
        let layout = self.layout().await?;
        // Ignores the cluster's internal buckets, such as that of the audit log, which the layout also lists.
        let is_empty = layout.buckets.iter().all(|bucket| bucket.name.starts_with('_'));
        if has_witness(&layout) {
            (outcome.warnings).push(format!(
                "the default erasure code {code} is not restored: {COPIES_BESIDE_WITNESS}"
            ));
        } else if layout.default_erasure == NO_CODE && is_empty {
            let change = ChangeRequest {
                default_erasure: Some(code.to_owned()),
                ..ChangeRequest::default()
            };
            outcome.warnings.extend(self.change_layout(&change, dry_run).await?);
            outcome.added.push(format!("default erasure code {code}"));
        }
        Ok(())
    }

    /// Gives a bucket its erasure code before it is filled, so that its objects need no conversion. Returns warnings.
    pub async fn add_code(&self, target: RestoreTarget<'_>) -> Vec<String> {
        let (name, Some(saved)) = (target.name, self.backup.receipt.codes.get(&target.saved.name)) else {
            return Vec::new();
        };
        self.set_code(name, saved).await.unwrap_or_else(|why| {
            vec![format!(
                "{name} does not get its erasure code {}: {why}; `holdfast bucket set BUCKET --erasure auto` chooses one",
                saved.code
            )]
        })
    }

    async fn set_code(&self, name: &str, saved: &SavedCode) -> Result<Vec<String>, String> {
        let layout = self.layout().await.map_err(|error| error.message)?;
        let here = layout.buckets.iter().find(|bucket| bucket.name == name);
        if here.is_some_and(|bucket| !bucket.erasure_is_default) {
            return Ok(Vec::new());
        }
        match (saved.is_default, layout.default_erasure.as_str()) {
            _ if saved.code != NO_CODE && has_witness(&layout) => Ok(vec![format!(
                "{name} does not get its erasure code {}: {COPIES_BESIDE_WITNESS}",
                saved.code
            )]),
            (true, NO_CODE) => Err("it follows the cluster's default, which here is copies".to_owned()),
            (true, _) => Ok(Vec::new()),
            (false, _) => {
                let change = ChangeRequest {
                    erasure: [(name.to_owned(), saved.code.clone())].into(),
                    ..ChangeRequest::default()
                };
                self.change_layout(&change, false).await.map_err(|error| error.message)
            }
        }
    }

    /// Applies a layout change unless `dry_run`, and waits a while for it to finish. Returns the warnings of its
    /// preview.
    async fn change_layout(&self, change: &ChangeRequest, dry_run: bool) -> Result<Vec<String>, Error> {
        let changed = self.nodes.ask(ANSWER_TIMEOUT, async |node| {
            let (previewed, began) = (node.preview_layout_change(change).await?, Instant::now());
            let is_done = (previewed.preview.erasure.as_ref()).is_some_and(|codes| codes.changes_nothing);
            if !dry_run && !is_done {
                node.apply_layout_change(&previewed).await?;
                while began.elapsed() < CONVERSION_WAIT_MAX
                    && node.layout_status().await?.progress.phase != ChangePhase::Idle
                {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
            Ok(previewed.into_typed().preview.warnings)
        });
        changed.await
    }

    async fn layout(&self) -> Result<RestAnswer<LayoutStatus>, Error> {
        let layout = self.nodes.ask(ANSWER_TIMEOUT, async |node| node.layout_status().await);
        layout.await
    }
}

impl SavedAudit {
    /// The `holdfast audit enable` command that sets these options of the audit log.
    fn command(&self) -> String {
        let mut command = "holdfast audit enable".to_owned();
        command.extend(self.keep_days.map(|days| format!(" --keep {days}d")));
        command.extend((self.reads == Some(false)).then_some(" --no-reads"));
        for (flag, value) in [
            ("bucket", &self.bucket),
            ("prefix", &self.prefix),
            ("webhook", &self.webhook),
        ] {
            command.extend(
                value
                    .iter()
                    .map(|value| format!(" --{flag}='{}'", value.replace('\'', r"'\''"))),
            );
        }
        command
    }
}
