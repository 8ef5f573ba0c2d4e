//! Remotes, which are other S3 stores, and the requests that read from them.
//!
//! **Invariants.** Only an operator names an address. This module only reads; `replication/target.rs` alone writes
//! to a remote. A gateway never has its secret, and asks a node to sign each read
//! (`holdfast-node/src/cluster/remotes.rs`).
//!
//! **Weak:** a remote that is deleted while an import starts leaves that import without a source, until the remote
//! is set again.

pub(super) mod clients;

use std::sync::Arc;

use futures_core::future::BoxFuture;
use holdfast_core::registry::SETTING_BYTES_MAX;
use holdfast_core::types::ids::BucketId;
use holdfast_node::cluster::ClusterClient;
use holdfast_node::cluster::remotes::{REMOTE_ADDRESSES, REMOTE_SECRETS};
use holdfast_remote::{
    RemoteClient, RemoteConnection, RemoteError, RemoteProblem, RemoteRequest, RemoteSigner, StoreKey, is_remote_name,
    normalize_settings, open_connection,
};
use holdfast_s3::configuration::replication::ReplicationRules;
use holdfast_s3::encoding::headers;
use holdfast_s3::error::ErrorCode::{InvalidRequest, ServiceUnavailable};
use holdfast_s3::signature::SECURITY_TOKEN;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{Method, StatusCode};

use crate::backend::Backend;
use crate::error::{BackendResult, RequestError, RequestResult};
use crate::features::FeatureState;
use crate::server::Operator;

pub use holdfast_node::cluster::remotes::{BucketSource, Remote, RemoteAddress};
pub use holdfast_s3::remote::RemoteOptions;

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

/// Stores or removes the source of a bucket. Works only on a node, not on a gateway.
pub(crate) async fn set_source(
    client: &ClusterClient,
    bucket: BucketId,
    source: Option<&BucketSource>,
) -> BackendResult<()> {
    let value = source.map(|source| Arc::from(source.encode()));
    let name = BucketSource::setting_name(bucket);
    client.change_setting(&name, |_| value.clone()).await?;
    Ok(())
}

pub async fn exists(client: &ClusterClient, remote: &str) -> BackendResult<bool> {
    Ok(is_remote_name(remote) && client.remote_address(remote).await?.is_some())
}

/// A read request to a remote store, and the client that sends it.
pub(crate) type SourceRequest = (RemoteClient, RemoteRequest);

/// Builds a request to the source of a bucket. `None` if the bucket has no source, or its remote is gone.
pub(crate) async fn source_request(
    backend: &Backend,
    bucket: BucketId,
    call: &SourceCall<'_>,
) -> BackendResult<Option<SourceRequest>> {
    let Some(source) = source_of(&backend.client, bucket).await? else {
        return Ok(None);
    };
    if backend.server.node().is_some() {
        return remote_request(backend, &source, call).await;
    }
    let Some(address) = backend.client.remote_address(&source.remote).await? else {
        return Ok(None);
    };
    let connection = connection(backend, &source.remote, &address)?;
    let signer = SignedByNode {
        cluster: backend.client.clone(),
        bucket,
        region: address.region,
    };
    let client = RemoteClient::new(connection, signer).over(backend.server.remote_transport());
    Ok(Some((client, call.to_read(&source)?)))
}

/// Like [`source_request`], for a bucket that need not exist in this cluster. Fails on a gateway.
pub(crate) async fn remote_request(
    backend: &Backend,
    source: &BucketSource,
    call: &SourceCall<'_>,
) -> BackendResult<Option<SourceRequest>> {
    let read = call.to_read(source)?;
    Ok(client(backend, &source.remote).await?.map(|client| (client, read)))
}

/// A client for the named remote, or `None` if there is no such remote. It needs the secret, which only nodes have.
pub(crate) async fn client(backend: &Backend, name: &str) -> BackendResult<Option<RemoteClient>> {
    if is_remote_name(name)
        && let Some(remote) = backend.client.remote(name).await?
    {
        let client = RemoteClient::new(connection(backend, name, &remote.address)?, key_of(remote));
        return Ok(Some(client.over(backend.server.remote_transport())));
    }
    Ok(None)
}

fn connection(backend: &Backend, name: &str, address: &RemoteAddress) -> BackendResult<Arc<RemoteConnection>> {
    let unusable = |error| ServiceUnavailable.because(format!("The remote {name} is unusable: {error}."));
    Ok(FeatureState::of(backend)
        .remote_clients
        .get(name, address)
        .map_err(unusable)?)
}

fn key_of(
    Remote {
        address,
        secret,
        session_token,
    }: Remote,
) -> StoreKey {
    StoreKey {
        key_id: address.key_id,
        secret,
        session_token,
        region: address.region,
    }
}

impl SourceCall<'_> {
    fn to_read(&self, source: &BucketSource) -> BackendResult<RemoteRequest> {
        if !matches!(self.method, Method::GET | Method::HEAD) {
            return Err(InvalidRequest.because("Holdfast never writes to a source.").into());
        }
        let owned = |(name, value): &(&str, String)| ((*name).to_owned(), value.clone());
        Ok(RemoteRequest {
            method: self.method.clone(),
            bucket: source.bucket.clone(),
            key: self.key.unwrap_or_default().to_owned(),
            query: self.query.iter().map(owned).collect(),
            headers: self.headers.iter().map(owned).collect(),
            body: Vec::new(),
        })
    }
}

