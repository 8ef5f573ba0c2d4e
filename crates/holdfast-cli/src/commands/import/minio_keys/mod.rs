//! Imports MinIO's users, groups and policies as such, and its users and service accounts as access keys with the same
//! ids and secrets.
//!
//! **Invariants.** Rights never grow (rule M10). A user, key, group or policy that the cluster has or had is neither
//! changed nor revived. Each is created whole and after all that it refers to, so a repeat completes an import.
//!
//! **Weak**: an export does not show whether MinIO leaves its decisions to an authorization plugin. Only a volume does.

mod accounts;
mod catalog;
mod export;
mod inventory;
#[cfg(test)]
mod tests;

use std::fmt;

use accounts::{Circumstances, IdentityPlan, Obstacle, PlannedKey};
use catalog::PolicyWrite;
pub use export::IamExport;
use futures_util::{StreamExt, stream};
use holdfast_client::Error;
use holdfast_client::rest::RestClient;
use holdfast_client::types::identity::NewPolicy;
use holdfast_s3::policy::dialect::Dialect;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_text::escape::escape_control;
use inventory::IdentityInventory;
use jiff::Timestamp;

/// The most users, keys or policies created concurrently. Each waits for all nodes, and for seconds if one is down.
const CREATIONS_MAX: usize = 8;

const DIFFERENCES: &str = "a key may see more names of buckets and attributes of objects than in MinIO, and \
                           conditions on encryption see a bucket's default; see \"What still differs\" in \
                           docs/operate/minio-keys.md";

/// An IAM export of MinIO, and the plan for importing it into one cluster.
pub struct KeyImport {
    export: IamExport,
    plan: IdentityPlan,
    awaits_upgrade: bool,
}

/// What an import of keys did.
#[derive(Default, Debug)]
pub struct KeysCreated {
    pub created: usize,
    /// The access key ids that were skipped, because the cluster has or had them or their users.
    pub taken: Vec<String>,
    pub users: usize,
    pub groups: usize,
    pub policies: usize,
}

impl KeyImport {
    /// Plans the import of an IAM export. If the remote's key `source_key` is MinIO's root, the root's service accounts
    /// are enabled. `closed_buckets` are the cluster's buckets that do not come from the remote.
    pub async fn plan(
        export: IamExport,
        rest: &RestClient,
        source_key: &str,
        closed_buckets: &[&str],
    ) -> Result<Self, Failure> {
        let cluster = IdentityInventory::read(rest).await?;
        let given = Circumstances {
            cluster: &cluster,
            source_key,
            closed_buckets,
            now: Timestamp::now(),
        };
        let plan = IdentityPlan::of(&export, &given);
        Ok(Self {
            export,
            plan,
            awaits_upgrade: cluster.awaits_upgrade,
        })
    }

    pub fn summary(&self) -> String {
        format!(
            "{} ({} disabled), from {}, {} and {}",
            counted(self.plan.keys.len(), "access key"),
            self.plan.keys.iter().filter(|key| key.is_off).count(),
            counted(self.export.users.len(), "user"),
            counted(self.export.service_accounts.len(), "service account"),
            counted(self.export.groups.len(), "group"),
        )
    }

    /// The preview's notes on the keys and rights that are left out or narrowed, one line each.
    pub fn notes(&self) -> Vec<String> {
        let notes = self.plan.notes.iter().map(String::as_str).chain([DIFFERENCES]);
        notes.map(|note| escape_control(note).into_owned()).collect()
    }

    /// The MinIO key ids that cannot be imported, or are in use here. With `is_repeated`, an earlier run may have made
    /// keys.
    ///
    /// **Weak**: secrets cannot be compared, so a repeated run takes a key with the same id and name for its own.
    pub fn staying_behind(&self, is_repeated: bool) -> Vec<String> {
        let is_taken = |key: &&PlannedKey| {
            key.obstacle == Some(Obstacle::Foreign) || (key.obstacle == Some(Obstacle::Alike) && !is_repeated)
        };
        let taken = self.plan.keys.iter().filter(is_taken);
        let taken = taken.map(|key| format!("{} (its id is taken here)", key.id));
        self.plan.left_out.iter().cloned().chain(taken).collect()
    }

