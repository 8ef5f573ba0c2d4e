//! The messages between the launcher and a worker, and the sockets that pass with the first order.
//!
//! The channel is a Unix socket pair, of which one end is the worker's standard input. A message is one
//! line of JSON. Both ends always run the same program, so the format has no version.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use holdfast_status::host_disks::IdleDisk;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};
use serde::{Deserialize, Serialize};

use crate::config::Sources;
use crate::launcher::directories::Inspection;
use crate::launcher::fault::DiskFault;
use crate::launcher::roster::{DiskRole, Roster};
use crate::server::signals::SignalRequest;

/// How many sockets a worker gets: the shared S3 and REST ports, then its own REST port, node port and UDP port.
const SOCKET_COUNT: usize = 5;

/// The launcher's first message to a worker. Until it arrives, the worker writes nothing into its directory.
#[derive(Serialize, Deserialize)]
pub struct StartOrder {
    /// The launcher's settings. A worker that read them again might find a file edited, or a pipe empty.
    pub sources: Sources,
    /// The directory's position in `--data`.
    pub index: usize,
    pub entry: EntryMode,
}

/// How a worker gets into the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EntryMode {
    /// The data directory already belongs to a cluster member, so its worker neither founds nor joins.
    Member,
    /// The worker founds a cluster of `members` disks.
    Found { members: u32 },
    /// The worker joins as the machine's settings say.
    Join,
    /// The worker registers with the local worker that founds the cluster.
    Register(Invitation),
    /// The worker joins as a spare through a running worker.
    Spare(Invitation),
}

/// What an empty directory needs to join through another worker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Invitation {
    /// The address of the inviting worker's node port, at which a new disk joins.
    pub address: String,
    pub token: String,
    /// The host and the zone of the inviting worker, which the new disk adopts.
    pub host: String,
    pub zone: String,
    /// The names of the existing members, which the new disk must not use.
    pub names: Vec<String>,
    /// Whether the layout has the flag that lets a host have several members (rule K6).
    pub takes_disks: bool,
}

/// A message from the launcher to a started worker.
#[derive(Clone, Serialize, Deserialize)]
pub enum Order {
    Signal(SignalRequest),
    /// Answers [`Report::Opening`]: the launcher no longer refuses this worker's clients.
    Accept {
        predecessor: Option<u64>,
    },
    /// Makes the worker record in the layout that its machine has several disks (rules K5, K6).
    DeclareDisks,
    /// Asks a running worker for an [`Invitation`], with which this machine's empty disks join the cluster.
    Invite,
    Idle(Vec<IdleDisk>),
    Roster(Roster),
    /// Asks for this worker's metrics on behalf of the worker at position `asker`.
    RenderMetrics {
        asker: usize,
        request: u64,
    },
    /// Answers [`Report::GatherMetrics`] with the number of pages that will follow.
    ExpectMetrics {
        request: u64,
        count: usize,
    },
    Metrics {
        request: u64,
        name: String,
        page: String,
    },
}

/// A message from a worker to the launcher. Each report also counts as a heartbeat.
#[derive(Serialize, Deserialize)]
pub enum Report {
    /// What the worker's directory holds. This is a worker's first report, and is repeated once its node runs.
    Inspected {
        inspection: Box<Inspection>,
        has_begun_founding: bool,
        roster: Roster,
    },
    Alive,
    Invitation(Invitation),
    /// The worker's node runs. Sent again after each layout change, with the members that the change has removed.
    Member {
        id: u64,
        role: DiskRole,
        host: Option<String>,
        removed: Vec<u64>,
    },
    /// The worker is about to accept clients.
    Opening {
        /// The default erasure code, for the banner.
        code: Option<String>,
    },
    /// The worker accepts no more clients.
    Closed,
    GatherMetrics {
        request: u64,
    },
    Metrics {
        asker: usize,
        request: u64,
        name: String,
        page: String,
    },
    /// A worker process's last message to its launcher, which says why it exits.
    Ended(Ending),
}

/// Why a worker ends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Ending {
    /// The launcher asked the worker to stop.
    Stopped,
    /// The worker's node needs a fresh process (rules S1, S4).
    Restart,
    /// The worker's node has handed over its data, and has left the cluster.
    Drained,
    Idle(DiskFault),
}

pub fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

/// Passes the sockets to a worker, attached to one byte. This must be the channel's first message, so it cannot block.
pub fn send_sockets(channel: &UnixStream, sockets: [BorrowedFd<'_>; SOCKET_COUNT]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(SOCKET_COUNT))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&sockets));
    sendmsg(channel, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
    Ok(())
}

/// Blocks until the sockets arrive. Fails if the launcher closes the channel instead.
pub fn receive_sockets(channel: &UnixStream) -> io::Result<[OwnedFd; SOCKET_COUNT]> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(SOCKET_COUNT))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    rustix::io::retry_on_intr(|| {
        recvmsg(
            channel,
            &mut [IoSliceMut::new(&mut byte)],
            &mut control,
            RecvFlags::empty(),
        )
    })?;
    let mut sockets = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            sockets.extend(received);
        }
    }
    sockets.try_into().map_err(|_| io::ErrorKind::UnexpectedEof.into())
}
