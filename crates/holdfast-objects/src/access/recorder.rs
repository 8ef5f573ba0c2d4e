//! Records the verdict of each policy and ACL on a request, for an operator who asks why the request is refused.
//!
//! Only the caller that `explain.rs` makes has a recorder. Nothing here affects a ruling.

use holdfast_s3::policy::{AccessPolicy, Permission, PolicyHolder, PolicyRequest};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::caller_policies::{AskedPolicy, PolicySource};
use super::rights::Ruling;

/// Lower-case prefixes of the condition keys whose values are known for the hypothetical request of `holdfast why`.
const KNOWN_FACTS: [&str; 15] = [
    "aws:currenttime",
    "aws:epochtime",
    "aws:securetransport",
    "aws:user",
    "aws:principal",
    "aws:resourceaccount",
    "aws:requestedregion",
    "aws:tokenissuetime",
    "aws:multifactorauth",
    "s3:resourceaccount",
    "s3:prefix",
    "s3:versionid",
    "s3:existingobjecttag/",
    "minio:existingobjecttag/",
    "jwt:",
];

/// Whose policy or ACL a verdict comes from: user, key, boundary or bucket. Rule I1 combines these layers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Layer {
    User,
    Key,
    Boundary,
    /// The verdict comes from the bucket's policy, or from an ACL.
    Bucket,
}

/// The verdict of one policy or ACL on a request.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) layer: Layer,
    pub(super) source: String,
    pub(super) permission: Permission,
    /// The statement that gave the verdict: its position in the policy, from 1, and its JSON.
    pub(super) statement: Option<(usize, String)>,
    pub(super) notes: Vec<String>,
    /// The condition keys on which the verdict depends, but which the hypothetical request has no values for.
    pub(super) unknown_facts: Vec<String>,
}

/// The record of authorizing one action: each policy's verdict, and the ruling. A request may need several.
#[derive(Debug)]
pub(super) struct Judgement {
    pub(super) action: &'static str,
    pub(super) findings: Vec<Finding>,
    pub(super) ruling: Option<Ruling>,
    /// The built-in rule that has decided the request regardless of policies.
    pub(super) overruled_by: Option<&'static str>,
}

#[derive(Default, Debug)]
pub(crate) struct Recorder(Mutex<Vec<Judgement>>);

impl Recorder {
    pub(super) fn begin(&self, action: &'static str) {
        self.0.lock().push(Judgement {
            action,
            findings: Vec::new(),
            ruling: None,
            overruled_by: None,
        });
    }

    /// Edits the record of the latest authorization check.
    pub(super) fn amend(&self, change: impl FnOnce(&mut Judgement)) {
        if let Some(judgement) = self.0.lock().last_mut() {
            change(judgement);
        }
    }

    pub(super) fn take(&self) -> Vec<Judgement> {
        std::mem::take(&mut *self.0.lock())
    }

    pub(super) fn note_acl(&self, source: &str, is_granted: bool) {
        let finding = Finding {
            layer: Layer::Bucket,
            source: source.to_owned(),
            permission: if is_granted {
                Permission::Allowed
            } else {
                Permission::Unstated
            },
            statement: None,
            notes: Vec::new(),
            unknown_facts: Vec::new(),
        };
        self.amend(|judgement| judgement.findings.push(finding));
    }

    /// Records that the public access block voids the `Allow` of the bucket's policy, which was evaluated last.
    pub(super) fn note_public_access_block(&self) {
        self.amend(|judgement| {
            if let Some(finding) = judgement.findings.last_mut() {
                finding.permission = Permission::Unstated;
                let note = "It would allow this, but it is public, and the bucket's public access block has \
                            RestrictPublicBuckets.";
                finding.notes.push(note.to_owned());
            }
        });
    }

    /// Evaluates a policy like [`AccessPolicy::permission`], and records its verdict.
    pub(super) fn ask(&self, policy: AskedPolicy<'_>, request: &PolicyRequest<'_>) -> Permission {
        let finding = Finding::of(policy, request);
        let permission = finding.permission;
        self.amend(|judgement| judgement.findings.push(finding));
        permission
    }
}

