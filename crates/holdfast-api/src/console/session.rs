//! Sessions of the console. The browser holds a session cookie instead of a secret.
//!
//! The cookie says who signed in, until when, and through which process. It ends in a BLAKE3 code,
//! keyed with a key that all members derive from the cluster's secret. So every member accepts it,
//! and the console of another node continues when this node is lost.
//!
//! - A session lasts 15 minutes. Only the process that began it renews it, for at most 12 hours.
//! - A sign-out is stored in the registry ([`super::sign_outs`]). That needs a majority, so the node
//!   also remembers it, and tells the others in a datagram, which may be lost.
//! - Disabling or deleting an access key ends its sessions at the next request, on every node.
//!
//! **Invariant.** Memory for signed-out sessions is bounded, and only somebody who is signed in can
//! use it.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use holdfast_node::random::random_u128;
use tokio::sync::broadcast;

/// How long a session lasts unless it is renewed, in milliseconds.
pub(crate) const SESSION_MS: u64 = 15 * 60 * 1000;
/// How long it can be renewed after signing in, in milliseconds.
const RENEWABLE_MS: u64 = 12 * 3600 * 1000;
/// Signed-out sessions remembered at most.
const SIGNED_OUT_MAX: usize = 4096;
/// Longer cookies are refused unread. Browsers keep none that is longer.
const COOKIE_CHARS_MAX: usize = 4096;
/// Session id, process id, beginning and end.
const FIXED_BYTES: usize = 16 + 8 + 8 + 8;
const CODE_BYTES: usize = 32;

/// A signed-in session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Session {
    pub(super) id: u128,
    /// Id of the process that began it.
    process: u64,
    pub(super) begun_ms: u64,
    /// When it ends, in Unix milliseconds.
    pub(crate) until_ms: u64,
    /// Who signed in: a ticket ([`crate::tickets`]).
    pub(crate) principal: String,
}

/// Creates, checks and ends sessions.
pub(crate) struct Sessions {
    key: [u8; 32],
    process: u64,
    /// Signed-out sessions, each with the time until which it must be remembered.
    ended: Mutex<BTreeMap<u128, u64>>,
    /// Publishes the ids of sessions that are signed out here.
    signed_out: broadcast::Sender<String>,
}

impl Sessions {
    /// With the key that all members share. `None` draws a key, which only this process knows.
    pub(crate) fn new(key: Option<[u8; 32]>) -> Self {
        let drawn = || *blake3::hash(&[random_u128().to_be_bytes(), random_u128().to_be_bytes()].concat()).as_bytes();
        Self {
            key: key.unwrap_or_else(drawn),
            process: (random_u128() >> 64) as u64,
            ended: Mutex::new(BTreeMap::new()),
            signed_out: broadcast::Sender::new(64),
        }
    }

    pub(crate) fn begin(&self, principal: String, now_ms: u64) -> Session {
        Session {
            id: random_u128(),
            process: self.process,
            begun_ms: now_ms,
            until_ms: now_ms + SESSION_MS,
            principal,
        }
    }

    /// Extends a session. `None` if another process began it, or it has reached its longest
    /// duration.
    pub(crate) fn renew(&self, session: &Session, now_ms: u64) -> Option<Session> {
        let last_ms = session.begun_ms + RENEWABLE_MS;
        (session.process == self.process && now_ms < last_ms).then(|| Session {
            until_ms: (now_ms + SESSION_MS).min(last_ms),
            ..session.clone()
        })
    }

    /// Encodes a session as the value of a cookie.
    pub(crate) fn seal(&self, session: &Session) -> String {
        let mut bytes = Vec::with_capacity(FIXED_BYTES + session.principal.len() + CODE_BYTES);
        bytes.extend_from_slice(&session.id.to_be_bytes());
        for number in [session.process, session.begun_ms, session.until_ms] {
            bytes.extend_from_slice(&number.to_be_bytes());
        }
        bytes.extend_from_slice(session.principal.as_bytes());
        let code = blake3::keyed_hash(&self.key, &bytes);
        bytes.extend_from_slice(code.as_bytes());
        holdfast_s3::checksum::hex(&bytes)
    }

    /// Decodes a cookie. `None` if it is forged, expired or signed out.
    pub(crate) fn open(&self, cookie: &str, now_ms: u64) -> Option<Session> {
        if cookie.len() > COOKIE_CHARS_MAX {
            return None;
        }
        let bytes = hex_simd::decode_to_vec(cookie).ok()?;
        let (payload, code) = bytes.split_at_checked(bytes.len().checked_sub(CODE_BYTES)?)?;
        let code: [u8; CODE_BYTES] = code.try_into().ok()?;
        // Hashes compare in constant time.
        if blake3::keyed_hash(&self.key, payload) != blake3::Hash::from(code) {
            return None;
        }
        let (fixed, principal) = payload.split_at_checked(FIXED_BYTES)?;
        let number = |at: usize| Some(u64::from_be_bytes(fixed.get(at..at + 8)?.try_into().ok()?));
        let session = Session {
            id: u128::from_be_bytes(fixed.get(..16)?.try_into().ok()?),
            process: number(16)?,
            begun_ms: number(24)?,
            until_ms: number(32)?,
            principal: String::from_utf8(principal.to_vec()).ok()?,
        };
        let is_over = session.until_ms <= now_ms || self.ended().contains_key(&session.id);
        (!is_over).then_some(session)
    }

