//! Sessions of the console. The browser holds a session cookie instead of a secret.
//!
//! The cookie says who signed in, until when, and through which process. It ends in a BLAKE3 code,
//! keyed with a key that all members derive from the cluster's secret. So every member accepts it,
//! and a load balancer needs no sticky sessions.
//!
//! - A browser's session is bound to the origin secret of its console ([`super::csrf`]). The key of
//!   the code depends on that secret, so the cookie alone opens nothing and reveals nothing about it.
//! - A session lasts 15 minutes. Only the process that began it renews it, for at most 12 hours. The workers
//!   of one machine count as one process, because a browser cannot choose among them (rule K4).
//! - A sign-out is stored in the registry ([`super::sign_outs`]). That needs a majority, so the node
//!   also remembers it, and tells the others in a datagram, which may be lost.
//! - Disabling or deleting an access key ends its sessions at the next request, on every node.
//!
//! **Invariant.** Memory for signed-out sessions is bounded, and only somebody who is signed in can
//! use it.

use std::collections::BTreeMap;

use base64_simd::URL_SAFE_NO_PAD;
use holdfast_node::random::random_u128;
use holdfast_status::watch::SignOuts;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::broadcast;

/// How long a session lasts unless it is renewed, in milliseconds.
pub(crate) const SESSION_MS: u64 = 15 * 60 * 1000;
/// How long after signing in a session can still be renewed, in milliseconds.
pub(super) const RENEWABLE_MS: u64 = 12 * 3600 * 1000;
/// Limits how many signed-out sessions are kept in memory.
const SIGNED_OUT_MAX: usize = 4096;
/// Longer cookies are refused unread. The longest is that of a temporary key, in hex.
const COOKIE_CHARS_MAX: usize = 8192;
/// The bytes of a cookie's fixed fields: session id, process id, start time and expiry.
const FIXED_BYTES: usize = 16 + 8 + 8 + 8;
const CODE_BYTES: usize = 32;

/// A signed-in session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Session {
    /// The session's id. The upper half names the client ([`client_of`]), and the lower half is random.
    pub(super) id: u128,
    /// Id of the process that began the session.
    process: u64,
    pub(super) begun_ms: u64,
    /// When the session ends, in Unix milliseconds.
    pub(crate) until_ms: u64,
    /// Who signed in, in a form that a replaced secret invalidates ([`holdfast_objects::access::tickets`]).
    pub(crate) principal: String,
    /// Binds the session to its origin secret. `None` for a program, which has no such secret.
    pub(super) preview_token: Option<blake3::Hash>,
}

/// What a console request presents besides its session cookie, as protection against CSRF.
#[derive(Clone, Copy, Debug)]
pub(super) enum SessionProof<'a> {
    /// Only the cookie, which suffices for a program's session but not for a browser's.
    Absent,
    OriginSecret(&'a [u8]),
    /// A hash of the browser's CSRF secret and the session id. It appears in URLs, so only reads may accept it.
    PreviewToken(blake3::Hash),
}

impl SessionProof<'_> {
    fn preview_token(self, session_id: u128) -> Option<blake3::Hash> {
        match self {
            Self::Absent => None,
            Self::OriginSecret(secret) => {
                let material = [&session_id.to_be_bytes()[..], secret].concat();
                Some(blake3::derive_key("holdfast console preview token", &material).into())
            }
            Self::PreviewToken(token) => Some(token),
        }
    }
}

/// A number that all sessions of one client share.
pub(super) const fn client_of(session_id: u128) -> u64 {
    (session_id >> 64) as u64
}

