//! Changes of buckets and access keys, which are rows of the system bucket (rule B3).

use bytes::Bytes;
use holdfast_core::registry::{RegistryEntry, bucket_row_key};
use holdfast_core::types::bucket::{AccessKey, Bucket, BucketAccess, BucketState, BucketVersions, Conflict, KeyState};
use holdfast_core::types::content::StoredBody;
use holdfast_core::wire::format::rows::encode_entry;
use holdfast_core::wire::request::Answer;

use super::TaskContext;
use super::buckets::TestBucket;
use super::operation::{OperationResult, PlannedRequest};
use super::session::choose_known;
use crate::truth::{EPOCH_MS, WrittenObject};

pub(super) struct RegistryChange {
    bucket: Option<TestBucket>,
    asked: bool,
    /// Whether the change was acknowledged.
    pub(super) done: bool,
}

impl RegistryChange {
    pub(super) const fn make_bucket(target: TestBucket) -> Self {
        Self {
            bucket: Some(target),
            asked: false,
            done: false,
        }
    }

    /// Changes a random access key.
    pub(super) const fn of_access_key() -> Self {
        Self {
            bucket: None,
            asked: false,
            done: false,
        }
    }

    pub(super) fn next(
        &mut self,
        cx: &mut TaskContext<'_>,
        outcome: Option<OperationResult>,
    ) -> Option<PlannedRequest> {
        if self.asked {
            if let Some(OperationResult::Answered {
                answer: Answer::Put(_), ..
            }) = outcome
            {
                self.done = true;
                if let Some(bucket) = &self.bucket {
                    cx.memory.made.insert(bucket.name.clone());
                }
            }
            return None;
        }
        self.asked = true;
        let system = cx.buckets.system.clone();
        let Some(bucket) = &self.bucket else {
            let name = cx.rng.pick(&system.keys).clone();
            let key = cx.key(&system, &name);
            let known = choose_known(cx, &system, key);
            let (expected, body) = access_key(cx, &name);
            return Some(cx.put(&system, key, expected, known, Some(body)));
        };
        let entry = RegistryEntry::Bucket(Bucket {
            name: bucket.name.clone(),
            settings: bucket.settings,
            owner: "somebody".to_owned(),
            created_ms: EPOCH_MS + cx.world.now_us / 1_000,
            conflict: Conflict::Newest,
            state: BucketState::Live,
            deletions: 0,
            access: BucketAccess::default(),
            versions: BucketVersions::default(),
        });
        let key = cx.key(&system, &bucket_row_key(&bucket.name));
        let (expected, body) = entry_object(&entry);
        Some(cx.put(&system, key, expected, None, Some(body)))
    }
}

pub(super) fn access_key(cx: &mut TaskContext<'_>, row_key: &str) -> (WrittenObject, StoredBody) {
    let id = row_key.trim_start_matches("k/").to_owned();
    entry_object(&RegistryEntry::Key(AccessKey {
        id,
        secret: format!("{:x}", cx.rng.next_u64()),
        name: "a key".to_owned(),
        created_ms: EPOCH_MS + cx.world.now_us / 1_000,
        state: *cx.rng.pick(&[KeyState::Enabled, KeyState::Disabled, KeyState::Deleted]),
        policy: None,
        user: None,
        boundary: None,
        expires_s: None,
        identity: None,
    }))
}

fn entry_object(entry: &RegistryEntry) -> (WrittenObject, StoredBody) {
    let inline = Bytes::from(encode_entry(entry));
    let expected = WrittenObject {
        deletion: false,
        size: inline.len() as u64,
        etag: String::new(),
        headers: Vec::new(),
        inline: inline.clone(),
        manifest: None,
    };
    (expected, StoredBody::Inline(inline))
}
