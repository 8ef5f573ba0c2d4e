//! Carries out the steps of a difference, phase by phase, and reports each entry when it is done.
//!
//! **Invariant**: after a failure or an interrupt no further entry begins, but those under way run to their end.
//! Cancelling them could lose the only copy of a new secret.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use holdfast_client::rest::RestClient;
use holdfast_client::types::access::KeyCreated;
use holdfast_client::types::zones::ChangeWithZones;
use holdfast_s3::admin::slips::is_slip;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::{Printer, escape_control, note};
use holdfast_terminal::wording::grouped;
use serde_json::json;

use super::difference::{EntryAction, EntryDifference};
use super::grammar::FieldRule;
use super::preview::action_word;
use super::requests::{self, changed};
use super::steps::{EntrySteps, phases};
use super::tables::{BucketFields, EntrySides, KeyFields, SecretField, Section, TableFields};

/// How many buckets or keys change concurrently, because each change waits for a Paxos round.
const ENTRIES_AT_ONCE: usize = 8;

/// Combines all changes of copies, erasure codes and cluster settings into one layout change, if any is needed.
pub fn layout_change<'a>(all: impl IntoIterator<Item = &'a EntryDifference>) -> Option<ChangeWithZones> {
    let mut whole: Option<ChangeWithZones> = None;
    for entry in all.into_iter().filter(|entry| changes_layout(entry)) {
        let ChangeWithZones {
            change: request, zones, ..
        } = whole.get_or_insert_default();
        let number = |old: Option<u64>, new: Option<u64>| (old != new).then(|| new.unwrap_or(0));
        let code = |old, new| changed(old, new).map(|code: Option<String>| code.unwrap_or("default".to_owned()));
        if let EntrySides::Cluster(old, new) = entry.sides() {
            request.move_bytes_per_s = number(old.throttle, new.throttle);
            request.replace_after_s = number(old.autopilot, new.autopilot).and_then(|seconds| seconds.try_into().ok());
            request.default_erasure = code(&old.erasure, &new.erasure);
            zones.second_zone = changed(&old.second_zone, &new.second_zone).flatten();
            zones.uplink_bytes_per_s = number(old.uplink, new.uplink);
        } else if let EntrySides::Buckets(old, new) = entry.sides() {
            let copies = (new.copies).filter(|_| old.copies != new.copies && entry.action == EntryAction::Change);
            request.copies.extend(copies.map(|copies| (entry.name.clone(), copies)));
            (request.erasure).extend(code(&old.erasure, &new.erasure).map(|code| (entry.name.clone(), code)));
        }
    }
    whole
}

/// Whether an entry needs a layout change. A new bucket needs one only for its erasure code, not for its copies.
fn changes_layout(entry: &EntryDifference) -> bool {
    match entry.action {
        EntryAction::Change => entry.changed_fields().any(|field| field.is(FieldRule::Layout)),
        EntryAction::Create => BucketFields::of(&entry.new).is_some_and(|new| new.erasure.is_some()),
        _ => false,
    }
}

/// Identifies an entry by its address, because a pruned key is named by its id, which may be a declared key's name.
type EntryId = *const EntryDifference;

struct Execution<'a> {
    rest: &'a RestClient,
    progress: RefCell<ExecutionProgress>,
}

struct ExecutionProgress {
    out: Printer,
    /// For each unfinished bucket, key or other entry: how many more phases of `apply` have requests for it.
    phases_left: BTreeMap<EntryId, usize>,
    begun: BTreeMap<EntryId, String>,
    /// The ids that the cluster has chosen for new keys, by the names of their tables.
    key_ids: BTreeMap<String, String>,
    /// The warnings already printed, so that one about the whole cluster is not repeated for each bucket.
    warned: BTreeSet<String>,
    total: usize,
    failure: Option<Failure>,
}

