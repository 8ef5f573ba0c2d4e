//! Other S3 stores as the registry keeps them, and the signing of reads from them.
//!
//! **Invariants.** Only nodes write these settings, and only nodes read a remote's secret. For a gateway, a node
//! signs single reads within the source of a bucket that an import still fills.
//!
//! **Weak:** a store accepts a signature for 15 minutes, so a gateway can repeat a read that long after the import.

use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::ReadFault;
use holdfast_s3::remote::RemoteOptions;
use holdfast_s3::signature::sign::RequestSigner;

use super::ClusterClient;
use crate::clock::unix_s;

pub use holdfast_s3::signature::source_read::{ReadSignature, SourceRead};

/// The name prefix of the settings that hold a [`RemoteAddress`].
pub const REMOTE_ADDRESSES: &str = "remote/";
/// The name prefix of the settings that hold a [`Remote`]. Each repeats the address, so that a node never sends a new
/// key's signature to an old address.
pub const REMOTE_SECRETS: &str = "secret/remote/";
/// The name prefix of the setting that holds the orders of a replicated bucket. The bucket's id follows.
pub const REPLICATION_ORDERS: &str = "replication/";
/// The setting of a bucket that holds its [`BucketSource`].
pub(crate) const SOURCE_KIND: &str = "source";

/// What a gateway may know of a remote. Only `ca` may contain line breaks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteAddress {
    /// Scheme, host and port, without a final slash or a default port.
    pub url: String,
    pub region: String,
    pub key_id: String,
    /// The only certificate authority to trust for this remote, in PEM.
    pub ca: Option<String>,
    pub options: RemoteOptions,
}

/// Another S3 store and the key to it.
#[derive(Clone, PartialEq, Eq)]
pub struct Remote {
    pub address: RemoteAddress,
    pub secret: String,
    /// The session token, which only a temporary key has.
    pub session_token: Option<String>,
}

/// The remote store and bucket from which an import fills a local bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BucketSource {
    pub remote: String,
    pub bucket: String,
}

impl RemoteAddress {
    /// Encodes the address. Options precede the URL, so that release 0.3.0 finds no URL and cannot ignore them.
    #[must_use]
    pub fn encode(&self) -> String {
        let url = self.options.encode() + &self.url;
        [&url, &self.region, &self.key_id, self.ca.as_deref().unwrap_or("")].join("\n")
    }

    pub fn decode(stored: &str) -> Result<Self, ReadFault> {
        let mut lines = stored.splitn(4, '\n');
        let mut line = || lines.next().map(str::to_owned).ok_or(ReadFault::Damaged);
        let first = line()?;
        let (options, url) = first.rsplit_once(' ').unwrap_or(("", &first));
        Ok(Self {
            options: RemoteOptions::decode(options).ok_or(ReadFault::Damaged)?,
            url: url.to_owned(),
            region: line()?,
            key_id: line()?,
            ca: Some(line()?).filter(|ca| !ca.is_empty()),
        })
    }
}

impl Remote {
    #[must_use]
    pub fn encode(&self) -> String {
        let token = String::from_iter(self.session_token.iter().flat_map(|token| ["\t", token]));
        format!("{}{token}\n{}", self.secret, self.address.encode())
    }

    pub fn decode(stored: &str) -> Result<Self, ReadFault> {
        let (secret, address) = stored.split_once('\n').ok_or(ReadFault::Damaged)?;
        let (secret, token) = secret
            .split_once('\t')
            .map_or((secret, None), |(secret, token)| (secret, Some(token)));
        Ok(Self {
            session_token: token.map(str::to_owned),
            address: RemoteAddress::decode(address)?,
            secret: secret.to_owned(),
        })
    }

    /// Signs a read from the remote, unless the read could address another bucket or has a malformed header.
    #[must_use]
    pub fn sign(&self, bucket: &str, read: &SourceRead, now_s: u64) -> Option<ReadSignature> {
        let signer = RequestSigner {
            key_id: &self.address.key_id,
            secret: &self.secret,
            region: &self.address.region,
            now_s,
        };
        let RemoteAddress { url, options, .. } = &self.address;
        signer.sign_read(url, bucket, options.virtual_hosts, self.session_token.as_deref(), read)
    }
}

impl ClusterClient {
    /// The remote of this name with its secret. A gateway cannot read it.
    pub async fn remote(&self, name: &str) -> Result<Option<Remote>, ReadFault> {
        let stored = self.setting(&[REMOTE_SECRETS, name].concat()).await?;
        stored.as_deref().map(Remote::decode).transpose()
    }

    pub async fn remote_address(&self, name: &str) -> Result<Option<RemoteAddress>, ReadFault> {
        let stored = self.setting(&[REMOTE_ADDRESSES, name].concat()).await?;
        stored.as_deref().map(RemoteAddress::decode).transpose()
    }

    pub async fn bucket_source(&self, bucket: BucketId) -> Result<Option<BucketSource>, ReadFault> {
        let stored = self.setting(&BucketSource::setting_name(bucket)).await?;
        stored.as_deref().map(BucketSource::decode).transpose()
    }

    /// On a gateway: has a node sign a read from the source of this bucket. `None` if the node refuses.
    pub async fn ask_for_signature(
        &self,
        bucket: BucketId,
        read: SourceRead,
    ) -> Result<Option<ReadSignature>, ReadFault> {
        self.inner.handler.ask_for_signature(bucket, read).await
    }

    /// On a node: the answer to [`Self::ask_for_signature`].
    pub(crate) async fn sign_for_gateway(
        &self,
        bucket: BucketId,
        read: &SourceRead,
    ) -> Result<Option<ReadSignature>, ReadFault> {
        let known = self.registry().bucket_by_id(bucket).map(|known| known.settings);
        let settings = match known {
            Some(settings) => Some(settings),
            // An uncached bucket is looked up at a majority, because it may be too new for this node to know.
            None => (self.buckets().await?.iter().map(|listed| listed.settings)).find(|listed| listed.id == bucket),
        };
        if settings.is_some_and(|settings| settings.is_importing())
            && let Some(source) = self.bucket_source(bucket).await?
            && let Some(remote) = self.remote(&source.remote).await?
        {
            return Ok(remote.sign(&source.bucket, read, unix_s()));
        }
        Ok(None)
    }
}

impl BucketSource {
    #[must_use]
    pub fn setting_name(bucket: BucketId) -> String {
        bucket_setting_name(bucket, SOURCE_KIND)
    }

    #[must_use]
    pub fn encode(&self) -> String {
        format!("{}/{}", self.remote, self.bucket)
    }

    fn decode(stored: &str) -> Result<Self, ReadFault> {
        let (remote, bucket) = stored.split_once('/').ok_or(ReadFault::Damaged)?;
        Ok(Self {
            remote: remote.to_owned(),
            bucket: bucket.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &str = "a secret\nhttp://old:9000\nus-east-1\nadmin\n-----BEGIN\n-----END\n";

    #[test]
    fn settings_keep_their_format() {
        let remote = Remote::decode(STORED).unwrap();
        assert_eq!((&*remote.secret, &*remote.address.key_id), ("a secret", "admin"));
        assert_eq!(remote.address.ca.as_deref(), Some("-----BEGIN\n-----END\n"));
        assert_eq!(remote.encode(), STORED);
        assert_eq!(RemoteAddress::decode("http://old\nr\nid\n").unwrap().ca, None);
        assert_eq!(BucketSource::decode("old/photos").unwrap().encode(), "old/photos");
    }
}
