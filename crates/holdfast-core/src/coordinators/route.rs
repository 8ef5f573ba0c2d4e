//! Decides which operation serves a request, and whether this node coordinates a write or forwards
//! it to a home.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::anti_entropy::read_repair::ReadRepairOp;
use crate::bodies::read::ReadChunkOp;
use crate::bodies::stripe_read::ReadStripeOp;
use crate::bodies::stripe_write::WriteStripeOp;
use crate::bodies::write::WriteChunkOp;
use crate::coordinators::CoordinatorStep;
use crate::coordinators::audit_get::AuditGet;
use crate::coordinators::count::CountOp;
use crate::coordinators::forward::ForwardOp;
use crate::coordinators::get::GetOp;
use crate::coordinators::go_ahead::GoAheadOp;
use crate::coordinators::half::refusal_by_half;
use crate::coordinators::list::ListOp;
use crate::coordinators::list::whole::OnGap;
use crate::coordinators::put::load::Resume;
use crate::coordinators::put::{IncomingPut, NotBegun, PutOp};
use crate::coordinators::round::Intent;
use crate::coordinators::upload::UploadOp;
use crate::coordinators::upload_list::{UploadListOp, UploadPage};
use crate::coordinators::whole_get::WholeGetOp;
use crate::layout::{MemberRole, N_ALL};
use crate::origin::Origin;
use crate::replica::disk::clock::BoundNotDurable;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::stand_ins::may_stand_in;
use crate::types::bucket::BucketSettings;
use crate::types::ids::{NodeId, ObjectKey, SYSTEM_BUCKET, Tick};
use crate::types::import::ImportState;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::{Tally, Vote};
use crate::types::reserved::{AUDIT_READ, LAST_RESORT_READ, SALVAGE_READ};
use crate::types::storage::WriteSeq;
use crate::wire::fault::{unavailable_write, unchanged, unknown, write_fault};
use crate::wire::message::Refusal;
use crate::wire::request::{
    Answer, ClientRequest, Get, List, Put, PutValue, ReadFault, Request, UploadStep, WriteFault,
};

