//! Answers a [`VersionQuestion`] about one key, for a get, a round or a listing (rule V3).

use alloc::vec::Vec;

use crate::replica::rows::Rows;
use crate::replica::rows::copies::{MissingBody, wanted_siblings};
use crate::replica::rows::held::{Held, RowSource};
use crate::replica::rows::versions::{next_below, read_newest};
use crate::replica::step::Step;
use crate::types::codec::Encoder;
use crate::types::fingerprint::Digest;
use crate::types::ids::VersionId;
use crate::types::place::Place;
use crate::types::storage::ReadError;
use crate::types::version::VersionQuestion;
use crate::wire::format::field::Field;
use crate::wire::format::record::bytes_digest;
use crate::wire::load::Load;
use crate::wire::message::{RecordCopy, VersionsHeld};
use crate::wire::request::WantedBodies;

/// A read of a key's versions.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct VersionsRead {
    pub(crate) held: Held,
    pub(crate) place: Place,
    pub(crate) question: VersionQuestion,
    /// [`WantedBodies::Newest`] selects the body of the version that this node considers current.
    pub(crate) bodies: WantedBodies,
    /// The digest of the coordinator's own answer. If ours is the same, no records are returned.
    pub(crate) known: Option<Digest>,
    /// Whether to include the null version. A round reads it separately.
    pub(crate) shows_null: bool,
}

/// A read error, and the version whose rows caused it, or `None` if the version index did.
type Unreadable = (ReadError, Option<VersionId>);

impl VersionsHeld {
    /// A digest of the answer about a key's versions, which is equal on nodes that return the same records.
    pub(crate) fn digest(&self) -> Digest {
        let mut bytes = Encoder::with_capacity(512);
        self.newest.write(&mut bytes);
        self.copies.iter().for_each(|copy| copy.record.write(&mut bytes));
        bytes_digest(bytes.as_slice())
    }
}

impl VersionsRead {
    pub(crate) fn load(self) -> Load {
        Load::scan(self, |versions, mut loader| drop(versions.read(&mut loader, &|_| true)))
    }

    /// `may_lack_body` selects the versions that are shown without a body that is damaged.
    fn read(
        &self,
        source: &mut impl RowSource,
        may_lack_body: &dyn Fn(&Place) -> bool,
    ) -> Result<Option<VersionsHeld>, Unreadable> {
        let mut shown = self.read_records(source)?;
        if self.known.is_some_and(|known| known == shown.digest()) {
            return Ok(None);
        }
        let current = shown.copies.iter().filter_map(|copy| copy.record.rank()).max();
        for RecordCopy { record, bodies } in &mut shown.copies {
            let (place, version) = (&self.place, record.version());
            if self.bodies == WantedBodies::Newest && record.rank() != current {
                continue;
            }
            for sibling in wanted_siblings(record, self.bodies) {
                if sibling.content.body_length().is_some() {
                    let row = source.row(self.held.bodies(), place.of_version(version).body_key(sibling.dot));
                    match row.and_then(|row| row.ok_or(ReadError::Corrupt)) {
                        Err(ReadError::Corrupt) if may_lack_body(&place.of_version(version)) => {}
                        row => bodies.push((sibling.dot, row.map_err(|error| (error, Some(version)))?)),
                    }
                }
            }
        }
        Ok(Some(shown))
    }

    fn read_records(&self, source: &mut impl RowSource) -> Result<VersionsHeld, Unreadable> {
        let Self {
            held, place, question, ..
        } = self;
        let row = read_newest(source, *held, place).map_err(|error| (error, None))?;
        let newest = match row.newest.as_ref().and_then(|record| record.rank()) {
            Some(rank) if question.skipped.contains(&rank.version) => {
                next_below(source, *held, place, rank, &question.skipped).map_err(|error| (error, None))?
            }
            _ => row.newest,
        };
        let mut shown = VersionsHeld {
            highest: row.highest.tick,
            newest: newest.as_ref().map(|record| record.version()),
            copies: Vec::new(),
        };
        let mut records = Vec::from_iter(newest.map(|record| record.decode()));
        let asked = question
            .asked
            .iter()
            .copied()
            .filter(|version| Some(*version) != shown.newest);
        for version in asked.chain(self.shows_null.then_some(VersionId::NULL)) {
            let record = held.read(source, &place.of_version(version));
            records.extend(record.map_err(|error| (error, Some(version)))?);
        }
        let copies = records.into_iter().map(|record| RecordCopy {
            record,
            bodies: Vec::new(),
        });
        shown.copies.extend(copies);
        Ok(shown)
    }
}

impl Rows<'_> {
    /// Returns what this node holds of a key's versions, or `None` if that matches the digest in `read`. A damaged
    /// index is rebuilt, and a home schedules a read repair for a damaged record.
    pub(crate) fn show_versions(&mut self, read: &VersionsRead) -> Result<Option<VersionsHeld>, ReadError> {
        self.show_versions_with(read, MissingBody::Refused)
    }

    /// Like [`Self::show_versions`], but a vote may leave out bodies that are lost (rule U1).
    pub(in crate::replica) fn show_versions_with(
        &mut self,
        read: &VersionsRead,
        missing: MissingBody,
    ) -> Result<Option<VersionsHeld>, ReadError> {
        let show = |rows: &Self| {
            let may_lack_body = |place: &Place| missing == MissingBody::Accepted && rows.votes_without_bodies(place);
            read.read(&mut rows.io().storage(), &may_lack_body)
        };
        let mut shown = show(self);
        if shown == Err((ReadError::Corrupt, None)) {
            self.rebuild_index(read.held, &read.place);
            shown = show(self);
        }
        shown.map_err(|(error, version)| {
            if let (ReadError::Corrupt, Some(version), Held::AsHome) = (error, version, read.held) {
                self.io_mut()
                    .follow_ups
                    .read_repairs
                    .push(read.place.of_version(version));
            }
            error
        })
    }
}
