//! Signed-out sessions in the registry, so that a sign-out holds on every node and after restarts.
//! docs/internals/format.md describes the lists.
//!
//! **Invariant.** Storage is bounded, no signed-out session becomes valid again, and a sign-out never ends
//! a session of another client. In a full list, the client with the most lines has its two oldest merged
//! into a cutoff, which ends all its sessions that are as old.
//!
//! **Weak**: a list that is full of different clients takes no more. The console then says that some
//! nodes may not know of the sign-out.

use holdfast_core::wire::request::{ReadFault, WriteError};
use holdfast_objects::access::Authenticator;

use super::session::{RENEWABLE_MS, SESSION_MS, Session, busiest_client, client_of};

const LISTS: u8 = 64;
/// Most lines in a list of sign-outs. Must stay below 256: a list of that length was stored by release 0.2.0, and ends
/// every session that is older than its first line.
const LINES_MAX: usize = 255;
/// The random half of a session id with all bits set. In a sign-out list, it also ends the client's older sessions.
const CUTOFF: u128 = u64::MAX as u128;
/// How long a sign-out is kept. By then its session has expired, even on a node whose clock is behind.
const KEPT_MS: u64 = RENEWABLE_MS + SESSION_MS;

/// One line of a list of sign-outs. Lines sort by the time of signing in.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct SignOut {
    begun_ms: u64,
    id: u128,
}

impl SignOut {
    const fn of(session: &Session) -> Self {
        Self {
            begun_ms: session.begun_ms,
            id: session.id,
        }
    }

    fn ends(self, session: Self) -> bool {
        self == session || (self.id == session.id | CUTOFF && session.begun_ms <= self.begun_ms)
    }
}

/// Records a sign-out in the registry, and returns whether it was stored.
pub(super) async fn store(verifier: &Authenticator, session: &Session, now_ms: u64) -> Result<bool, WriteError> {
    let (number, new) = (list_number(session), SignOut::of(session));
    let stored = verifier.change_sign_out_list(number, |list| {
        let changed = with(list.map_or("", |list| list), new, now_ms);
        changed.map(Into::into).or_else(|| list.cloned())
    });
    Ok(stored.await?.is_some_and(|list| ends(&list, new)))
}

pub(crate) async fn is_signed_out(verifier: &Authenticator, session: &Session) -> Result<bool, ReadFault> {
    let list = verifier.sign_out_list(list_number(session)).await?;
    Ok(list.is_some_and(|list| ends(&list, SignOut::of(session))))
}

fn list_number(session: &Session) -> u8 {
    blake3::hash(session.principal.as_bytes()).as_bytes()[0] % LISTS
}

fn lines(list: &str) -> impl Iterator<Item = SignOut> {
    list.lines().filter_map(|line| {
        let (begun_ms, id) = line.split_at_checked(16)?;
        Some(SignOut {
            begun_ms: u64::from_str_radix(begun_ms, 16).ok()?,
            id: u128::from_str_radix(id, 16).ok()?,
        })
    })
}

/// Returns the list with the new sign-out added, or `None` if there is no room.
fn with(list: &str, new: SignOut, now_ms: u64) -> Option<String> {
    let unexpired = lines(list).filter(|line| line.begun_ms.saturating_add(KEPT_MS) > now_ms);
    let mut all: Vec<SignOut> = unexpired.chain([new]).collect();
    all.sort_unstable();
    all.dedup();
    while all.len() > LINES_MAX {
        let busiest = busiest_client(all.iter().map(|line| line.id))?;
        let mut its_own = (0..all.len()).filter(|index| client_of(all[*index].id) == busiest);
        let (oldest, next) = (its_own.next()?, its_own.next()?);
        all[next].id |= CUTOFF;
        all.remove(oldest);
    }
    all.sort_unstable();
    let texts = all.iter().map(|line| format!("{:016x}{:032x}", line.begun_ms, line.id));
    Some(texts.collect::<Vec<_>>().join("\n"))
}

fn ends(list: &str, session: SignOut) -> bool {
    let is_before_full_list = || list.lines().count() > LINES_MAX && Some(session) < lines(list).next();
    lines(list).any(|line| line.ends(session)) || is_before_full_list()
}

#[cfg(test)]
mod tests {
    use super::{KEPT_MS, LINES_MAX, SignOut, ends, with};

    fn session(client: u64, begun_ms: u64) -> SignOut {
        let id = u128::from(client) << 64 | 7;
        SignOut { begun_ms, id }
    }

    fn list_of(sessions: impl Iterator<Item = SignOut>) -> String {
        sessions.fold(String::new(), |list, new| with(&list, new, 0).unwrap())
    }

    /// A full list must not end the older sessions of other clients.
    #[test]
    fn a_flood_of_sign_outs_ends_no_session_of_another_client_and_revives_none() {
        let flood = (10..310).map(|at| session(1, at));
        let signed_out = [session(2, 5), session(2, 6)].into_iter().chain(flood);
        let list = list_of(signed_out.clone());
        assert_eq!(list.lines().count(), LINES_MAX);
        assert!(signed_out.clone().all(|session| ends(&list, session)));
        for kept in [session(2, 1), session(3, 1), session(1, 310)] {
            assert!(!ends(&list, kept), "{kept:?}");
        }
    }

    #[test]
    fn a_list_of_different_clients_takes_more_once_its_sessions_have_expired() {
        let list = list_of((0..LINES_MAX as u64).map(|client| session(client, 1)));
        assert_eq!(with(&list, session(999, 2), 2), None);
        assert_eq!(
            with(&list, session(999, 2), KEPT_MS + 1).unwrap(),
            "000000000000000200000000000003e70000000000000007"
        );
    }
}
