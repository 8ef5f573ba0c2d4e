//! Caches what open uploads began with, so that not every part has to read its upload.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_core::types::ids::{ObjectKey, UploadId};
use holdfast_core::wire::request::UploadInfo;
use holdfast_s3::model::object_headers::USER_METADATA_PREFIX;
use parking_lot::{Mutex, MutexGuard};

use crate::attributes::{StoredHeaders, is_of_encryption};

/// A cache is cleared when it reaches this many uploads, which bounds its memory.
const UPLOADS_KEPT_MAX: usize = 1_024;

/// Caches the encryption headers of uploads. They never change, and reading an upload reads all its parts.
#[derive(Default)]
pub(crate) struct EncryptedUploads(Mutex<HashMap<UploadId, StoredHeaders>>);

impl EncryptedUploads {
    pub(crate) fn lock(&self) -> MutexGuard<'_, HashMap<UploadId, StoredHeaders>> {
        self.0.lock()
    }

    pub(crate) fn keep(&self, id: UploadId, mut headers: StoredHeaders) -> StoredHeaders {
        headers.retain(|(name, _)| is_of_encryption(name));
        let mut kept = self.lock();
        if kept.len() >= UPLOADS_KEPT_MAX {
            kept.clear();
        }
        kept.insert(id, headers.clone());
        headers
    }
}

/// What a multipart upload began with. It never changes, so a cached copy cannot be outdated.
#[derive(Debug)]
pub(crate) struct UploadOrigin {
    key: ObjectKey,
    pub(crate) initiator: String,
    /// The headers for policy conditions, which test no user metadata.
    pub(crate) headers: StoredHeaders,
}

/// Caches the origins of uploads for the checks of rights, because reading an upload reads all its parts.
#[derive(Default)]
pub(crate) struct UploadOrigins(Mutex<HashMap<UploadId, Arc<UploadOrigin>>>);

impl UploadOrigins {
    pub(crate) fn get(&self, id: UploadId, key: &ObjectKey) -> Option<Arc<UploadOrigin>> {
        self.0.lock().get(&id).filter(|origin| origin.key == *key).cloned()
    }

    pub(crate) fn keep(&self, key: ObjectKey, upload: UploadInfo) -> Arc<UploadOrigin> {
        let (initiator, mut headers) = (upload.initiator, upload.headers);
        headers.retain(|(name, _)| !name.starts_with(USER_METADATA_PREFIX));
        let origin = Arc::new(UploadOrigin {
            key,
            initiator,
            headers,
        });
        let mut kept = self.0.lock();
        if kept.len() >= UPLOADS_KEPT_MAX {
            kept.clear();
        }
        kept.insert(upload.id, Arc::clone(&origin));
        origin
    }
}