    /// Signs a session out, and publishes that for the other nodes.
    pub(crate) fn sign_out(&self, session: &Session, now_ms: u64) {
        self.remember(session.id, session.begun_ms + RENEWABLE_MS, now_ms);
        // Nobody subscribes on a node without peers.
        let _ = self.signed_out.send(format!("{:032x}", session.id));
    }

    /// Signs out a session that was signed out on another node.
    pub(crate) fn end(&self, id: &str, now_ms: u64) {
        if let Ok(id) = u128::from_str_radix(id, 16) {
            self.remember(id, now_ms + RENEWABLE_MS, now_ms);
        }
    }

    /// The ids of sessions that are signed out here from now on.
    pub(crate) fn subscribe_sign_outs(&self) -> broadcast::Receiver<String> {
        self.signed_out.subscribe()
    }

    fn remember(&self, id: u128, until_ms: u64, now_ms: u64) {
        let mut ended = self.ended();
        ended.retain(|_, until_ms| *until_ms > now_ms);
        if ended.len() >= SIGNED_OUT_MAX {
            // Drop the entry that would expire first: its session has had the most time to end by
            // itself.
            let first = ended.iter().min_by_key(|(_, until_ms)| **until_ms).map(|(id, _)| *id);
            first.map(|id| ended.remove(&id));
        }
        ended.insert(id, until_ms);
    }

    fn ended(&self) -> MutexGuard<'_, BTreeMap<u128, u64>> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::{RENEWABLE_MS, SESSION_MS, SIGNED_OUT_MAX, Sessions};

    const NOW_MS: u64 = 1_767_323_045_678;

    #[test]
    fn a_session_is_valid_on_every_member_until_it_expires() {
        let (here, there, elsewhere) = (
            Sessions::new(Some([7; 32])),
            Sessions::new(Some([7; 32])),
            Sessions::new(None),
        );
        let session = here.begin("AK1".to_owned(), NOW_MS);
        let cookie = here.seal(&session);
        assert_eq!(there.open(&cookie, NOW_MS), Some(session));
        assert_eq!(elsewhere.open(&cookie, NOW_MS), None);
        assert_eq!(here.open(&cookie, NOW_MS + SESSION_MS), None);
    }

    #[test]
    fn a_changed_cookie_is_invalid() {
        let sessions = Sessions::new(None);
        let cookie = sessions.seal(&sessions.begin("admin".to_owned(), NOW_MS));
        for at in 0..cookie.len() {
            let mut other = cookie.clone().into_bytes();
            other[at] = if other[at] == b'0' { b'1' } else { b'0' };
            assert_eq!(sessions.open(std::str::from_utf8(&other).unwrap(), NOW_MS), None);
        }
        for other in ["", "00", "zz", &cookie[2..], &format!("{cookie}00"), &"00".repeat(4096)] {
            assert_eq!(sessions.open(other, NOW_MS), None);
        }
    }

    #[test]
    fn sessions_are_renewed_by_the_same_process_for_a_limited_time() {
        let (here, there) = (Sessions::new(Some([7; 32])), Sessions::new(Some([7; 32])));
        let session = here.begin("AK1".to_owned(), NOW_MS);
        assert_eq!(there.renew(&session, NOW_MS), None);
        let later = here.renew(&session, NOW_MS + 1_000).unwrap();
        assert_eq!(later.until_ms, NOW_MS + 1_000 + SESSION_MS);
        let last = here.renew(&later, NOW_MS + RENEWABLE_MS - 1).unwrap();
        assert_eq!(last.until_ms, NOW_MS + RENEWABLE_MS);
        assert_eq!(here.renew(&later, NOW_MS + RENEWABLE_MS), None);
    }

    #[test]
    fn signing_out_ends_renewed_cookies_on_all_nodes() {
        let (here, there) = (Sessions::new(Some([7; 32])), Sessions::new(Some([7; 32])));
        let mut signed_out = here.subscribe_sign_outs();
        let session = here.begin("AK1".to_owned(), NOW_MS);
        let renewed = here.seal(&here.renew(&session, NOW_MS + 1).unwrap());
        here.sign_out(&session, NOW_MS + 2);
        assert_eq!(here.open(&renewed, NOW_MS + 2), None);
        assert!(there.open(&renewed, NOW_MS + 2).is_some());
        there.end(&signed_out.try_recv().unwrap(), NOW_MS + 2);
        assert_eq!(there.open(&renewed, NOW_MS + 2), None);
    }

    #[test]
    fn the_memory_of_signed_out_sessions_is_bounded() {
        let sessions = Sessions::new(None);
        for _ in 0..SIGNED_OUT_MAX + 10 {
            let session = sessions.begin("AK1".to_owned(), NOW_MS);
            sessions.sign_out(&session, NOW_MS);
        }
        assert_eq!(sessions.ended().len(), SIGNED_OUT_MAX);
        let last = sessions.begin("AK1".to_owned(), NOW_MS);
        sessions.sign_out(&last, NOW_MS + 2 * RENEWABLE_MS);
        assert_eq!(sessions.ended().len(), 1, "what is over anyway is forgotten");
    }
}
