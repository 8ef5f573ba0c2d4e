//! Finds out whether another store keeps unusual keys apart, and whether it encrypts (rule M13).
//!
//! Stores answer 200 in either case, and a check after the put would come too late: another key would be overwritten, or
//! the plain text stored. So the first object that depends on an ability is preceded by an empty one, the *probe*.
//!
//! **Weak**: a target with versioning keeps the deleted probe. Stores that ignore the case of letters are not detected.

use std::collections::HashMap;

use holdfast_node::random::unique_id;
use holdfast_s3::model::encryption::SSE_HEADER;
use holdfast_s3::remote::RemotePage;
use http::{Method, StatusCode};
use parking_lot::Mutex;

use super::target::{ReplicationTarget, SendError, SendResult, TargetCall};

/// MinIO stores the key `a/` under `a` with this suffix, and takes either name for it.
const MINIO_FOLDER_SUFFIX: &str = "__XLDIR__";
/// A bucket with object lock takes no put without an MD5.
const MD5_OF_NOTHING: &str = "1B2M2Y8AsgTpgAmY7PhCfg==";

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum StoreAbility {
    Encryption,
    /// It keeps keys apart that have these [`oddities`].
    ExactKeys([bool; 4]),
}

/// MinIO, Garage and SeaweedFS drop a leading slash. SeaweedFS also joins slashes, and takes a backslash for one.
fn oddities(key: &str) -> [bool; 4] {
    [
        key.starts_with('/'),
        key.contains("//"),
        key.contains('\\'),
        key.ends_with(MINIO_FOLDER_SUFFIX),
    ]
}

pub(super) fn may_be_folded(key: &str) -> bool {
    oddities(key).contains(&true)
}

/// A probe lies in the folder of its key, so that it has the same oddities, and the remote's rights cover it.
fn probe_name(key: &str, id: u128) -> String {
    let folder = key.trim_end_matches(|letter| !matches!(letter, '/' | '\\'));
    let suffix = if key.ends_with(MINIO_FOLDER_SUFFIX) {
        MINIO_FOLDER_SUFFIX
    } else {
        ""
    };
    format!("{folder}holdfast-probe-{id:032x}{suffix}")
}

fn folded(key: &str) -> String {
    let segments = key.split(['/', '\\']).filter(|segment| !segment.is_empty());
    Vec::from_iter(segments).join("/").replace(MINIO_FOLDER_SUFFIX, "/")
}

/// What the probes of one target have found.
#[derive(Default)]
pub(super) struct StoreProbes {
    found: Mutex<HashMap<StoreAbility, bool>>,
    /// Held during a probe, so that concurrent keys wait for its result.
    probing: tokio::sync::Mutex<()>,
}

impl StoreProbes {
    /// The target may have been replaced or reconfigured.
    pub(super) fn forget(&self) {
        self.found.lock().clear();
    }

    pub(super) async fn keeps_apart(&self, target: &ReplicationTarget, key: &str) -> SendResult<bool> {
        Ok(!may_be_folded(key) || self.has(StoreAbility::ExactKeys(oddities(key)), target, key).await?)
    }

    pub(super) async fn encrypts(&self, target: &ReplicationTarget, key: &str) -> SendResult<bool> {
        self.has(StoreAbility::Encryption, target, key).await
    }

    async fn has(&self, ability: StoreAbility, target: &ReplicationTarget, key: &str) -> SendResult<bool> {
        let _probing = self.probing.lock().await;
        if let Some(has) = self.found.lock().get(&ability) {
            return Ok(*has);
        }
        let name = probe_name(key, unique_id());
        let mut put = call(Method::PUT, &name);
        put.headers.push(("content-length".into(), "0".into()));
        put.headers.push(("content-md5".into(), MD5_OF_NOTHING.into()));
        if ability == StoreAbility::Encryption {
            put.headers.push((SSE_HEADER.into(), "AES256".into()));
        }
        target.send(put).await?.successful()?;
        let has = examine(ability, target, &name).await;
        // A key that may not delete leaves the probe behind, and the next pass names it.
        target.send(call(Method::DELETE, &name)).await?;
        has.inspect(|has| {
            self.found.lock().insert(ability, *has);
        })
    }
}

fn call(method: Method, key: &str) -> TargetCall<'_> {
    TargetCall {
        method,
        key,
        ..TargetCall::default()
    }
}

async fn examine(ability: StoreAbility, target: &ReplicationTarget, name: &str) -> SendResult<bool> {
    if ability == StoreAbility::Encryption {
        let head = target.send(call(Method::HEAD, name)).await?.successful()?;
        return Ok(head.headers.contains_key(SSE_HEADER));
    }
    // The listing alone will not do, because SeaweedFS repeats the prefix in the keys that it lists.
    let alias = target.send(call(Method::HEAD, &folded(name))).await?;
    if !matches!(alias.status, StatusCode::NOT_FOUND | StatusCode::FORBIDDEN) {
        return alias.successful().map(|_| false);
    }
    let mut list = call(Method::GET, "");
    list.query = vec![
        ("list-type", "2".into()),
        ("encoding-type", "url".into()),
        ("prefix", name.into()),
    ];
    let page = RemotePage::of_objects(&target.send(list).await?.successful()?.body);
    let page = page.map_err(|_| SendError::Retry("the target has a listing that is not S3's".into()))?;
    Ok(page.entries.iter().any(|entry| entry.key == name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_has_the_oddities_of_its_key() {
        assert!(!["a", "a/b", "a/"].into_iter().any(may_be_folded));
        for key in ["/a", "d//e", "d//", "f\\g/h", "p__XLDIR__", "//a\\b"] {
            let probe = probe_name(key, 1);
            assert_eq!(oddities(&probe), oddities(key), "{key}");
            assert!(may_be_folded(key) && !may_be_folded(&folded(&probe)), "{key}");
        }
    }
}
