//! Cluster events: the core reports them, and this module logs them and hands them to subscribers.

use holdfast_core::types::event::{ClusterEvent, SIBLINGS_MANY};
use holdfast_core::types::ids::{NodeId, ObjectKey};
use tokio::sync::broadcast;

use super::{Inner, RunningNode};

impl Inner {
    /// Logs an event, and sends it to subscribers.
    pub(super) fn note_event(&self, event: ClusterEvent) {
        self.log_event(&event);
        // A send without subscribers fails, which is harmless. A slow subscriber learns how many events it missed.
        if let Some(events) = &*self.events.lock() {
            let _ = events.send((self.now().wall_ms, event));
        }
    }

    fn log_event(&self, event: &ClusterEvent) {
        let name = |node: NodeId| {
            self.layout()
                .member(node)
                .map_or_else(|| node.to_string(), |member| member.name.clone())
        };
        match event {
            ClusterEvent::MemberSuspect(node) => {
                tracing::info!(member = name(*node), "a member does not answer gossip, and may be down")
            }
            ClusterEvent::MemberDown(node) => tracing::warn!(
                member = name(*node),
                "a member is down: it does not answer gossip. Start it, or mark it as in maintenance"
            ),
            ClusterEvent::MemberStopped(node) => tracing::info!(member = name(*node), "a member has shut down cleanly"),
            ClusterEvent::MemberUp { node, was } => {
                tracing::info!(member = name(*node), ?was, "a member is up");
            }
            ClusterEvent::Maintenance { node, on } => {
                tracing::info!(member = name(*node), on, "a member's maintenance mark changed");
            }
            ClusterEvent::Rejoined => {
                tracing::info!("other members considered this node down, and now know that it is up")
            }
            ClusterEvent::ClockOff { ahead_ms } => tracing::error!(
                ahead_ms,
                "this node's clock differs from most members' clocks, so it coordinates no writes while another node \
                 can. Set the clock, for example with NTP; no restart is needed"
            ),
            ClusterEvent::ClockRight => tracing::info!("this node's clock agrees with most members' clocks again"),
            ClusterEvent::OldCopyFound { by } => tracing::error!(
                by = name(*by),
                "the store in this data directory is an old copy: another member knows of later writes to it. This \
                 node puts its records aside, and refills them from the other members"
            ),
            ClusterEvent::Filling => tracing::warn!(
                "this node's store was lost and is being refilled from the other members. Until that is done, this \
                 node answers no reads"
            ),
            ClusterEvent::Filled => {
                tracing::info!("this node's store is refilled and holds all acknowledged data again")
            }
            ClusterEvent::GateHeld { by, why } => {
                tracing::info!(member = name(*by), ?why, "garbage collection waits for a member");
            }
            ClusterEvent::Forgotten { bodies, bytes } => {
                tracing::info!(
                    bodies,
                    bytes,
                    "garbage collection has removed the bodies of overwritten and deleted objects"
                );
            }
            ClusterEvent::CopiesLost { of, nodes } => {
                log_copies_lost(of, &Vec::from_iter(nodes.iter().map(|node| name(*node))));
            }
            ClusterEvent::RegisterDamaged { of } => log_register_damaged(of),
            ClusterEvent::PiecesDiffer { .. }
            | ClusterEvent::CodingMismatch { .. }
            | ClusterEvent::ChunkShort { .. } => {
                self.log_piece_fault(event);
            }
            ClusterEvent::AutopilotRemoves { member } => tracing::warn!(
                member = name(*member),
                "the autopilot removes a member that has been dead for too long; see `holdfast cluster layout`"
            ),
            ClusterEvent::RepairBegun => {
                tracing::info!("a repair has started: this node checks everything that it holds")
            }
            ClusterEvent::RepairEnded {
                damaged,
                differences,
                healed,
                unhealed,
            } => {
                let healed = healed.records + healed.chunks + healed.sent;
                log_repair_ended(*damaged, *differences, healed, *unhealed);
            }
            ClusterEvent::SiblingsMade { of, count } if *count >= SIBLINGS_MANY => tracing::warn!(
                key = of.key,
                bucket = %of.bucket,
                versions = count,
                "a key has many concurrent versions, and no client resolves them. Beyond a hundred, puts with a \
                 context are refused. Resolve them on the console's conflicts page, or with a put without a context"
            ),
            // Events about single keys are too frequent for the log, and appear only in the stream of events.
            ClusterEvent::HintStored { .. }
            | ClusterEvent::HintDelivered { .. }
            | ClusterEvent::Repaired { .. }
            | ClusterEvent::Mended { .. }
            | ClusterEvent::SiblingsMade { .. }
            | ClusterEvent::SiblingsResolved { .. } => {}
        }
    }

