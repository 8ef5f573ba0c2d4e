//! Sites that lie apart, each behind an uplink with a limited rate (rules Z1 to Z4).
//!
//! An uplink sends one transfer at a time: records first, and then the pieces of clients. Other messages overtake them, as they do on a
//! connection of their own. The queues report to their nodes as the runtime's do. Under a limit, each machine
//! paces the transfers of its background work to its share of that limit.

use std::collections::{BTreeMap, VecDeque};

use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::wire::format::message::encode;
use holdfast_core::wire::link::{LinkReport, REPORT_EVERY_US, Transfer};
use holdfast_core::wire::message::{Envelope, OpId};

/// Seeds shrink their chunks, and their rates with them. Records keep their real size, and so cross at 5 Mbit/s or more.
const RECORD_BYTES_PER_S_MIN: u64 = 625_000;

/// The rate at which a message crosses a link, or passes a limit, of `bytes_per_s`.
fn rate_for(envelope: &Envelope, bytes_per_s: u64) -> u64 {
    if Transfer::of(&envelope.message).is_some_and(Transfer::is_of_records) {
        bytes_per_s.max(RECORD_BYTES_PER_S_MIN)
    } else {
        bytes_per_s
    }
}

/// The latency and bandwidth of the links between sites.
#[derive(Clone, Copy, Debug)]
pub struct WideArea {
    pub round_trip_us: u64,
    pub bytes_per_s: u64,
}

#[derive(Debug)]
pub struct QueuedTransfer {
    pub from: usize,
    pub to: usize,
    pub envelope: Envelope,
    /// `None`: the sender is not told that this message waits.
    transfer: Option<Transfer>,
    queued_us: u64,
    /// When the limit lets it leave.
    due_us: u64,
}

impl QueuedTransfer {
    #[must_use]
    pub const fn was_paced(&self) -> bool {
        self.due_us > self.queued_us
    }
}

#[derive(Debug, Default)]
struct Uplink {
    /// With the time at which its last byte leaves.
    sending: Option<(QueuedTransfer, u64)>,
    waiting: VecDeque<QueuedTransfer>,
}

#[derive(Debug)]
pub struct Uplinks {
    pub wide_area: WideArea,
    /// The site of each machine.
    sites: Vec<usize>,
    uplinks: BTreeMap<usize, Uplink>,
    report_us: u64,
    /// The most bytes of background work that leave a site in a second. 0: no limit.
    limit_bytes_per_s: u64,
    /// Until when each machine has used up its share of the limit: by all transfers, and by records, which overtake.
    booked_until_us: BTreeMap<usize, [u64; 2]>,
    /// The bytes of all transfers that have left their sites.
    pub crossed_bytes: u64,
}

impl Uplinks {
    #[must_use]
    pub const fn new(wide_area: WideArea, sites: Vec<usize>) -> Self {
        Self {
            wide_area,
            sites,
            uplinks: BTreeMap::new(),
            report_us: 0,
            limit_bytes_per_s: 0,
            booked_until_us: BTreeMap::new(),
            crossed_bytes: 0,
        }
    }

    #[must_use]
    pub const fn limited_to(mut self, bytes_per_s: u64) -> Self {
        self.limit_bytes_per_s = bytes_per_s;
        self
    }

    /// Books a transfer under the limit, and returns when it may leave.
    fn book(&mut self, now_us: u64, from: usize, envelope: &Envelope) -> u64 {
        let is_background = DiskClass::of_request(envelope.header.request) == DiskClass::Background;
        if self.limit_bytes_per_s == 0 || !is_background {
            return now_us;
        }
        let senders = self.sites.iter().filter(|site| **site == self.sites[from]).count() as u64;
        let (head, payload) = encode(envelope);
        let bytes = (head.len() + payload.len()) as u64;
        let lanes = 1 + usize::from(Transfer::of(&envelope.message).is_some_and(Transfer::is_of_records));
        let mut due_us = now_us;
        for until_us in &mut self.booked_until_us.entry(from).or_default()[..lanes] {
            due_us = now_us.max(*until_us);
            *until_us = due_us + bytes * senders * 1_000_000 / rate_for(envelope, self.limit_bytes_per_s);
        }
        due_us
    }

    /// A process without a site, such as a gateway, is near all members.
    #[must_use]
    pub fn are_apart(&self, from: usize, to: usize) -> bool {
        (self.sites.get(from).zip(self.sites.get(to))).is_some_and(|(one, other)| one != other)
    }

    #[must_use]
    pub fn round_trip_us(&self, from: usize, to: usize) -> u64 {
        u64::from(self.are_apart(from, to)) * self.wide_area.round_trip_us
    }

