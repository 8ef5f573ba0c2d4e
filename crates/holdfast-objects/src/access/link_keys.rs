//! The access keys that sign share links. None is stored: the id names the sharing client, and the secret derives from
//! the cluster's token key. A link is authorized as a request of that client, at the time of use.

use holdfast_core::wire::request::ReadFault;
use holdfast_s3::signature::{Signature, SignedPayload};

use super::authentication::SignerError;
use super::tickets::LINKS;
use super::{Authenticator, Caller, RequestSource};

/// The name of the secret that an operator replaces to revoke all links.
pub(crate) const SHARE_LINKS: &str = "share-links";
/// Begins the id of a key that signs share links. No access key collides, because their ids have no tilde.
pub(crate) const KEY_ID_PREFIX: &str = "link~";

impl Authenticator {
    /// Returns the id and the secret of the key that signs this client's share links.
    pub async fn link_key(&self, sharer: &Caller) -> Result<(String, String), ReadFault> {
        // Replace slashes, because a slash ends the key id in a SigV4 credential.
        let ticket = self.ticket(sharer, LINKS).await?.replace('/', "~");
        let id = [KEY_ID_PREFIX, &ticket].concat();
        let secret = self.link_secret(&id).await?;
        Ok((id, secret))
    }

    /// Authenticates a share link, and returns the client that has shared it. `None` if the link is forged or revoked.
    pub(crate) async fn sharer(
        &self,
        signature: &Signature,
        source: RequestSource,
    ) -> Result<Option<(Caller, SignedPayload)>, SignerError> {
        // The signature is verified first, so that anonymous clients cannot choose which rows are read.
        let Ok(payload) = signature.verify(&self.link_secret(&signature.key_id).await?) else {
            return Ok(None);
        };
        let ticket = signature.key_id.replacen(KEY_ID_PREFIX, "", 1).replace('~', "/");
        Ok(self
            .redeem(&ticket, LINKS, source)
            .await?
            .map(|caller| (caller, payload)))
    }

    async fn link_secret(&self, id: &str) -> Result<String, ReadFault> {
        let client = &self.backend().client;
        let text = format!("{} {id}", client.replaced_ms(SHARE_LINKS).await?.unwrap_or(0));
        Ok(blake3::keyed_hash(&client.token_key(SHARE_LINKS).await?, text.as_bytes()).to_string())
    }
}
