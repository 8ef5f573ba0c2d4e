//! The addresses of all members: those with which they joined, then those that each member announces.
//!
//! A member that starts at other addresses than the cluster knows announces this *move* to every member that it can
//! send to. Each of them can then send back, and replies with the other moves that it knows. So two members that moved
//! while neither could hear the other find each other through a third. Only the member itself announces a move, with a
//! later timestamp than before, and the latest one counts. Every member keeps the moves on disk, because a member may
//! have moved long ago and be down now.
//!
//! A member may also find that the others have a wrong address of it, because a copy of its directory has run elsewhere.
//! They tell it so over a standing session. Without one, it fetches their list ([`crate::peer`]). Either way it then
//! announces its address anew.
//!
//! When all members move at once, seeds bring the first two together ([`crate::runtime::members::search`]).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::layout::Layout;
use holdfast_core::types::codec::{DecodeError, Decoder, Encoder};
use holdfast_core::types::ids::NodeId;
use parking_lot::Mutex;

use crate::identity::copies::{self, COPY_WINS};
use crate::identity::files::PUBLIC;
use crate::identity::{IdentityError, directory};
use crate::peer::PeerAddress;
use crate::runtime::Inner;
use crate::runtime::cluster_spec::{MemberAddresses, TEXT_BYTES_MAX};

/// The first byte of an address announcement and of its file. The core's messages begin with their format level.
const MOVED: u8 = 0x6d;
const _: () = assert!(MOVED as u16 != holdfast_core::wire::FORMAT_LEVEL);
const VERSION: u8 = 1;
/// The file in the identity directory that stores the members' changed addresses.
const FILE: &str = "moved";

/// The current addresses of all members.
pub(in crate::runtime) struct AddressBook {
    me: NodeId,
    path: PathBuf,
    /// Addresses by node, also of nodes that are not members yet, because an announcement may overtake their layout.
    members: Mutex<BTreeMap<NodeId, AddressRecord>>,
    /// The members of the layout.
    present: Mutex<BTreeSet<NodeId>>,
    /// A lock that is held while an address announcement is applied, so that an older one cannot overwrite a newer.
    update_lock: Mutex<()>,
}

/// The addresses of one member.
#[derive(Clone, PartialEq, Eq, Debug)]
struct AddressRecord {
    at: MemberAddresses,
    /// When the member moved to these addresses, by its clock, in Unix milliseconds. 0 stands for the founding.
    since_ms: u64,
}

/// What an announcement of members' addresses has changed in the address book.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Changes {
    /// Another member's addresses have changed.
    others_moved: bool,
    /// Other members have a wrong address of this node, so it must announce its own again.
    contradicts_own: bool,
}

impl AddressBook {
    /// Reads the stored changes of members' addresses. `own` are this node's current addresses, unless they are
    /// unchanged.
    pub(in crate::runtime) fn open(
        data: &Path,
        me: NodeId,
        founded: &[MemberAddresses],
        own: Option<MemberAddresses>,
        now_ms: u64,
    ) -> Result<Self, IdentityError> {
        let path = directory(data).join(FILE);
        let present = Mutex::new(founded.iter().map(|at| at.node).collect());
        let founded = founded.iter().map(|at| {
            let at = at.clone();
            (at.node, AddressRecord { at, since_ms: 0 })
        });
        let address_book = Self {
            me,
            path,
            members: Mutex::new(founded.collect()),
            present,
            update_lock: Mutex::new(()),
        };
        let kept = copies::read(&address_book.path, COPY_WINS)
            .map_err(|error| IdentityError::io(&address_book.path, &error))?;
        if let Some(Err(error)) = kept.map(|kept| decode(&kept).map(|moved| address_book.apply(moved))) {
            // Losing the file is harmless, because the other members announce their moves again.
            tracing::warn!(
                path = %address_book.path.display(),
                ?error,
                "the file with changed addresses of members cannot be read; the other members will send them again"
            );
        }
        if let Some(own) = own.map(|own| MemberAddresses { node: me, ..own })
            && address_book.set_own(own, now_ms)
        {
            address_book
                .save()
                .map_err(|error| IdentityError::io(&address_book.path, &error))?;
        }
        Ok(address_book)
    }

    /// Sets this node's own addresses. Returns whether they changed.
    fn set_own(&self, own: MemberAddresses, now_ms: u64) -> bool {
        let mut members = self.members.lock();
        let Some(known) = members.get_mut(&self.me).filter(|known| known.at != own) else {
            return false;
        };
        // Only a new node address is logged, because the addresses for clients change with each new container.
        if known.at.peer != own.peer {
            tracing::info!(
                from = known.at.peer,
                to = own.peer,
                "this node has a new address, which it announces to the other members"
            );
        }
        *known = AddressRecord {
            at: own,
            since_ms: now_ms.max(known.since_ms + 1),
        };
        true
    }