impl CoordinatorStep<'_> {
    /// Begins a request of a client or of a forwarding node.
    pub(crate) fn begin(&mut self, origin: Origin, mut request: ClientRequest) {
        // The registry is on all members, so override N: the client may have counted an older layout (rule B2).
        if let Request::Put(Put { settings, .. })
        | Request::Get(Get { settings, .. })
        | Request::List(List { settings, .. }) = &mut request.what
            && settings.id == SYSTEM_BUCKET
        {
            settings.n = N_ALL;
        }
        if let Request::Put(put) = &mut request.what
            && put.is_by_import()
        {
            // Refuse an import's write whose settings have no source, because the fence would not stop it (rule M4).
            if !put.settings.has_source() {
                return origin.answer(self, unchanged(WriteFault::SettingsChanged));
            }
            self.restrict_copy(put);
        }
        let refusal = self.refusal_beside_older_members(&request.what);
        if let Some(refusal) = refusal.or_else(|| refusal_by_half(self, &mut request.what)) {
            return origin.answer(self, refusal);
        }
        let deadline_ms = request.deadline_ms;
        match request.what {
            Request::Put(_) => self.route_put(origin, request),
            Request::Get(_) | Request::List(_) => self.read_after_rounds(origin, request),
            Request::WholeGet(get) if request.request == AUDIT_READ => AuditGet::spawn(self, origin, deadline_ms, &get),
            Request::WholeGet(get) => {
                let op = WholeGetOp::new(self, origin, deadline_ms, &get, request.request == SALVAGE_READ);
                self.spawned.push(Box::new(op));
            }
            Request::WholeList(list) if request.request == SALVAGE_READ => {
                ListOp::new(self, origin, deadline_ms, list).begin_whole(self, OnGap::Salvage);
            }
            Request::WholeList(list) => ListOp::new(self, origin, deadline_ms, list).begin_whole(self, OnGap::Report),
            Request::WriteChunk(write) => {
                if let Some(write) = WriteStripeOp::spawn_if_coded(self.replica_mut(), origin, deadline_ms, write) {
                    let op = WriteChunkOp::new(self.replica_mut(), origin, deadline_ms, write);
                    self.spawned.push(Box::new(op));
                }
            }
            Request::ReadChunk(read) if request.request == LAST_RESORT_READ => {
                let deadline_us = self.now().after_ms(deadline_ms.into());
                ReadStripeOp::spawn_last_resort(self.replica_mut(), origin, deadline_us, &read);
            }
            Request::ReadChunk(read) if ReadStripeOp::suits(self.replica(), &read) => {
                let deadline_us = self.now().after_ms(deadline_ms.into());
                ReadStripeOp::spawn(self.replica_mut(), origin, deadline_us, &read);
            }
            Request::ReadChunk(read) => {
                let op = ReadChunkOp::new(self.replica_mut(), origin, deadline_ms, &read);
                self.spawned.push(Box::new(op));
            }
            Request::Upload(ref upload) if matches!(upload.step, UploadStep::Complete { .. }) => {
                let (settings, key) = (upload.settings, upload.key.clone());
                if let Some(request) = self.forward_if_needed(origin, request, &settings, &key) {
                    self.route_upload(origin, request);
                }
            }
            Request::Upload(ref upload) if matches!(origin, Origin::Client(_)) => {
                let (settings, key) = (upload.settings, upload.key.clone());
                let place = self.buckets().place(&settings, &key);
                let is_list = matches!(upload.step, UploadStep::List { .. });
                // Only a home sees the key's ballots at once, so busy homes would outbid any other node (rule C1).
                let needs_home = request.what.is_strict_abort()
                    && !self.layout().is_home(self.me(), place.partition, settings.copies());
                if needs_home || !is_list && self.defers_to_other_home(origin, &place, settings.n) {
                    let homes = self.layout().homes(place.partition, settings.copies()).collect();
                    self.forward_to_homes(origin, request, homes);
                } else {
                    self.route_upload(origin, request);
                }
            }
            Request::Upload(_) => self.begin_upload(origin, request),
            Request::Count(settings) => {
                let op = CountOp::new(self, origin, deadline_ms, settings);
                self.spawned.push(Box::new(op));
            }
        }
    }

    /// Refuses requests while a member of a refused release runs (rule L8). It and this node cannot ask each other for
    /// hints, so each would miss the other's writes. The registry has no hints, and the status needs to read it.
    fn refusal_beside_older_members(&self, request: &Request) -> Option<Answer> {
        let (needed, reached, down) = (1, 0, self.membership().older_members.clone());
        match request {
            _ if down.is_empty() => None,
            Request::Get(Get { settings, .. }) | Request::List(List { settings, .. })
                if settings.id == SYSTEM_BUCKET =>
            {
                None
            }
            _ if request.is_read() => Some(Answer::ReadFailed(ReadFault::Unavailable { needed, reached, down })),
            _ => Some(unchanged(WriteFault::Unavailable { needed, reached, down })),
        }
    }

    /// Strips from an import's write what only clients may do: use stand-ins, and bypass governance locks.
    fn restrict_copy(&self, put: &mut Put) {
        // Imports use no stand-ins, because a hint could deliver the write after the import's last pass (rule M4).
        put.settings.sloppy &= self.is_planted(Planted::HintTakesCopy);
        // Imports never bypass governance, or whoever controls the source could destroy locked versions (rule M7).
        let may_bypass = self.is_planted(Planted::CopyBypassesGovernance);
        match &mut put.value {
            PutValue::Removal {
                bypasses_governance, ..
            } => *bypasses_governance &= may_bypass,
            PutValue::Amendment(amendment) => amendment.bypasses_governance &= may_bypass,
            _ => {}
        }
    }

    /// Begins a get or a listing.
    pub(crate) fn begin_read(&mut self, origin: Origin, request: ClientRequest, counts_own: bool) {
        match request.what {
            Request::Get(get) => {
                let mut op = GetOp::new(self, origin, request.deadline_ms, &get);
                if !counts_own {
                    op.without_own_copy();
                }
                self.spawned.push(Box::new(op));
            }
            Request::List(list) => {
                let mut op = ListOp::new(self, origin, request.deadline_ms, list);
                if counts_own {
                    op.without_former_homes(self);
                } else {
                    op.without_own_copies(self.me());
                }
                self.spawned.push(op);
            }
            _ => {}
        }
    }

    /// Begins a step of an upload that this node may coordinate. One that ends in a round goes to a better proposer now,
    /// because it cannot be forwarded once it has read the upload, and two proposers would outbid each other (rule C1).
    fn route_upload(&mut self, origin: Origin, request: ClientRequest) {
        let Request::Upload(upload) = &request.what else { return };
        let place = self.buckets().place(&upload.settings, &upload.key);
        let may_yield = upload.needs_round() && matches!(origin, Origin::Client(_));
        if !may_yield || self.better_proposers(&place, upload.settings.n).is_empty() {
            return self.begin_upload(origin, request);
        }
        let homes = Vec::from_iter(self.layout().homes(place.partition, upload.settings.copies()));
        let op = ForwardOp::new(self, origin, request, self.io().content_ms, homes);
        self.spawned.push(Box::new(op.or_here()));
    }

    pub(super) fn begin_upload(&mut self, origin: Origin, request: ClientRequest) {
        let Request::Upload(upload) = request.what else { return };
        if let UploadStep::List {
            prefix,
            after,
            count_max,
        } = upload.step
        {
            let page = UploadPage {
                settings: upload.settings,
                prefix,
                after,
                count_max,
            };
            let op = UploadListOp::new(self, origin, request.deadline_ms, page);
            self.spawned.push(Box::new(op));
        } else if let Some(op) = UploadOp::new(self, origin, request.deadline_ms, upload) {
            self.spawned.push(Box::new(op));
        }
    }

    /// Coordinates a write here if this node is a home of its key, or if no home can be reached.
    /// Otherwise forwards it to a home.
    fn route_put(&mut self, origin: Origin, request: ClientRequest) {
        let Request::Put(put) = &request.what else { return };
        if put.needs_round() {
            let homes = self.better_proposers(&self.buckets().place(&put.settings, &put.key), put.settings.n);
            if homes.is_empty() || matches!(origin, Origin::Forwarded { .. }) {
                if let Some(incoming) = IncomingPut::of(origin, request, self.io().content_ms) {
                    self.begin_put(incoming);
                }
                return;
            }
            return self.forward_to_homes(origin, request, homes);
        }
        let (settings, key) = (put.settings, put.key.clone());
        let incoming = self
            .forward_if_needed(origin, request, &settings, &key)
            .and_then(|request| IncomingPut::of(origin, request, self.io().content_ms))
            .and_then(|incoming| self.loaded_put(incoming, Resume::Route));
        if let Some(incoming) = incoming {
            self.begin_loaded_put(incoming);
        }
    }

    /// Routes a write again after its key's rows have been loaded.
    pub(crate) fn route_again(&mut self, incoming: IncomingPut) {
        let content_ms = core::mem::replace(&mut self.io_mut().content_ms, incoming.content_ms);
        self.route_put(incoming.origin, incoming.into_request());
        self.io_mut().content_ms = content_ms;
    }

    /// Forwards a request to a home of its key, or refuses it. Returns the request if this node
    /// should coordinate it: as a home, or as a stand-in when no home can be reached.
    fn forward_if_needed(
        &mut self,
        origin: Origin,
        request: ClientRequest,
        settings: &BucketSettings,
        key: &ObjectKey,
    ) -> Option<ClientRequest> {
        let place = self.buckets().place(settings, key);
        // A drained member forwards the write: it is still a home of the registry, but may leave at any moment.
        let is_drained = !self.layout().is_joint() && self.layout().role(self.me()) == Some(MemberRole::Leaving);
        if !is_drained && self.layout().is_home(self.me(), place.partition, settings.copies()) {
            if !self.defers_to_other_home(origin, &place, settings.n) {
                let homes = || self.layout().homes(place.partition, settings.copies());
                // Forward if this disk is full: a coordinator must store a copy, but W other homes may have room.
                let needs_other_home = matches!(origin, Origin::Client(_))
                    && self.has_no_room_for(&request.what)
                    && homes().any(|home| home != self.me() && self.is_up(home));
                if !needs_other_home {
                    return Some(request);
                }
            }
            if matches!(origin, Origin::Forwarded { .. }) {
                let fault = if self.disk().abstains() {
                    homes_unavailable(self, self.layout().homes(place.partition, settings.copies()).collect())
                } else {
                    WriteFault::ClockRefused
                };
                origin.answer(self, unchanged(fault));
                return None;
            }
        }
        let mut homes: Vec<NodeId> = self.layout().homes(place.partition, settings.copies()).collect();
        // Only puts go to the nearest home. A completion may need a round, and those run on the first home (rule C1).
        if matches!(request.what, Request::Put(_)) {
            homes.sort_by_key(|home| self.distance_to(*home));
        }
        if may_stand_in(&request) && !homes.iter().any(|home| self.is_up(*home)) {
            return Some(request);
        }
        if matches!(origin, Origin::Forwarded { .. }) {
            // Refuse the write: the forwarding node wrongly takes this node for a home, and will try another one.
            origin.answer(self, unchanged(homes_unavailable(self, homes)));
            return None;
        }
        self.forward_to_homes(origin, request, homes);
        None
    }

    fn has_no_room_for(&self, write: &Request) -> bool {
        let is_deletion = matches!(write, Request::Put(put) if !put.value.is_object());
        self.disk().is_full() && (!is_deletion || self.disk().refuses_deletions())
    }

    fn forward_to_homes(&mut self, origin: Origin, request: ClientRequest, homes: Vec<NodeId>) {
        let op = ForwardOp::new(self, origin, request, self.io().content_ms, homes);
        self.spawned.push(Box::new(op));
    }

    /// Whether another home should coordinate this write. That is so if this node's clock is off,
    /// or was in this run (rule S4), and if its disk may have forgotten acknowledged writes
    /// (rules S1, S2). A home that forwarded the write cannot coordinate it either, and is not
    /// considered.
    pub(crate) fn defers_to_other_home(&mut self, origin: Origin, place: &Place, n: u8) -> bool {
        let is_off = (self.membership().gossip.clock_off_ms().is_some()
            || self.disk().clock().has_lived_ahead(self.now().wall_ms))
            && !self.is_planted(Planted::ClockOffCoordinates);
        if !is_off && !self.disk().abstains() {
            return false;
        }
        let by = match origin {
            Origin::Forwarded { by, .. } => by,
            Origin::Client(_) | Origin::Internal => self.me(),
        };
        let can = |home: NodeId| {
            home != self.me()
                && home != by
                && self.is_up(home)
                && self.membership().gossip.is_clock_right(self.io().clock, home)
        };
        self.layout().homes(place.partition, place.copies(n)).any(can)
    }

    /// Begins to coordinate a write. If that is not possible yet, the write waits for its rows, its tick
    /// bound or a go-ahead, or another home gets it.
    pub(crate) fn begin_put(&mut self, incoming: IncomingPut) {
        if incoming.put.needs_round() {
            // Do not preload the key's rows for a round, because each of its steps loads what it needs.
            self.begin_loaded_put(incoming);
        } else if let Some(incoming) = self.loaded_put(incoming, Resume::Begin) {
            self.begin_loaded_put(incoming);
        }
    }

    fn begin_loaded_put(&mut self, incoming: IncomingPut) {
        let (buckets, settings) = (self.buckets(), &incoming.put.settings);
        let mut allowed = buckets.refuse_if_versioning_changed(settings.id, settings.version);
        // Refuse clients' writes to a replica, also a retry that brings the settings after a demotion (rule M14).
        if settings.import == ImportState::Replica && incoming.put.is_by_client() {
            allowed = Err(Refusal::SettingsChanged);
        }
        if incoming.put.is_shown() {
            allowed = buckets
                .refuse_if_bucket_closed(settings.id, settings.version)
                .and(allowed);
        }
        if let Err(refusal) = allowed {
            let answer = if incoming.may_have_begun { unknown } else { unchanged };
            return incoming.origin.answer(self, answer(write_fault(refusal)));
        }
        if incoming.put.needs_round() {
            return self.begin_round_write(incoming, Intent::Write);
        }
        match PutOp::begin(self, &incoming) {
            Ok(op) => self.spawned.push(op),
            Err(NotBegun::Answered) => {}
            Err(NotBegun::Bound(bound, seen)) => self.park(incoming, bound, seen),
            Err(NotBegun::NoGoAhead(tick)) => GoAheadOp::spawn_renewal(self, incoming, tick),
            Err(NotBegun::Damaged) => self.forward_damaged(incoming),
        }
    }

    /// Suspends a write until the higher tick bound that it needs is durable.
    fn park(&mut self, incoming: IncomingPut, bound: BoundNotDurable, seen: Tick) {
        let seq = self.disk_mut().await_bound(bound, seen);
        self.coordinators.parked.push_back((seq, Box::new(incoming)));
    }

    /// Begins the suspended writes whose tick bound is durable now.
    pub(crate) fn unpark(&mut self, synced: WriteSeq) {
        while self.coordinators.parked.front().is_some_and(|(seq, _)| *seq <= synced) {
            if let Some((_, incoming)) = self.coordinators.parked.pop_front() {
                self.begin_put(*incoming);
            }
        }
    }

    /// Forwards a write because this node's copy of its key is damaged, and repairs the copy. A
    /// damaged copy counts neither as replica nor as coordinator (rule D2).
    fn forward_damaged(&mut self, incoming: IncomingPut) {
        let version = incoming.version(self);
        let IncomingPut {
            origin,
            request,
            deadline_ms,
            content_ms,
            put,
            may_have_begun,
            granted_up_to,
            ..
        } = incoming;
        let place = self.buckets().place(&put.settings, &put.key).of_version(version);
        ReadRepairOp::spawn(self.anti_entropy_mut(), &place);
        if matches!(origin, Origin::Forwarded { .. }) || !incoming.multipart.is_empty() {
            let answer = if may_have_begun { unknown } else { unchanged };
            return origin.answer(self, answer(WriteFault::Damaged));
        }
        let homes: Vec<NodeId> = self.layout().homes(place.partition, put.settings.copies()).collect();
        let request = ClientRequest {
            request,
            deadline_ms,
            what: Request::Put(Put { ..put }),
        };
        let op = ForwardOp::new(self, origin, request, content_ms, homes)
            .of_damaged()
            .after_earlier_attempts(may_have_begun, granted_up_to);
        self.spawned.push(Box::new(op));
    }
}

/// The error for a forwarded write that this node cannot coordinate, because it is not a usable home of the key.
fn homes_unavailable(step: &CoordinatorStep<'_>, homes: Vec<NodeId>) -> WriteFault {
    let mut tally = Tally::new(homes, 1);
    for home in tally.homes().collect::<Vec<_>>() {
        tally.set(home, if step.is_up(home) { Vote::Spare } else { Vote::Down });
    }
    unavailable_write(&tally)
}