/// Returns the client that owns the most of these session ids.
pub(super) fn busiest_client(ids: impl Iterator<Item = u128>) -> Option<u64> {
    let mut counts = BTreeMap::new();
    for id in ids {
        *counts.entry(client_of(id)).or_insert(0_usize) += 1;
    }
    counts
        .into_iter()
        .max_by_key(|(_, count)| *count)
        .map(|(client, _)| client)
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
    /// Creates the sessions with the key that all members share, or with `None` one that only this process knows.
    pub(crate) fn new(key: Option<[u8; 32]>) -> Self {
        let drawn = || *blake3::hash(&[random_u128().to_be_bytes(), random_u128().to_be_bytes()].concat()).as_bytes();
        Self {
            key: key.unwrap_or_else(drawn),
            process: (random_u128() >> 64) as u64,
            ended: Mutex::new(BTreeMap::new()),
            signed_out: broadcast::Sender::new(64),
        }
    }

    /// Lets all workers behind this address renew each other's sessions.
    pub(crate) fn shared_at(self, address: &str) -> Self {
        let hash = blake3::derive_key(
            "holdfast console machine",
            &[&self.key[..], address.as_bytes()].concat(),
        );
        let process = u64::from_be_bytes(std::array::from_fn(|index| hash[index]));
        Self { process, ..self }
    }

    /// Begins a console session. `client` must be the same at each sign-in of a client, so it cannot be the `principal`
    /// of a temporary key, which changes each time.
    pub(super) fn begin(&self, client: &str, principal: String, proof: SessionProof<'_>, now_ms: u64) -> Session {
        // The hash is keyed, so that nobody can search for a name that collides with another client's.
        let hash = blake3::derive_key("holdfast console client", &[&self.key[..], client.as_bytes()].concat());
        let mut id = random_u128().to_be_bytes();
        id[..8].copy_from_slice(&hash[..8]);
        let id = u128::from_be_bytes(id);
        Session {
            id,
            preview_token: proof.preview_token(id),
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
        let code = self.code(&bytes, session.preview_token);
        bytes.extend_from_slice(code.as_bytes());
        match session.preview_token {
            // Browsers get base64: they keep at most 4096 characters, which a key with claims exceeds in hex.
            Some(_) => URL_SAFE_NO_PAD.encode_to_string(bytes),
            None => holdfast_s3::encoding::binary::hex(&bytes),
        }
    }

    fn code(&self, payload: &[u8], preview_token: Option<blake3::Hash>) -> blake3::Hash {
        let key = preview_token.map_or(self.key, |token| {
            blake3::derive_key(
                "holdfast console bound session",
                &[self.key, *token.as_bytes()].concat(),
            )
        });
        blake3::keyed_hash(&key, payload)
    }

    /// Decodes a session cookie. `None` if it is forged, expired, signed out, or bound to another origin secret.
    pub(super) fn open(&self, cookie: &str, proof: SessionProof<'_>, now_ms: u64) -> Option<Session> {
        if cookie.len() > COOKIE_CHARS_MAX {
            return None;
        }
        let bytes = match proof {
            SessionProof::Absent => hex_simd::decode_to_vec(cookie).ok()?,
            _ => URL_SAFE_NO_PAD.decode_to_vec(cookie).ok()?,
        };
        let (payload, code) = bytes.split_at_checked(bytes.len().checked_sub(CODE_BYTES)?)?;
        let code: [u8; CODE_BYTES] = code.try_into().ok()?;
        let id = u128::from_be_bytes(*payload.first_chunk()?);
        let preview_token = proof.preview_token(id);
        // `blake3::Hash` compares in constant time, so the MAC cannot be guessed by timing.
        if self.code(payload, preview_token) != blake3::Hash::from(code) {
            return None;
        }
        let (fixed, principal) = payload.split_at_checked(FIXED_BYTES)?;
        let number = |at: usize| Some(u64::from_be_bytes(fixed.get(at..at + 8)?.try_into().ok()?));
        let session = Session {
            id,
            preview_token,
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
        // The send fails on a node without peers, where nobody subscribes to sign-outs.
        let _ = self.signed_out.send(format!("{:032x}", session.id));
    }

    fn remember(&self, id: u128, until_ms: u64, now_ms: u64) {
        let mut ended = self.ended();
        ended.retain(|_, until_ms| *until_ms > now_ms);
        if ended.len() >= SIGNED_OUT_MAX {
            // Evict from the client with the most entries, so that a flood revives no session of
            // another client. Its oldest session has had the most time to expire.
            let busiest = busiest_client(ended.keys().copied());
            let its_own = ended.iter().filter(|(id, _)| Some(client_of(**id)) == busiest);
            let first = its_own.min_by_key(|(_, until_ms)| **until_ms).map(|(id, _)| *id);
            first.map(|id| ended.remove(&id));
        }
        ended.insert(id, until_ms);
    }

    fn ended(&self) -> MutexGuard<'_, BTreeMap<u128, u64>> {
        self.ended.lock()
    }
}

impl SignOuts for Sessions {
    fn end(&self, id: &str, now_ms: u64) {
        if let Ok(id) = u128::from_str_radix(id, 16) {
            self.remember(id, now_ms + RENEWABLE_MS, now_ms);
        }
    }

    fn subscribe_sign_outs(&self) -> broadcast::Receiver<String> {
        self.signed_out.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::SessionProof::Absent;
    use super::{RENEWABLE_MS, SESSION_MS, SIGNED_OUT_MAX, Sessions, SignOuts};

    const NOW_MS: u64 = 1_767_323_045_678;

    #[test]
    fn a_session_is_valid_on_every_member_until_it_expires() {
        let (here, there, elsewhere) = (
            Sessions::new(Some([7; 32])),
            Sessions::new(Some([7; 32])),
            Sessions::new(None),
        );
        let session = here.begin("AK1", "AK1".to_owned(), Absent, NOW_MS);
        let cookie = here.seal(&session);
        assert_eq!(there.open(&cookie, Absent, NOW_MS), Some(session));
        assert_eq!(elsewhere.open(&cookie, Absent, NOW_MS), None);
        assert_eq!(here.open(&cookie, Absent, NOW_MS + SESSION_MS), None);
    }

    #[test]
    fn a_changed_cookie_is_invalid() {
        let sessions = Sessions::new(None);
        let cookie = sessions.seal(&sessions.begin("admin", "admin".to_owned(), Absent, NOW_MS));
        for at in 0..cookie.len() {
            let mut other = cookie.clone().into_bytes();
            other[at] = if other[at] == b'0' { b'1' } else { b'0' };
            assert_eq!(
                sessions.open(std::str::from_utf8(&other).unwrap(), Absent, NOW_MS),
                None
            );
        }
        for other in ["", "00", "zz", &cookie[2..], &format!("{cookie}00"), &"00".repeat(4096)] {
            assert_eq!(sessions.open(other, Absent, NOW_MS), None);
        }
    }

    #[test]
    fn sessions_are_renewed_by_the_same_process_for_a_limited_time() {
        let (here, there) = (Sessions::new(Some([7; 32])), Sessions::new(Some([7; 32])));
        let session = here.begin("AK1", "AK1".to_owned(), Absent, NOW_MS);
        assert_eq!(there.renew(&session, NOW_MS), None);
        let later = here.renew(&session, NOW_MS + 1_000).unwrap();
        assert_eq!(later.until_ms, NOW_MS + 1_000 + SESSION_MS);
        let last = here.renew(&later, NOW_MS + RENEWABLE_MS - 1).unwrap();
        assert_eq!(last.until_ms, NOW_MS + RENEWABLE_MS);
        assert_eq!(here.renew(&later, NOW_MS + RENEWABLE_MS), None);
    }

    #[test]
    fn the_workers_of_one_machine_renew_each_others_sessions() {
        let [first, second, elsewhere] = ["a", "a", "b"].map(|host| Sessions::new(Some([7; 32])).shared_at(host));
        let session = first.begin("AK1", "AK1".to_owned(), Absent, NOW_MS);
        assert!(second.renew(&session, NOW_MS).is_some());
        assert_eq!(elsewhere.renew(&session, NOW_MS), None);
    }

    #[test]
    fn signing_out_ends_renewed_cookies_on_all_nodes() {
        let (here, there) = (Sessions::new(Some([7; 32])), Sessions::new(Some([7; 32])));
        let mut signed_out = here.subscribe_sign_outs();
        let session = here.begin("AK1", "AK1".to_owned(), Absent, NOW_MS);
        let renewed = here.seal(&here.renew(&session, NOW_MS + 1).unwrap());
        here.sign_out(&session, NOW_MS + 2);
        assert_eq!(here.open(&renewed, Absent, NOW_MS + 2), None);
        assert!(there.open(&renewed, Absent, NOW_MS + 2).is_some());
        there.end(&signed_out.try_recv().unwrap(), NOW_MS + 2);
        assert_eq!(there.open(&renewed, Absent, NOW_MS + 2), None);
    }

    #[test]
    fn the_memory_of_signed_out_sessions_is_bounded() {
        let sessions = Sessions::new(None);
        let other = sessions.begin("AK2", "AK2".to_owned(), Absent, NOW_MS - 1);
        sessions.sign_out(&other, NOW_MS);
        for _ in 0..SIGNED_OUT_MAX + 10 {
            let session = sessions.begin("AK1", "AK1".to_owned(), Absent, NOW_MS);
            sessions.sign_out(&session, NOW_MS);
        }
        assert_eq!(sessions.ended().len(), SIGNED_OUT_MAX);
        assert!(sessions.ended().contains_key(&other.id), "a flood evicts only its own");
        let last = sessions.begin("AK1", "AK1".to_owned(), Absent, NOW_MS);
        sessions.sign_out(&last, NOW_MS + 2 * RENEWABLE_MS);
        assert_eq!(sessions.ended().len(), 1, "what is over anyway is forgotten");
    }
}
