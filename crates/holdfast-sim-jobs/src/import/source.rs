//! The applications that still write to the source while it is imported.

use holdfast_core::types::bucket::Versioning;
use holdfast_node::clock::unix_ms;
use holdfast_sim::rng::Rng;

use super::bucket_import::{BucketImport, FOLDER, KEYS, UNLISTED, draw_body, draw_tags};
use super::history::Action;
use crate::foreign_store::{ForeignBucket, ForeignVersion, NULL_ID};

const YEAR_MS: u64 = 365 * 24 * 3_600_000;
/// For this long before the source's last change, copies may be stalled until after the cut-over.
pub(super) const LONG_STALLS_MS: u64 = 4_000;

pub(super) struct SourceWriter<'a> {
    import: &'a BucketImport,
    rng: Rng,
    clock_offset_ms: i64,
    /// The resolution of the source's clock. If it is coarse, dates repeat, and a stale copy can outrank a newer one.
    clock_step_ms: u64,
}

impl<'a> SourceWriter<'a> {
    /// Creates the bucket with some history, part of which predates its versioning.
    pub(super) fn fill(import: &'a BucketImport) -> Self {
        let mut rng = import.sim.rng();
        let offset_max_ms = *rng.pick(&[1, 30_000, YEAR_MS]);
        let mut writer = Self {
            import,
            clock_offset_ms: rng.around_zero(offset_max_ms),
            clock_step_ms: *rng.pick(&[1, 1_000, 60_000, 3_600_000]),
            rng,
        };
        import.store.create_bucket(import.name, Versioning::Off);
        let earlier = if import.versioning.has_versions() {
            Versioning::Enabled
        } else {
            Versioning::Off
        };
        for versioning in [Versioning::Off, earlier, earlier, import.versioning] {
            import
                .store
                .with_bucket(import.name, |bucket| bucket.versioning = versioning);
            for key in KEYS {
                writer.change(key);
            }
        }
        writer
    }

    pub(super) async fn write_until(&mut self, end_us: u64) {
        let (sim, pause_max_ms) = (&self.import.sim, *self.rng.pick(&[400, 1_200]));
        while sim.now_us() < end_us {
            let awake_us = sim.now_us();
            sim.sleep_ms(self.rng.below(pause_max_ms)).await;
            let is_being_locked = self.import.history(FOLDER, |history| {
                let last = history.writes.last();
                last.is_some_and(|write| write.action == Action::Hold(true) && write.begun_us >= awake_us)
            });
            // Provokes a race that is otherwise rare: a client locks the key while a read triggers the copy of a new value.
            if is_being_locked && self.rng.per_mille(600) {
                self.change(FOLDER);
                self.import.read(FOLDER).await;
            }
            let key = if self.import.versioning != Versioning::Locked && self.rng.per_mille(300) {
                FOLDER
            } else {
                *self.rng.pick(&KEYS)
            };
            self.change(key);
            if sim.now_us() + LONG_STALLS_MS * 1_000 > end_us {
                // The job waits for its own copies, so only one that a read has triggered can outlive the import.
                self.import.read(key).await;
            }
            if key == UNLISTED {
                let is_unlisted = self.rng.per_mille(500);
                self.set_unlisted(is_unlisted);
            }
        }
        self.set_unlisted(false);
    }

    fn set_unlisted(&self, is_unlisted: bool) {
        let import = self.import;
        import.store.with_bucket(import.name, |bucket| {
            bucket.unlisted = is_unlisted.then(|| UNLISTED.to_owned()).into_iter().collect()
        });
        let until_us = if is_unlisted { u64::MAX } else { import.sim.now_us() };
        import.history(UNLISTED, |history| history.unlisted_until_us = until_us);
        import.trace(UNLISTED, format_args!("the source lists it: {}", !is_unlisted));
    }

    pub(super) fn change(&mut self, key: &str) {
        let import = self.import;
        let state = import.store.with_bucket(import.name, |bucket| {
            self.change_in(bucket, key);
            bucket.keys.get(key).cloned().unwrap_or_default()
        });
        let brief = state.iter().map(|one| {
            format!(
                "{} {:.8} {} {} {}",
                one.id.trim_start_matches('0'),
                one.etag,
                one.date_ms,
                one.tags,
                one.has_hold
            )
        });
        import.trace(key, format_args!("the source has {:?}", Vec::from_iter(brief)));
        let now_us = import.sim.now_us();
        import.history(key, |history| history.source.push((now_us, state)));
    }

    fn change_in(&mut self, bucket: &mut ForeignBucket, key: &str) {
        let versions = bucket.keys.get(key).cloned().unwrap_or_default();
        let can_lock = bucket.versioning == Versioning::Locked;
        let weights = [6, 1, versions.len() as u64, 2, u64::from(can_lock)];
        let kind = if versions.is_empty() {
            0
        } else {
            self.rng.weighted(&weights)
        };
        if kind >= 2 {
            let id = &self.rng.pick(&versions).id;
            match (
                kind,
                bucket.find_mut(key, Some(id)).filter(|version| !version.is_marker),
            ) {
                (3, Some(version)) => version.tags = draw_tags(&mut self.rng),
                (4, Some(version)) => version.has_hold ^= true,
                _ => bucket.remove(key, id),
            }
            return;
        }
        let mut new = ForeignVersion::marker();
        if kind == 0 {
            new = ForeignVersion::object(draw_body(&mut self.rng));
            new.has_hold = can_lock && self.rng.per_mille(50);
            if self.rng.per_mille(200) {
                new.tags = draw_tags(&mut self.rng);
            }
        }
        if key == FOLDER || !bucket.versioning.is_enabled() {
            NULL_ID.clone_into(&mut new.id);
        }
        new.date_ms = self.draw_date(&new, &versions);
        bucket.write(key, new);
    }

    /// Draws a modification date, which may go backwards. Dates stay monotonic around delete markers and the null
    /// version, because some stores list those separately, and an import can then order them only by date.
    fn draw_date(&mut self, new: &ForeignVersion, older: &[ForeignVersion]) -> u64 {
        let back_ms = if self.rng.per_mille(100) {
            self.rng.below(30_000)
        } else {
            0
        };
        let date_ms = unix_ms().saturating_add_signed(self.clock_offset_ms) - back_ms;
        let is_placed_by_date = |one: &ForeignVersion| one.is_marker || one.id == NULL_ID;
        let bounds = older
            .iter()
            .filter(|old| old.id != new.id && (is_placed_by_date(old) || is_placed_by_date(new)));
        bounds
            .map(|old| old.date_ms)
            .fold(date_ms - date_ms % self.clock_step_ms, u64::max)
    }
}
