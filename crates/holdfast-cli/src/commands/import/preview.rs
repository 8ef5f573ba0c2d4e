//! Shows what an import will do, and names all that cannot come along.

use std::collections::BTreeSet;

use holdfast_client::shell_quote::quote;
use holdfast_client::types::versions::VersioningState;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::Printer;
use holdfast_terminal::wording::grouped;
use serde_json::{Value, json};

use crate::commands::import::plan::{BucketAction, BucketImport, Omission};

const NEVER_IMPORTED: &str = "Never imported: objects under a customer's key (SSE-C), open uploads, the ACLs of objects, \
                              and LDAP identities.";
const LOCKS: &str = "Locks come along. Nobody can delete a version under a compliance lock, or its bucket, before the \
                     lock ends, so rehearse on a cluster that you can throw away.";
const LIFECYCLE: &str = "Lifecycle rules delete nothing until `holdfast import finish`, which says what will expire.";
const SLASHES: &str =
    "The source reads the key /a as a. Buckets with \"compatibility\" do so here, also after the import.";
const READ_TWICE: &str = "An object whose ETag is no MD5, as under SSE-KMS, may be downloaded twice to verify it. That \
                          doubles its egress fee.";
const RENAMED: &str = "The policies of access keys go by a bucket's name, so no Allow or Deny for the old name holds under \
                       the new one. Review them with `holdfast key rights`.";
const HIDDEN_KEYS: &str =
    "MinIO's listings can hide the key a/b while the key a exists. Name such keys with --also FILE.";
const LIFECYCLE_OF_VOLUME: &str =
    "Lifecycle rules begin to delete when the import ends. It first says what will expire.";

pub const ACLS_REFUSED: &str = "Unlike MinIO, Holdfast refuses puts with an ACL such as public-read. Remove that option \
                                from the clients, or run `holdfast cluster defaults --ignore-acl-headers on`. After \
                                `holdfast bucket owner BUCKET --acls on`, ACLs are accepted, and take effect.";
pub const ROOT_NOT_IMPORTED: &str = "MinIO's root user is not imported. Its clients need `holdfast key create --id ID \
                                     --secret-file FILE`, or, for the id admin, a cluster that was founded with \
                                     HOLDFAST_ROOT_ACCESS_KEY=admin.";

/// What an import from MinIO cannot see, and what changes for MinIO's clients.
pub const MINIO_DIFFERENCES: [&str; 6] = [
    HIDDEN_KEYS,
    ACLS_REFUSED,
    "REDUCED_REDUNDANCY is stored as STANDARD.",
    "User metadata outside ASCII is returned in RFC 2047's form, =?UTF-8?B?...?=, as by AWS. Clients must decode it.",
    "MinIO aborts abandoned uploads after a day. Here they stay for a week, unless you run `holdfast bucket set BUCKET \
     --abort-uploads 1d`.",
    ROOT_NOT_IMPORTED,
];

pub struct Preview<'a> {
    pub plans: &'a [BucketImport],
    /// What cannot be imported and concerns no single bucket.
    pub omissions: &'a [Omission],
    /// The values of `--leave-out`, each of which accepts that something is not imported.
    pub left_out: &'a [String],
    /// Notes about the source as a whole, and about its access keys.
    pub notes: Vec<String>,
    /// Whether the source is a directory of MinIO.
    pub is_volume: bool,
}

