//! The newest layout, where its members are, and who has left. Nodes without a session exchange this
//! list, and each keeps it in `identity/members`.
//!
//! The store has the layout, too. But a node that has lost its store must still find the members, and
//! must not fall back to the cluster of one node that it once founded.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use holdfast_core::layout::Layout;
use holdfast_core::types::ids::NodeId;

use crate::encoding::{FieldReader, Malformed, put_bytes};
use crate::identity::files::PUBLIC;
use crate::identity::{IdentityError, MEMBERS_FILE, copies, directory};

const VERSION: u8 = 1;
const REPLACE_LIST: &str = "copy identity/members from another member into this node's data directory; or remove the \
                            file, because the store has the layout, too. Then start this node";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::runtime) struct MemberList {
    pub(in crate::runtime) layout: Arc<Layout>,
    /// The nodes that are known to have left. Their ids are never used again (rule G4).
    pub(in crate::runtime) former: BTreeSet<NodeId>,
    /// The address book's announcement of changed addresses. It is empty if no member has moved.
    pub(in crate::runtime) moves: Vec<u8>,
}

/// The eras of a data directory's newest layout, read without opening its store (rule T6). Each layout that is forced
/// without a vote begins an era. `first` is the layout in which the directory's member began.
///
/// # Errors
/// When the list of members cannot be read.
pub fn stored_eras(data: &Path, first: &Layout) -> Result<Vec<u32>, IdentityError> {
    Ok(MemberList::load(data, first)?.layout.eras())
}

impl MemberList {
    /// Loads the stored member list, or else builds one from the layout in which this node began.
    pub(in crate::runtime) fn load(data: &Path, first: &Layout) -> Result<Self, IdentityError> {
        let path = directory(data).join(MEMBERS_FILE);
        match copies::read(&path, &is_as_new).map_err(|error| IdentityError::io(&path, &error))? {
            Some(bytes) => Self::decode(&bytes)
                .map_err(|Malformed| IdentityError::damaged(&path, "it is damaged").with_remedy(REPLACE_LIST)),
            None => Ok(Self {
                layout: Arc::new(first.clone()),
                former: BTreeSet::new(),
                moves: Vec::new(),
            }),
        }
    }

    pub(in crate::runtime) fn save(&self, data: &Path) -> Result<(), IdentityError> {
        let path = directory(data).join(MEMBERS_FILE);
        copies::write(&path, &self.encode(), PUBLIC).map_err(|error| IdentityError::io(&path, &error))
    }

    /// Adopts a layout if it is newer than the one in this member list, and returns whether it was.
    pub(in crate::runtime) fn advance(&mut self, layout: Arc<Layout>) -> bool {
        let is_newer = layout.stamp() > self.layout.stamp();
        if is_newer {
            self.former.extend(self.layout.members().iter().map(|member| member.id));
            self.former.retain(|node| layout.role(*node).is_none());
            self.layout = layout;
        }
        is_newer
    }

    pub(in crate::runtime) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_bytes(&mut out, &self.layout.encode());
        out.extend((self.former.len() as u32).to_le_bytes());
        out.extend(self.former.iter().flat_map(|node| node.0.to_le_bytes()));
        put_bytes(&mut out, &self.moves);
        out.extend(*blake3::hash(&out).as_bytes());
        out
    }

    pub(in crate::runtime) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let (contents, checksum) = bytes.split_last_chunk::<32>().ok_or(Malformed)?;
        let mut fields = FieldReader(contents);
        if blake3::hash(contents) != *checksum || fields.u8()? != VERSION {
            return Err(Malformed);
        }
        let list = Self {
            layout: Arc::new(Layout::decode(fields.bytes(usize::MAX)?).map_err(|_| Malformed)?),
            former: (0..fields.u32()?)
                .map(|_| fields.u64().map(NodeId))
                .collect::<Result<_, _>>()?,
            moves: fields.bytes(usize::MAX)?.to_vec(),
        };
        fields.end().map(|()| list)
    }
}

/// Whether the member list's file is intact and at least as new as its copy. Such a file is preferred, because
/// operators and earlier releases replace only the file.
pub(in crate::runtime) fn is_as_new(file: &[u8], copy: &[u8]) -> bool {
    let stamp = |bytes| MemberList::decode(bytes).ok().map(|list| list.layout.stamp());
    stamp(file) >= stamp(copy)
}

pub(in crate::runtime) fn mend_file(data: &Path) {
    copies::mend(&directory(data).join(MEMBERS_FILE), PUBLIC, &is_as_new);
}

/// The host of a data directory's member, which may have been renamed since the layout in which it began.
#[must_use]
pub fn stored_host(data: &Path, first: &Layout, member: NodeId) -> Option<String> {
    let newest = MemberList::load(data, first).ok();
    let known = newest.as_ref().and_then(|list| list.layout.member(member));
    Some(known.or_else(|| first.member(member))?.host.clone())
}

#[cfg(test)]
mod tests {
    use holdfast_core::layout::{LayoutChange, LayoutEdit, Member};

    use super::*;

    #[test]
    fn a_list_remembers_who_left_and_damage_is_refused() {
        let member = |id: u64| Member {
            id: NodeId(id),
            name: id.to_string(),
            zone: String::new(),
            host: String::new(),
            capacity_bytes: 1,
            is_witness: false,
        };
        let first = Arc::new(Layout::new(vec![member(1)], 1));
        let mut list = MemberList {
            layout: first.clone(),
            former: BTreeSet::new(),
            moves: vec![7],
        };
        for edit in [LayoutEdit::Join(member(2), "b:1".into()), LayoutEdit::Remove(NodeId(2))] {
            let change = LayoutChange {
                edits: vec![edit],
                ..LayoutChange::default()
            };
            assert!(list.advance(Arc::new(
                list.layout.changed(&change, &BTreeSet::new()).expect("allowed")
            )));
        }
        assert!(!list.advance(first));
        assert_eq!(list.former, BTreeSet::from([NodeId(2)]));
        let bytes = list.encode();
        assert_eq!(MemberList::decode(&bytes), Ok(list));
        assert!((0..bytes.len()).all(|length| MemberList::decode(&bytes[..length]).is_err()));
    }
}
