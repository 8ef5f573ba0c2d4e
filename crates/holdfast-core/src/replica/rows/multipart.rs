//! Rows of multipart uploads and their parts (rule D9). They have the same homes as the key that they will become.
//!
//! They need no contexts. The state of an upload only rises, *open < aborted < completed*, and of two attempts at one
//! part the one with the higher timestamp wins. So a merge is a maximum, and any node may coordinate.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::fingerprints::end_of_scan;
use crate::replica::garbage::garbage_key;
use crate::replica::garbage::tombstones::CLOSED_UPLOAD;
use crate::replica::rows::Rows;
use crate::replica::step::Step;
use crate::types::fingerprint::KeyRange;
use crate::types::ids::UploadId;
use crate::types::invariant::invariant;
use crate::types::place::{Place, after_prefix};
use crate::types::storage::{Batch, ReadError, Space, Visit};
use crate::wire::format::rows::{UploadRow, decode_part, decode_upload, encode_upload};
use crate::wire::load::Load;
use crate::wire::message::{MultipartRange, MultipartRow, Refusal};
use crate::wire::request::{UploadInfo, UploadState};

/// The most bytes of upload and part rows in one answer: half of what a message may hold.
const MULTIPART_BYTES_MAX: usize = 4 << 20;

/// Merges two encoded values of an upload's or part's row. Returns `None` if either cannot be decoded.
pub(crate) fn merge_values(space: Space, ours: Option<&Bytes>, theirs: &Bytes) -> Option<Bytes> {
    let Some(ours) = ours else {
        let readable = match space {
            Space::Uploads => decode_upload(theirs).is_ok(),
            Space::Parts => decode_part(theirs).is_ok(),
            _ => false,
        };
        return readable.then(|| theirs.clone());
    };
    match space {
        Space::Uploads => {
            let (a, b) = (decode_upload(ours).ok()?.info, decode_upload(theirs).ok()?.info);
            Some(
                encode_upload(&UploadRow {
                    info: merge_uploads(a, b),
                })
                .into(),
            )
        }
        Space::Parts => {
            let (a, b) = (decode_part(ours).ok()?, decode_part(theirs).ok()?);
            // Concurrent uploads of one part can get the same timestamp. The rows' bytes then break the tie, so that
            // all homes keep the same one.
            Some((a.stamp, ours).max((b.stamp, theirs)).1.clone())
        }
        _ => None,
    }
}

/// Merges two rows of an upload. If it was created twice with different headers, every node keeps the earlier ones.
fn merge_uploads(a: UploadInfo, b: UploadInfo) -> UploadInfo {
    let state = a.state.max(b.state);
    let commit_deadline_ms = a.commit_deadline_ms.max(b.commit_deadline_ms);
    let said = |info: &UploadInfo| (info.created_ms, info.headers.clone(), info.initiator.clone());
    let earlier = if said(&b) < said(&a) { b } else { a };
    UploadInfo {
        state,
        commit_deadline_ms,
        ..earlier
    }
}

/// The key of the upload that a part belongs to: the part's key without its two-byte number.
pub(crate) fn upload_key_of(part: &[u8]) -> &[u8] {
    part.get(..part.len().saturating_sub(2)).unwrap_or_default()
}

fn parse_upload_key(key: &[u8]) -> Option<(Place, UploadId)> {
    let (place, id) = Place::parse(key)?;
    Some((place, UploadId(u128::from_be_bytes(id.try_into().ok()?))))
}

/// Whether an upload is aborted or completed.
pub(crate) fn is_closed(upload: &[u8]) -> bool {
    decode_upload(upload).is_ok_and(|row| row.info.state != UploadState::Open)
}

/// Whether a row aborts or completes an upload, which frees space.
pub(crate) fn closes_upload(row: &MultipartRow) -> bool {
    row.space == Space::Uploads && is_closed(&row.value)
}

