//! What a node does when the members change: its connections, gossip and gateways follow. A node that
//! is no longer a member stops for good (rule G4).

use std::sync::{Arc, Weak};

use holdfast_core::layout::{Layout, MemberRole};
use holdfast_core::node::Input;
use holdfast_core::types::ids::{NodeId, RequestId};
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::message::{Envelope, Message, MessageHeader, OpId};
use tokio::sync::watch;
use tracing::{info, warn};

use crate::identity::record_removal;
use crate::runtime::members::levels::raise_format_for;
use crate::runtime::members::list::MemberList;
use crate::runtime::{Inner, RunningNode, StopReason};

/// How far a drained node is from leaving. The members cut it off when they learn that it is empty, so
/// it reports that only after its last client's request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::runtime) enum Departure {
    HasData,
    HasClients,
    Ready,
}

impl RunningNode {
    /// Resolves when this node is being drained, and has handed over all its data.
    pub async fn handed_over(&self) {
        let _ = self
            .inner
            .departure
            .subscribe()
            .wait_for(|stage| *stage != Departure::HasData)
            .await;
    }

    /// Lets the members remove this drained node. Call it once the node serves no clients.
    pub fn allow_departure(&self) {
        self.inner.departure.send_replace(Departure::Ready);
    }
}

/// Follows each layout that the core adopts. Ends with the node.
pub(in crate::runtime) async fn follow(inner: Weak<Inner>, mut layouts: watch::Receiver<Arc<Layout>>) {
    while layouts.changed().await.is_ok() {
        let Some(node) = inner.upgrade().and_then(|inner| inner.running()) else {
            return;
        };
        let following = node.inner.clone();
        let _ = tokio::task::spawn_blocking(move || following.follow_layout()).await;
        // Gateways renew after a layout change, or an idle one might know only members that have left.
        if !node.layout().is_joint() {
            node.ask_gateways_to_renew();
        }
    }
}

impl Inner {
    pub(in crate::runtime) fn member_list(&self) -> MemberList {
        let moves = self.address_book.moves_message().unwrap_or_default();
        MemberList {
            moves,
            ..self.member_list.lock().clone()
        }
    }

    /// Applies the core's newest layout to the rest of the node, such as the stored member list. Blocks for a sync.
    pub(in crate::runtime) fn follow_layout(&self) {
        let mut list = self.member_list.lock();
        if !list.advance(self.layout()) {
            return;
        }
        if let Err(failure) = raise_format_for(&list.layout, &self.engine) {
            return self.stop_by_itself(StopReason::StoreFailed(failure));
        }
        let role = list.layout.role(self.identity.node);
        let stored = if let Some(role) = role {
            let layout = &list.layout;
            info!(
                epoch = layout.epoch(),
                members = layout.members().len(),
                joint = layout.is_joint(),
                ?role,
                "the layout has changed"
            );
            self.address_book.set_members(layout, &list.former);
            self.sync_moves();
            list.moves = self.address_book.moves_message().unwrap_or_default();
            list.save(&self.data)
        } else {
            record_removal(&self.data)
        };
        if let Err(error) = stored {
            warn!(
                advice = error.advice(),
                "only the store has the new layout until the next start: {error}"
            );
        }
        if role.is_none() {
            self.stop_by_itself(StopReason::Removed);
        }
    }

    /// Merges the member list of a node with which this node has no session. The list of a former
    /// member is ignored.
    pub(in crate::runtime) fn take_member_list(&self, from: NodeId, bytes: &[u8]) {
        if from == self.identity.node || self.member_list.lock().former.contains(&from) {
            return;
        }
        let Ok(theirs) = MemberList::decode(bytes) else { return };
        let own = self.layout();
        if own.is_rivalled_by(&theirs.layout, self.identity.node) {
            return;
        }
        if !theirs.moves.is_empty() {
            self.receive_moves(from, &theirs.moves);
        }
        if theirs.layout.stamp() <= own.stamp() {
            return;
        }
        if own.members().len() == 1 {
            // A cluster's only member stops as outdated: it alone can have chosen the newer layout, so its store has
            // lost that.
            return match theirs.save(&self.data) {
                Ok(()) => self.stop_by_itself(StopReason::OldCopy),
                Err(error) => warn!(advice = error.advice(), "cannot store the members: {error}"),
            };
        }
        self.member_list.lock().former.extend(theirs.former);
        let header = MessageHeader {
            cluster: self.identity.cluster,
            era: own.era(),
            epoch: own.epoch(),
            settings_version: 0,
            request: RequestId(0),
            content_ms: 0,
            deadline_ms: 0,
        };
        let (op, ask) = (OpId::default(), Box::new(LayoutRequest::Adopt(theirs.layout)));
        let message = Message::Layout { op, ask };
        self.feed(Input::Peer(from, Envelope { header, message }));
    }

    /// Makes a drained node report its handover as unfinished while it still has clients, so that it is not removed
    /// yet.
    pub(in crate::runtime) fn delay_departure(&self, message: &mut Message) {
        let Message::LayoutReply {
            result: Ok(LayoutReply::Report(report)),
            ..
        } = message
        else {
            return;
        };
        let layout = self.layout();
        if report.has_handed_over && !layout.is_joint() && layout.role(self.identity.node) == Some(MemberRole::Leaving)
        {
            self.departure.send_modify(|stage| {
                if *stage != Departure::Ready {
                    (*stage, report.has_handed_over) = (Departure::HasClients, false);
                }
            });
        }
    }
}