pub async fn run(rest: &RestClient, all: &[EntryDifference], out: Printer) -> Result<(), Failure> {
    let phases = phases(all);
    let mut phases_left = BTreeMap::new();
    let with_layout = all.iter().filter(|entry| changes_layout(entry));
    for entry in phases.iter().flatten().map(|planned| planned.entry).chain(with_layout) {
        *phases_left.entry(entry as EntryId).or_default() += 1;
    }
    let progress = RefCell::new(ExecutionProgress {
        out,
        total: phases_left.len(),
        phases_left,
        begun: BTreeMap::new(),
        key_ids: BTreeMap::new(),
        warned: BTreeSet::new(),
        failure: None,
    });
    let execution = Execution { rest, progress };
    let outcome = tokio::select! {
        // The signal handler is installed at the first poll, which must precede the first request.
        biased;
        failure = execution.interrupts() => Err(failure),
        outcome = execution.all_phases(&phases, all) => outcome,
    };
    let progress = execution.progress.into_inner();
    outcome.map_err(|failure| progress.with_state(failure))?;
    progress.out.finish()
}

impl Execution<'_> {
    /// Handles Ctrl-C. The first counts as a failure, so that only running entries finish; the second ends this future.
    async fn interrupts(&self) -> Failure {
        let _ = tokio::signal::ctrl_c().await;
        let failure = Failure::new("interrupted", "keep any secret that is printed above").exit(Exit::Interrupted);
        self.progress.borrow_mut().failure.get_or_insert(failure);
        if !self.progress.borrow().out.is_json() {
            note("Finishing the entries under way. Another Ctrl-C ends at once, and may lose the secrets of new keys.");
        }
        let _ = tokio::signal::ctrl_c().await;
        let advice = "add secret_env to each new key whose secret is not printed above";
        let failure = Failure::new("interrupted while requests were under way", advice);
        failure.exit(Exit::Interrupted).changes(Changes::Unknown)
    }

    async fn all_phases(&self, phases: &[Vec<EntrySteps<'_>>], all: &[EntryDifference]) -> Result<(), Failure> {
        for phase in phases {
            // Webhooks and providers change one at a time, because all entries of each kind share one registry row.
            let has_own_row = |planned: &EntrySteps<'_>| {
                matches!(
                    planned.entry.section,
                    Section::Buckets | Section::Keys | Section::Users | Section::Groups | Section::Policies
                )
            };
            let at_once = if phase.iter().all(has_own_row) {
                ENTRIES_AT_ONCE
            } else {
                1
            };
            let each = async |planned| {
                if let Err(failure) = self.entry(planned).await {
                    self.progress.borrow_mut().failure.get_or_insert(failure);
                }
            };
            stream::iter(phase).for_each_concurrent(at_once, each).await;
        }
        if let Some(failure) = self.progress.borrow_mut().failure.take() {
            return Err(failure);
        }
        if let Some(whole) = layout_change(all) {
            let (previewed, request) = (self.rest.preview_change_with_zones(&whole).await?, &whole.change);
            self.rest.apply_layout_change(&previewed).await?;
            let mut progress = self.progress.borrow_mut();
            for entry in all.iter().filter(|entry| changes_layout(entry)) {
                progress.end_phase(entry)?;
            }
            if !request.copies.is_empty() && !progress.out.is_json() {
                note("The copies change in the background. `holdfast cluster layout --wait` follows that.");
            }
            if (request.default_erasure.is_some() || !request.erasure.is_empty()) && !progress.out.is_json() {
                note("Buckets convert in the background. `holdfast cluster erasure` shows the progress.");
            }
        }
        Ok(())
    }

    async fn entry(&self, EntrySteps { entry, steps }: &EntrySteps<'_>) -> Result<(), Failure> {
        if self.progress.borrow().failure.is_some() {
            return Ok(());
        }
        let id = *entry as EntryId;
        for step in steps {
            let new_ids = self.progress.borrow().new_key_ids_for(entry);
            let own_id = new_ids.get(&entry.name).filter(|_| entry.section == Section::Keys);
            let name = own_id.map_or(entry.id(), String::as_str);
            let outcome = requests::send(self.rest, entry, name, step, &new_ids)
                .await
                .map_err(|error| {
                    let failure = Failure::from(error);
                    Failure {
                        what: format!("{}: {}", entry.title(), failure.what),
                        ..failure
                    }
                })?;
            let mut progress = self.progress.borrow_mut();
            progress.begun.insert(id, entry.title());
            if let Some((created, key)) = outcome.created_key.zip(KeyFields::of(&entry.new)) {
                progress.print_credentials(entry, key, &created)?;
                progress.key_ids.insert(entry.name.clone(), created.key.access_key_id);
            }
            for warning in outcome.warnings {
                // The preview has shown the slips. The server would also miss a bucket that a later step creates.
                if !is_slip(&warning) && progress.warned.insert(warning.clone()) {
                    note(format_args!("warning: {}: {warning}", entry.title()));
                }
            }
        }
        self.progress.borrow_mut().end_phase(entry)
    }
}

