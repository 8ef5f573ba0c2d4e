//! Takes each row that a node writes into the true history, and passes it to the checkers of records, uploads and versions.

use holdfast_core::layout::Layout;
use holdfast_core::registry::{Registry, RegistryEntry, StoredSetting};
use holdfast_core::types::content::BodyForm;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{ActorId, Dot, NodeId, RequestId, SYSTEM_BUCKET, Tick};
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::reserved::GIVEN_UP_PREFIX;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::record::{bytes_digest, decode_row};
use holdfast_core::wire::format::rows::encode_entry;
use holdfast_core::wire::request::PutOutcome;

use crate::checkers::chunks::uploads;
use crate::checkers::garbage::forgotten;
use crate::checkers::records::{contexts, dots, lives, replaced, retries};
use crate::checkers::versions::history;
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::observation::{Cause, RowChange};
use crate::promise::Promise;
use crate::trace_text;
use crate::truth::{KeyIx, NodeIx, WriteIx, copies_of, n_of_any};

const UNKNOWN_KEY: &str = "the row is not a readable record of a plain client";

impl Monitor {
    /// A client has learned that its write is done.
    pub fn acknowledged(&mut self, now_us: u64, write: WriteIx, outcome: &PutOutcome) {
        self.chunks.commit(self.truth.write(write).expected.manifest.as_ref());
        let (promise, judgement) = replaced::acknowledge(&mut self.truth, &mut self.coverage, now_us, write, outcome);
        self.judge(now_us, promise, judgement);
    }

    /// A client knows the outcome of its round: the tick of its sibling, or that there is none.
    pub fn round_answered(&mut self, now_us: u64, request: RequestId, tick: Option<Tick>) {
        let found = self
            .chosen
            .as_mut()
            .and_then(|chosen| chosen.check_outcome(request, tick));
        self.report(now_us, Promise::OneOutcome, found);
    }

    /// A node wrote or removed the row of an upload.
    fn upload_written(&mut self, now_us: u64, node: NodeIx, change: &RowChange) {
        if change.after.is_none() {
            self.coverage.note(Situation::UploadsForgotten);
        }
        let expired = change.after.as_deref().and_then(uploads::born_expired);
        if let Some(upload) = expired.and_then(|id| self.truth.uploads.get_mut(id)) {
            upload.closing_us.get_or_insert(now_us);
        }
        let found = forgotten::check_upload(&mut self.truth.uploads_forgotten, node, change);
        self.report(now_us, Promise::ForgottenNeverReturns, found);
    }

    /// The context of a node's copy shrank. Only a home may do that, and only to forget old lives.
    fn lives_forgotten(
        &mut self,
        now_us: u64,
        node: NodeIx,
        key: KeyIx,
        (before, after): (&Record, &Record),
        space: Space,
    ) {
        if space != Space::Rows || before.siblings() != after.siblings() {
            let place = &self.truth.of(key).place;
            let what = format!("n{} wrote {:?} and lost part of its context", node.0, place.key);
            return self.violated(now_us, Promise::HonestContexts, what);
        }
        self.coverage.note(Situation::LivesForgotten);
        self.truth.forget_lives(key, before, after);
    }

    pub fn row_written(&mut self, now_us: u64, node: NodeIx, actor: ActorId, cause: Cause, change: &RowChange) {
        if change.space == Space::Uploads {
            return self.upload_written(now_us, node, change);
        }
        if is_record_of_giving_up(change) {
            return;
        }
        if self.truth.key_of_row(&change.key).is_some() {
            return self.record_written(now_us, node, actor, cause, change);
        }
        if let Some(truth) = &mut self.versions
            && Place::parse(&change.key).is_some_and(|(place, _)| truth.keys_of(place.bucket).next().is_some())
        {
            if change.space == Space::Rows && change.after.is_none() {
                self.erased_versions.insert(change.key.clone());
            }
            if let (Space::Rows, Some((place, _))) = (change.space, Place::parse(&change.key)) {
                truth.holders.entry(place.version).or_default().insert(node);
            }
            match history::check_row(truth, &mut self.coverage, change) {
                Ok(()) => self.kept(Promise::OnePutOneVersion),
                Err((promise, what)) => self.violated(now_us, promise, format!("on n{}: {what}", node.0)),
            }
            return;
        }
        if let Some(chosen) = &mut self.chosen {
            let found = chosen.check_row(change);
            return self.report(now_us, Promise::OneOutcome, found);
        }
        self.record_written(now_us, node, actor, cause, change);
    }

