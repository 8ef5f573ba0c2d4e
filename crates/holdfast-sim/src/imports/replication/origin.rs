//! What happens at the origin: clients write and queue their keys, and whole reads are checked (rule M11).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::replication::{QueuedChange, QueuedWrite};
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{ObjectKey, RequestId, VersionId};
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::{Answer, List, Listed, PageEntry, PutValue, Request, StateChange};

use super::{KEYS, ORIGINS};
use crate::checkers::Promise;
use crate::checkers::replication::missed_writes;
use crate::coverage::Situation;
use crate::imports::copy::put;
use crate::imports::script::{Player, Scene};
use crate::imports::source::key_of;
use crate::truth::replication::{OriginKey, OriginWrite, OriginWriteKind};

/// The records of a bucket by key, newest first.
pub(super) type Listing = BTreeMap<String, Vec<Record>>;

/// The queue's clock runs ten times as fast as the run, so that an entry's wait for its write ends within the run.
pub(super) const fn queue_time_ms(scene: &Scene) -> u64 {
    scene.now_us / 100
}

pub(in crate::imports) async fn keep_writing(player: &Player) {
    player.with(|scene| scene.replication.writers += 1);
    while player.with(|scene| scene.has_clients) {
        let (origin, name) = player.draw(|rng| (rng.weighted(&[3, 2, 1, 1]), KEYS[rng.weighted(&[6, 3, 2, 1])]));
        let (settings, request) = (player.settings(origin), player.new_request());
        let value = match player.draw(|rng| rng.weighted(&[55, 15, 30])) {
            0 => Some(PutValue::Object {
                etag: request.to_string(),
                headers: Vec::new(),
                body: StoredBody::Inline(request.to_string().into()),
            }),
            2 if settings.versioning.has_versions() => draw_removal(player, &key_of(&settings, name)),
            _ => Some(PutValue::Deletion),
        };
        if let Some(value) = value {
            write(player, origin, name, request, value).await;
        }
        player.pause(50_000, 3_000_000).await;
    }
    player.with(|scene| scene.replication.writers -= 1);
}

/// Removes one of the last versions, whose put may not have reached the replica yet.
fn draw_removal(player: &Player, key: &ObjectKey) -> Option<PutValue> {
    player.with(|scene| {
        let writes = scene.replication.key(key).writes.iter().rev();
        let mut puts = writes.filter(|write| write.kind == OriginWriteKind::Put && write.acked.is_some());
        Some(PutValue::Removal {
            version: puts.nth(scene.rng.weighted(&[6, 2, 1]))?.version?,
            bypasses_governance: false,
            by_import: false,
        })
    })
}

async fn write(player: &Player, origin: usize, name: &'static str, request: RequestId, value: PutValue) {
    let settings = player.settings(origin);
    let (key, change) = (key_of(&settings, name), QueuedChange::of(&value, settings.versioning));
    let mut write = OriginWrite {
        request,
        version: match value {
            PutValue::Removal { version, .. } => Some(version),
            _ => (!settings.versioning.is_enabled()).then_some(VersionId::NULL),
        },
        kind: match change {
            QueuedChange::Deletion if KEYS.last() == Some(&name) => OriginWriteKind::Loss,
            QueuedChange::Deletion => OriginWriteKind::Deletion,
            QueuedChange::Put | QueuedChange::Amendment => OriginWriteKind::Put,
        },
        begun_us: player.with(|scene| scene.now_us),
        acked: None,
        is_hinted: false,
    };
    player.with(|scene| scene.replication.key(&key).writes.push(write.clone()));
    let answer = player.attempt(request, Request::Put(put(settings, &key, value))).await;
    player.with(|scene| {
        let queued_ms = queue_time_ms(scene);
        let writes = &mut scene.replication.key(&key).writes;
        writes.retain(|known| known.request != request);
        match answer {
            Some(Answer::WriteFailed(error)) if error.state == StateChange::Unchanged => return,
            Some(Answer::Put(outcome)) => {
                (write.version, write.acked) = (Some(outcome.version), Some((scene.now_us, outcome.dot)));
                write.is_hinted = !outcome.hinted.is_empty();
                (scene.situations).extend(write.is_hinted.then_some(Situation::SloppyAcks));
            }
            _ => {}
        }
        writes.push(write.clone());
        if let Some(version) = write.version.filter(|_| write.kind != OriginWriteKind::Loss) {
            let queued = QueuedWrite {
                version,
                change,
                dot: write.acked.map(|(_, dot)| dot),
                queued_ms,
            };
            scene.replication.queue.push((origin, name, queued));
        }
    });
}

