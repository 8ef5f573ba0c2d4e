//! Probes whether a store keeps an unusual key distinct from similar keys, and whether it encrypts (rule M13).
//!
//! Stores answer 200 in either case, and a check after the put would come too late: another key would be overwritten,
//! or the plain text stored. So an empty object, the *probe*, is written first, examined, and deleted.
//!
//! **Weak**: a bucket with versioning keeps the deleted probe. Stores that ignore the case of letters are not detected.

use holdfast_s3::model::encryption::SSE_HEADER;
use holdfast_s3::remote::RemotePage;
use http::{Method, StatusCode};

use crate::client::RemoteClient;
use crate::failure::RemoteError;
use crate::request::RemoteRequest;

/// MinIO stores the key `a/` under `a` with this suffix, and treats both names as the same key.
const MINIO_FOLDER_SUFFIX: &str = "__XLDIR__";
/// The `Content-MD5` of an empty probe, because a bucket with object lock accepts no put without an MD5.
const MD5_OF_NOTHING: &str = "1B2M2Y8AsgTpgAmY7PhCfg==";
/// Most bytes of a key that its probe's name keeps, so that the name stays within the 1,024 bytes that S3 allows.
const KEPT_KEY_BYTES: usize = 950;

/// A key's unusual slashes or backslashes, for which another store may confuse it with a different key. Testing the
/// store with one key answers for all keys with the same oddities.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct KeyOddities([bool; 4]);

impl KeyOddities {
    /// The oddities of a key, or `None` if it has none. MinIO, Garage and SeaweedFS drop a leading slash. SeaweedFS
    /// also joins slashes, and treats a backslash as one.
    #[must_use]
    pub fn of(key: &str) -> Option<Self> {
        let all = [
            key.starts_with('/'),
            key.contains("//"),
            key.contains('\\'),
            key.ends_with(MINIO_FOLDER_SUFFIX),
        ];
        all.contains(&true).then_some(Self(all))
    }
}

/// The name of the probe object for a key. It lies in the key's folder, and so has the same oddities. It also begins
/// like the key, because the remote's rights may be limited to a prefix, but keeps only 32 characters of its last
/// segment, so that it still fits a file name.
#[must_use]
pub fn probe_name(key: &str, id: u128) -> String {
    let kept = key.char_indices().take_while(|(index, _)| *index < KEPT_KEY_BYTES);
    let mut start: String = kept.map(|(_, letter)| letter).collect();
    for oddity in ["//", "\\"] {
        if key.contains(oddity) && !start.contains(oddity) {
            start.extend(["x", oddity]);
        }
    }
    let folder = start.trim_end_matches(|letter| !matches!(letter, '/' | '\\'));
    let suffix = if key.ends_with(MINIO_FOLDER_SUFFIX) {
        MINIO_FOLDER_SUFFIX
    } else {
        ""
    };
    let name = start[folder.len()..].replace(MINIO_FOLDER_SUFFIX, "");
    format!("{folder}{name:.32}holdfast-probe-{id:032x}{suffix}")
}

fn folded(key: &str) -> String {
    let segments = key.split(['/', '\\']).filter(|segment| !segment.is_empty());
    Vec::from_iter(segments).join("/").replace(MINIO_FOLDER_SUFFIX, "/")
}

fn request(method: Method, bucket: &str, key: &str) -> RemoteRequest {
    RemoteRequest {
        method,
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        ..RemoteRequest::default()
    }
}

impl RemoteClient {
    /// Writes an empty object under a [`probe_name`], and returns whether the store has kept that exact spelling.
    pub async fn keeps_apart(&self, bucket: &str, probe: &str) -> Result<bool, RemoteError> {
        let examine = async {
            // First checks whether the probe appears under its normalised name. A listing alone proves nothing, because
            // SeaweedFS repeats the requested prefix in the keys that it lists.
            match self.send(request(Method::HEAD, bucket, &folded(probe))).await {
                Err(RemoteError::Refused(refusal)) if matches!(refusal.status.as_u16(), 403 | 404) => {}
                alias => return alias.map(|_| false),
            }
            let mut list = request(Method::GET, bucket, "");
            let query = [("list-type", "2"), ("encoding-type", "url"), ("prefix", probe)];
            list.query
                .extend(query.map(|(name, value)| (name.into(), value.into())));
            let page = RemotePage::of_objects(&self.send(list).await?.bytes().await?);
            let page = page.map_err(|_| RemoteError::no_answer("its listing is not S3's"))?;
            Ok(page.entries.iter().any(|entry| entry.key == probe))
        };
        self.with_probe(request(Method::PUT, bucket, probe), examine).await
    }

    /// Writes an empty object under a [`probe_name`] with SSE-S3, and returns whether the store has encrypted it.
    pub async fn encrypts(&self, bucket: &str, probe: &str) -> Result<bool, RemoteError> {
        let mut put = request(Method::PUT, bucket, probe);
        put.headers.push((SSE_HEADER.into(), "AES256".into()));
        let examine = async {
            let head = self.send(request(Method::HEAD, bucket, probe)).await?;
            Ok(head.headers().contains_key(SSE_HEADER))
        };
        self.with_probe(put, examine).await
    }

    async fn with_probe(
        &self,
        mut put: RemoteRequest,
        examine: impl Future<Output = Result<bool, RemoteError>>,
    ) -> Result<bool, RemoteError> {
        let delete = request(Method::DELETE, &put.bucket, &put.key);
        put.headers.push(("content-md5".into(), MD5_OF_NOTHING.into()));
        let is_plain = put.headers.iter().all(|(name, _)| name != SSE_HEADER);
        match self.send(put.clone()).await {
            // Retries a forbidden probe with encryption, because a bucket's policy may deny every other put. The first
            // attempt omits the header, which other stores refuse.
            Err(RemoteError::Refused(refusal)) if is_plain && refusal.status == StatusCode::FORBIDDEN => {
                put.headers.push((SSE_HEADER.into(), "AES256".into()));
                self.send(put).await?
            }
            stored => stored?,
        };
        let found = examine.await;
        match self.send(delete).await {
            // Ignores a refused deletion, so an access key that may not delete leaves the probe behind.
            Ok(_) | Err(RemoteError::Refused(_)) => found,
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_has_the_oddities_of_its_key() {
        assert_eq!(["a", "a/b", "a/"].map(KeyOddities::of), [None; 3]);
        for key in ["/a", "d//e", "d//", "f\\g/h", "p__XLDIR__", "//a\\b"] {
            let probe = probe_name(key, 1);
            assert_eq!(KeyOddities::of(&probe).unwrap(), KeyOddities::of(key).unwrap(), "{key}");
            assert_eq!(KeyOddities::of(&folded(&probe)), None, "{key}");
        }
    }

    #[test]
    fn the_probe_of_a_long_key_is_a_valid_key() {
        for end in ["a", "/a", "a\\b", "/a\\b__XLDIR__"] {
            let key = "é/".repeat(335) + end;
            let probe = probe_name(&key, 1);
            assert!(probe.len() <= holdfast_s3::limits::KEY_BYTES_MAX, "{end}");
            assert_eq!(KeyOddities::of(&probe), KeyOddities::of(&key), "{end}");
        }
    }
}