    /// Logs a fault of a chunk's pieces, with a rate limit, because every read of the chunk meets the same fault.
    fn log_piece_fault(&self, event: &ClusterEvent) {
        let allow = |cause| self.log_limiter.allow(cause);
        match event {
            ClusterEvent::PiecesDiffer { bucket, chunk } => {
                let Some(left_out) = allow("pieces differ") else { return };
                tracing::error!(
                    %bucket,
                    ?chunk,
                    left_out,
                    "the pieces of a chunk have different checksums, so they are not combined and none is dropped. Test \
                     the memory of the members, run `holdfast repair`, and report this as a bug"
                );
            }
            ClusterEvent::CodingMismatch { bucket, chunk } => {
                let Some(left_out) = allow("coding mismatch") else {
                    return;
                };
                tracing::error!(
                    %bucket,
                    ?chunk,
                    left_out,
                    "rebuilt bytes or new parity failed their check, and were not used. A wrong fragment is made again \
                     by itself. If this repeats, test the memory of this node"
                );
            }
            ClusterEvent::ChunkShort { of } => {
                let Some(left_out) = allow("chunk short") else { return };
                tracing::error!(
                    key = of.key,
                    bucket = %of.bucket,
                    left_out,
                    "too few fragments of a chunk are left to read an object. `holdfast repair` lists all lost \
                     objects; upload them again, or restore them from a backup"
                );
            }
            _ => {}
        }
    }
}

fn log_copies_lost(of: &ObjectKey, others: &[String]) {
    tracing::error!(
        key = of.key,
        bucket = %of.bucket,
        also = others.join(", "),
        "the replicas of an object were damaged on this node and on others. They are restored from the intact ones, but \
         a write that only the damaged replicas had is lost. Check the disks of these nodes"
    );
}

fn log_register_damaged(of: &ObjectKey) {
    tracing::error!(
        key = of.key,
        bucket = %of.bucket,
        "this node's votes on the conditional writes of a key are damaged. It copies them from the other replicas \
         30 s after a write of the key has met the damage, and does not vote on the key until then. Check the disk"
    );
}

fn log_repair_ended(damaged: u64, differences: u64, healed: u64, unhealed: u64) {
    if unhealed == 0 {
        tracing::info!(damaged, differences, healed, "the repair has finished");
    } else {
        tracing::error!(
            damaged,
            differences,
            healed,
            unhealed,
            "the repair has finished, but some damage could not be repaired; GET /v1/repair lists it"
        );
    }
}

impl RunningNode {
    /// Events from now on as this node sees them, each with its time in Unix milliseconds. A slow
    /// subscriber misses the oldest events, and learns how many.
    #[must_use]
    pub fn events(&self) -> broadcast::Receiver<(u64, ClusterEvent)> {
        let events = self.inner.events.lock();
        match &*events {
            Some(events) => events.subscribe(),
            None => broadcast::Sender::new(1).subscribe(),
        }
    }

    /// Ends all event streams, because the node is about to stop.
    pub fn end_event_streams(&self) {
        *self.inner.events.lock() = None;
    }
}
