//! The state that the S3 store of a MinIO volume shares between requests: its buckets, and what was found unreadable.

use std::collections::BTreeMap;

use holdfast_s3::error::ErrorCode::InvalidRequest;
use holdfast_s3::error::S3Error;
use parking_lot::Mutex;

use crate::flaw::{FlawKind, VolumeFlaw};
use crate::survey::BucketSurvey;
use crate::version::StoredVersion;
use crate::volume::MinioVolume;

/// The prefix of the id of a delete marker that replaces an unreadable version. The cluster never gives an id other
/// content (rule M5), so a marker with the version's own id would make every later run fail, even after the file is
/// restored.
pub(super) const UNREADABLE_PREFIX: &str = "unreadable-";

/// `BUCKET/KEY`, and the id of the version. The id is empty if the flaw concerns the whole key.
type VersionPath = (String, String);

pub(super) struct StoreContents {
    pub volume: MinioVolume,
    pub buckets: BTreeMap<String, BucketSurvey>,
    pub content_type: fn(&str) -> &'static str,
    pub secret: String,
    flaws: Mutex<BTreeMap<VersionPath, VolumeFlaw>>,
    /// The first flaw in each bucket, for the kinds that may concern every object: encrypted, compressed and tiered.
    examples: Mutex<BTreeMap<(String, FlawKind), (String, VolumeFlaw)>>,
}

impl StoreContents {
    pub(super) fn new(
        volume: MinioVolume,
        buckets: BTreeMap<String, BucketSurvey>,
        content_type: fn(&str) -> &'static str,
        secret: String,
    ) -> Self {
        Self {
            volume,
            buckets,
            content_type,
            secret,
            flaws: Mutex::default(),
            examples: Mutex::default(),
        }
    }

    /// Records a flaw, and returns the S3 error for the request that met it. The error's status tells the cluster not
    /// to retry.
    pub(super) fn record(&self, bucket: &str, key: &str, version_id: &str, flaw: VolumeFlaw) -> S3Error {
        let (refusal, path) = (InvalidRequest.because(flaw.to_string()), format!("{bucket}/{key}"));
        match flaw.kind {
            FlawKind::Foreign => {}
            FlawKind::Damaged | FlawKind::Inaccessible | FlawKind::UnknownFormat => {
                self.flaws.lock().insert((path, version_id.to_owned()), flaw);
            }
            FlawKind::Encrypted | FlawKind::Compressed | FlawKind::Tiered => {
                let mut examples = self.examples.lock();
                examples.entry((bucket.to_owned(), flaw.kind)).or_insert((path, flaw));
            }
        }
        refusal
    }

    /// Refuses a version whose metadata, or an earlier read of whose body, has shown a flaw.
    pub(super) fn check(&self, bucket: &str, key: &str, version: &StoredVersion) -> Result<(), S3Error> {
        let path = (format!("{bucket}/{key}"), version.id.clone());
        let flaw = version.flaw.clone().or_else(|| self.flaws.lock().get(&path).cloned());
        flaw.map_or(Ok(()), |flaw| Err(self.record(bucket, key, &version.id, flaw)))
    }

    pub(super) fn flaws(&self) -> Vec<(String, VolumeFlaw)> {
        let mut flaws = Vec::from_iter(self.examples.lock().values().cloned());
        flaws.extend((self.flaws.lock().iter()).map(|((path, _), flaw)| (path.clone(), flaw.clone())));
        flaws.dedup_by(|(_, one), (_, other)| one == other);
        flaws
    }
}
