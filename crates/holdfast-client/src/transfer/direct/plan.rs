//! Asks the cluster where to read or write the parts of an object. Answers that contradict
//! themselves are refused.

use std::ops::RangeInclusive;

use crate::checksum::CRC_HEADER;
use crate::error::Error;
use crate::rest::RestClient;
use crate::transfer::direct::node_ranking::DataNode;
use crate::transfer::mtime;
use crate::types::transfers::{PartToRead, ReadPlan, TransferNode};
use crate::uri::HfUri;

/// The longest range that a download fetches with one request. It bounds memory, because a range is buffered until it
/// is complete.
pub const PIECE_BYTES_MAX: u64 = 4 << 20;
pub const GRANTS_PER_REQUEST: u64 = 32;

/// A version of an object, and the location of some of its parts.
#[derive(Debug, Clone, Default)]
pub struct TransferPlan {
    /// The dot that identifies the object's version.
    pub dot: String,
    /// The object's ETag, without quotes.
    pub etag: String,
    pub size: u64,
    /// The CRC64-NVME of the whole object in Base64, if it has one.
    pub crc: Option<String>,
    /// The modification time of the file from which the object was uploaded, if its metadata has one.
    pub mtime: Option<String>,
    /// Whether the client may fetch the object directly from its nodes.
    pub is_direct: bool,
    /// The parts in this page of the plan, ordered by offset.
    pub parts: Vec<PlannedPart>,
    /// The byte offset at which the next page of the plan begins, or `None` on the last page.
    pub next: Option<u64>,
    nodes: Vec<DataNode>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlannedPart {
    /// Where the part begins in the object.
    pub offset: u64,
    pub size: u64,
    pub crc: Option<String>,
    grant: String,
    chunk_bytes: u64,
    /// For each chunk, the indices of the nodes that hold it.
    homes: Vec<Vec<usize>>,
}

/// A range that is fetched with one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlannedRange {
    /// The index of the range's part in its page of the plan.
    pub part: usize,
    /// The range's offset in the object.
    pub offset: u64,
    pub length: u64,
}

impl TransferPlan {
    /// Requests the download plan for the object's parts that begin at byte `at` or later.
    pub async fn request(rest: &RestClient, from: &HfUri, at: u64) -> Result<Self, Error> {
        Self::new(rest.read_plan(from, at).await?.into_typed()).ok_or_else(unusable_plan)
    }

    fn new(mut answer: ReadPlan) -> Option<Self> {
        let page = Self {
            dot: answer.dot,
            etag: answer.etag,
            size: answer.size,
            crc: answer.headers.remove(CRC_HEADER).filter(|crc| !crc.contains('-')),
            mtime: answer.headers.remove(mtime::HEADER),
            is_direct: answer.direct,
            next: answer.next,
            nodes: answer.nodes.iter().map(peer).collect(),
            parts: answer.parts.into_iter().map(part).collect(),
        };
        (!page.dot.is_empty() && page.is_consistent()).then_some(page)
    }

    /// Whether the parts are consecutive and within the object.
    fn is_consistent(&self) -> bool {
        let mut at = self.parts.first().map_or(0, |part| part.offset);
        let follow = self.parts.iter().all(|part| {
            let follows = part.offset == at;
            at = at.saturating_add(part.size);
            follows && at <= self.size
        });
        follow && self.next.is_none_or(|next| next == at && !self.parts.is_empty())
    }

    /// Splits a part into ranges to fetch, none of which crosses a chunk boundary.
    pub fn pieces(&self, part: usize) -> Vec<PlannedRange> {
        let Some(found) = self.parts.get(part) else {
            return Vec::new();
        };
        let mut pieces = Vec::new();
        let mut at = 0;
        while at < found.size {
            let chunk_end = (at / found.chunk_bytes + 1) * found.chunk_bytes;
            let length = (chunk_end - at).min(found.size - at).min(PIECE_BYTES_MAX);
            pieces.push(PlannedRange {
                part,
                offset: found.offset + at,
                length,
            });
            at += length;
        }
        pieces
    }

    /// Returns the nodes that hold a range's chunk, and the remaining nodes of the plan.
    pub fn peers(&self, piece: &PlannedRange) -> (Vec<&DataNode>, Vec<&DataNode>) {
        let homes = self.parts.get(piece.part).and_then(|part| {
            let index = (piece.offset - part.offset) / part.chunk_bytes;
            part.homes.get(usize::try_from(index).ok()?)
        });
        let homes: &[usize] = homes.map_or(&[], Vec::as_slice);
        let at = |index: &usize| self.nodes.get(*index);
        let other_nodes = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(index, _)| !homes.contains(index));
        (
            homes.iter().filter_map(at).collect(),
            other_nodes.map(|(_, peer)| peer).collect(),
        )
    }

    /// The grant that authorises reading a range, and the range's offset in its part.
    pub fn grant(&self, piece: &PlannedRange) -> Option<(&str, u64)> {
        let part = self.parts.get(piece.part)?;
        Some((&part.grant, piece.offset - part.offset))
    }

    /// Adopts the fresh access tokens and nodes of a newer download plan. Returns false if that plan describes another
    /// version or other parts.
    pub fn renew(&mut self, later: Self) -> bool {
        let same = self.dot == later.dot
            && self.parts.len() == later.parts.len()
            && self
                .parts
                .iter()
                .zip(&later.parts)
                .all(|(older, newer)| (older.offset, older.size) == (newer.offset, newer.size));
        if same {
            self.nodes = later.nodes;
            self.parts = later.parts;
        }
        same
    }
}

