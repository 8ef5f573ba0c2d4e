//! Remotes, which are other S3 stores, and the requests that read from them.
//!
//! **Invariants.** Only an operator names an address. This module only reads; `replication/target.rs` alone writes
//! to a remote. A gateway never has its secret, and asks a node to sign each read
//! (`holdfast-node/src/cluster/remotes.rs`).
//!
//! **Weak:** a remote that is deleted while an import starts leaves that import without a source, until the remote
//! is set again.

use std::sync::Arc;

use holdfast_core::registry::SETTING_BYTES_MAX;
use holdfast_core::types::ids::BucketId;
use holdfast_node::clock::unix_s;
use holdfast_node::cluster::ClusterClient;
use holdfast_node::cluster::remotes::{REMOTE_ADDRESSES, REMOTE_SECRETS, ReadSignature, SourceRead};
use holdfast_s3::configuration::replication::ReplicationRules;
use holdfast_s3::error::ErrorCode::{InvalidRequest, ServiceUnavailable};
use http::header::AUTHORIZATION;
use http::{Method, StatusCode};
use reqwest::{RequestBuilder, Url};

use crate::backend::Backend;
use crate::backend::remote_clients::RemoteClients;
use crate::error::{BackendResult, OperationError, RequestError, RequestResult};

pub use holdfast_node::cluster::remotes::{BucketSource, Remote, RemoteAddress};

const NAME_BYTES_MAX: usize = 64;

/// A GET or HEAD of a source bucket, or of one of its keys.
pub(crate) struct SourceCall<'a> {
    pub method: Method,
    pub key: Option<&'a str>,
    pub query: Vec<(&'static str, String)>,
    pub headers: Vec<(&'static str, String)>,
}

pub async fn source_of(client: &ClusterClient, bucket: BucketId) -> BackendResult<Option<BucketSource>> {
    Ok(client.bucket_source(bucket).await?)
}

/// Only a node can do this.
pub async fn set_source(client: &ClusterClient, bucket: BucketId, source: Option<&BucketSource>) -> BackendResult<()> {
    let value = source.map(|source| Arc::from(source.encode()));
    let name = BucketSource::setting_name(bucket);
    client.change_setting(&name, |_| value.clone()).await?;
    Ok(())
}

pub async fn exists(client: &ClusterClient, remote: &str) -> BackendResult<bool> {
    Ok(is_remote_name(remote) && client.remote_address(remote).await?.is_some())
}

/// A signed request to the source of a bucket. `None`: the bucket has no source, or its remote is gone.
pub(crate) async fn source_request(
    backend: &Backend,
    bucket: BucketId,
    call: &SourceCall<'_>,
) -> BackendResult<Option<RequestBuilder>> {
    let Some(source) = source_of(&backend.client, bucket).await? else {
        return Ok(None);
    };
    if backend.server.node().is_some() {
        return remote_request(backend, &source, call).await;
    }
    let Some(address) = backend.client.remote_address(&source.remote).await? else {
        return Ok(None);
    };
    let read = call.to_read()?;
    let request = unsigned_request(backend, &source, &address, &read)?;
    let signature = backend.client.ask_for_signature(bucket, read).await?;
    Ok(signature.map(|signature| signed(request, signature)))
}

/// Like [`source_request`], for a bucket that need not exist here. Only a node can do this.
pub(crate) async fn remote_request(
    backend: &Backend,
    source: &BucketSource,
    call: &SourceCall<'_>,
) -> BackendResult<Option<RequestBuilder>> {
    if !is_remote_name(&source.remote) {
        return Ok(None);
    }
    let Some(remote) = backend.client.remote(&source.remote).await? else {
        return Ok(None);
    };
    let read = call.to_read()?;
    let request = unsigned_request(backend, source, &remote.address, &read)?;
    let signature = remote.sign(&source.bucket, &read, unix_s());
    let signature = signature.ok_or_else(|| InvalidRequest.because("A header cannot be sent to the source."))?;
    Ok(Some(signed(request, signature)))
}

impl SourceCall<'_> {
    fn to_read(&self) -> BackendResult<SourceRead> {
        if !matches!(self.method, Method::GET | Method::HEAD) {
            return Err(InvalidRequest.because("Holdfast never writes to a source.").into());
        }
        let owned = |(name, value): &(&str, String)| ((*name).to_owned(), value.clone());
        Ok(SourceRead {
            is_head: self.method == Method::HEAD,
            key: self.key.unwrap_or_default().to_owned(),
            query: self.query.iter().map(owned).collect(),
            headers: self.headers.iter().map(owned).collect(),
        })
    }
}