impl Preview<'_> {
    /// The `--leave-out` values that the user must still pass, to accept all that cannot be imported.
    pub fn missing_words(&self) -> BTreeSet<&str> {
        let omissions = self.plans.iter().flat_map(|plan| &plan.omissions).chain(self.omissions);
        let missing = omissions.filter(|omission| !self.left_out.contains(&omission.word));
        missing.map(|omission| omission.word.as_str()).collect()
    }

    /// The `--leave-out` flags that the user must still add, or `None` if the import can start.
    pub fn missing_flags(&self) -> Option<String> {
        let flags = self
            .missing_words()
            .into_iter()
            .map(|word| format!("--leave-out {}", quote(word)));
        Some(Vec::from_iter(flags).join(" ")).filter(|flags| !flags.is_empty())
    }

    pub fn print(&self, out: &mut Printer) -> Result<(), Failure> {
        if out.is_json() {
            for plan in self.plans {
                out.line("", || plan_json(plan))?;
            }
            let (words, notes) = (self.missing_words(), self.general_notes());
            let summary = json!({ "leave_out": words, "notes": notes, "omissions": self.omissions });
            out.line("", || json!({ "preview": summary }))?;
        } else {
            for line in self.lines() {
                out.line(line, || Value::Null)?;
            }
        }
        out.flush()
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for plan in self.plans {
            lines.push(format!("{}: {}", plan.bucket, headline(plan)));
            lines.extend(plan.notes.iter().map(|note| format!("  note: {note}")));
            let omissions = plan.omissions.iter();
            lines.extend(omissions.map(|omission| format!("  {}", self.omission_line(omission))));
        }
        lines.push(String::new());
        lines.extend(self.omissions.iter().map(|omission| self.omission_line(omission)));
        lines.extend(self.general_notes().into_iter().map(str::to_owned));
        lines.extend(
            self.missing_flags()
                .map(|flags| format!("To import the rest, add: {flags}")),
        );
        lines
    }

    fn omission_line(&self, Omission { word, what }: &Omission) -> String {
        if self.left_out.contains(word) {
            return format!("left out: {what}");
        }
        format!("cannot come along (--leave-out {}): {what}", quote(word))
    }

    fn general_notes(&self) -> Vec<&str> {
        let has_locks = self.plans.iter().any(|plan| plan.has_object_lock);
        let sets = |name| self.plans.iter().any(|plan| plan.setting_names().contains(&name));
        let renames = self.plans.iter().any(|plan| plan.bucket != plan.source_bucket);
        let fixed = [
            Some(NEVER_IMPORTED),
            has_locks.then_some(LOCKS),
            sets("lifecycle").then_some(if self.is_volume { LIFECYCLE_OF_VOLUME } else { LIFECYCLE }),
            sets("compatibility").then_some(SLASHES),
            renames.then_some(RENAMED),
            (!self.is_volume).then_some(READ_TWICE),
        ];
        self.notes
            .iter()
            .map(String::as_str)
            .filter(|note| !(self.is_volume && *note == HIDDEN_KEYS))
            .chain(fixed.into_iter().flatten())
            .collect()
    }
}

fn headline(plan: &BucketImport) -> String {
    match plan.action {
        BucketAction::Start => {}
        BucketAction::Continue => return "its import has begun, and its configurations stay as they are".to_owned(),
        BucketAction::Finished => return "its import is finished".to_owned(),
        BucketAction::Skip => return "cannot be imported".to_owned(),
    }
    let objects = if plan.has_archived {
        "the objects that are not archived"
    } else {
        "all objects"
    };
    let size = plan.usage.map_or(objects.to_owned(), |usage| {
        format!(
            "about {} versions, {}",
            grouped(usage.versions()),
            show_bytes(usage.size)
        )
    });
    let mut settings = Vec::from_iter(match plan.versioning {
        VersioningState::Off => None,
        VersioningState::Enabled => Some("versioning"),
        VersioningState::Suspended => Some("suspended versioning"),
    });
    settings.extend(plan.has_object_lock.then_some("object lock"));
    settings.extend(plan.setting_names());
    if settings.is_empty() {
        return size;
    }
    format!("{size}; with {}", settings.join(", "))
}

fn plan_json(plan: &BucketImport) -> Value {
    json!({
        "bucket": plan.bucket,
        "source_bucket": plan.source_bucket,
        "action": plan.action,
        "versions": plan.usage.map(|usage| usage.versions()),
        "bytes": plan.usage.map(|usage| usage.size),
        "versioning": plan.versioning,
        "object_lock": plan.has_object_lock,
        "settings": plan.setting_names(),
        "notes": plan.notes,
        "omissions": plan.omissions,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_missing_word_is_asked_for_once_and_can_be_pasted() {
        let mut plan = BucketImport::default();
        for word in ["transitions", "transitions", "replication", "bucket:a b"] {
            plan.omissions.push(Omission {
                word: word.to_owned(),
                what: String::new(),
            });
        }
        let preview = Preview {
            plans: &[plan],
            left_out: &["replication".to_owned()],
            omissions: &[],
            notes: Vec::new(),
            is_volume: false,
        };
        let flags = "--leave-out 'bucket:a b' --leave-out transitions";
        assert_eq!(preview.missing_flags().as_deref(), Some(flags));
    }
}