/// Where to send a part of an upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadGrant {
    /// The part's number in the multipart upload.
    pub number: u64,
    pub grant: String,
    /// The node that should hold the part.
    pub preferred: DataNode,
    /// Nodes that also accept the part, if the preferred node fails.
    pub other_nodes: Vec<DataNode>,
}

impl UploadGrant {
    /// Asks which nodes should receive the parts `numbers` of an upload. No part is longer than `part_bytes`.
    pub async fn request(
        rest: &RestClient,
        to: &HfUri,
        upload: &str,
        numbers: RangeInclusive<u64>,
        part_bytes: u64,
    ) -> Result<Vec<Self>, Error> {
        let answer = rest.write_plan(to, upload, numbers, part_bytes).await?.into_typed();
        let nodes: Vec<DataNode> = answer.nodes.iter().map(peer).collect();
        let grants = answer.parts.into_iter().map(|part| {
            Some(Self {
                number: part.number.into(),
                grant: part.grant,
                preferred: nodes.get(part.node)?.clone(),
                other_nodes: nodes.clone(),
            })
        });
        grants.collect::<Option<_>>().ok_or_else(unusable_plan)
    }
}

fn peer(node: &TransferNode) -> DataNode {
    // A node that is down gets an empty address, so that it keeps its index in the plan but receives no requests.
    let rest = if node.up { node.rest.as_str() } else { "" };
    DataNode {
        rest: rest.trim_end_matches('/').to_owned(),
        name: node.name.clone(),
    }
}

fn part(part: PartToRead) -> PlannedPart {
    PlannedPart {
        offset: part.offset,
        size: part.size,
        crc: part.crc64nvme,
        grant: part.grant,
        chunk_bytes: part.chunk_bytes.max(1).into(),
        homes: part.homes,
    }
}

fn unusable_plan() -> Error {
    Error::new(
        "the cluster's answer about the location of the data is invalid",
        "add --via-one-node, and report this as a bug",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::rest::RestAnswer;

    fn parse(answer: &Value) -> Option<TransferPlan> {
        TransferPlan::new(RestAnswer::<ReadPlan>::from_json(answer.clone()).ok()?.into_typed())
    }

    fn answer() -> Value {
        json!({
            "dot": "1-2-3", "etag": "e", "size": 25, "direct": true, "next": null,
            "headers": { "x-amz-checksum-crc64nvme": "AAAAAAAAAAA=" },
            "nodes": [
                { "id": "1", "name": "node-1", "rest": "http://a:1/", "up": true },
                { "id": "2", "name": "node-2", "rest": "http://b:1", "up": false },
                { "id": "3", "name": "node-3", "rest": "http://c:1", "up": true },
            ],
            "parts": [
                { "number": 1, "offset": 0, "size": 15, "chunk_bytes": 10, "crc64nvme": null, "grant": "g1", "homes": [[1, 2], [2]] },
                { "number": 2, "offset": 15, "size": 10, "chunk_bytes": 10, "crc64nvme": "x", "grant": "g2", "homes": [[0]] },
            ],
        })
    }

    #[test]
    fn pieces_cover_every_part_and_know_their_homes() {
        let page = parse(&answer()).expect("sound");
        let pieces: Vec<PlannedRange> = (0..2).flat_map(|part| page.pieces(part)).collect();
        let ranges: Vec<(u64, u64)> = pieces.iter().map(|piece| (piece.offset, piece.length)).collect();
        assert_eq!(ranges, [(0, 10), (10, 5), (15, 10)]);
        let (homes, other_nodes) = page.peers(&pieces[1]);
        assert_eq!(
            (homes[0].name.as_str(), homes.len(), other_nodes.len()),
            ("node-3", 1, 2)
        );
        let (homes, _) = page.peers(&pieces[0]);
        // The node that is down keeps its index.
        assert_eq!((homes[0].rest.as_str(), homes[1].rest.as_str()), ("", "http://c:1"));
        assert_eq!(page.grant(&pieces[1]), Some(("g1", 10)));
        assert_eq!(page.crc.as_deref(), Some("AAAAAAAAAAA="));
    }

    #[test]
    fn answers_out_of_bounds_are_not_believed() {
        let cases: [fn(&mut Value); 5] = [
            |answer| answer["size"] = json!(24),
            |answer| answer["parts"][1]["offset"] = json!(16),
            |answer| answer["next"] = json!(3),
            |answer| answer["parts"][0]["size"] = json!(u64::MAX),
            |answer| answer["dot"] = Value::Null,
        ];
        for (at, spoil) in cases.into_iter().enumerate() {
            let mut answer = answer();
            spoil(&mut answer);
            assert!(parse(&answer).is_none(), "{at}");
        }
    }

    #[test]
    fn a_long_chunk_is_asked_for_in_pieces() {
        let mut answer = answer();
        answer["size"] = json!(10 << 20);
        answer["parts"] = json!([{ "number": 1, "offset": 0, "size": 10 << 20, "chunk_bytes": 10 << 20, "grant": "g", "homes": [[0]] }]);
        let page = parse(&answer).expect("sound");
        let lengths: Vec<u64> = page.pieces(0).iter().map(|piece| piece.length).collect();
        assert_eq!(lengths, [4 << 20, 4 << 20, 2 << 20]);
    }

    #[test]
    fn grants_are_renewed_for_the_same_version_only() {
        let mut page = parse(&answer()).expect("sound");
        let mut later = answer();
        later["parts"][0]["grant"] = json!("new");
        assert!(page.renew(parse(&later).expect("sound")));
        assert_eq!(page.grant(&page.pieces(0)[0]), Some(("new", 0)));
        later["dot"] = json!("other");
        assert!(!page.renew(parse(&later).expect("sound")));
    }
}