fn unsigned_request(
    backend: &Backend,
    source: &BucketSource,
    address: &RemoteAddress,
    read: &SourceRead,
) -> BackendResult<RequestBuilder> {
    let url = read.url(&address.url, &source.bucket).ok_or_else(|| {
        InvalidRequest.because("This key is not read from the source, because its `..` could lead to another bucket.")
    })?;
    let http = backend.remote_clients.get(&source.remote, address).map_err(|error| {
        OperationError::from(ServiceUnavailable.because(format!("The remote {} is unusable: {error}.", source.remote)))
    })?;
    let headers = read.headers.iter();
    Ok(
        headers.fold(http.request(read.method(), url), |request, (name, value)| {
            request.header(name, value)
        }),
    )
}

fn signed(request: RequestBuilder, signature: ReadSignature) -> RequestBuilder {
    request
        .header("x-amz-content-sha256", "UNSIGNED-PAYLOAD")
        .header("x-amz-date", signature.date)
        .header(AUTHORIZATION, signature.authorization)
}

/// All remotes, sorted by name.
pub async fn list(client: &ClusterClient) -> BackendResult<Vec<(String, RemoteAddress)>> {
    let mut remotes = Vec::new();
    for (setting, stored) in client.settings(REMOTE_ADDRESSES).await? {
        let name = setting.strip_prefix(REMOTE_ADDRESSES).unwrap_or(&setting);
        remotes.push((name.to_owned(), RemoteAddress::decode(&stored)?));
    }
    Ok(remotes)
}

/// A remote with its secret. The caller must have checked that the client is an operator.
pub async fn get(backend: &Backend, name: &str) -> RequestResult<Remote> {
    backend.require_node("keys of remotes")?;
    check_name(name)?;
    backend.client.remote(name).await?.ok_or_else(|| no_such_remote(name))
}

/// Creates or replaces a remote, and returns its address as it is stored. Running imports use it at once.
pub async fn set(backend: &Backend, name: &str, remote: Remote) -> RequestResult<RemoteAddress> {
    backend.require_node("keys of remotes")?;
    check_name(name)?;
    let remote = validated(remote)?;
    // An older node would let a gateway redirect a remote, or change the source of a bucket.
    let older: Vec<String> = (backend.server.members_without_versions().into_iter())
        .map(|member| member.name)
        .collect();
    if !older.is_empty() {
        return Err(RequestError::refused(
            StatusCode::SERVICE_UNAVAILABLE,
            "needs_upgrade",
            format!(
                "remotes need the new release on every node, but these are older or down: {}",
                older.join(", ")
            ),
            "upgrade and start every node, then repeat this",
        ));
    }
    for (prefix, value) in [
        (REMOTE_SECRETS, remote.encode()),
        (REMOTE_ADDRESSES, remote.address.encode()),
    ] {
        let name = [prefix, name].concat();
        let changed = backend
            .client
            .change_setting(&name, |_| Some(value.as_str().into()))
            .await;
        changed.map_err(|error| RequestError::from(error).unfinished("set the remote again"))?;
    }
    Ok(remote.address)
}

/// Deletes a remote that no import and no replication rule uses.
pub async fn delete(backend: &Backend, name: &str) -> RequestResult<()> {
    backend.require_node("keys of remotes")?;
    check_name(name)?;
    let client = &backend.client;
    if !exists(client, name).await? && client.remote(name).await?.is_none() {
        return Err(no_such_remote(name));
    }
    for bucket in client.buckets().await? {
        if bucket.settings.is_importing()
            && (source_of(client, bucket.settings.id).await?).is_some_and(|source| source.remote == name)
        {
            return Err(RequestError::refused(
                StatusCode::CONFLICT,
                "remote_in_use",
                format!("the import into the bucket {} uses the remote {name}", bucket.name),
                "end it first with `holdfast import finish`",
            ));
        }
        if (backend.rules_of::<ReplicationRules>(&bucket).await?).is_some_and(|rules| rules.remote == name) {
            return Err(RequestError::refused(
                StatusCode::CONFLICT,
                "remote_in_use",
                format!("the bucket {} is replicated to the remote {name}", bucket.name),
                "remove the bucket's replication rules first",
            ));
        }
    }
    // The secret goes first, so that a remote that is no longer listed has left none behind.
    for prefix in [REMOTE_SECRETS, REMOTE_ADDRESSES] {
        let changed = client.change_setting(&[prefix, name].concat(), |_| None).await;
        changed.map_err(|error| RequestError::from(error).unfinished("delete the remote again"))?;
    }
    Ok(())
}

