//! Signed-out sessions in the registry, so that a sign-out holds on every node and after restarts.
//!
//! **Invariant.** Storage is bounded, and no session returns. A full list forgets its oldest session,
//! and from then on ends every session that is as old.
//!
//! **Weak**: a client that signs out hundreds of times a day ends the older sessions of the clients
//! that share its list.

use holdfast_core::request::{ReadFault, WriteError};
use holdfast_node::client::ClusterClient;

use super::session::Session;

const LISTS: u8 = 64;
const LINES_MAX: usize = 256;

pub(super) async fn store(client: &ClusterClient, session: &Session) -> Result<(), WriteError> {
    let (name, line) = (list_name(session), line(session.begun_ms, session.id));
    let stored = client.change_setting(&name, |list| Some(with(list.map_or("", |list| list), &line).into()));
    stored.await.map(drop)
}

pub(crate) async fn is_signed_out(client: &ClusterClient, session: &Session) -> Result<bool, ReadFault> {
    let list = client.setting(&list_name(session)).await?;
    Ok(list.is_some_and(|list| ends(&list, &line(session.begun_ms, session.id))))
}

fn list_name(session: &Session) -> String {
    format!(
        "signed-out/{}",
        blake3::hash(session.principal.as_bytes()).as_bytes()[0] % LISTS
    )
}

/// Lines sort by the time of signing in.
fn line(begun_ms: u64, id: u128) -> String {
    format!("{begun_ms:016x}{id:032x}")
}

fn with(list: &str, line: &str) -> String {
    let mut lines: Vec<&str> = list.lines().chain([line]).collect();
    lines.sort_unstable();
    lines.dedup();
    lines[lines.len().saturating_sub(LINES_MAX)..].join("\n")
}

fn ends(list: &str, line: &str) -> bool {
    list.lines().any(|listed| listed == line) || (line < list && list.lines().count() >= LINES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_list_stays_bounded_and_revives_no_session() {
        assert!(!ends(&with("", &line(5, 1)), &line(4, 1)));
        let mut times = 1..=2 * LINES_MAX as u64;
        let list = times.clone().fold(String::new(), |list, at| with(&list, &line(at, 1)));
        assert_eq!(list.lines().count(), LINES_MAX);
        assert!(!ends(&list, &line(*times.end() - 1, 2)));
        assert!(times.all(|at| ends(&list, &line(at, 1))));
    }
}
