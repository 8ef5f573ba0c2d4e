//! The store that is imported. Its own clients keep changing it until the import is verified, and its clock may be far
//! off, stand still or go back.

use holdfast_core::import::VersionFacts;
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::ids::{ObjectKey, VersionId};

use super::script::{Player, Scene};
use crate::rng::Rng;
use crate::truth::EPOCH_MS;
use crate::truth::imports::{ImportedKey, SourceVersion, Stage};

/// The keys of each bucket. Clients write only the first ones, so the others must end up equal to the source's.
pub(super) const KEYS: [&str; 5] = ["a", "a/x", "b", "c", "k"];

/// A key with more versions gets no further one.
const VERSIONS_MAX: usize = 5;

const YEAR_MS: i64 = 365 * 24 * 3_600 * 1_000;

pub(super) fn key_of(settings: &BucketSettings, name: &str) -> ObjectKey {
    ObjectKey {
        bucket: settings.id,
        key: name.to_owned(),
    }
}

/// Writes the first objects of the simulated source store, and keeps changing them while an import copies.
pub(super) async fn keep_changing(player: &Player) {
    let ahead_ms = player.draw(|rng| *rng.pick(&[0, 10_000, 40_000, YEAR_MS, -YEAR_MS]));
    for _ in 0..40 {
        player.with(|scene| change_a_key(scene, ahead_ms));
    }
    while player.with(|scene| change_a_key(scene, ahead_ms)) {
        player.pause(20_000, 1_500_000).await;
    }
}

/// Returns whether any bucket may still change.
fn change_a_key(scene: &mut Scene, ahead_ms: i64) -> bool {
    let all = scene.buckets.iter().map(|bucket| bucket.settings);
    let open: Vec<BucketSettings> = all
        .filter(|settings| scene.truth.stage(settings.id) == Stage::Copying)
        .collect();
    if open.is_empty() {
        return false;
    }
    let rng = &mut scene.rng;
    let settings = *rng.pick(&open);
    let name = *rng.pick(&KEYS);
    let key = scene.truth.key(&key_of(&settings, name));
    let now_ms = (EPOCH_MS + scene.now_us / 1_000).saturating_add_signed(ahead_ms);
    let date_ms = match (rng.weighted(&[80, 10, 10]), key.ever.last()) {
        (1, Some(last)) => last.date_ms,
        (2, Some(last)) => last.date_ms - rng.between(1, 5_000),
        _ => now_ms,
    };
    change(rng, key, settings.versioning, date_ms);
    true
}

fn change(rng: &mut Rng, key: &mut ImportedKey, versioning: Versioning, date_ms: u64) {
    let puts = if key.source.len() < VERSIONS_MAX { 55 } else { 0 };
    let what = rng.weighted(&[puts, 25, 20]);
    if what == 0 || key.source.is_empty() {
        return key.put_at_source(new_version(rng, versioning, date_ms));
    }
    let at = rng.below(key.source.len() as u64) as usize;
    let held = &mut key.source[at];
    if held.has_hold {
        held.has_hold = rng.per_mille(300);
    } else if what == 1 || held.summary.is_marker {
        let version = held.summary.version;
        key.remove_at_source(version);
    } else if versioning == Versioning::Locked && rng.per_mille(400) {
        held.has_hold = true;
    } else {
        held.tags = format!("source={:x}", rng.next_u64());
    }
}

fn new_version(rng: &mut Rng, versioning: Versioning, date_ms: u64) -> SourceVersion {
    let is_null = rng.per_mille(match versioning {
        Versioning::Off => 1_000,
        Versioning::Suspended => 600,
        Versioning::Enabled => 80,
        Versioning::Locked => 0,
    });
    let is_marker = versioning.has_versions() && rng.per_mille(200);
    let (etag, size) = if is_marker {
        (String::new(), 0)
    } else {
        (format!("{:016x}", rng.next_u64()), rng.between(1, 200))
    };
    SourceVersion {
        summary: VersionFacts {
            version: if is_null {
                VersionId::NULL
            } else {
                VersionId(rng.next_u128())
            },
            is_marker,
            etag,
            size,
            date_ms,
        },
        tags: String::new(),
        has_hold: versioning == Versioning::Locked && !is_marker && rng.per_mille(150),
    }
}
