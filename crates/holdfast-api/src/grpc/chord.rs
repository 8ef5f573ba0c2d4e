//! The Chord methods of the service `Cluster`: this node's routing table, and lookups.

use holdfast_core::chord::{ChordPeer, ChordTable};
use holdfast_core::types::ids::Position;
use holdfast_core::wire::request::ReadFault;
use holdfast_objects::access::Caller;
use holdfast_objects::backend::Backend;
use holdfast_proto::v1;
use holdfast_proto::v1::lookup_request::To;

use super::cluster::locate;
use super::messages::{NodeNames, count};
use crate::problem::{ApiResult, Problem};
use crate::validation::position;

pub(super) fn table(backend: &Backend) -> ApiResult<v1::ChordTable> {
    let table = backend.require_node("place on the ring of Chord")?.chord_table();
    Ok(table_message(&table, &NodeNames::of(backend)))
}

fn table_message(table: &ChordTable, names: &NodeNames) -> v1::ChordTable {
    let me = table.me();
    let fingers = table.fingers().map(|(power, peer)| v1::Finger {
        power,
        start: Position(me.at.0.wrapping_add(1 << power)).to_string(),
        node: Some(names.node(peer.node)),
        position: peer.at.to_string(),
    });
    v1::ChordTable {
        node: Some(names.node(me.node)),
        position: me.at.to_string(),
        predecessor: table.predecessor().map(|peer| place(names, peer)),
        successors: places(names, table.successors()),
        fingers: fingers.collect(),
    }
}

/// Finds the node responsible for a position or a key.
pub(super) async fn lookup(backend: &Backend, caller: &Caller, request: v1::LookupRequest) -> ApiResult<v1::ChordWay> {
    let (to, location) = match request.to {
        Some(To::Position(digits)) => (position::parse(&digits)?, None),
        Some(To::Key(key)) => {
            let (to, location) = locate(backend, caller, key).await?;
            (to, Some(location))
        }
        None => {
            return Err(Problem::bad_request(
                "neither a position nor a key is set",
                "set `position`, or `bucket` and `key`",
            ));
        }
    };
    let Some(found) = backend.server.chord_lookup(to).await else {
        return Err(Problem::read_failed(&ReadFault::Overloaded));
    };
    let names = NodeNames::of(backend);
    Ok(v1::ChordWay {
        position: to.to_string(),
        path: places(&names, &found.path),
        timeouts: count(found.timeouts),
        found: found.owner.map(|peer| place(&names, peer)),
        location,
    })
}

fn place(names: &NodeNames, peer: ChordPeer) -> v1::ChordPlace {
    v1::ChordPlace {
        node: Some(names.node(peer.node)),
        position: peer.at.to_string(),
    }
}

fn places(names: &NodeNames, peers: &[ChordPeer]) -> Vec<v1::ChordPlace> {
    peers.iter().map(|peer| place(names, *peer)).collect()
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::NodeId;

    use super::*;
    use holdfast_objects::features;
    use holdfast_objects::server::MemoryNode;

    #[test]
    fn a_table_has_neighbours_and_fingers() {
        let members = [MemoryNode::ID, NodeId(2), NodeId(3)].map(ChordPeer::of);
        let table = ChordTable::with_members(members[0], &members, 8);
        let backend = features::new_backend(MemoryNode::start("key", "secret"), &Default::default());
        let message = table_message(&table, &NodeNames::of(&backend));
        assert_eq!(message.node.map(|node| node.name).as_deref(), Some("memory-1"));
        assert_eq!(message.position, members[0].at.to_string());
        assert_eq!(message.successors.len(), 2);
        assert_eq!(
            message.predecessor.as_ref(),
            message.successors.last(),
            "around the ring"
        );
        let first = message.fingers.first().expect("somebody is ahead");
        assert_eq!(
            position::parse(&first.start),
            Ok(Position(members[0].at.0.wrapping_add(1 << first.power)))
        );
        assert!(message.successors.iter().any(|place| place.position == first.position));
    }
}
