//! Reads what only MinIO's admin API reports: quotas, and how much each bucket holds.
//!
//! **Weak**: MinIO's scanner computes the usage in the background, so it lags by minutes or hours.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_client::connection::DEFAULT_REGION;
use holdfast_client::types::remotes::RemoteDefinition;
use holdfast_s3::encoding::url::encode_component;
use holdfast_s3::signature::sign::RequestSigner;
use holdfast_terminal::failure::Failure;
use jiff::Timestamp;
use reqwest::StatusCode;
use reqwest::header::{ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, SERVER};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::commands::import::source::{SourceError, bounded_body, broken_body, with_retries};
use crate::commands::remotes::connect;

/// The timeout for MinIO's admin API. It answers from stored figures, so a longer silence means that it hangs.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Default, Debug, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BucketUsage {
    pub size: u64,
    objects_count: u64,
    /// MinIO's count of versions. It includes delete markers, but not objects written while versioning was off.
    versions_count: u64,
}

impl BucketUsage {
    /// A lower bound for the versions and delete markers of the bucket.
    pub fn versions(&self) -> u64 {
        self.objects_count.max(self.versions_count)
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreUsage {
    pub last_update: String,
    /// Whether the answer comes from Holdfast, which also serves this call of MinIO's admin API.
    #[serde(default)]
    pub is_holdfast: bool,
    /// The usage of each bucket. Null until MinIO's first scan has ended.
    buckets_usage_info: Option<BTreeMap<String, BucketUsage>>,
}

impl StoreUsage {
    pub fn of(&self, bucket: &str) -> Option<BucketUsage> {
        self.buckets_usage_info.as_ref()?.get(bucket).copied()
    }
}

/// A bucket's quota in MinIO, in bytes. Clients set one of the two fields, depending on their release. 0 is no limit.
#[derive(Default, Deserialize)]
#[serde(default)]
struct BucketQuota {
    quota: u64,
    size: u64,
}

pub struct MinioAdmin {
    http: reqwest::Client,
    remote: RemoteDefinition,
}

impl MinioAdmin {
    pub fn new(remote: RemoteDefinition) -> Result<Self, Failure> {
        let http = connect(remote.clone())?.connection.http.clone();
        Ok(Self { http, remote })
    }

    /// Fetches MinIO's usage figures. Returns `None` if the store is not MinIO.
    pub async fn usage(&self) -> Result<Option<StoreUsage>, SourceError> {
        let usage = self.get("datausageinfo").await?;
        if usage.is_none() && self.is_minio().await? {
            let mut error = SourceError::broken("");
            "its admin API does not answer, perhaps because a proxy refuses /minio/admin".clone_into(&mut error.reason);
            return Err(error);
        }
        Ok(usage)
    }

    /// Whether the `Server` header of an S3 answer names MinIO. A refusal has that header, too.
    pub async fn is_minio(&self) -> Result<bool, SourceError> {
        let response = with_retries(async || self.signed("")?.send().await.map_err(broken_body)).await?;
        let server = response.headers().get(SERVER);
        Ok(server.is_some_and(|name| name.as_bytes().starts_with(b"MinIO")))
    }

    /// Whether a bucket's CORS allows all origins. Sends a preflight from a reserved domain (RFC 6761 §6.4).
    pub async fn allows_all_origins(&self, bucket: &str) -> Result<bool, SourceError> {
        const STRANGER: &str = "http://holdfast-import.invalid";
        let url = format!(
            "{}/{}/holdfast-import-probe",
            self.remote.url.trim_end_matches('/'),
            encode_component(bucket)
        );
        let preflight = self
            .http
            .request(reqwest::Method::OPTIONS, url)
            .timeout(TIMEOUT)
            .header(ORIGIN, STRANGER)
            .header(ACCESS_CONTROL_REQUEST_METHOD, "PUT");
        let response = preflight.send().await.map_err(broken_body)?;
        let allowed = response.headers().get(ACCESS_CONTROL_ALLOW_ORIGIN);
        Ok(response.status().is_success() && allowed.is_some_and(|origin| origin == "*" || origin == STRANGER))
    }

    pub async fn quota_bytes(&self, bucket: &str) -> Result<Option<u64>, SourceError> {
        let route = format!("get-bucket-quota?bucket={}", encode_component(bucket));
        let quota: BucketQuota = self.get(&route).await?.unwrap_or_default();
        Ok([quota.size, quota.quota].into_iter().find(|bytes| *bytes > 0))
    }

    async fn get<T: DeserializeOwned>(&self, route: &str) -> Result<Option<T>, SourceError> {
        with_retries(async || {
            let request = self.signed(&format!("minio/admin/v3/{route}"))?;
            let response = request.send().await.map_err(broken_body)?;
            let status = response.status();
            read_answer(status, &bounded_body(response).await?)
        })
        .await
    }

    /// Builds a signed GET for a raw path, because the paths of the admin API name no bucket.
    fn signed(&self, path: &str) -> Result<reqwest::RequestBuilder, SourceError> {
        let url = format!("{}/{path}", self.remote.url.trim_end_matches('/'));
        let url = reqwest::Url::parse(&url).map_err(SourceError::broken)?;
        let request = http::Request::get(url.as_str()).body(()).map_err(SourceError::broken)?;
        let (mut head, ()) = request.into_parts();
        let signer = RequestSigner {
            key_id: &self.remote.access_key_id,
            secret: &self.remote.secret_access_key,
            region: self.remote.region.as_deref().unwrap_or(DEFAULT_REGION),
            now_s: Timestamp::now().as_second().unsigned_abs(),
        };
        signer
            .sign_with_token(&mut head, self.remote.session_token.as_deref())
            .map_err(|error| SourceError::broken(error.message))?;
        Ok(self.http.get(url).timeout(TIMEOUT).headers(head.headers))
    }
}

/// Parses an admin API answer, whose errors are JSON too. `None` for other stores, which see a key and answer in XML.
fn read_answer<T: DeserializeOwned>(status: StatusCode, body: &[u8]) -> Result<Option<T>, SourceError> {
    let answer: Value = serde_json::from_slice(body).unwrap_or_default();
    match answer["Code"].as_str() {
        _ if status == StatusCode::SERVICE_UNAVAILABLE || status == StatusCode::TOO_MANY_REQUESTS => {
            Err(SourceError::refused("SlowDown"))
        }
        Some(code) if code.contains("NoSuchQuota") => Ok(None),
        Some(code) => Err(SourceError::refused(code)),
        None if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED => {
            Err(SourceError::refused("InternalError"))
        }
        None if status.is_success() && answer.is_object() => {
            T::deserialize(answer).map(Some).map_err(SourceError::broken)
        }
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minio_is_told_from_other_stores_and_from_a_refusal() {
        let read = |status, body: &str| {
            read_answer::<StoreUsage>(StatusCode::from_u16(status).expect("a status"), body.as_bytes())
        };
        let scanned = r#"{"lastUpdate": "2026-12-27T10:12:53Z", "bucketsUsageInfo": {
            "plain": {"size": 12, "objectsCount": 4, "versionsCount": 0},
            "versioned": {"size": 15, "objectsCount": 4, "versionsCount": 6, "deleteMarkersCount": 1}}}"#;
        let usage = read(200, scanned).expect("readable").expect("MinIO");
        let versions = ["plain", "versioned", "new"].map(|name| Some(usage.of(name)?.versions()));
        assert_eq!(versions, [Some(4), Some(6), None]);
        assert!(matches!(
            read(404, "<Error><Code>NoSuchBucket</Code></Error>"),
            Ok(None)
        ));
        assert!(read(403, r#"{"Code": "AccessDenied"}"#).is_err() && read(502, "").is_err());
    }
}