/// Whether a row has the highest state of an upload, so that no other row can be newer.
fn completes_upload(row: &MultipartRow) -> bool {
    row.space == Space::Uploads && decode_upload(&row.value).is_ok_and(|row| row.info.state == UploadState::Completed)
}

impl Rows<'_> {
    /// Adds rows of uploads and parts to a batch, merged with those on disk, unless they would not change. A damaged
    /// row on disk may have been newer, so it is repaired first, unless the new row completes the upload.
    pub(crate) fn merge_multipart_rows(&mut self, rows: &[MultipartRow], batch: &mut Batch) -> Result<(), Refusal> {
        let mut stored = Vec::new();
        for row in rows {
            match self.io().storage.get(row.space, &row.key) {
                Err(ReadError::Corrupt) if !completes_upload(row) => {
                    let content_ms = self.io().content_ms;
                    self.io_mut().follow_ups.upload_repairs.push((row.clone(), content_ms));
                }
                ours => stored.push(ours),
            }
        }
        if stored.len() < rows.len() {
            return Err(Refusal::Damaged);
        }
        (stored.into_iter().zip(rows)).try_for_each(|(ours, row)| self.merge_over(ours, row, batch))
    }

    /// Writes an upload's or part's row that was merged from all other homes, even over a damaged row.
    pub(crate) fn repair_multipart_row(&mut self, row: &MultipartRow) -> Result<(), Refusal> {
        let mut batch = Batch::default();
        self.merge_over(self.io().storage.get(row.space, &row.key), row, &mut batch)?;
        self.disk_mut().write_changes(batch);
        Ok(())
    }

    fn merge_over(
        &mut self,
        ours: Result<Option<Bytes>, ReadError>,
        row: &MultipartRow,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        let ours = match ours {
            Err(ReadError::Corrupt) => None,
            read => read?,
        };
        let merged = merge_values(row.space, ours.as_ref(), &row.value).ok_or(Refusal::Malformed)?;
        invariant!(
            self,
            row.space != Space::Uploads
                || is_closed(&merged)
                || !ours.iter().chain([&row.value]).any(|row| is_closed(row)),
            "rule D9: a closed upload stays closed"
        );
        if ours.as_ref() != Some(&merged) {
            if row.space == Space::Uploads && is_closed(&merged) && !ours.as_ref().is_some_and(|ours| is_closed(ours)) {
                self.note_closed(&row.key, &merged, batch)?;
            }
            batch.put(row.space, row.key.clone(), merged);
        }
        Ok(())
    }

    /// Whether no node can complete an upload any more, whatever its clock says: every home refuses
    /// a commit after the deadline. One machine's clock is no evidence of that (rule J2).
    pub(crate) fn has_expired(&self, upload: &UploadInfo) -> bool {
        matches!(upload.state, UploadState::Open)
            && self.is_outlived(upload.commit_deadline_ms)
            && self
                .buckets()
                .trusted_time()
                .is_some_and(|time| time.allows_expiry(upload.commit_deadline_ms))
    }

    /// Uploads on this disk whose deadline has passed, from a key on, and where to resume if there are
    /// more.
    pub(crate) fn expired_uploads(&self, from: &[u8], rows_max: usize) -> (Vec<(Place, UploadId)>, Option<Vec<u8>>) {
        let (mut expired, mut rows, mut next) = (Vec::new(), 0, None);
        // Ignore a failed scan, because the operation that needs a damaged row reports it.
        let _ = self
            .io()
            .storage
            .scan(Space::Uploads, from, &[0xff; 32], &mut |key, row| {
                if rows == rows_max {
                    next = Some(key.to_vec());
                    return Visit::Stop;
                }
                rows += 1;
                if let (Some(named), Ok(row)) = (parse_upload_key(key), decode_upload(row))
                    && self.has_expired(&row.info)
                {
                    expired.push(named);
                }
                Visit::Next
            });
        (expired, next)
    }

    /// Writes the garbage notes of a closed upload: for its parts, unless a sibling names them, and for its own row.
    fn note_closed(&mut self, key: &[u8], row: &[u8], batch: &mut Batch) -> Result<(), Refusal> {
        if let Some((place, upload)) = parse_upload_key(key) {
            let is_completed = decode_upload(row).is_ok_and(|row| row.info.state == UploadState::Completed);
            self.garbage.note_closed_upload(&place, upload, is_completed, batch)?;
            self.garbage.file_closed_upload(&place, upload, batch);
        }
        Ok(())
    }

    /// Writes the garbage notes that closed uploads in a range lack because their bucket was unknown when they arrived.
    pub(crate) fn file_closed_uploads(&mut self, range: &KeyRange) {
        let mut closed = Vec::new();
        // Ignore a failed scan, because comparisons fetch the rows behind a damaged one from other homes.
        let _ = self
            .io()
            .storage
            .scan(Space::Uploads, &range.from, end_of_scan(range), &mut |key, row| {
                if is_closed(row) {
                    closed.extend(parse_upload_key(key));
                }
                Visit::Next
            });
        let mut batch = Batch::default();
        for (place, upload) in closed {
            self.garbage.file_closed_upload(&place, upload, &mut batch);
        }
        self.disk_mut().write_changes(batch);
    }

    /// Refuses parts of an upload that is closed here. An upload that is unknown here may be open
    /// on other homes.
    pub(in crate::replica) fn refuse_if_upload_closed(&self, rows: &[MultipartRow]) -> Result<(), Refusal> {
        for row in rows.iter().filter(|row| row.space == Space::Parts) {
            let Some(upload) = self.io().storage.get(Space::Uploads, upload_key_of(&row.key))? else {
                continue;
            };
            let upload = decode_upload(&upload).map_err(|_| Refusal::Damaged)?;
            if upload.info.state != UploadState::Open {
                return Err(Refusal::UploadClosed);
            }
        }
        Ok(())
    }

    /// One row of an upload or part. `None`: it is absent or cannot be read.
    pub(crate) fn multipart_row(&self, space: Space, key: Vec<u8>) -> Option<MultipartRow> {
        let value = self.io().storage.get(space, &key).ok()??;
        Some(MultipartRow { space, key, value })
    }

    /// Reads rows of uploads or parts: at most `count_max` from each range, and as many as fit a message. Also returns
    /// whether each range was cut short. A range that has rows returns at least one.
    pub(crate) fn read_multipart(
        &self,
        ranges: &[MultipartRange],
        count_max: u32,
    ) -> Result<Vec<(Vec<MultipartRow>, bool)>, Refusal> {
        let mut answer = Vec::with_capacity(ranges.len());
        let mut bytes = 0;
        for range in ranges.iter().map(MultipartRange::forward) {
            let (mut rows, mut cut) = (Vec::new(), false);
            self.io()
                .storage
                .scan(range.space, &range.from, &range.to, &mut |key, value| {
                    if rows.len() >= count_max as usize || bytes > MULTIPART_BYTES_MAX && !rows.is_empty() {
                        cut = true;
                        return Visit::Stop;
                    }
                    bytes += key.len() + value.len();
                    let (key, value) = (key.to_vec(), Bytes::copy_from_slice(value));
                    rows.push(MultipartRow {
                        space: range.space,
                        key,
                        value,
                    });
                    Visit::Next
                })?;
            answer.push((rows, cut));
        }
        Ok(answer)
    }
}