    /// The addresses of every member.
    pub(in crate::runtime) fn list(&self) -> Vec<MemberAddresses> {
        let (members, present) = (self.members.lock(), self.present.lock());
        present
            .iter()
            .filter_map(|node| Some(members.get(node)?.at.clone()))
            .collect()
    }

    /// The address of every member's node port.
    pub(in crate::runtime) fn peers(&self) -> BTreeMap<NodeId, String> {
        self.list().into_iter().map(|at| (at.node, at.peer)).collect()
    }

    /// Adopts the members of a layout, and forgets the nodes that have left.
    pub(in crate::runtime) fn set_members(&self, layout: &Layout, former: &BTreeSet<NodeId>) {
        let present: BTreeSet<NodeId> = layout.members().iter().map(|member| member.id).collect();
        let mut members = self.members.lock();
        members.retain(|node, _| !former.contains(node));
        for &node in &present {
            let peer = layout.address(node).unwrap_or_default().to_owned();
            let at = MemberAddresses {
                node,
                peer,
                s3: String::new(),
                rest: String::new(),
            };
            members.entry(node).or_insert(AddressRecord { at, since_ms: 0 });
        }
        *self.present.lock() = present;
    }

    /// Records the addresses of a joining node. A layout has only its node port, so the others are announced as a
    /// change of address.
    pub(in crate::runtime) fn note_joiner(&self, at: MemberAddresses) {
        self.apply(vec![AddressRecord { at, since_ms: 1 }]);
    }

    /// Applies the address changes in a stored member list. Unreadable ones are skipped, because the other members
    /// announce them again.
    pub(in crate::runtime) fn restore(&self, moves: &[u8]) {
        self.apply(decode(moves).unwrap_or_default());
    }

    /// All changes of members' addresses since the founding as one message, or `None` if there are none.
    pub(in crate::runtime) fn moves_message(&self) -> Option<Vec<u8>> {
        let members = self.members.lock();
        let moved: Vec<&AddressRecord> = members.values().filter(|known| known.since_ms > 0).collect();
        (!moved.is_empty()).then(|| encode(&moved))
    }

    /// Applies the announcements that are newer than what is known.
    fn apply(&self, moves: Vec<AddressRecord>) -> Changes {
        let mut members = self.members.lock();
        let mut changes = Changes::default();
        for moves in moves {
            let known = members.entry(moves.at.node).or_insert_with(|| moves.clone());
            if moves.at == known.at {
                known.since_ms = known.since_ms.max(moves.since_ms);
            } else if moves.at.node == self.me && moves.since_ms >= known.since_ms {
                // Supersedes an announcement of other addresses of this node with a later time. A copy of its directory
                // may have run there, or its clock was set back.
                known.since_ms = moves.since_ms + 1;
                changes.contradicts_own = true;
            } else if moves.since_ms > known.since_ms {
                *known = moves;
                changes.others_moved = true;
            }
        }
        changes
    }

    fn save(&self) -> std::io::Result<()> {
        self.moves_message()
            .map_or(Ok(()), |moved| copies::write(&self.path, &moved, PUBLIC))
    }
}

impl Inner {
    /// Sends a member all known changes of addresses, as soon as it is connected.
    pub(in crate::runtime) fn send_moves(&self, to: NodeId) {
        if let (Some(moved), Some(peers)) = (self.address_book.moves_message(), self.peers.get()) {
            // A dropped announcement is harmless, because the next connection sends it again.
            peers.send(to, moved, Bytes::new());
        }
    }

    /// Sends every member the known changes of addresses, and applies those that members have announced.
    ///
    /// Members may have connected before `peers` was set. They were sent nothing, and their announcements have changed
    /// no connection.
    pub(in crate::runtime) fn sync_moves(&self) {
        let _update = self.address_book.update_lock.lock();
        let now = self.address_book.peers();
        self.use_addresses(now.clone());
        now.keys().for_each(|node| self.send_moves(*node));
    }

