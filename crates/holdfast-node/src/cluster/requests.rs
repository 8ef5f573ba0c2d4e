//! One typed method for each kind of request, which sends the request and unpacks its answer.

use std::time::{Duration, Instant};

use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{ObjectKey, RequestId, UploadId};
use holdfast_core::types::reserved::SALVAGE_READ;
use holdfast_core::wire::format::limit::SEARCH_BYTES_MAX;
use holdfast_core::wire::request::{
    Answer, Get, GetOutcome, ObjectCount, Put, PutOutcome, ReadFault, ReadGap, Request, StateChange, Upload,
    UploadInfo, UploadPart, UploadStep, WriteError, WriteFault,
};

use super::ClusterClient;
use crate::random::unique_id;

/// How long the cluster works on a read, in milliseconds. Shorter than the timeout of any SDK, so
/// that the client gets a reason and not a broken connection.
const READ_DEADLINE_MS: u32 = 20_000;
/// How long the cluster works on a write, in milliseconds.
pub(super) const WRITE_DEADLINE_MS: u32 = 30_000;
/// The request id of reads and chunk writes. The core needs a real id only to recognize a retried put (rule D7).
pub(super) const NO_REQUEST_ID: RequestId = RequestId(0);

/// A job sends no request out of the zone while more traffic than this is scheduled, so it cannot crowd out repairs.
const JOB_WAIT_MAX: Duration = Duration::from_secs(10);

impl ClusterClient {
    /// Books bytes of a request that is already running, and returns when they may leave the zone. `None`: at once.
    #[must_use]
    pub fn book_uplink(&self, bytes: usize) -> Option<Instant> {
        self.inner.handler.book_uplink(bytes, Duration::MAX).ok().flatten()
    }

    /// Waits until a job may send so many bytes out of its zone (rule Z4).
    pub async fn await_uplink(&self, bytes: usize) {
        loop {
            match self.inner.handler.book_uplink(bytes, JOB_WAIT_MAX) {
                Ok(None) => return,
                Ok(Some(start)) => return tokio::time::sleep_until(start.into()).await,
                Err(super::Overbooked) => tokio::time::sleep(Duration::from_secs(1)).await,
            }
        }
    }

    /// Carries out a request that writes. `pick` takes the expected answer.
    async fn write<T>(
        &self,
        request: RequestId,
        what: Request,
        pick: impl FnOnce(Answer) -> Option<T>,
    ) -> Result<T, WriteError> {
        match self.handle(request, WRITE_DEADLINE_MS, what).await {
            None => Err(WriteError {
                state: StateChange::Unchanged,
                fault: WriteFault::Overloaded,
            }),
            Some(Answer::WriteFailed(error)) => Err(error),
            Some(answer) => pick(answer).ok_or(WriteError {
                state: StateChange::Unknown,
                fault: WriteFault::Damaged,
            }),
        }
    }

    /// Carries out a request that reads. `pick` takes the expected answer.
    async fn read<T>(&self, what: Request, pick: impl FnOnce(Answer) -> Option<T>) -> Result<T, ReadFault> {
        self.read_as(NO_REQUEST_ID, what, pick).await
    }

    pub(super) async fn read_as<T>(
        &self,
        id: RequestId,
        what: Request,
        pick: impl FnOnce(Answer) -> Option<T>,
    ) -> Result<T, ReadFault> {
        match self.handle(id, READ_DEADLINE_MS, what).await {
            None => Err(ReadFault::Overloaded),
            Some(Answer::ReadFailed(fault)) => Err(fault),
            Some(answer) => pick(answer).ok_or(ReadFault::Damaged),
        }
    }

    /// Writes a sibling of an object.
    pub async fn put(&self, request: RequestId, put: Put) -> Result<PutOutcome, WriteError> {
        self.write(request, Request::Put(put), put_outcome).await
    }

    /// Reads the record of a key.
    pub async fn get(&self, get: Get) -> Result<GetOutcome, ReadFault> {
        let pick = |answer| if let Answer::Got(got) = answer { Some(got) } else { None };
        self.read(Request::Get(get), pick).await
    }