/// The rows that must be loaded before [`Rows::file_closed_uploads`] runs.
pub(crate) fn load_for_closed_uploads(range: &KeyRange) -> Load {
    Load::scan(range.clone(), |range, loader| {
        let mut notes = Vec::new();
        loader.scan(Space::Uploads, &range.from, end_of_scan(range), &mut |key, row| {
            let closed = Place::parse(key).filter(|_| is_closed(row));
            notes.extend(closed.map(|(place, upload)| garbage_key(&place, CLOSED_UPLOAD, upload)));
            Visit::Next
        });
        notes.into_iter().for_each(|key| drop(loader.row(Space::Dead, key)));
    })
}

pub(crate) fn upload_row(place: &Place, info: &UploadInfo) -> MultipartRow {
    let value = encode_upload(&UploadRow { info: info.clone() });
    MultipartRow {
        space: Space::Uploads,
        key: place.upload_key(info.id),
        value: value.into(),
    }
}

/// The range of all upload or part rows whose keys begin with `prefix`.
pub(crate) fn range_of(space: Space, prefix: Vec<u8>) -> MultipartRange {
    let to = after_prefix(prefix.clone());
    MultipartRange {
        space,
        from: prefix,
        to,
    }
}

impl Rows<'_> {
    /// Reads rows of uploads, if this node may answer as a home (rules S1, S2).
    pub(crate) fn read_multipart_as_home(
        &self,
        ranges: &[MultipartRange],
        count_max: u32,
    ) -> Result<Vec<(Vec<MultipartRow>, bool)>, Refusal> {
        if self.disk().abstains() && !self.disk().reads_in_half() {
            return Err(Refusal::Abstains);
        }
        self.read_multipart(ranges, count_max)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::{String, ToString};
    use proptest::prelude::{Strategy, any, prop_assert_eq, proptest};

    use super::*;
    use crate::types::ids::{ActorId, PartId, Tick};
    use crate::wire::format::rows::{PartRow, encode_part};
    use crate::wire::request::UploadPart;

    fn upload() -> impl Strategy<Value = Bytes> {
        (0..3u8, 0..3u64, 0..3u64, any::<bool>()).prop_map(|(state, created_ms, commit_deadline_ms, header)| {
            let state = [UploadState::Open, UploadState::Aborted, UploadState::Completed][usize::from(state)];
            let headers = if header {
                alloc::vec![("a".to_string(), "b".to_string())]
            } else {
                Vec::new()
            };
            let (id, key, initiator) = (UploadId(1), "k".to_string(), String::new());
            let info = UploadInfo {
                id,
                key,
                state,
                headers,
                initiator,
                created_ms,
                commit_deadline_ms,
            };
            Bytes::from(encode_upload(&UploadRow { info }))
        })
    }

    fn part() -> impl Strategy<Value = Bytes> {
        (0..3u64, 0..3u64, 0..3u128).prop_map(|(tick, actor, id)| {
            // Concurrent attempts can share a stamp. Homes once kept whichever they had received first.
            let part = UploadPart {
                number: 1,
                part: PartId(id),
                size: tick,
                chunk_bytes: 4,
                etag: String::new(),
                checksums: Vec::new(),
                modified_ms: 0,
            };
            Bytes::from(encode_part(&PartRow {
                stamp: (Tick(tick), ActorId(actor)),
                part,
            }))
        })
    }

    fn merged(space: Space, a: &Bytes, b: &Bytes) -> Bytes {
        merge_values(space, Some(a), b).expect("readable")
    }

    proptest! {
        #[test]
        fn uploads_merge_by_a_law((a, b, c) in (upload(), upload(), upload())) {
            let merged = |a: &Bytes, b: &Bytes| merged(Space::Uploads, a, b);
            prop_assert_eq!(merged(&a, &b), merged(&b, &a));
            prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
            prop_assert_eq!(merged(&a, &a), a);
        }

        #[test]
        fn parts_merge_by_a_law((a, b, c) in (part(), part(), part())) {
            let merged = |a: &Bytes, b: &Bytes| merged(Space::Parts, a, b);
            prop_assert_eq!(merged(&a, &b), merged(&b, &a));
            prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
            prop_assert_eq!(merged(&a, &a), a);
        }
    }
}