impl Finding {
    fn of(policy: AskedPolicy<'_>, request: &PolicyRequest<'_>) -> Self {
        let (permission, deciding) = policy.parsed.deciding_statement(request);
        let document: Value = serde_json::from_str(policy.text).unwrap_or_default();
        let statements = match &document["Statement"] {
            Value::Array(statements) => &statements[..],
            one => std::slice::from_ref(one),
        };
        let (layer, holder) = match policy.source {
            PolicySource::OfUser(_) => (Layer::User, PolicyHolder::AccessKey),
            PolicySource::Own | PolicySource::OfRole(_) => (Layer::Key, PolicyHolder::AccessKey),
            PolicySource::Bucket(name) => (Layer::Bucket, PolicyHolder::Bucket(name)),
            _ => (Layer::Boundary, PolicyHolder::AccessKey),
        };
        let mut finding = Self {
            layer,
            source: policy.source.to_string(),
            permission,
            statement: deciding.and_then(|index| Some((index + 1, statements.get(index)?.to_string()))),
            notes: Vec::new(),
            unknown_facts: Vec::new(),
        };
        let permission_by = |statement: &Value| {
            let mut alone = json!({ "Statement": [statement] });
            if let Some(version) = document.get("Version") {
                alone["Version"] = version.clone();
            }
            let request = PolicyRequest {
                steps: None,
                ..*request
            };
            AccessPolicy::stored(&alone.to_string(), holder).map_or(Permission::Unstated, |it| it.permission(&request))
        };
        for (index, statement) in statements.iter().enumerate() {
            finding.review_condition(index + 1, statement, request, &permission_by);
        }
        if policy.source.is_translated() && (deciding.is_some() || !finding.notes.is_empty()) {
            let note = "The policy is in MinIO's dialect, so statements are those of its translation.";
            finding.notes.push(note.to_owned());
        }
        finding
    }

    /// Records how a statement's condition affects the verdict, if all else in the statement matches the request.
    fn review_condition(
        &mut self,
        number: usize,
        statement: &Value,
        request: &PolicyRequest<'_>,
        permission_by: &dyn Fn(&Value) -> Permission,
    ) {
        let mut unconditional = statement.clone();
        let Some(Value::Object(condition)) = unconditional.as_object_mut().and_then(|it| it.remove("Condition")) else {
            return;
        };
        let effect = permission_by(&unconditional);
        if effect == Permission::Unstated {
            return;
        }
        let keys = condition.values().filter_map(Value::as_object).flat_map(|it| it.keys());
        self.unknown_facts
            .extend(keys.filter(|key| !is_known(key, request)).cloned());
        if effect > self.permission && permission_by(statement) == Permission::Unstated {
            let verb = if effect == Permission::Denied { "deny" } else { "allow" };
            let condition = Value::Object(condition);
            self.notes.push(format!(
                "Statement {number} would {verb} this, but its condition does not hold: {condition}."
            ));
        }
    }
}

fn is_known(condition_key: &str, request: &PolicyRequest<'_>) -> bool {
    match condition_key.to_ascii_lowercase().as_str() {
        "aws:sourceip" => request.source.is_some(),
        "aws:useragent" => false,
        key => KNOWN_FACTS.iter().any(|known| key.starts_with(known)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[
        {"Effect":"Allow","Action":"s3:PutObject","Resource":"*","Condition":{"StringLike":{"aws:Referer":"x"}}},
        {"Effect":"Allow","Action":"s3:GetObject","Resource":"*","Condition":{"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}}}]}"#;

    fn finding(address: Option<&str>) -> Finding {
        let policy = AskedPolicy {
            source: PolicySource::Own,
            text: POLICY,
            parsed: &AccessPolicy::stored(POLICY, PolicyHolder::AccessKey).unwrap(),
        };
        let request = PolicyRequest {
            principal: Some("key"),
            action: "GetObject",
            resource: "b/k",
            source: address.map(|address| address.parse().unwrap()),
            ..PolicyRequest::default()
        };
        Finding::of(policy, &request)
    }

    #[test]
    fn the_deciding_statement_is_named() {
        let found = finding(Some("192.0.2.1"));
        let (number, statement) = found.statement.unwrap();
        assert!(number == 2 && statement.contains("s3:GetObject"), "{statement}");
        assert!(found.notes.is_empty() && found.unknown_facts.is_empty());
    }

    #[test]
    fn only_the_conditions_of_matching_statements_are_reported() {
        let found = finding(None);
        assert_eq!(found.permission, Permission::Unstated);
        assert_eq!(found.unknown_facts, ["aws:SourceIp"]);
        assert!(matches!(&found.notes[..], [note] if note.starts_with("Statement 2 would allow")));
    }
}
