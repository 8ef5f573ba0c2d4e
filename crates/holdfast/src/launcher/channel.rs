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

/// The shared S3 and REST ports, then the worker's own REST port, node port and UDP port.
const SOCKET_COUNT: usize = 5;

/// The launcher's first message. Until it arrives, the worker writes nothing into its directory.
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
    /// Its directory holds a member already.
    Member,
    /// It founds a cluster of so many disks.
    Found { members: u32 },
    /// It joins as the settings say.
    Join,
    /// It registers with the worker that founds the cluster.
    Register(Invitation),
    /// It joins as a spare through a running worker.
    Spare(Invitation),
}

/// What an empty directory needs to join through another worker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Invitation {
    /// The address of the inviting worker's node port, at which a new disk joins.
    pub address: String,
    pub token: String,
    /// The host and the zone with which that worker has joined.
    pub host: String,
    pub zone: String,
    /// The names that members have already.
    pub names: Vec<String>,
    /// Whether the layout has the flag that lets a host have several members (rule K6).
    pub takes_disks: bool,
}

/// From the launcher to a started worker.
#[derive(Clone, Serialize, Deserialize)]
pub enum Order {
    Signal(SignalRequest),
    /// Answers [`Report::Opening`]: the launcher no longer refuses this worker's clients.
    Accept {
        predecessor: Option<u64>,
    },
    /// The machine has several disks, which the layout must record (rules K5, K6).
    DeclareDisks,
    /// Asks for an [`Invitation`].
    Invite,
    Idle(Vec<IdleDisk>),
    Roster(Roster),
    /// Asks for this worker's metrics on behalf of another.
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

/// From a worker to the launcher. Each also counts as a heartbeat.
#[derive(Serialize, Deserialize)]
pub enum Report {
    /// What the directory holds. It is the first message, and comes again when the node runs.
    Inspected {
        inspection: Box<Inspection>,
        has_begun_founding: bool,
        roster: Roster,
    },
    Alive,
    Invitation(Invitation),
    /// Its node runs. It is sent again with each new layout, and names the members that this one lacks.
    Member {
        id: u64,
        role: DiskRole,
        host: Option<String>,
        removed: Vec<u64>,
    },
    /// It is about to accept clients.
    Opening {
        /// The default erasure code, for the banner.
        code: Option<String>,
    },
    /// It accepts no more clients.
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
    /// The last message.
    Ended(Ending),
}

/// Why a worker ends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Ending {
    /// The launcher asked for it.
    Stopped,
    /// Its node needs a fresh process (rules S1, S4).
    Restart,
    /// It has handed over its data, and has left the cluster.
    Drained,
    Idle(DiskFault),
}

pub fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

/// Sends the sockets with one byte of their own. They must be the first thing that is sent, so this cannot block.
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
