//! One of the two buckets of a failback: its state, and its versions key by key.

use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

use holdfast_client::rest::RestClient;
use holdfast_client::types::replication::{DemoteBucket, ReplicationEnd};
use holdfast_s3::portable::PortableVersion;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Exit, Failure};

use super::plan::SharedPast;
use crate::commands::replication::status::not_replicated;
use crate::commands::replication::target::rules_of;

#[derive(Clone)]
pub struct SiteBucket {
    pub name: String,
    pub rest: Rc<RestClient>,
    /// One client without a timeout for each endpoint, for streams of bodies.
    pub nodes: Rc<[RestClient]>,
}

impl SiteBucket {
    pub fn connect(args: &RestArgs, name: &str) -> Result<Self, Failure> {
        let nodes = args
            .endpoints()?
            .into_iter()
            .map(|url| args.client_without_timeout_at(vec![url]));
        Ok(Self {
            name: name.to_owned(),
            rest: args.client()?.into(),
            nodes: nodes.collect::<Result<_, _>>()?,
        })
    }

    pub async fn state(&self) -> Result<ReplicationEnd, Failure> {
        Ok(self.rest.replication_end(&self.name, "").await?.into_typed())
    }

    pub async fn demote(&self, origin_bucket: &str, origin_id: &str) -> Result<(), Failure> {
        let to = DemoteBucket {
            origin_id: origin_id.to_owned(),
            origin_bucket: origin_bucket.to_owned(),
        };
        Ok(self.rest.demote_bucket(&self.name, &to).await.map(drop)?)
    }

    pub async fn promote(&self) -> Result<(), Failure> {
        Ok(self.rest.promote_replica(&self.name).await.map(drop)?)
    }

    /// Reads the origin's ledger and whole replication queue. With `replica`, the progress refers to that very bucket.
    pub async fn past(&self, replica: Option<&ReplicationEnd>) -> Result<SharedPast, Failure> {
        let (mut waiting, mut after) = (HashMap::<String, Vec<_>>::new(), String::new());
        loop {
            let answer = match replica {
                Some(replica) => self.rest.replication_end_towards(&self.name, &after, &replica.id).await,
                None => self.rest.replication_end(&self.name, &after).await,
            };
            let state = answer?.into_typed();
            let mut ledger = state.ledger.ok_or_else(|| not_replicated(&self.name))?;
            for write in ledger.waiting.drain(..) {
                waiting.entry(write.key.clone()).or_default().push(write);
            }
            if let Some(next) = ledger.next.take() {
                after = next;
                continue;
            }
            return Ok(SharedPast {
                rules: rules_of(&ledger)?,
                ledger,
                waiting,
                demoted_ms: state.demoted_ms.filter(|_| state.is_replica),
                returned_ms: replica.and_then(|replica| replica.returned_ms).unwrap_or(0),
                now_ms: state.now_ms,
                keeps_missing: false,
                is_new_origin: false,
                keeps_removed: false,
            });
        }
    }
}

/// Walks the keys of a bucket. It fails at a gap, because a missing version would look like a deletion (rule M11).
pub struct KeyWalk<'a> {
    bucket: &'a SiteBucket,
    listed: VecDeque<PortableVersion>,
    next: Option<String>,
}

impl<'a> KeyWalk<'a> {
    pub const fn new(bucket: &'a SiteBucket) -> Self {
        Self {
            bucket,
            listed: VecDeque::new(),
            next: Some(String::new()),
        }
    }

    /// Returns the next key without consuming it, after listing all its versions.
    pub async fn peek(&mut self) -> Result<Option<String>, Failure> {
        while self.listed.front().map(|it| &it.key) == self.listed.back().map(|it| &it.key)
            && let Some(after) = &self.next
        {
            let (versions, end) = self.bucket.rest.export_versions(&self.bucket.name, None, after).await?;
            if let Some(gap) = end.gaps.first() {
                let what = format!("{} cannot be compared: {gap}", self.bucket.name);
                return Err(Failure::new(what, "start those nodes, and run the command again").exit(Exit::Unavailable));
            }
            self.listed.extend(versions);
            self.next = end.next;
        }
        Ok(self.listed.front().map(|first| first.key.clone()))
    }

    /// Consumes the versions of `key`, oldest first. `key` must not sort after the result of [`Self::peek`].
    pub fn take(&mut self, key: &str) -> Vec<PortableVersion> {
        let count = self.listed.iter().take_while(|version| version.key == key).count();
        self.listed.drain(..count).rev().collect()
    }
}