/// Has a node sign a gateway's reads from the source of one bucket, because a gateway lacks the secret.
struct SignedByNode {
    cluster: ClusterClient,
    bucket: BucketId,
    region: String,
}

impl RemoteSigner for SignedByNode {
    fn region(&self) -> &str {
        &self.region
    }

    fn sign<'a>(&'a self, request: &'a RemoteRequest, head: &'a mut Parts) -> BoxFuture<'a, Result<(), RemoteError>> {
        Box::pin(async move {
            let Ok(Some(signature)) = self.cluster.ask_for_signature(self.bucket, request.to_read()).await else {
                return Err(RemoteError::no_answer(
                    "no node has signed this gateway's request to it",
                ));
            };
            headers::set(&mut head.headers, "x-amz-content-sha256", "UNSIGNED-PAYLOAD");
            headers::set(&mut head.headers, "x-amz-date", signature.date);
            headers::set(&mut head.headers, AUTHORIZATION, signature.authorization);
            if let Some(token) = signature.session_token {
                headers::set(&mut head.headers, SECURITY_TOKEN, token);
            }
            Ok(())
        })
    }
}

/// All remotes, sorted by name.
pub async fn list(backend: &Backend, _: Operator) -> BackendResult<Vec<(String, RemoteAddress)>> {
    let mut remotes = Vec::new();
    for (setting, stored) in backend.client.settings(REMOTE_ADDRESSES).await? {
        let name = setting.strip_prefix(REMOTE_ADDRESSES).unwrap_or(&setting);
        remotes.push((name.to_owned(), RemoteAddress::decode(&stored)?));
    }
    Ok(remotes)
}

/// Returns the named remote, including its secret.
pub async fn get(backend: &Backend, _: Operator, name: &str) -> RequestResult<Remote> {
    backend.require_node("keys of remotes")?;
    check_name(name)?;
    backend.client.remote(name).await?.ok_or_else(|| no_such_remote(name))
}

/// Creates or replaces a remote, and returns its address as it is stored. Running imports use it at once.
pub async fn set(backend: &Backend, _: Operator, name: &str, remote: Remote) -> RequestResult<RemoteAddress> {
    backend.require_node("keys of remotes")?;
    check_name(name)?;
    let remote = storable(remote).map_err(|problem| RequestError::bad_request(problem.what, problem.advice))?;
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
pub async fn delete(backend: &Backend, _: Operator, name: &str) -> RequestResult<()> {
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
    // Deletes the secret before the address, so that a remote that is no longer listed has left no secret behind.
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

fn check_name(name: &str) -> RequestResult<()> {
    if is_remote_name(name) {
        return Ok(());
    }
    Err(RequestError::bad_request(
        format!("{name:?} is no valid name of a remote"),
        "use up to 64 letters, digits and the characters - _ . and begin with a letter or digit",
    ))
}

/// Validates a remote before it is stored, and normalises its URL to the form that is signed.
fn storable(mut remote: Remote) -> Result<Remote, RemoteProblem> {
    let refuse = |what, advice| Err(RemoteProblem::new(what, advice));
    let RemoteAddress { url, options, .. } = &mut remote.address;
    normalize_settings(url, options, remote.session_token.as_deref())?;
    if remote
        .address
        .options
        .proxy
        .as_ref()
        .is_some_and(|url| url.contains('@'))
    {
        return refuse(
            "the URL of the proxy must not hold a password, because listings and gateways show it",
            "let the proxy admit the nodes by their addresses",
        );
    }
    // Rejects spaces, slashes and commas, which separate the fields of a signature.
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
    let RemoteAddress { url, ca, options, .. } = &remote.address;
    open_connection(url, ca.as_deref(), options)?;
    Ok(remote)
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
            options: RemoteOptions::default(),
        };
        let secret = secret.into();
        Some(
            storable(Remote {
                address,
                secret,
                session_token: None,
            })
            .ok()?
            .address
            .url,
        )
    }

    #[test]
    fn a_url_is_stored_as_it_is_signed() {
        assert_eq!(stored_url("http://Old:80/", "a@b", "a b").unwrap(), "http://old");
        assert_eq!(stored_url("http://[::1]:9", "id", "s").unwrap(), "http://[::1]:9");
    }

    #[test]
    fn options_are_stored_before_the_url_and_the_token_with_the_secret() {
        let stored = "s\ttoken\nvirtual-hosts no-tags proxy=http://proxy:3128 http://old\nr\nid\n";
        let check = |text: &str| storable(Remote::decode(text).ok()?).ok();
        let remote = check(stored).unwrap();
        assert_eq!((&*remote.secret, &*remote.address.url), ("s", "http://old"));
        assert_eq!(remote.encode(), stored);
        assert!(!remote.address.encode().contains("token"));
        for (right, wrong) in [
            ("//old", "//127.0.0.1"),
            ("//proxy", "//u:p@proxy"),
            ("=http", "=ftp"),
            ("token", "a b"),
            ("no-tags", "new"),
        ] {
            assert!(check(&stored.replace(right, wrong)).is_none(), "{wrong}");
        }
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