/// Checks what a read has shown of a version. Returns whether it has missed a write.
pub(super) fn check_read(
    scene: &mut Scene,
    (key, version): (&ObjectKey, VersionId),
    record: &Record,
    begun_us: u64,
    is_whole: bool,
) -> bool {
    let loses_hints = scene.replication.loses_hints;
    let missed: Vec<&OriginWrite> = missed_writes(scene.replication.key(key), version, record, begun_us).collect();
    if let Some(write) = missed
        .iter()
        .find(|write| is_whole && !(write.is_hinted && loses_hints))
    {
        let what = format!(
            "a whole read of {key:?} shows {:?}, and lacks {write:?}",
            record.newest()
        );
        scene.findings.push((Promise::ReadsWhole, what));
    }
    !missed.is_empty()
}

pub(in crate::imports) async fn keep_backing_up(player: &Player) {
    while player.with(|scene| scene.has_clients) {
        let (origin, count_max) = player.draw(|rng| (rng.weighted(&[1; ORIGINS.len()]), *rng.pick(&[2, 9, 1_000])));
        list_whole(player, origin, count_max).await;
        player.pause(100_000, 3_000_000).await;
    }
}

/// Lists all versions of an origin, and checks them. `None`: a page has failed or has a gap.
pub(super) async fn list_whole(player: &Player, origin: usize, count_max: u32) -> Option<Listing> {
    let (settings, begun_us) = (player.settings(origin), player.with(|scene| scene.now_us));
    let (mut listing, mut after, mut below) = (Listing::new(), Some(String::new()), None);
    let mut cut_keys = BTreeSet::new();
    while let Some(key) = after {
        let what = if settings.versioning.has_versions() {
            cut_keys.insert(key.clone());
            Listed::Versions { below }
        } else {
            Listed::Objects
        };
        let list = List {
            settings,
            prefix: String::new(),
            delimiter: String::new(),
            after: key,
            count_max,
            what,
        };
        let Answer::WholePage(page, gap) = player.ask(Request::WholeList(list)).await? else {
            return None;
        };
        if !gap.is_empty() {
            player.note(Situation::GapsNamed);
            return None;
        }
        for entry in page.entries {
            if let PageEntry::Object { key, record } = entry {
                below = record.rank();
                listing.entry(key).or_default().push(record.decode());
            }
        }
        after = page.next;
    }
    player.note(Situation::WholeListings);
    let mut is_misread = false;
    for name in KEYS {
        let key = key_of(&settings, name);
        let versions = |key: &OriginKey| key.writes.iter().filter_map(|write| write.version).collect();
        let mut versions: BTreeSet<VersionId> = player.with(|scene| versions(scene.replication.key(&key)));
        // A put between two pages moves the null version of a key to the part that has been listed.
        versions.retain(|version| !version.is_null() || !cut_keys.contains(name));
        for version in versions {
            let mut listed = listing.get(name).into_iter().flatten();
            let record = (listed.find(|record| record.version() == version).cloned()).unwrap_or_default();
            is_misread |= player.with(|scene| check_read(scene, (&key, version), &record, begun_us, true));
        }
    }
    (!is_misread).then_some(listing)
}
