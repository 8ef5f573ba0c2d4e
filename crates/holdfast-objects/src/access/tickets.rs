//! Tickets name the client in whatever outlives a request: sessions, grants, links and streams.
//!
//! A ticket is a [`Caller::subject`] with a stamp, which changes when the subject's secret or the token
//! key is replaced, and when the id of its key or the name of its user is used again (rule I4). Until then it has no
//! stamp, and earlier releases understand it. So a ticket proves nothing by itself: it must travel under a signature.

use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::secrets::TOKEN_KEY;

use super::{Authenticator, Caller, RequestSource};

/// The uses of tickets (revocable client names). Each has its own MAC key, so a share link's opens no session.
pub const SESSIONS: &str = "session tickets";
pub const GRANTS: &str = "grant tickets";
pub(crate) const LINKS: &str = "link tickets";
pub const LONG_REQUESTS: &str = "request tickets";

impl Authenticator {
    /// Issues a ticket: a name for the client that becomes invalid when its secret is replaced. Call it right after
    /// authentication, or a client that sends its body slowly could get a ticket for a secret that it never had.
    pub async fn ticket(&self, caller: &Caller, purpose: &str) -> Result<String, ReadFault> {
        let (client, subject) = (&self.backend().client, caller.subject());
        let replaced_ms = match self.secret_name(subject) {
            Some(name) => client.replaced_ms(&name).await?,
            None => None,
        };
        let lives = match (caller.key_stamp(), caller.user_stamp()) {
            (0, 0) => String::new(),
            (key, user) => format!("/{key}/{user}"),
        };
        let is_first = replaced_ms.is_none() && lives.is_empty();
        // A client name with an `@` always gets the `@MAC` suffix, or `ann@example.org` would seem to have one.
        if is_first && !subject.contains('@') && client.setting(TOKEN_KEY).await?.is_none() {
            return Ok(subject.to_owned());
        }
        let stamped = format!("{}{lives} {subject}", replaced_ms.unwrap_or(0));
        let stamp = blake3::keyed_hash(&client.token_key(purpose).await?, stamped.as_bytes());
        Ok(format!("{subject}@{}", &stamp.to_hex()[..32]))
    }

    /// Rebuilds the client that a session or link names by `ticket`, with the rights that it has now. `None` if its key
    /// is disabled, deleted or locked out, or a secret was replaced.
    pub async fn redeem(
        &self,
        ticket: &str,
        purpose: &str,
        source: RequestSource,
    ) -> Result<Option<Caller>, ReadFault> {
        let subject = ticket.rsplit_once('@').map_or(ticket, |(subject, _)| subject);
        let Some(caller) = self.resume(subject, source).await? else {
            return Ok(None);
        };
        // Compare hashes instead of the texts, because that takes constant time.
        let is_current =
            blake3::hash(self.ticket(&caller, purpose).await?.as_bytes()) == blake3::hash(ticket.as_bytes());
        Ok(is_current.then_some(caller))
    }
}