impl ExecutionProgress {
    /// The ids of the new keys that an entry's requests name: that of the entry itself, or those that a role trusts.
    fn new_key_ids_for(&self, entry: &EntryDifference) -> BTreeMap<String, String> {
        let is_new_key = entry.section == Section::Keys && entry.action == EntryAction::Create;
        let tables = entry.trusted_new_keys.iter().chain(is_new_key.then_some(&entry.name));
        tables
            .filter_map(|table| Some((table.clone(), self.key_ids.get(table)?.clone())))
            .collect()
    }

    /// Prints the id and secret that the cluster has generated for a new key. A secret from the file is not printed.
    fn print_credentials(
        &mut self,
        entry: &EntryDifference,
        key: &KeyFields,
        made: &KeyCreated,
    ) -> Result<(), Failure> {
        let id = &made.key.access_key_id;
        let mut value = json!({ "created_key": entry.name, "access_key_id": id });
        let mut text = format!("{} has the id {id}", escape_control(&entry.title()));
        if key.secret == SecretField::Absent {
            let secret = &made.secret_access_key;
            value["secret_access_key"] = json!(secret);
            text += ". Its secret is not shown again:";
            text += &format!("\n    export AWS_ACCESS_KEY_ID={id}\n    export AWS_SECRET_ACCESS_KEY={secret}");
        } else if key.id.is_some() {
            return Ok(());
        }
        self.out.lines(text, || value)?;
        self.out.flush()
    }

    fn end_phase(&mut self, entry: &EntryDifference) -> Result<(), Failure> {
        let id = entry as EntryId;
        if let Some(left @ 2..) = self.phases_left.get_mut(&id) {
            *left -= 1;
            return Ok(());
        }
        self.phases_left.remove(&id);
        self.begun.remove(&id);
        let (action, done) = (action_word(entry.action), self.total - self.phases_left.len());
        self.out.line(
            format!("[{done}/{}] {action}d {}", self.total, entry.title()),
            || json!({ "done": action, "table": entry.section.name(), "name": entry.name }),
        )?;
        self.out.flush()
    }

    fn with_state(&self, failure: Failure) -> Failure {
        const NAMED_MAX: usize = 5;
        let done = self.total - self.phases_left.len();
        if done == 0 && self.begun.is_empty() {
            return failure;
        }
        let mut state = format!(
            "{} of {} entries are done",
            grouped(done as u64),
            grouped(self.total as u64)
        );
        if !self.begun.is_empty() {
            let named: Vec<&str> = self.begun.values().take(NAMED_MAX).map(String::as_str).collect();
            let more = if self.begun.len() > NAMED_MAX {
                " and others"
            } else {
                ""
            };
            state += &format!("; partly done: {}{more}", named.join(", "));
        }
        let advice = format!(
            "{}. Then apply the file again, which does the rest",
            failure.advice.trim_end_matches('.')
        );
        failure.with_advice(advice).changes(Changes::Partial(state))
    }
}
