//! The replication job: it works off the queue, and now and then makes a pass (rule M12). It may die after any step.

use holdfast_core::replication::{QueuedWrite, SendStep};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Answer, Get, ReadGap, Request, WantedBodies};

use super::origin::{check_read, list_whole, queue_time_ms};
use super::replica::{Offer, ReplicaRequest};
use super::{KEYS, ORIGINS};
use crate::checkers::Promise;
use crate::checkers::replication::facts_of;
use crate::coverage::Situation;
use crate::imports::script::Player;
use crate::imports::source::key_of;
use crate::truth::EPOCH_MS;

/// A pass of a sound cluster is repeated only if its replica has a state from a clock that was ahead.
const LAST_PASSES_MAX: usize = 5;

/// Runs until the clients have ended and the queue is empty. A second job does the same, and knows nothing of the first.
pub(in crate::imports) async fn keep_sending(player: &Player) {
    loop {
        let (has_clients, entry) = player.with(|scene| {
            let at = scene.rng.below(scene.replication.queue.len().max(1) as u64);
            (
                scene.has_clients || scene.replication.writers > 0,
                scene.replication.queue.get(at as usize).copied(),
            )
        });
        match entry {
            None if !has_clients => return,
            _ if has_clients && player.per_mille(20) => {
                pass(player, player.draw(|rng| rng.weighted(&[1; ORIGINS.len()])), true).await;
            }
            Some(entry) if send_entry(player, entry).await.is_some() && !player.per_mille(50) => {
                player.with(|scene| scene.replication.queue.retain(|queued| *queued != entry));
                continue;
            }
            _ => {}
        }
        player.pause(30_000, 600_000).await;
    }
}

/// The daily pass, once all faults have ended.
pub(in crate::imports) async fn last_passes(player: &Player) {
    'origins: for (origin, (name, _)) in ORIGINS.into_iter().enumerate() {
        for _ in 0..LAST_PASSES_MAX {
            if pass(player, origin, false).await.is_some() {
                continue 'origins;
            }
        }
        let what = format!("no pass of {name} succeeds");
        player.with(|scene| scene.findings.push((Promise::Responsive, what)));
    }
}

/// The time under which the next read is sent. It lies above all that a replica has called outdated.
fn next_read_ms(player: &Player) -> u64 {
    player.with(|scene| {
        let last_ms = &mut scene.replication.last_read_ms;
        *last_ms = (EPOCH_MS + scene.now_us / 1_000).max(*last_ms + 1);
        *last_ms
    })
}

/// `None`: the entry stays in the queue.
async fn send_entry(player: &Player, (origin, name, write): (usize, &'static str, QueuedWrite)) -> Option<()> {
    let (settings, read_ms, begun_us) = (
        player.settings(origin),
        next_read_ms(player),
        player.with(|scene| scene.now_us),
    );
    let key = key_of(&settings, name);
    let get = Get {
        settings,
        key: key.clone(),
        r: None,
        bodies: WantedBodies::Newest,
        version: Some(write.version),
    };
    let is_careless = player.is_planted(Planted::EntryDroppedUnread);
    let request = if is_careless { Request::Get } else { Request::WholeGet };
    let (got, gap, now_ms) = match player.ask(request(get)).await? {
        Answer::WholeGot(got, gap) => (*got, gap, player.with(|scene| queue_time_ms(scene))),
        Answer::Got(got) => (got, ReadGap::default(), u64::MAX),
        _ => return None,
    };
    if let Some(value) = got.record.visible()
        && !(got.bodies.iter()).any(|(dot, body)| *dot == value.dot && *body == value.content.etag)
    {
        let what = format!("a whole read of {key:?} lacks the body of {value:?}");
        player.with(|scene| scene.findings.push((Promise::BytesMatch, what)));
    }
    let is_misread =
        player.with(|scene| check_read(scene, (&key, write.version), &got.record, begun_us, gap.is_empty()));
    let offer = match write.next_step(&got.record, &gap, now_ms) {
        SendStep::Wait => {
            player.note(Situation::EntriesWaited);
            return None;
        }
        SendStep::Skip => return Some(()),
        SendStep::SendState => Offer::Version(facts_of(&got.record)?),
        SendStep::SendDeletion => Offer::Deletion(write.version),
    };
    player.with(|scene| scene.replication.key(&key).is_misread |= is_misread);
    let request = ReplicaRequest {
        origin,
        name,
        read_ms,
        offers: vec![offer],
    };
    request.send(player).await
}

/// Offers all versions of each key, oldest first.
async fn pass(player: &Player, origin: usize, has_faults: bool) -> Option<()> {
    let read_ms = next_read_ms(player);
    let listing = list_whole(player, origin, 1_000).await?;
    let mut is_done = true;
    for name in KEYS {
        let records = listing.get(name).into_iter().flatten().rev();
        let mut offers: Vec<Offer> = records.filter_map(facts_of).map(Offer::Version).collect();
        if offers.is_empty() && player.is_planted(Planted::SurplusDeleted) {
            offers.push(Offer::Deletion(Default::default()));
        }
        let request = ReplicaRequest {
            origin,
            name,
            read_ms,
            offers,
        };
        let sent = if has_faults {
            request.send(player).await
        } else {
            request.receive(player).await
        };
        is_done &= sent.is_some();
    }
    is_done.then_some(())
}
