//! Counts what a bucket holds, and finds what cannot be imported, before anything is copied.
//!
//! **Weak**: the survey reads no bodies, so a flipped bit in a body shows only during the copy.

use std::collections::BTreeMap;

use crate::body::open_part;
use crate::flaw::{FlawKind, VolumeFlaw};
use crate::settings::{self, StoredSettings};
use crate::version::{NULL_VERSION, StoredVersion};
use crate::volume::MinioVolume;
use crate::walk::KeyWalk;

const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const OBJECT_LOCK: &str =
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";

#[derive(Clone, Default, Debug)]
pub struct FlawList {
    pub count: u64,
    pub first: Vec<VolumeFlaw>,
}

#[derive(Clone, Default, Debug)]
pub struct BucketSurvey {
    /// The number of versions and delete markers that can be read. `bytes` is the size of their bodies.
    pub versions: u64,
    pub bytes: u64,
    pub flaws: BTreeMap<FlawKind, FlawList>,
    /// Why the bucket's settings cannot be read.
    pub settings_flaw: Option<VolumeFlaw>,
    pub(crate) settings: StoredSettings,
}

impl MinioVolume {
    /// Surveys a bucket by reading the metadata of every key. Keeps the first `flaws_max` flaws of each kind, and calls
    /// `progress` after each key.
    pub fn survey(&self, bucket: &str, flaws_max: usize, progress: &mut dyn FnMut(&BucketSurvey)) -> BucketSurvey {
        let mut survey = BucketSurvey::default();
        match settings::read(self, bucket) {
            Ok(settings) => survey.settings = settings,
            Err(flaw) => survey.settings_flaw = Some(flaw),
        }
        for (_, versions) in KeyWalk::new(self, bucket, "") {
            match versions {
                Err(flaw) => survey.add_flaw(flaw, flaws_max),
                Ok(versions) => {
                    for version in versions.iter() {
                        match self.check_files(version) {
                            Ok(()) => survey.add_version(version),
                            Err(flaw) => survey.add_flaw(flaw, flaws_max),
                        }
                    }
                }
            }
            progress(&survey);
        }
        survey
    }

    fn check_files(&self, version: &StoredVersion) -> Result<(), VolumeFlaw> {
        version.flaw.clone().map_or(Ok(()), Err)?;
        let mut parts = version.parts.iter().filter(|part| part.size > 0);
        parts.try_for_each(|part| open_part(&self.files, part, version.protection).map(drop))
    }
}

impl BucketSurvey {
    fn add_flaw(&mut self, flaw: VolumeFlaw, flaws_max: usize) {
        let list = self.flaws.entry(flaw.kind).or_default();
        // Counts a repeated flaw once, because an unreadable directory fails both as a key and as a folder.
        if list.first.last() == Some(&flaw) {
            return;
        }
        list.count += 1;
        list.first.extend(Some(flaw).filter(|_| list.first.len() < flaws_max));
    }

    fn add_version(&mut self, version: &StoredVersion) {
        self.versions += 1;
        self.bytes = self.bytes.saturating_add(version.size);
        // Infers versioning and object lock from the versions, because if the bucket's settings are lost, an import
        // would drop old versions and locks.
        if version.id != NULL_VERSION {
            self.settings.entry("versioning").or_insert_with(|| VERSIONING.into());
            if version.has_lock() {
                self.settings.entry("object-lock").or_insert_with(|| OBJECT_LOCK.into());
            }
        }
    }
}