    /// Creates the planned policies, groups, users and keys. After a failure, a new plan continues.
    pub async fn apply(&self, rest: &RestClient) -> Result<KeysCreated, Failure> {
        let plan = &self.plan;
        let policies = stream::iter(&plan.policies).map(|it| async move { (&it.name, write_policy(rest, it).await) });
        let mut policies = policies.buffered(CREATIONS_MAX);
        while let Some((name, answer)) = policies.next().await {
            answer.map_err(|error| interrupted("policy", name, error))?;
        }
        let groups = stream::iter(&plan.groups)
            .map(|(name, new)| async move { (name, rest.create_group_once(name, new).await) });
        let mut groups = groups.buffered(CREATIONS_MAX);
        while let Some((name, answer)) = groups.next().await {
            answer.map_err(|error| interrupted("group", name, error))?;
        }
        let users =
            stream::iter(&plan.users).map(|(name, new)| async move { (name, rest.create_user_once(name, new).await) });
        let mut users = users.buffered(CREATIONS_MAX);
        while let Some((name, answer)) = users.next().await {
            answer.map_err(|error| interrupted("user", name, error))?;
        }
        let mut done = KeysCreated {
            users: plan.users.len(),
            groups: plan.groups.len(),
            policies: plan.policies.len(),
            ..KeysCreated::default()
        };
        let keys = stream::iter(&plan.keys).map(|key| async move { (&key.id, self.create_key(rest, key).await) });
        let mut keys = keys.buffered(CREATIONS_MAX);
        while let Some((id, answer)) = keys.next().await {
            if answer.map_err(|error| interrupted("key", id, error))? {
                done.created += 1;
            } else {
                done.taken.push(id.clone());
            }
        }
        Ok(done)
    }

    /// Creates an imported access key. Returns `false` if the import's plan rules the key out, or its id is in use.
    async fn create_key(&self, rest: &RestClient, key: &PlannedKey) -> Result<bool, Error> {
        let answer = match key.obstacle {
            Some(_) => return Ok(false),
            // During an upgrade, creates an ordinary key: older members cannot import one, and no user can be deleted.
            None if self.awaits_upgrade => rest.create_key(&key.new).await,
            None => {
                let mut new = key.new.clone();
                new.policy = key.minio_policy.clone().or(new.policy);
                rest.import_minio_key(&new, key.minio_policy.is_some(), &key.description)
                    .await
            }
        };
        match answer {
            Err(error) if error.has_code("key_exists") => Ok(false),
            answer => answer.map(|_| true),
        }
    }
}

async fn write_policy(rest: &RestClient, policy: &PolicyWrite) -> Result<(), Error> {
    let mut new = NewPolicy::default();
    new.allows.policy = Some(policy.text.clone());
    new.dialect = Some(Dialect::Minio.name().to_owned());
    if policy.overwrites {
        rest.set_policy(&policy.name, &new).await?;
    } else {
        rest.create_policy_once(&policy.name, &new).await?;
    }
    Ok(())
}

fn interrupted(kind: &str, name: &str, error: Error) -> Failure {
    let mut failure = Failure::from(error);
    failure.what = format!("the {kind} {name} cannot be created: {}", failure.what);
    let changes = "some users and keys may have been created; it is safe to run the command again";
    failure.changes(Changes::Partial(changes.to_owned()))
}

fn counted(count: usize, noun: &str) -> String {
    match (count, noun) {
        (1, _) => format!("1 {noun}"),
        (_, "policy") => format!("{count} policies"),
        _ => format!("{count} {noun}s"),
    }
}

impl fmt::Display for KeysCreated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "created {}", counted(self.created, "access key"))?;
        for (count, noun) in [(self.users, "user"), (self.groups, "group"), (self.policies, "policy")] {
            if count > 0 {
                write!(f, ", {}", counted(count, noun))?;
            }
        }
        if !self.taken.is_empty() {
            write!(
                f,
                "; left alone, because their ids are taken, perhaps by an earlier run: {}",
                self.taken.join(", ")
            )?;
        }
        Ok(())
    }
}