    /// Like [`Self::get`], but asks every member that may hold a write (rule M11).
    pub async fn whole_get(&self, get: Get) -> Result<(GetOutcome, ReadGap), ReadFault> {
        let pick = |answer| match answer {
            Answer::WholeGot(got, gap) => Some((*got, gap)),
            _ => None,
        };
        self.read(Request::WholeGet(get), pick).await
    }

    /// Reads whatever the running members have of a record, however outdated. Only backups may use it (rule M11).
    pub async fn salvage_get(&self, get: Get) -> Result<GetOutcome, ReadFault> {
        let pick = |answer| match answer {
            Answer::WholeGot(got, _) => Some(*got),
            _ => None,
        };
        self.read_as(SALVAGE_READ, Request::WholeGet(get), pick).await
    }

    /// Counts the objects and bytes of a bucket.
    pub async fn count(&self, settings: BucketSettings) -> Result<ObjectCount, ReadFault> {
        let pick = |answer| {
            if let Answer::Counted(count) = answer {
                Some(count)
            } else {
                None
            }
        };
        self.read(Request::Count(settings), pick).await
    }

    /// Creates an upload, adds a part to it, or aborts it.
    pub async fn change_upload(&self, upload: Upload) -> Result<(), WriteError> {
        let pick = |answer| {
            matches!(
                answer,
                Answer::UploadCreated | Answer::PartStored | Answer::UploadAborted
            )
            .then_some(())
        };
        self.write(RequestId(unique_id()), Request::Upload(upload), pick).await
    }

    /// Completes an upload. The upload's id identifies the write, so a retry is the same write.
    pub async fn complete_upload(&self, id: UploadId, upload: Upload) -> Result<PutOutcome, WriteError> {
        self.write(RequestId(id.0), Request::Upload(upload), put_outcome).await
    }

    /// An upload in any state, and its parts by number.
    pub async fn read_upload(&self, upload: Upload) -> Result<(UploadInfo, Vec<UploadPart>), ReadFault> {
        let pick = |answer| match answer {
            Answer::Upload(info, parts) => Some((info, parts)),
            _ => None,
        };
        self.read(Request::Upload(upload), pick).await
    }

    /// Open uploads in order of key and id, and whether there are more.
    pub async fn list_uploads(
        &self,
        settings: BucketSettings,
        mut prefix: String,
        mut after: (String, Option<UploadId>),
        count_max: u32,
    ) -> Result<(Vec<UploadInfo>, bool), ReadFault> {
        [&mut prefix, &mut after.0].into_iter().for_each(truncate_search);
        let key = ObjectKey {
            bucket: settings.id,
            key: String::new(),
        };
        let step = UploadStep::List {
            prefix,
            after,
            count_max,
        };
        let pick = |answer| match answer {
            Answer::Uploads(uploads, more) => Some((uploads, more)),
            _ => None,
        };
        self.read(Request::Upload(Upload { settings, key, step }), pick).await
    }
}

fn put_outcome(answer: Answer) -> Option<PutOutcome> {
    match answer {
        Answer::Put(outcome) => Some(outcome),
        _ => None,
    }
}

/// Shortens a search text to what a message between nodes may hold. That is longer than any key, so
/// the result is the same.
pub(super) fn truncate_search(text: &mut String) {
    text.truncate(text.floor_char_boundary(SEARCH_BYTES_MAX));
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::KEY_BYTES_MAX;

    use super::*;

    #[test]
    fn a_truncated_search_text_is_still_longer_than_any_key() {
        let mut long = "é".repeat(SEARCH_BYTES_MAX) + "x";
        truncate_search(&mut long);
        assert!(long.len() > KEY_BYTES_MAX && long.len() <= SEARCH_BYTES_MAX);
        let mut odd = "x".to_owned() + &"é".repeat(SEARCH_BYTES_MAX);
        truncate_search(&mut odd);
        assert_eq!(odd.len(), SEARCH_BYTES_MAX - 1, "no character is cut in two");
    }
}
