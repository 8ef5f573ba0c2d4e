//! The bucket, keys and values that most stories use.

use bytes::Bytes;
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::content::{Manifest, ManifestPart, StoredBody};
use holdfast_core::types::ids::{BucketId, ObjectKey, PartId};
use holdfast_core::wire::request::{Put, PutValue, Request};

/// A bucket with three homes and stand-ins, whose writes need `w` synced copies.
pub(crate) const fn settings(w: u8) -> BucketSettings {
    BucketSettings {
        id: BucketId(5),
        version: 1,
        shards: 1,
        n: 3,
        r: 2,
        w,
        sloppy: true,
        strict: false,
        versioning: Versioning::Off,
        import: holdfast_core::types::import::ImportState::Never,
    }
}

pub(crate) fn key(name: &str) -> ObjectKey {
    ObjectKey {
        bucket: BucketId(5),
        key: name.to_owned(),
    }
}

pub(crate) fn put(settings: BucketSettings, key: ObjectKey) -> Request {
    Request::Put(Put {
        settings,
        key,
        context: None,
        value: PutValue::Object {
            etag: "e".to_owned(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::from_static(b"what was written")),
        },
        w: None,
        wait_all: false,
        condition: None,
    })
}

/// Whether a row belongs to the system bucket. Its key begins with the partition and the bucket.
pub(crate) fn is_of_registry(row_key: &[u8]) -> bool {
    row_key.get(2..10) == Some(&[0; 8])
}

/// An object whose body is one chunk of part 7, without a commit deadline.
pub(crate) fn chunked_value() -> PutValue {
    let part = ManifestPart {
        id: PartId(7),
        number: 1,
        size: 1,
        chunk_bytes: 1,
        checksums: Vec::new(),
    };
    let body = StoredBody::Chunked {
        manifest: Manifest { parts: vec![part] },
        commit_deadline_ms: u64::MAX,
    };
    PutValue::Object {
        etag: "large".into(),
        headers: Vec::new(),
        body,
    }
}
