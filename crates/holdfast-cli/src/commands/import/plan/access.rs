//! Plans who may use an imported bucket: its policy, ACL, ownership and public access block.
//!
//! **Invariant**: rights never grow (rule M10). A policy whose limits cannot be kept is omitted as a whole.

use std::collections::BTreeSet;

use holdfast_s3::encoding::xml::Element;
use holdfast_s3::model::acl::ObjectOwnership;
use holdfast_s3::policy::dialect::narrow_bucket_policy;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_text::escape::escape_control;

use super::BucketImport;

const RESTRICT_PUBLIC: &str = "RestrictPublicBuckets";
const SWITCHES: [&str; 4] = [
    "BlockPublicAcls",
    "IgnorePublicAcls",
    "BlockPublicPolicy",
    RESTRICT_PUBLIC,
];

impl BucketImport {
    /// Plans the bucket's policy. With `is_restricted`, the source's public access block may neutralise a public one.
    pub(super) fn add_policy(&mut self, text: &str, is_restricted: bool, is_minio: bool, takes_unsigned_writes: bool) {
        let Some(text) = self.with_name_here(text) else {
            return self.omit(
                "policy",
                "its policy names buckets by a pattern, which may not cover the new name",
            );
        };
        let narrowed = narrow_bucket_policy(&text, is_minio, takes_unsigned_writes);
        let notes = Vec::from_iter(narrowed.notes.iter().map(|note| escape_control(note)));
        if narrowed.inexpressible_deny {
            let why = notes.join("; ");
            return self.omit(
                "policy",
                format!("its policy has a Deny that Holdfast cannot express: {why}"),
            );
        }
        self.notes
            .extend(notes.iter().map(|note| format!("its policy: {note}")));
        let Some(text) = narrowed.policy else { return };
        let policy = match AccessPolicy::parse(&text, PolicyHolder::Bucket(&self.bucket)) {
            Ok(policy) => policy,
            Err(error) => return self.omit("policy", format!("its policy: {}", error.message)),
        };
        if policy.is_public() && is_restricted {
            return self.omit(
                "policy",
                format!("its policy is public, but may be held back by {RESTRICT_PUBLIC}"),
            );
        }
        if policy.is_public() {
            self.notes.push("its policy makes it public".to_owned());
        }
        self.policy = Some(text);
    }

    /// Notes whether a policy that lets everybody write will also allow unsigned writes in this cluster.
    pub(super) fn note_unsigned_writes(&mut self, follow_policy: bool) {
        let (text, bucket) = (self.policy.as_deref().unwrap_or_default(), &self.bucket);
        if !AccessPolicy::parse(text, PolicyHolder::Bucket(bucket)).is_ok_and(|it| it.allows_writes_to_everybody()) {
            return;
        }
        self.notes.push(if follow_policy {
            format!(
                "warning: its policy lets anybody write without a signature, here too. `holdfast bucket set {bucket} \
                 --unsigned-writes off` ends that"
            )
        } else {
            format!("unsigned writes are refused until you run `holdfast bucket set {bucket} --unsigned-writes on`")
        });
    }

    /// The policy with the bucket's new name in its resources. `None`: a resource does not name the bucket exactly.
    fn with_name_here(&self, policy: &str) -> Option<String> {
        const ARN: &str = "\"arn:aws:s3:::";
        if self.bucket == self.source_bucket {
            return Some(policy.to_owned());
        }
        // Reserialises the policy, which removes JSON escapes that could hide a bucket's name.
        let policy = serde_json::from_str::<serde_json::Value>(policy).ok()?.to_string();
        let mut pieces = policy.split(ARN);
        let mut renamed = pieces.next()?.to_owned();
        for piece in pieces {
            let rest = piece
                .strip_prefix(&self.source_bucket)
                .filter(|rest| rest.starts_with(['/', '"']))?;
            renamed.extend([ARN, &self.bucket, rest]);
        }
        Some(renamed)
    }

