//! The life of an import: its bucket is created, passes follow each other, and it is finished (rule M4).

use holdfast_core::registry::{RegistryEntry, bucket_row_key};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::import::ImportState;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::registry_change::RegistryRow;
use holdfast_core::wire::request::{Answer, Request};

use super::copy::{Pass, Purpose};
use super::script::Player;
use crate::coverage::Situation;
use crate::truth::imports::Stage;

/// Runs passes until all imports have ended. A second job does the same, and knows nothing of the first.
pub(super) async fn keep_copying(player: &Player) {
    loop {
        let all: Vec<BucketSettings> =
            player.with(|scene| scene.buckets.iter().map(|bucket| bucket.settings).collect());
        let running: Vec<_> = all.into_iter().filter(BucketSettings::has_source).collect();
        if running.is_empty() {
            return;
        }
        let (settings, purpose) = (player.draw(|rng| *rng.pick(&running)), Purpose::Routine);
        Pass {
            player,
            settings,
            purpose,
        }
        .run("")
        .await;
        player.pause(100_000, 3_000_000).await;
    }
}

pub(super) async fn create(player: &Player, bucket: usize) {
    let (system, row) = player.with(|scene| (scene.system, scene.buckets[bucket].clone()));
    let put = RegistryRow::default().replace(system, &RegistryEntry::Bucket(row));
    // An unmet condition means that an earlier attempt has created it.
    while player.ask(Request::Put(put.clone())).await.is_none() {
        player.pause(10_000, 200_000).await;
    }
}

/// Ends the import of a bucket, by its number in the scene. The source no longer changes.
pub async fn finish(player: &Player, bucket: usize) {
    let id = player.settings(bucket).id;
    player.with(|scene| scene.truth.advance(id, Stage::Verifying));
    while last_pass(player, bucket).await != Some(true) {
        player.pause(200_000, 3_000_000).await;
    }
    player.with(|scene| scene.truth.advance(id, Stage::Ending));
    while fence(player, bucket, ImportState::Finished).await.is_none() {
        player.pause(200_000, 3_000_000).await;
    }
    player.with(|scene| scene.truth.advance(id, Stage::Finished));
    player.note(Situation::ImportsFinished);
}

/// Returns whether all homes equal the source. Each attempt has a fence of its own, because a write of the one before
/// may have timed out and still be on its way.
async fn last_pass(player: &Player, bucket: usize) -> Option<bool> {
    let layout = player.with(|scene| scene.settled)?;
    let mut settings = fence(player, bucket, ImportState::Running).await?;
    if !player.is_planted(Planted::LastPassAsksQuorum) {
        (settings.r, settings.sloppy) = (u8::MAX, false);
    }
    let purpose = Purpose::Last;
    let is_equal = Pass {
        player,
        settings,
        purpose,
    }
    .run("")
    .await?;
    Some(is_equal && player.with(|scene| scene.settled) == Some(layout))
}

/// Makes all members refuse the writes of earlier copies. Returns the new settings if every member has them.
async fn fence(player: &Player, bucket: usize, import: ImportState) -> Option<BucketSettings> {
    let (system, name) = player.with(|scene| (scene.system, scene.buckets[bucket].name.clone()));
    let Answer::Got(got) = player
        .ask(Request::Get(RegistryRow::get(system, bucket_row_key(&name))))
        .await?
    else {
        return None;
    };
    let read = RegistryRow::decode(&got).ok()?;
    let Some(RegistryEntry::Bucket(mut row)) = read.entry().cloned() else {
        return None;
    };
    player.with(|scene| scene.learn(bucket, &row));
    (row.settings.version, row.settings.import) = (row.settings.version + 1, import);
    if !player.is_planted(Planted::ImportNotFenced) {
        row.versions.changed_in = row.settings.version;
    }
    let put = read.replace(system, &RegistryEntry::Bucket(row.clone()));
    let Answer::Put(outcome) = player.ask(Request::Put(put)).await? else {
        return None;
    };
    player.with(|scene| scene.learn(bucket, &row));
    (outcome.written.len() == outcome.preference_list.len()).then_some(row.settings)
}
