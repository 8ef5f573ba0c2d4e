//! Changes of buckets and access keys, as requests to the system bucket (rules B3, B5).
//!
//! A change reads a row and replaces it on the condition that it is still the same. The ETag of a
//! row is a hash of its bytes.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::registry::{RegistryEntry, bucket_row_key};
use crate::types::bucket::{Bucket, BucketSettings, BucketState};
use crate::types::codec::DecodeError;
use crate::types::condition::WriteCondition;
use crate::types::content::StoredBody;
use crate::types::ids::{NodeId, ObjectKey, SYSTEM_BUCKET, Tick};
use crate::types::planted::Planted;
use crate::wire::format::past_copies::inherited_extensions;
use crate::wire::format::record::bytes_digest;
use crate::wire::format::rows::{EntryRow, decode_entry_row, encode_entry_with};
use crate::wire::request::{
    Answer, Get, GetOutcome, List, ListScope, Listed, Put, PutValue, ReadFault, Request, Upload, UploadStep,
    WantedBodies, WriteError, WriteFault,
};

/// How often a change of a registry row is retried after a concurrent change came first.
pub const CHANGE_ATTEMPTS_MAX: u32 = 32;

/// A row of the system bucket as it was read.
#[derive(Clone, Default, Debug)]
pub struct RegistryRow {
    /// The registry entry with the extensions of newer releases, or `None` if the row does not exist.
    pub row: Option<EntryRow>,
    /// The tick of the write that stored the registry row.
    pub tick: Tick,
    etag: Option<String>,
}

impl RegistryRow {
    /// Builds the request that reads a registry row.
    #[must_use]
    pub const fn get(system: BucketSettings, key: String) -> Get {
        Get {
            settings: system,
            key: ObjectKey {
                bucket: SYSTEM_BUCKET,
                key,
            },
            r: None,
            bodies: WantedBodies::Newest,
            version: None,
        }
    }

    pub fn decode(got: &GetOutcome) -> Result<Self, DecodeError> {
        let Some(visible) = got.record.visible() else {
            return Ok(Self::default());
        };
        let (_, body) = got
            .bodies
            .iter()
            .find(|(dot, _)| *dot == visible.dot)
            .ok_or(DecodeError::Truncated)?;
        Ok(Self {
            row: Some(decode_entry_row(body)?),
            tick: visible.dot.tick,
            etag: Some(visible.content.etag.clone()),
        })
    }

    #[must_use]
    pub fn entry(&self) -> Option<&RegistryEntry> {
        self.row.as_ref().map(|row| &row.entry)
    }

    /// Builds the put that replaces this registry row unless it has changed. The put waits for every member that is up
    /// if it can take something away from clients (rule B4), which a new bucket or key cannot.
    #[must_use]
    pub fn replace(&self, system: BucketSettings, entry: &RegistryEntry) -> Put {
        let (extensions, is_continued) = match &self.row {
            Some(EntryRow {
                entry: RegistryEntry::Bucket(old),
                extensions,
            }) if old.state == BucketState::Deleted => (inherited_extensions(&old.settings, extensions), false),
            Some(row) => (row.extensions.to_vec(), true),
            None => (Vec::new(), false),
        };
        let body = encode_entry_with(entry, &extensions);
        Put {
            settings: system,
            key: ObjectKey {
                bucket: SYSTEM_BUCKET,
                key: entry.row_key(),
            },
            context: None,
            value: PutValue::Object {
                etag: format!("{:032x}", u128::from_be_bytes(bytes_digest(&body).0)),
                headers: Vec::new(),
                body: StoredBody::Inline(body.into()),
            },
            w: None,
            wait_all: is_continued || matches!(entry, RegistryEntry::Setting(_)),
            condition: Some(Box::new(
                self.etag
                    .clone()
                    .map_or_else(WriteCondition::absent, WriteCondition::matching),
            )),
        }
    }
}

