//! Object lock (rule V8): the lock of a new version, and reads and changes of retention and legal hold.
//!
//! **Invariant**: only a round decides whether a lock allows a change or a removal. This file authorizes the client,
//! and tells the round whether the client may bypass governance retention.

use holdfast_core::types::amendment::Change;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::lock::{Lock, Retention};
use holdfast_core::wire::registry_change::CHANGE_ATTEMPTS_MAX;
use holdfast_core::wire::request::{StateChange, WantedBodies, WriteError, WriteFault};
use holdfast_node::clock::unix_ms;
use holdfast_s3::configuration::notification::EventName;
use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::error::ErrorCode::ServiceUnavailable;
use holdfast_s3::error::S3Error;
use holdfast_s3::model::versions::VersionName;

use super::{FoundObject, ObjectRef};
use crate::access::audit_record::WITH_BYPASS;
use crate::access::rights::Ruling;
use crate::access::{self, Caller, WantedAction};
use crate::attributes::{self, Attributes, StoredHeaders, s3_lock};
use crate::buckets::versioning::mode_name;
use crate::error::{BackendResult, OperationError};
use crate::names::versions::sibling_name;
use crate::operations::write::CONTENDED;

impl ObjectRef<'_> {
    /// Authorizes the object lock that a request gives a new object, and adds it to the headers that are stored.
    pub async fn add_lock(
        self,
        caller: &Caller,
        wanted: WantedAction<'_>,
        lock: Lock,
        stored: &mut StoredHeaders,
    ) -> BackendResult<()> {
        if lock == Lock::default() {
            return Ok(());
        }
        self.require_lock_bucket()?;
        let facts = access::write_facts(self.backend, caller, Some(self.bucket), wanted).await?;
        let wanted = WantedAction {
            lock: Some(&lock),
            ..wanted.knowing(facts.as_deref())
        };
        // We authorize again with the lock, because not every front end included it in the first check.
        self.require(caller, wanted)?;
        if lock.retention.is_some() {
            self.require(caller, wanted.also("PutObjectRetention"))?;
        }
        if lock.legal_hold.is_some() {
            self.require(caller, wanted.also("PutObjectLegalHold"))?;
        }
        s3_lock(lock).require_future(unix_ms())?;
        Ok(attributes::add(stored, &lock)?)
    }

    /// Applies the bucket's default retention at commit time, and pins the encryption key of a locked version.
    pub(super) async fn finish_lock(self, headers: &mut StoredHeaders) -> BackendResult<()> {
        if self.add_default_retention(headers)? {
            self.unjudged().keep_key(headers).await?;
        }
        Ok(())
    }

    /// Gives a new version the bucket's default retention, unless it has its own. Returns whether it has a lock now.
    pub(super) fn add_default_retention(self, headers: &mut StoredHeaders) -> BackendResult<bool> {
        if self.bucket.settings.versioning != Versioning::Locked {
            return Ok(false);
        }
        let requested: Lock = Attributes::new(headers).get();
        // The later time counts, so that a wrong clock cannot shorten the retention (rule S4).
        let now_ms = unix_ms().max(self.backend.agreed_ms());
        let lock = requested.or_default(self.bucket.versions.default_retention, now_ms);
        if lock == Lock::default() {
            return Ok(false);
        }
        attributes::remove::<Lock>(headers);
        attributes::add(headers, &lock)?;
        Ok(true)
    }

    pub async fn lock(self) -> BackendResult<(VersionName, Lock)> {
        self.require_lock_bucket()?;
        let found = self.get(WantedBodies::None).await?;
        Ok((found.version_name(), found.sibling.content.lock()))
    }

    /// The parts of a version's lock that a client may read.
    pub fn readable_part(self, caller: &Caller, lock: Lock) -> Lock {
        let may = |action| self.allows(caller, WantedAction::on_object(action, self.key));
        Lock {
            retention: lock.retention.filter(|_| may("GetObjectRetention")),
            legal_hold: lock.legal_hold.filter(|_| may("GetObjectLegalHold")),
            by_default: None,
        }
    }

    /// Replaces the version's retention, or removes it.
    pub async fn set_retention(self, retention: Option<Retention>, asks_bypass: bool) -> BackendResult<VersionName> {
        self.require_lock_bucket()?;
        let lock = Lock {
            retention,
            ..Lock::default()
        };
        s3_lock(lock).require_future(unix_ms())?;
        self.before_change(EventName::PUT_RETENTION).await?;
        let bypasses = asks_bypass && self.may_bypass_governance(Some(&lock));
        self.audit_lock(|| {
            let wanted = retention.map_or("no retention".to_owned(), |retention| {
                format!("{} until {}", mode_name(retention.mode), iso_date(retention.until_ms))
            });
            wanted + if bypasses { WITH_BYPASS } else { "" }
        });
        let FoundObject { version, sibling, .. } = self.change_lock(Change::Retention(retention), bypasses).await?;
        self.after_change(EventName::PUT_RETENTION, version, &sibling).await?;
        Ok(sibling_name(version, &sibling))
    }

    pub async fn set_legal_hold(self, is_on: bool) -> BackendResult<VersionName> {
        self.require_lock_bucket()?;
        self.audit_lock(|| format!("legal hold {}", if is_on { "on" } else { "off" }));
        Ok(self.change_lock(Change::LegalHold(is_on), false).await?.version_name())
    }

    /// Audits the change of a lock that the client asks for. The audit record's status shows whether it succeeded.
    fn audit_lock(self, detail: impl FnOnce() -> String) {
        if let Some(caller) = self.caller {
            caller.source.audit(|record| record.detail = detail());
        }
    }

    async fn change_lock(self, change: Change, bypasses_governance: bool) -> BackendResult<FoundObject> {
        let locks = matches!(change, Change::Retention(Some(_)) | Change::LegalHold(true));
        for _ in 0..CHANGE_ATTEMPTS_MAX {
            let found = self.get(WantedBodies::None).await?;
            let is_first_of_null = found.version.is_null() && found.sibling.content.lock() == Lock::default();
            let explain = |error| {
                if is_first_of_null {
                    needs_absent_nodes(error)
                } else {
                    error
                }
            };
            if is_first_of_null && !locks {
                return Ok(found);
            }
            if locks {
                self.unjudged().keep_key(&found.sibling.content.headers).await?;
            }
            let read = (found.version, &found.sibling);
            if self
                .amend(read, change.clone(), bypasses_governance)
                .await
                .map_err(explain)?
            {
                return Ok(found);
            }
        }
        Err(CONTENDED)
    }

    /// Whether the caller may bypass governance retention. A job never may. A request without the right is not refused
    /// but handled without the bypass, because tools send the header with every removal.
    pub(super) fn may_bypass_governance(self, lock: Option<&Lock>) -> bool {
        let wanted = WantedAction {
            lock,
            ..WantedAction::on_object("BypassGovernanceRetention", self.key)
        };
        self.caller.is_some_and(|caller| self.allows(caller, wanted))
    }

    fn allows(self, caller: &Caller, wanted: WantedAction<'_>) -> bool {
        let version = self.version_name();
        let (bucket, wanted) = (self.bucket, wanted.at(version.as_ref()));
        access::rule(self.backend, caller, &bucket.name, Some(bucket), wanted) == Ok(Ruling::Allowed)
    }

    fn require_lock_bucket(self) -> BackendResult<()> {
        if self.bucket.settings.versioning == Versioning::Locked {
            return Ok(());
        }
        Err(S3Error::no_lock_configuration().into())
    }
}

/// Rewords the failure of a null version's first lock: the usual message counts replicas, which may all be up.
fn needs_absent_nodes(error: OperationError) -> OperationError {
    let message = "The first lock of a null version needs a node that is down; nothing was changed. Try again \
                   later, or copy the version onto its key and lock the copy.";
    match error {
        OperationError::Write(WriteError {
            state: StateChange::Unchanged,
            fault: WriteFault::Unavailable { .. },
        }) => ServiceUnavailable.because(message).unchanged().into(),
        other => other,
    }
}