    /// Queues a transfer between sites, and gives any other message back.
    pub fn queue(&mut self, now_us: u64, from: usize, to: usize, envelope: Envelope) -> Option<Envelope> {
        if Transfer::of(&envelope.message).is_none() || !self.are_apart(from, to) {
            return Some(envelope);
        }
        self.push(now_us, from, to, envelope);
        None
    }

    /// Queues a message between sites, whether or not it is a transfer.
    pub fn push(&mut self, now_us: u64, from: usize, to: usize, envelope: Envelope) {
        let transfer = Transfer::of(&envelope.message);
        if self.next_us().is_none() {
            self.report_us = now_us + REPORT_EVERY_US;
        }
        let queued = QueuedTransfer {
            due_us: transfer.map_or(now_us, |_| self.book(now_us, from, &envelope)),
            from,
            to,
            envelope,
            transfer,
            queued_us: now_us,
        };
        self.uplinks
            .entry(self.sites[from])
            .or_default()
            .waiting
            .push_back(queued);
        self.begin_next(self.sites[from], now_us);
    }

    fn begin_next(&mut self, site: usize, now_us: u64) {
        let uplink = self.uplinks.entry(site).or_default();
        let rank = |it: &QueuedTransfer| {
            let is_piece = matches!(it.transfer, Some(Transfer::Piece(_) | Transfer::Reply(_)));
            (is_piece, DiskClass::of_request(it.envelope.header.request))
        };
        let due = uplink.waiting.iter().enumerate().filter(|(_, it)| it.due_us <= now_us);
        if uplink.sending.is_none()
            && let Some((at, _)) = due.min_by_key(|(_, it)| rank(it))
            && let Some(next) = uplink.waiting.remove(at)
        {
            let (head, payload) = encode(&next.envelope);
            let bytes = (head.len() + payload.len()) as u64;
            self.crossed_bytes += bytes;
            let bytes_per_s = rate_for(&next.envelope, self.wide_area.bytes_per_s);
            uplink.sending = Some((next, now_us + bytes * 1_000_000 / bytes_per_s));
        }
    }

    pub fn withdraw(&mut self, from: usize, to: usize, op: OpId) {
        let of_op = [Some(Transfer::Piece(op)), Some(Transfer::Record(op))];
        for uplink in self.uplinks.values_mut() {
            (uplink.waiting).retain(|it| (it.from, it.to) != (from, to) || !of_op.contains(&it.transfer));
        }
    }

    /// Loses all that a process has queued, and all that is queued for it.
    pub fn end_process(&mut self, now_us: u64, machine: usize) {
        self.booked_until_us.remove(&machine);
        let is_lost = |it: &QueuedTransfer| it.from == machine || it.to == machine;
        for site in Vec::from_iter(self.uplinks.keys().copied()) {
            let uplink = self.uplinks.entry(site).or_default();
            uplink.waiting.retain(|it| !is_lost(it));
            uplink.sending.take_if(|(it, _)| is_lost(it));
            self.begin_next(site, now_us);
        }
    }

    /// When a transfer leaves or reports are due. `None`: all queues are empty.
    #[must_use]
    pub fn next_us(&self) -> Option<u64> {
        let ends = self.uplinks.values().filter_map(|uplink| match &uplink.sending {
            Some((_, end_us)) => Some(*end_us),
            None => uplink.waiting.iter().map(|it| it.due_us).min(),
        });
        ends.min().map(|end_us| end_us.min(self.report_us))
    }

    /// Takes a transfer whose last byte has left.
    pub fn take_sent(&mut self, now_us: u64) -> Option<QueuedTransfer> {
        if self.limit_bytes_per_s > 0 {
            for site in Vec::from_iter(self.uplinks.keys().copied()) {
                self.begin_next(site, now_us);
            }
        }
        let (site, (sent, _)) = (self.uplinks.iter_mut())
            .find_map(|(site, uplink)| Some((*site, uplink.sending.take_if(|(_, end_us)| *end_us <= now_us)?)))?;
        self.begin_next(site, now_us);
        Some(sent)
    }

    /// The reports that are due, by sender and receiver. The caller drops those of links that do not move.
    pub fn take_reports(&mut self, now_us: u64) -> BTreeMap<(usize, usize), LinkReport> {
        let mut reports = BTreeMap::new();
        if now_us < self.report_us {
            return reports;
        }
        self.report_us = now_us + REPORT_EVERY_US;
        for uplink in self.uplinks.values() {
            for it in uplink.sending.iter().map(|(it, _)| it).chain(&uplink.waiting) {
                let Some(transfer) = it.transfer else { continue };
                let report: &mut LinkReport = reports.entry((it.from, it.to)).or_default();
                report.transfers.push(transfer);
                report.waited_us = report.waited_us.max(now_us - it.queued_us);
            }
        }
        reports.retain(|_, report| report.waited_us >= REPORT_EVERY_US);
        reports
    }
}