/// Why a bucket was not deleted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DeleteBucketFault {
    /// The bucket holds an object, a version, a delete marker or an open upload (rule V11). Nothing changed.
    NotEmpty,
    /// The bucket's contents could not be listed. Nothing changed.
    Read(ReadFault),
    /// A write of the bucket's row failed, so the deletion is not confirmed.
    Write(WriteError),
}

/// Deletes a bucket while clients may write to it (rule B5): closes the bucket on every member that is up,
/// checks that it is empty, and then deletes it or opens it again.
///
/// The caller sends [`Self::request`] and passes the answer to [`Self::answered`], until that has a
/// result. A deletion may be abandoned at any step: the next one continues it.
pub struct BucketDeletion {
    system: BucketSettings,
    bucket: Bucket,
    read: RegistryRow,
    stage: Stage,
    /// Whether this deletion has seen the members close the bucket to new objects.
    is_closed: bool,
    attempts: u32,
    planted: Option<Planted>,
}

enum Stage {
    ReadRow,
    /// Checks for open uploads. This precedes the listing of objects, because an upload may become an object meanwhile.
    ListUploads,
    /// Checks for objects after this key. All keys up to it are known to be deleted.
    ListObjects(String),
    Close,
    Delete,

    Reopen(DeleteBucketFault),
}

/// The result of a bucket's deletion. On success, it names the node that coordinated the last request.
type Deleted = Result<NodeId, DeleteBucketFault>;

impl BucketDeletion {
    #[must_use]
    pub fn new(system: BucketSettings, bucket: Bucket) -> Self {
        Self {
            system,
            bucket,
            read: RegistryRow::default(),
            stage: Stage::ReadRow,
            is_closed: false,
            attempts: 0,
            planted: None,
        }
    }

    /// Plants a fault in the bucket's deletion, for the simulator.
    #[must_use]
    pub const fn with_planted(mut self, planted: Option<Planted>) -> Self {
        self.planted = planted;
        self
    }

    /// The bucket as this deletion has last read or written it.
    #[must_use]
    pub const fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// The next request to send in order to delete the bucket. Each needs a request id of its own.
    #[must_use]
    pub fn request(&self) -> Request {
        // Lists without stand-ins, which cannot show that a bucket is empty, and with an R that overlaps every W.
        let BucketSettings { id, n, r, w, .. } = self.bucket.settings;
        let homes = n.min(self.system.n);
        let settings = BucketSettings {
            sloppy: false,
            r: r.max(homes.saturating_sub(w) + 1),
            ..self.bucket.settings
        };
        let put = |state| {
            self.read
                .replace(self.system, &RegistryEntry::Bucket(self.in_state(state)))
        };
        match self.stage {
            Stage::ReadRow => Request::Get(RegistryRow::get(self.system, bucket_row_key(&self.bucket.name))),
            Stage::ListUploads => Request::Upload(Upload {
                settings,
                key: ObjectKey {
                    bucket: id,
                    key: String::new(),
                },
                step: UploadStep::List {
                    prefix: String::new(),
                    after: (String::new(), None),
                    count_max: 1,
                },
            }),
            Stage::ListObjects(ref after) => Request::List(List {
                settings,
                prefix: String::new(),
                delimiter: String::new(),
                after: after.clone(),
                count_max: 1,
                what: if settings.versioning.has_versions() && !Planted::MarkersLookEmpty.is(self.planted) {
                    Listed::Versions { below: None }
                } else {
                    Listed::Objects
                },
                scope: ListScope {
                    allows_short_page: true,
                    ..ListScope::default()
                },
            }),
            Stage::Close => Request::Put(put(BucketState::Deleting)),
            Stage::Delete => Request::Put(put(BucketState::Deleted)),

            Stage::Reopen(_) => Request::Put(put(BucketState::Live)),
        }
    }

    /// The bucket in another state. Closing a closed bucket writes the same bytes, so two deletions do not conflict.
    fn in_state(&self, state: BucketState) -> Bucket {
        let mut bucket = self.bucket.clone();
        bucket.settings.version += u64::from(state != bucket.state);
        bucket.deletions += u32::from(state == BucketState::Deleted);
        bucket.state = state;
        bucket
    }