    /// Handles a member's announcement of changed addresses.
    pub(in crate::runtime) fn receive_moves(&self, from: NodeId, message: &[u8]) {
        let moves = match decode(message) {
            Ok(moves) => moves,
            Err(error) => {
                tracing::error!(
                    %from,
                    ?error,
                    "ignored changed addresses of members that cannot be decoded; upgrade this node if the sender \
                     runs a newer version"
                );
                return;
            }
        };
        let _update = self.address_book.update_lock.lock();
        let before = self.address_book.peers();
        let changes = self.address_book.apply(moves);
        if changes.contradicts_own {
            before.keys().for_each(|node| self.send_moves(*node));
        }
        if !changes.others_moved {
            return;
        }
        if let Err(error) = self.address_book.save() {
            tracing::warn!(
                path = %self.address_book.path.display(),
                %error,
                "cannot write changed addresses of members to disk; they apply until this node restarts. Check the disk"
            );
        }
        let now = self.address_book.peers();
        for (node, address) in &now {
            if let Some(from) = before.get(node).filter(|before| *before != address) {
                tracing::info!(member = %node, from, to = address, "a member has a new address");
                // A session that still stands leads to another process than the one that has announced this address.
                self.send_moves(*node);
            }
        }
        self.use_addresses(now);
    }

    fn use_addresses(&self, now: BTreeMap<NodeId, String>) {
        if let Some(peers) = self.peers.get() {
            peers.set_members(peer_addresses(&now));
        }
        if let Some(gossip_socket) = self.gossip_socket.get() {
            gossip_socket.set_members(now.clone().into_iter().filter(|(node, _)| *node != self.identity.node));
        }
        self.lock_core().node.set_addresses(Arc::new(now));
    }
}

pub(in crate::runtime) fn mend_file(data: &Path) {
    copies::mend(&directory(data).join(FILE), PUBLIC, COPY_WINS);
}

/// The members in the form that [`PeerConnections`] takes.
pub(in crate::runtime) fn peer_addresses(addresses: &BTreeMap<NodeId, String>) -> Vec<PeerAddress> {
    let member = |(id, address): (&NodeId, &String)| PeerAddress {
        id: *id,
        address: address.clone(),
    };
    addresses.iter().map(member).collect()
}

/// Whether a message announces changed addresses of members, and so is not for the core.
pub(in crate::runtime) fn is_moves_message(message: &[u8]) -> bool {
    message.first() == Some(&MOVED)
}

fn encode(moved: &[&AddressRecord]) -> Vec<u8> {
    let mut writer = Encoder::with_capacity(64 * moved.len());
    writer.u8(MOVED);
    writer.u8(VERSION);
    writer.count(moved.len());
    for known in moved {
        writer.u64(known.at.node.0);
        writer.varint(known.since_ms);
        writer.str(&known.at.peer);
        writer.str(&known.at.s3);
        writer.str(&known.at.rest);
    }
    writer.into_vec()
}