pub fn no_such_remote(name: &str) -> RequestError {
    RequestError::refused(
        StatusCode::NOT_FOUND,
        "no_such_remote",
        format!("there is no remote {name}"),
        "see `holdfast remote list`, or add it with `holdfast remote set`",
    )
}

/// Commands take `NAME:BUCKET/KEY`, so a name must not look like an option or a path.
pub fn is_remote_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

fn check_name(name: &str) -> RequestResult<()> {
    if is_remote_name(name) {
        return Ok(());
    }
    Err(RequestError::bad_request(
        format!("{name:?} is no valid name of a remote"),
        "use up to 64 letters, digits and the characters - _ . and begin with a letter or digit",
    ))
}

/// Checks a new remote, and brings its URL into the form that is signed.
fn validated(mut remote: Remote) -> RequestResult<Remote> {
    let refuse = |message: &str, what_to_do| Err(RequestError::bad_request(message, what_to_do));
    let is_origin = |url: &Url| url.as_str().strip_suffix('/') == Some(&url.origin().ascii_serialization());
    let url = Url::parse(&remote.address.url).ok();
    let Some(url) = url.filter(|url| matches!(url.scheme(), "http" | "https") && is_origin(url)) else {
        return refuse(
            "the URL of a remote has only http:// or https://, a host and a port",
            "write it like https://minio.example.org:9000, without a bucket, a user or a password",
        );
    };
    remote.address.url = url.origin().ascii_serialization();
    // These characters separate the fields of a signature.
    let is_field = |text: &str| {
        !text.is_empty()
            && text
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && !b"/,".contains(&byte))
    };
    if !is_field(&remote.address.region) || !is_field(&remote.address.key_id) {
        return refuse(
            "the region and the access key's id must be ASCII, without spaces, slashes or commas",
            "check both for typing errors",
        );
    }
    if remote.secret.is_empty() || remote.secret.contains(char::is_control) {
        return refuse(
            "the secret is empty, or contains a line break or another control character",
            "give the secret alone",
        );
    }
    if remote.encode().len() > SETTING_BYTES_MAX {
        return refuse(
            "a remote may have 30 KiB, with its CA",
            "give only the authority that signed the store's certificate",
        );
    }
    match RemoteClients::build(&remote.address, false) {
        Ok(_) => Ok(remote),
        Err(error) => refuse(
            &format!("the remote is unusable: {error}"),
            "give the authority of the store's certificate in PEM",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored_url(url: &str, key_id: &str, secret: &str) -> Option<String> {
        let address = RemoteAddress {
            url: url.into(),
            region: "us-east-1".into(),
            key_id: key_id.into(),
            ca: None,
        };
        let secret = secret.into();
        Some(validated(Remote { address, secret }).ok()?.address.url)
    }

    #[test]
    fn a_url_is_stored_as_it_is_signed() {
        assert_eq!(stored_url("http://Old:80/", "a@b", "a b").unwrap(), "http://old");
        assert_eq!(stored_url("http://[::1]:9", "id", "s").unwrap(), "http://[::1]:9");
    }

    #[test]
    fn what_cannot_be_signed_or_stored_is_refused() {
        for url in [
            "old:9000",
            "ftp://old",
            "http://old/bucket",
            "http://u:p@old",
            "http://old?a",
        ] {
            assert_eq!(stored_url(url, "id", "secret"), None, "{url}");
        }
        for (key_id, secret) in [("", "s"), ("a/b", "s"), ("a\nb", "s"), ("id", ""), ("id", "s\n")] {
            assert_eq!(stored_url("http://old", key_id, secret), None, "{key_id:?} {secret:?}");
        }
    }
}