    fn record_written(&mut self, now_us: u64, node: NodeIx, actor: ActorId, cause: Cause, change: &RowChange) {
        let Some(key) = self.truth.key_of_row(&change.key) else {
            let what = format!("n{} wrote a row that no client asked for: {:02x?}", node.0, change.key);
            return self.violated(now_us, Promise::OneDotOneValue, what);
        };
        let before = change.before.as_ref().and_then(|row| decode_row(row).ok());
        if change.space == Space::Hints && change.after.is_none() {
            // All homes have confirmed the hint.
            self.coverage.note(Situation::HintsSettled);
            return self.truth.copies[node.0].written(change.seq, key, change.space, Context::new());
        }
        if let (None, Some((_, before))) = (&change.after, &before)
            && before.is_tombstone()
        {
            self.coverage.note(Situation::TombstonesForgotten);
            self.truth.forget(key, before);
            return self.truth.copies[node.0].written(change.seq, key, change.space, Context::new());
        }
        let Some(Ok((local, after))) = change.after.as_ref().map(decode_row) else {
            let what = format!(
                "n{} removed its row of {:?}, or wrote one that cannot be read",
                node.0,
                self.truth.of(key).place.key
            );
            return self.violated(now_us, Promise::AckedKept, what);
        };
        let before = before.map(|(_, record)| record);
        if change.space == Space::Hints {
            let what = match &before {
                None => Situation::HintsStored,
                Some(before) if *before == after => Situation::HintsConfirmed,
                Some(_) => Situation::HintsChanged,
            };
            self.coverage.note(what);
        }
        for sibling in after.siblings() {
            if before.as_ref().is_some_and(|before| before.find(sibling.dot).is_some()) {
                continue;
            }
            if self.truth.of(key).by_dot.contains_key(&sibling.dot) {
                let found = dots::check_sibling(&self.truth, key, sibling);
                self.report(now_us, Promise::OneDotOneValue, found);
                continue;
            }
            let found = dots::check_new(&mut self.truth, key, sibling, actor, node);
            self.report(now_us, Promise::OneDotOneValue, found);
            let found = lives::check_issue(&self.truth, key, before.as_ref(), sibling.dot);
            self.report(now_us, Promise::LifeCovers, found);
            let Some(write) = self.truth.write_of(sibling.request) else {
                continue;
            };
            let found = retries::check_issue(&self.truth, key, before.as_ref(), sibling, cause);
            self.judge(now_us, Promise::OneWriteOneSibling, found);
            let found = uploads::check_issue(&self.truth, write);
            self.report(now_us, Promise::ReplacedNeverReturns, found);
            if change.space == Space::Hints {
                self.coverage.note(Situation::StandInCoordinated);
            }
            self.count_issue(now_us, key, write, sibling.dot, cause);
            self.truth.issue(key, write, sibling.dot, sibling.content.clone());
            self.trace.line(now_us, || {
                format!(
                    "n{} issues {} of {:?} for {} (life {})",
                    node.0,
                    trace_text::name(sibling.dot),
                    cause,
                    sibling.request,
                    local.life
                )
            });
        }
        if let Some(before) = &before
            && !after.context().includes(before.context())
        {
            self.lives_forgotten(now_us, node, key, (before, &after), change.space);
        }
        let found = forgotten::check_copy(&self.truth, key, before.as_ref(), &after);
        self.report(now_us, Promise::ForgottenNeverReturns, found);
        let found = contexts::check_copy(&self.truth, key, &after);
        self.report(now_us, Promise::HonestContexts, found);
        if after.sibling_count() > 1 {
            self.coverage.note(Situation::Siblings);
        }
        self.truth.copies[node.0].written(change.seq, key, change.space, after.context().clone());
    }

    /// The homes that a changed row has in a layout. `None`: the true history does not know the key.
    #[must_use]
    pub fn homes_in(&self, layout: &Layout, change: &RowChange) -> Option<Vec<NodeId>> {
        let (place, _) = Place::parse(&change.key)?;
        let of = self.truth.of(self.truth.key_of_name(place.bucket, &place.key)?);
        Some(layout.homes(place.partition, copies_of(&of.settings)).collect())
    }