    /// Omits an ACL that grants access to others. Garage names no owner but the asking key, and MinIO leaves ids empty.
    pub(super) fn add_acl(&mut self, acl: &Element, own_key_id: &str) {
        let owner = acl.child("Owner").and_then(|owner| owner.child_text("ID"));
        let grants = acl
            .child("AccessControlList")
            .into_iter()
            .flat_map(|list| &list.children);
        let names = grants.filter_map(|grant| grant.child("Grantee")).filter_map(|grantee| {
            let names = ["URI", "ID", "EmailAddress"].into_iter();
            names
                .filter_map(|name| grantee.child_text(name))
                .find(|name| !name.is_empty())
        });
        let others: BTreeSet<&str> = names
            .filter(|name| Some(*name) != owner && *name != own_key_id)
            .collect();
        if !others.is_empty() {
            let others = Vec::from_iter(others).join(", ");
            self.omit("acl", format!("its ACL, so these lose their access: {others}"));
        }
    }

    /// Plans the bucket's object ownership. Ignores an empty value, which SeaweedFS returns if none was set.
    pub(super) fn add_ownership(&mut self, controls: &Element) {
        let name = controls
            .child("Rule")
            .and_then(|rule| rule.child_text("ObjectOwnership"));
        match name.filter(|name| !name.is_empty()).map(ObjectOwnership::from_name) {
            Some(Ok(ownership)) => self.ownership = Some(ownership),
            Some(Err(error)) => self.omit("ownership", format!("its object ownership: {}", error.message)),
            None => {}
        }
    }

    /// Plans the bucket's public access block. Returns whether the block restricts a public policy.
    pub(super) fn add_public_access_block(&mut self, block: &Element, can_be_set: bool) -> bool {
        let is_on = |name: &&str| {
            block
                .child_text(name)
                .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        };
        let switches: Vec<&str> = SWITCHES.into_iter().filter(is_on).collect();
        let restricts = switches.contains(&RESTRICT_PUBLIC);
        if can_be_set || switches.is_empty() {
            self.public_access_block = switches;
        } else {
            self.omit(
                "public-access-block",
                "its public access block, unless HOLDFAST_ENDPOINT and the root key of this cluster are set",
            );
        }
        restricts
    }
}

#[cfg(test)]
mod tests {
    use super::super::element;
    use super::*;

    fn plan() -> BucketImport {
        BucketImport {
            bucket: "photos".to_owned(),
            source_bucket: "photos".to_owned(),
            ..BucketImport::default()
        }
    }

    #[test]
    fn only_grants_to_others_are_an_omission() {
        for (owner, grantee, omissions) in [
            ("<Owner><ID></ID></Owner>", "<Type>CanonicalUser</Type>", 0),
            ("<Owner><ID>admin</ID></Owner>", "<ID>admin</ID>", 0),
            ("", "<ID>GK1</ID>", 0),
            ("<Owner><ID>admin</ID></Owner>", "<ID>guest</ID>", 1),
            (
                "",
                "<ID></ID><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>",
                1,
            ),
        ] {
            let acl =
                format!("{owner}<AccessControlList><Grant><Grantee>{grantee}</Grantee></Grant></AccessControlList>");
            let mut plan = plan();
            plan.add_acl(&element("AccessControlPolicy", &acl), "GK1");
            assert_eq!(plan.omissions.len(), omissions, "{acl}");
        }
    }

    #[test]
    fn a_public_policy_that_the_source_restricts_does_not_come_along() {
        let policy = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": {"AWS": ["*"]},
            "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::photos/*"]}]}"#;
        for is_restricted in [false, true] {
            let mut plan = plan();
            plan.add_policy(policy, is_restricted, true, false);
            assert_eq!(plan.policy.is_none(), is_restricted);
            assert_eq!(plan.words().contains(&"policy"), is_restricted);
        }
    }

    #[test]
    fn a_deny_follows_a_renamed_bucket_or_stops_the_import() {
        for (resource, is_kept) in [(r"My_Bucket\/secret/*", true), ("My_*/secret/*", false)] {
            let mut plan = BucketImport {
                source_bucket: "My_Bucket".to_owned(),
                ..plan()
            };
            let deny = r#""Effect": "Deny", "Principal": "*", "Action": "s3:GetObject""#;
            plan.add_policy(
                &format!(r#"{{"Statement": [{{{deny}, "Resource": "arn:aws:s3:::{resource}"}}]}}"#),
                false,
                true,
                false,
            );
            assert_eq!(plan.words().is_empty(), is_kept);
            assert_eq!(
                plan.policy.is_some_and(|policy| policy.contains(":::photos/secret/*")),
                is_kept
            );
        }
    }
}