    /// Handles the answer to the last request. Returns the deletion's result, or `None` if another request follows.
    pub fn answered(&mut self, answer: Answer) -> Option<Deleted> {
        self.stage = match (&self.stage, answer) {
            (Stage::ReadRow, Answer::Got(got)) => return self.row_read(&got),
            (Stage::ListUploads, Answer::Uploads(uploads, false)) if uploads.is_empty() => {
                Stage::ListObjects(String::new())
            }
            (Stage::ListObjects(_), Answer::Page(page)) if page.entries.is_empty() => {
                if let Some(next) = page.next.filter(|_| !Planted::ShortPageLooksEmpty.is(self.planted)) {
                    Stage::ListObjects(next)
                } else if self.is_closed {
                    Stage::Delete
                } else {
                    Stage::Close
                }
            }
            (_, Answer::Uploads(..) | Answer::Page(_)) => return self.give_up(DeleteBucketFault::NotEmpty),
            (Stage::Close, Answer::Put(outcome)) => {
                (self.bucket, self.is_closed) = (self.in_state(BucketState::Deleting), true);
                self.read.etag = Some(outcome.etag);
                if !outcome.pending.is_empty() {
                    let answered = outcome.written.len() as u8;
                    return self.give_up(DeleteBucketFault::Read(ReadFault::TimedOut {
                        needed: answered + outcome.pending.len() as u8,
                        answered,
                    }));
                }
                Stage::ListUploads
            }
            (Stage::Reopen(fault), Answer::Put(_)) => {
                self.bucket = self.in_state(BucketState::Live);
                return Some(Err(fault.clone()));
            }
            (_, Answer::Put(outcome)) => {
                self.bucket = self.in_state(BucketState::Deleted);
                return Some(Ok(outcome.coordinator));
            }
            (_, Answer::WriteFailed(error)) => match error.fault {
                WriteFault::Unmet(_) if self.attempts < CHANGE_ATTEMPTS_MAX => {
                    self.is_closed = false;
                    Stage::ReadRow
                }
                WriteFault::Unmet(_) => {
                    return Some(Err(DeleteBucketFault::Write(WriteError {
                        fault: WriteFault::Contended,
                        ..error
                    })));
                }
                _ => return Some(Err(DeleteBucketFault::Write(error))),
            },
            (_, Answer::ReadFailed(fault)) => return self.give_up(DeleteBucketFault::Read(fault)),
            _ => return Some(Err(DeleteBucketFault::Read(ReadFault::Damaged))),
        };
        None
    }

    fn row_read(&mut self, got: &GetOutcome) -> Option<Deleted> {
        let Ok(read) = RegistryRow::decode(got) else {
            return Some(Err(DeleteBucketFault::Read(ReadFault::Damaged)));
        };
        let id = self.bucket.settings.id;
        let Some(RegistryEntry::Bucket(bucket)) = read.entry().cloned() else {
            return Some(Ok(got.coordinator));
        };
        (self.bucket, self.read) = (bucket, read);
        self.attempts += 1;
        self.stage = match self.bucket.state {
            // A bucket with a source counts as not empty, because the source may have objects that are not copied yet.
            _ if self.bucket.settings.id == id && self.bucket.settings.has_source() => {
                return Some(Err(DeleteBucketFault::NotEmpty));
            }
            // Checks that the bucket is empty before closing it, so clients of a bucket in use are not interrupted.
            BucketState::Live if self.bucket.settings.id == id => Stage::ListUploads,
            BucketState::Deleting if self.bucket.settings.id == id => Stage::Close,
            // Another client has deleted the bucket meanwhile, which counts as success.
            _ => return Some(Ok(got.coordinator)),
        };
        None
    }

    fn give_up(&mut self, fault: DeleteBucketFault) -> Option<Deleted> {
        if !self.is_closed {
            return Some(Err(fault));
        }
        self.stage = Stage::Reopen(fault);
        None
    }
}