fn decode(message: &[u8]) -> Result<Vec<AddressRecord>, DecodeError> {
    let mut reader = Decoder::over_slice(message);
    let (tag, version) = (reader.u8()?, reader.u8()?);
    if tag != MOVED {
        return Err(DecodeError::BadTag {
            what: "address announcement",
            tag,
        });
    }
    if version != VERSION {
        let what = "address announcement";
        return Err(DecodeError::UnknownVersion { what, version });
    }
    let count = reader.count(12)?;
    let mut moved = Vec::with_capacity(count);
    for _ in 0..count {
        let node = NodeId(reader.u64()?);
        let since_ms = reader.varint()?;
        let at = MemberAddresses {
            node,
            peer: reader.str("address", TEXT_BYTES_MAX)?,
            s3: reader.str("address", TEXT_BYTES_MAX)?,
            rest: reader.str("address", TEXT_BYTES_MAX)?,
        };
        moved.push(AddressRecord { at, since_ms });
    }
    reader.finish()?;
    Ok(moved)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(node: u64, port: u16) -> MemberAddresses {
        MemberAddresses {
            node: NodeId(node),
            peer: format!("10.0.0.{node}:{port}"),
            s3: format!("http://10.0.0.{node}:{}", port + 1),
            rest: format!("http://10.0.0.{node}:{}", port + 2),
        }
    }

    struct Scratch(PathBuf);

    impl Scratch {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("holdfast-address-book-{name}-{}", std::process::id()));
            std::fs::create_dir_all(directory(&path)).expect("directory");
            Self(path)
        }
    }

    impl Drop for Scratch {
        fn drop(&mut self) {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }

    fn open(scratch: &Scratch, own: Option<MemberAddresses>, now_ms: u64) -> AddressBook {
        let founded = [at(1, 100), at(2, 100), at(3, 100)];
        AddressBook::open(&scratch.0, NodeId(1), &founded, own, now_ms).expect("opened")
    }

    fn moves_message(by: &AddressBook) -> Vec<AddressRecord> {
        by.moves_message()
            .map(|moved| decode(&moved).expect("read"))
            .unwrap_or_default()
    }

    #[test]
    fn the_latest_move_counts_and_is_kept_on_disk() {
        let scratch = Scratch::new("latest");
        let ours = open(&scratch, Some(at(1, 100)), 5);
        assert_eq!(ours.moves_message(), None, "no member has moved");
        let moved = |port, since_ms| {
            vec![AddressRecord {
                at: at(2, port),
                since_ms,
            }]
        };
        assert!(ours.apply(moved(200, 7)).others_moved);
        assert!(!ours.apply(moved(300, 6)).others_moved, "older news");
        assert!(
            !ours
                .apply(vec![AddressRecord {
                    at: at(9, 1),
                    since_ms: 9
                }])
                .others_moved,
            "not a member"
        );
        ours.save().expect("written");
        let again = open(&scratch, None, 8);
        assert_eq!(again.list(), [at(1, 100), at(2, 200), at(3, 100)]);
        assert_eq!(moves_message(&again)[..1], moved(200, 7));
    }

    /// The node itself knows its addresses best, even if its clock was set back or its file is
    /// gone.
    #[test]
    fn other_members_do_not_change_this_nodes_addresses() {
        let scratch = Scratch::new("own");
        let ours = open(&scratch, Some(at(1, 200)), 50);
        assert_eq!(
            moves_message(&ours),
            [AddressRecord {
                at: at(1, 200),
                since_ms: 50
            }]
        );
        let changes = ours.apply(vec![AddressRecord {
            at: at(1, 300),
            since_ms: 90,
        }]);
        assert_eq!((changes.others_moved, changes.contradicts_own), (false, true));
        assert_eq!(
            moves_message(&ours),
            [AddressRecord {
                at: at(1, 200),
                since_ms: 91
            }]
        );
        // It returns to its first addresses, and its clock is an hour behind.
        ours.save().expect("written");
        let back = open(&scratch, Some(at(1, 100)), 10);
        assert_eq!(
            moves_message(&back),
            [AddressRecord {
                at: at(1, 100),
                since_ms: 92
            }]
        );
    }

    /// A member that fell back to its first machine never announced its founding address, and stayed down for ever.
    #[test]
    fn a_founding_address_is_announced_once_the_others_have_another() {
        let scratch = Scratch::new("fallback");
        let ours = open(&scratch, Some(at(1, 100)), 50);
        let record = |port, since_ms| AddressRecord {
            at: at(1, port),
            since_ms,
        };
        assert!(ours.apply(vec![record(200, 70)]).contradicts_own);
        assert_eq!(moves_message(&ours), [record(100, 71)]);
        assert!(
            ours.apply(vec![record(200, 71)]).contradicts_own,
            "a twin took the same time"
        );
        assert_eq!(moves_message(&ours), [record(100, 72)]);
    }

    #[test]
    fn truncated_and_forged_announcements_are_refused() {
        let known = AddressRecord {
            at: at(2, 1),
            since_ms: 300,
        };
        let message = encode(&[&known]);
        assert!(is_moves_message(&message));
        for length in 0..message.len() {
            assert!(decode(&message[..length]).is_err(), "cut to {length}");
        }
        assert!(decode(&[&message[..], &[0]].concat()).is_err());
        assert!(decode(&[MOVED, VERSION, 0xff, 0xff, 0xff, 0xff, 0x0f]).is_err());
        let scratch = Scratch::new("damaged");
        std::fs::write(directory(&scratch.0).join(FILE), b"junk").expect("written");
        assert_eq!(
            open(&scratch, None, 1).list().len(),
            3,
            "the other members will send them again"
        );
    }

    /// A flipped bit once changed an address but not its time, so the member's next announcement was ignored.
    #[test]
    fn a_flipped_bit_changes_no_address() {
        let scratch = Scratch::new("flipped");
        let written = open(&scratch, None, 1);
        written.note_joiner(at(2, 200));
        written.save().expect("saved");
        let path = directory(&scratch.0).join(FILE);
        let mut bytes = std::fs::read(&path).expect("read");
        *bytes.last_mut().expect("not empty") ^= 1;
        std::fs::write(&path, bytes).expect("written");
        assert_eq!(open(&scratch, None, 1).list()[1], at(2, 200));
    }

    #[test]
    fn announcements_keep_their_format() {
        let record = AddressRecord {
            at: at(2, 1),
            since_ms: 300,
        };
        crate::golden::check("moved", &encode(&[&record]));
    }
}