    /// Like [`Self::homes_in`], for a run with versions. Its buckets are created and deleted, so N comes from the
    /// node's registry.
    #[must_use]
    pub fn homes_of_version(&self, layout: &Layout, registry: &Registry, change: &RowChange) -> Option<Vec<NodeId>> {
        let (place, _) = self.versions.as_ref().and_then(|_| Place::parse(&change.key))?;
        Some(
            layout
                .homes(place.partition, n_of_any(registry, place.bucket)?)
                .collect(),
        )
    }

    /// A former home dropped a row. All these homes must have had it.
    pub fn row_handed_over(&mut self, now_us: u64, node: NodeIx, change: &RowChange, homes: &[NodeIx]) {
        let Some(key) = self.truth.key_of_row(&change.key) else {
            return self.decline(Promise::HandedOver, UNKNOWN_KEY);
        };
        self.truth.copies[node.0].hand_over(key);
        self.truth.copies[node.0].written(change.seq, key, change.space, Context::new());
        if let Some(Ok((_, row))) = change.before.as_ref().map(decode_row)
            && let Some(home) = homes
                .iter()
                .find(|home| !self.truth.copies[home.0].once_held(key, row.context()))
        {
            let what = format!(
                "n{} dropped {:?}, but n{} never had all of it",
                node.0,
                self.truth.of(key).place.key,
                home.0
            );
            self.violated(now_us, Promise::HandedOver, what);
        } else {
            self.kept(Promise::HandedOver);
        }
    }

    /// The homes of the key, if the change contains the first dot of a write that this actor
    /// issued.
    #[must_use]
    pub fn begun(&self, actor: ActorId, layout: &Layout, change: &RowChange) -> Option<Vec<NodeId>> {
        if change.space != Space::Rows {
            return None;
        }
        let key = self.truth.key_of_row(&change.key)?;
        let (_, after) = decode_row(change.after.as_ref()?).ok()?;
        let of = self.truth.of(key);
        let is_first = |sibling: &Sibling| {
            let write = self
                .truth
                .write_of(sibling.request)
                .map(|write| self.truth.write(write));
            let earlier = write.is_some_and(|write| write.dots.iter().any(|dot| of.dots[dot.0].dot.actor == actor));
            sibling.dot.actor == actor && !of.by_dot.contains_key(&sibling.dot) && !earlier
        };
        self.homes_in(layout, change)
            .filter(|_| after.siblings().iter().any(is_first))
    }

    fn count_issue(&mut self, now_us: u64, key: KeyIx, write: WriteIx, dot: Dot, cause: Cause) {
        let truth = self.truth.of(key);
        let earlier = self.truth.write(write).dots.last().map(|index| truth.dots[index.0].dot);
        if cause.request().is_none() && earlier.is_some_and(|earlier| earlier.actor == dot.actor) {
            self.coverage.note(Situation::SecondFanOut);
        }
        let of_write = self.truth.write(write);
        let acked_us = of_write.acked.as_ref().map(|acked| acked.at_us);
        let is_later = |other: &WriteIx| Some(self.truth.write(*other).invoked_us) > acked_us;
        if acked_us.is_some() && truth.acked.iter().any(is_later) {
            self.coverage.note(Situation::DoubleEffects);
            let request = of_write.request;
            self.trace.line(now_us, || {
                format!("DOUBLE EFFECT of {request} by {cause:?}, acknowledged at {acked_us:?}")
            });
        }
        let mut lives = truth.issued.keys().filter(|(actor, _)| *actor == dot.actor);
        if !truth.issued.contains_key(&(dot.actor, dot.life)) && lives.next().is_some() {
            self.coverage.note(Situation::LifeRenewed);
        }
    }
}

/// Whether a change stores the one setting that members write by themselves, when they give up (rule U3). Its value is
/// empty, which the digest of its body shows.
fn is_record_of_giving_up(change: &RowChange) -> bool {
    let place = Place::parse(&change.key).filter(|(place, _)| place.bucket == SYSTEM_BUCKET);
    let name = place.as_ref().and_then(|(place, _)| place.key.strip_prefix("s/"));
    let Some(name) = name.filter(|name| name.starts_with(GIVEN_UP_PREFIX)) else {
        return false;
    };
    let entry = RegistryEntry::Setting(StoredSetting {
        name: name.to_owned(),
        value: Some("".into()),
    });
    let empty = bytes_digest(&encode_entry(&entry)).0;
    let record = change.after.as_ref().and_then(|row| decode_row(row).ok());
    record.is_some_and(|(_, record)| matches!(record.siblings(), [only] if matches!(only.content.body, BodyForm::Inline { digest, .. } if digest == empty)))
}
