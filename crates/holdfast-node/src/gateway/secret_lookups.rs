//! Limits a gateway's questions about secrets, and remembers day keys.
//!
//! Anybody who knows the id of a key can cause a question. A day key is asked for once, and only
//! recent days are. Signatures that a node must check wait apart, so a flood of them delays no
//! other client.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_core::types::bucket::AccessKey;
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::ReadFault;
use parking_lot::RwLock;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

use super::link::ClusterLink;
use crate::clock::unix_s;
use crate::cluster::remotes::{ReadSignature, SourceRead};
use crate::cluster::{SecretAnswer, SecretQuestion, is_recent_day};

/// The most SigV4 day keys in a gateway's cache. Beyond this number, an arbitrary one is evicted.
const DAY_KEYS_MAX: usize = 20_000;
/// The most concurrent questions of one kind that a gateway asks nodes about secrets.
const QUESTIONS_MAX: usize = 64;
/// The timeout of a question about a secret, including its time in the queue.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// A cached day key. The cell is empty while a node is asked, and further requests wait for that answer.
type DayKeyCell = Arc<OnceCell<SecretAnswer>>;

pub(super) struct SecretLookups {
    /// Cached day keys by the secret's fingerprint and the day, so that a new secret finds no key of the old one.
    day_keys: RwLock<HashMap<(String, u32), DayKeyCell>>,
    day_key_turns: Semaphore,
    signature_turns: Semaphore,
    source_turns: Semaphore,
}

impl SecretLookups {
    pub(super) fn new() -> Self {
        Self {
            day_keys: RwLock::default(),
            day_key_turns: Semaphore::new(QUESTIONS_MAX),
            signature_turns: Semaphore::new(QUESTIONS_MAX),
            source_turns: Semaphore::new(QUESTIONS_MAX),
        }
    }

    pub(super) async fn ask(
        &self,
        link: &ClusterLink,
        key: &AccessKey,
        question: SecretQuestion,
    ) -> Result<SecretAnswer, ReadFault> {
        if matches!(question, SecretQuestion::Forward(_)) {
            // Forwarded requests skip the queues of secret lookups, where users would delay operators. The front end
            // limits them itself.
            return Box::pin(link.ask_about_secret("", "", question)).await;
        }
        let SecretQuestion::DayKey(day) = question else {
            return in_time(in_turn(
                &self.signature_turns,
                link.ask_about_secret(&key.id, &key.secret, question),
            ))
            .await;
        };
        let Some(cell) = self.cell((key.secret.clone(), day)) else {
            return Ok(SecretAnswer::No);
        };
        if let Some(known) = cell.get() {
            return Ok(known.clone());
        }
        let ask = || async {
            match in_turn(
                &self.day_key_turns,
                link.ask_about_secret(&key.id, &key.secret, question),
            )
            .await
            {
                Ok(day_key @ SecretAnswer::DayKey(_)) => Ok(day_key),
                not_remembered => Err(not_remembered),
            }
        };
        in_time(async { cell.get_or_try_init(ask).await.cloned().or_else(|other| other) }).await
    }

    pub(super) async fn ask_for_signature(
        &self,
        link: &ClusterLink,
        bucket: BucketId,
        read: SourceRead,
    ) -> Result<Option<ReadSignature>, ReadFault> {
        let ask = link.ask_about_secret("", "", SecretQuestion::Sign(bucket, read));
        Ok(match in_time(in_turn(&self.source_turns, ask)).await? {
            SecretAnswer::Signed(signature) => Some(signature),
            _ => None,
        })
    }

    /// The cache cell of a SigV4 day key, or `None` if the day is not recent, because no node would give that key out.
    fn cell(&self, name: (String, u32)) -> Option<DayKeyCell> {
        if let Some(cell) = self.day_keys.read().get(&name) {
            return Some(cell.clone());
        }
        if !is_recent_day(name.1, unix_s()) {
            return None;
        }
        let mut day_keys = self.day_keys.write();
        if day_keys.len() >= DAY_KEYS_MAX {
            day_keys.extract_if(|_, _| true).next();
        }
        Some(day_keys.entry(name).or_default().clone())
    }

    pub(super) fn forget_past_days(&self) {
        let (mut day_keys, now_s) = (self.day_keys.write(), unix_s());
        day_keys.retain(|(_, day), _| is_recent_day(*day, now_s));
    }
}

async fn in_turn<T>(turns: &Semaphore, ask: impl Future<Output = T>) -> T {
    let _turn = turns.acquire().await;
    ask.await
}

/// Adds the timeout to a question about a secret. It is boxed, or every request's future would grow by its size.
fn in_time<T>(ask: impl Future<Output = Result<T, ReadFault>>) -> impl Future<Output = Result<T, ReadFault>> {
    let late = ReadFault::TimedOut { needed: 1, answered: 0 };
    Box::pin(async { timeout(ANSWER_WITHIN, ask).await.unwrap_or(Err(late)) })
}
