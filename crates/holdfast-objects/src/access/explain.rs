//! Answers "why was this refused?": runs a hypothetical request through the code that authorizes real ones, and
//! explains what `recorder.rs` has recorded on the way. It changes nothing.
//!
//! **Weak**: the hypothetical request has no headers and no signature, and one action. A real one may need several, as
//! a copy does. Quotas and object locks are not rights, and are not considered. Temporary keys are not stored, so they
//! cannot be asked about.

use std::net::IpAddr;
use std::sync::Arc;

use holdfast_core::types::bucket::{Bucket, KeyState};
use holdfast_node::clock::unix_ms;
use holdfast_s3::admin::chosen_keys::TEMPORARY_ID_PREFIX;
use holdfast_s3::model::names::check_bucket_name;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::policy::{Permission, action_named, is_on_object, plain_action};

use super::audit_record::COPY_SOURCE;
use super::filled_buckets::require_replicator;
use super::open_object::open_object;
use super::recorder::{Finding, Judgement, Layer, Recorder};
use super::rights::{Ruling, authorize, block_of, ownership_of, unjudged_bucket, visible_buckets};
use super::{Authenticator, Caller, RequestSource, WantedAction};
use crate::backend::Backend;
use crate::backend::identity::resolution::Lockout;
use crate::backend::identity::rows::KeyDetails;
use crate::error::{BackendResult, OperationError, RequestError, RequestResult};
use crate::server::Operator;

/// S3's default for `max-keys` in a listing.
const LISTED_KEYS: u64 = 1_000;

pub struct Question<'a> {
    /// The access key that signs the hypothetical request. Empty for an unsigned request.
    pub key_id: &'a str,
    /// An action with or without `s3:`, or an operation as the audit log names it.
    pub action: &'a str,
    pub bucket: &'a str,
    /// The object's key, or the prefix of a listing.
    pub key: &'a str,
    pub version: Option<&'a str>,
    pub address: Option<IpAddr>,
    pub is_tls: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Explanation {
    pub is_allowed: bool,
    /// One sentence that says why the request is allowed or refused.
    pub summary: String,
    pub what_to_do: Option<String>,
    pub steps: Vec<JudgedStep>,
}

/// The verdict of one policy, ACL or built-in rule on the request that is being explained.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JudgedStep {
    /// Names the policy, ACL or rule, such as "the policy readers, through the group staff".
    pub source: String,
    pub outcome: StepVerdict,
    pub decides: bool,
    /// The policy statement that gave the verdict, as JSON in AWS's dialect.
    pub statement: Option<String>,
    pub note: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepVerdict {
    Allows,
    Denies,
    Silent,
}

pub async fn explain(verifier: &Authenticator, _: Operator, question: &Question<'_>) -> RequestResult<Explanation> {
    let (backend, action) = (verifier.backend(), checked_action(question)?);
    let version = question.version.map(VersionName::parse).transpose();
    let version = version.map_err(OperationError::from)?;
    let wanted = wanted_action(action, question.key, version.as_ref())?;
    let (mut caller, is_translated) = match caller_of(verifier, question).await? {
        Ok(found) => found,
        Err(refusal) => return Ok(refusal),
    };
    let recorder = Arc::new(Recorder::default());
    caller.recorder = Some(recorder.clone());
    let name = if action == "ListAllMyBuckets" {
        ""
    } else {
        question.bucket
    };
    let bucket = match name {
        "" => None,
        name => unjudged_bucket(backend, &caller, name).await?,
    };
    let judged = Box::pin(judge(backend, &caller, name, bucket.as_deref(), wanted)).await;
    let refusal = match judged {
        Ok(()) => None,
        Err(fault @ OperationError::Read(_)) => return Err(fault.into()),
        Err(refusal) => Some(refusal),
    };
    // Explain the action's last authorization, because it is evaluated again once the object's tags are read.
    let is_asked = |judgement: &Judgement| plain_action(judgement.action) == plain_action(action);
    let mut judgement = recorder.take().into_iter().rfind(is_asked);
    let findings = judgement.iter_mut().flat_map(|judgement| &mut judgement.findings);
    for finding in findings.filter(|finding| is_translated && finding.layer == Layer::Key) {
        let note = "The policy was given in MinIO's dialect, so statements are those of its translation.";
        finding.notes.push(note.to_owned());
    }
    let case = Case {
        caller: &caller,
        bucket: bucket.as_deref(),
        refusal,
    };
    Ok(case.explanation(judgement))
}

fn checked_action(question: &Question<'_>) -> RequestResult<&'static str> {
    let of_copy = (question.action == COPY_SOURCE).then_some("GetObject");
    let action = action_named(question.action).or(of_copy).ok_or_else(|| {
        RequestError::bad_request(
            format!("{:.64} is no action of S3", question.action),
            "name one action as policies do, such as s3:GetObject or s3:ListBucket",
        )
    })?;
    if !question.bucket.is_empty() && check_bucket_name(question.bucket).is_err() {
        return Err(RequestError::bad_request(
            format!("no bucket can have the name {:.80}", question.bucket),
            "write 3 to 63 lower-case letters, digits, dots and hyphens",
        ));
    }
    let missing = if question.bucket.is_empty() && action != "ListAllMyBuckets" {
        "a bucket"
    } else if question.key.is_empty() && is_on_object(action) {
        "the key of an object"
    } else {
        return Ok(action);
    };
    Err(RequestError::bad_request(
        format!("s3:{action} needs {missing}"),
        "name it, as in hf://BUCKET/KEY",
    ))
}

fn wanted_action<'a>(
    action: &'static str,
    key: &'a str,
    version: Option<&'a VersionName>,
) -> RequestResult<WantedAction<'a>> {
    Ok(match action {
        "ListBucket" | "ListBucketVersions" => WantedAction::list(key, "", LISTED_KEYS).also(action),
        _ if !is_on_object(action) => WantedAction::on_bucket(action),
        _ if version.is_none() && plain_action(action) != action => {
            return Err(RequestError::bad_request(
                format!("s3:{action} needs the id of a version"),
                "name the version, or ask about the action without Version",
            ));
        }
        _ => WantedAction::on_object(plain_action(action), key).at(version),
    })
}

/// Returns the question's caller and whether its policy was translated from MinIO's dialect, or why its key is refused.
async fn caller_of(
    verifier: &Authenticator,
    question: &Question<'_>,
) -> RequestResult<Result<(Caller, bool), Explanation>> {
    let (id, mut source) = (question.key_id, RequestSource::default());
    (source.address, source.is_tls) = (question.address, question.is_tls);
    if id.is_empty() {
        return Ok(Ok((Caller::anonymous(source), false)));
    }
    let of_key = |why: &str, what_to_do: &str| Ok(Err(locked_out("the access key", why, what_to_do.to_owned())));
    let Some(key) = verifier.backend().client.access_key(id).await? else {
        if id.starts_with(TEMPORARY_ID_PREFIX) {
            return Err(RequestError::bad_request(
                "this looks like a temporary key, whose rights are in its session token",
                "ask about the access key that it came from, and see `holdfast role list`",
            ));
        }
        let advice = "take the id from `holdfast key list`; the name of a user does not work here";
        return of_key("no access key has this id", advice);
    };
    if key.state != KeyState::Enabled {
        return of_key("the key is disabled", &format!("run `holdfast key enable {id}`"));
    }
    if !key.is_active(unix_ms() / 1000) {
        return of_key("the key has expired", "make a new one with `holdfast key create`");
    }
    let user = key.user.as_deref().unwrap_or_default();
    Ok(match verifier.key_holder(&key, source).await? {
        Ok(caller) => Ok((caller, KeyDetails::of(&key).minio_policy.is_some())),
        Err(lockout) => Err(locked_out(
            &format!("the user {user}"),
            &lockout.to_string(),
            remedy(&lockout, user),
        )),
    })
}

fn remedy(lockout: &Lockout, user: &str) -> String {
    match lockout {
        Lockout::DisabledUser => format!("run `holdfast user enable {user}`"),
        Lockout::DeletedUser => {
            "make a new key, because a later user of that name does not get the old ones".to_owned()
        }
        Lockout::DisabledGroup(group) => {
            format!("run `holdfast group enable {group}`, or `holdfast group remove {group} {user}`")
        }
        Lockout::MissingGroup(group) => format!("run `holdfast group remove {group} {user}`"),
        Lockout::MissingPolicy { name, group } => match group {
            Some(group) => format!("run `holdfast policy detach {name} --group {group}`"),
            None => format!("run `holdfast policy detach {name} --user {user}`"),
        },
    }
}

fn locked_out(source: &str, why: &str, what_to_do: String) -> Explanation {
    Explanation {
        is_allowed: false,
        summary: format!("Every request is refused, because {why}."),
        what_to_do: Some(what_to_do),
        steps: vec![JudgedStep::deciding(source, StepVerdict::Denies)],
    }
}

/// Runs the same authorization checks as the real operation for this action, without performing the operation.
async fn judge(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    bucket: Option<&Bucket>,
    wanted: WantedAction<'_>,
) -> BackendResult<()> {
    match wanted.action {
        "ListAllMyBuckets" if !caller.principal.is_empty() => visible_buckets(backend, caller).await.map(drop),
        "CreateBucket" => {
            authorize(backend, caller, name, None, wanted)?;
            match bucket {
                Some(bucket) if caller.is_guest_in(bucket) => Err(OperationError::BucketTaken(name.to_owned())),
                Some(_) => authorize(backend, caller, name, bucket, wanted).map(drop),
                None => Ok(()),
            }
        }
        "ReplicateObject" | "ReplicateDelete" => require_replicator(backend, caller, name, bucket, wanted),
        _ => {
            let object = open_object(backend, caller, name, wanted).await?;
            object.judge(None).await.map(drop)
        }
    }
}

impl JudgedStep {
    fn deciding(source: &str, outcome: StepVerdict) -> Self {
        Self {
            source: source.to_owned(),
            outcome,
            decides: true,
            statement: None,
            note: None,
        }
    }

    fn of(finding: &Finding, decides: bool) -> Self {
        Self {
            source: finding.source.clone(),
            outcome: match finding.permission {
                Permission::Allowed => StepVerdict::Allows,
                Permission::Denied => StepVerdict::Denies,
                Permission::Unstated => StepVerdict::Silent,
            },
            decides,
            statement: finding.statement.as_ref().map(|(_, statement)| statement.clone()),
            note: (!finding.notes.is_empty()).then(|| finding.notes.join(" ")),
        }
    }
}

/// The reason why a request is allowed or refused.
struct Cause {
    /// The clause that follows "because" in the summary.
    why: String,
    what_to_do: Option<String>,
    decider: Decider,
}

enum Decider {
    /// The policy or ACL with this index among the findings has decided.
    Finding(usize),
    /// The request is refused because no policy of this kind (user, key, boundary or bucket) allows it.
    Layer(Layer),
    /// A built-in rule has decided, rather than a policy or an ACL.
    Rule(&'static str),
}

impl Cause {
    fn new(decider: Decider, why: impl Into<String>, what_to_do: Option<String>) -> Self {
        Self {
            why: why.into(),
            what_to_do,
            decider,
        }
    }

    fn by_finding(findings: &[Finding], index: usize, verb: &str, what_to_do: Option<String>) -> Self {
        let Finding { source, statement, .. } = &findings[index];
        let number = statement.as_ref().map(|(number, _)| format!("statement {number} of "));
        // Close the insertion with a second comma if the source reads "the policy P, through the group G".
        let comma = if source.contains(',') { "," } else { "" };
        let why = format!("{}{source}{comma} {verb} it", number.unwrap_or_default());
        Self::new(Decider::Finding(index), why, what_to_do)
    }
}

/// A hypothetical request after authorization, with its refusal if there was one.
struct Case<'a> {
    caller: &'a Caller,
    bucket: Option<&'a Bucket>,
    refusal: Option<OperationError>,
}

impl Case<'_> {
    fn explanation(&self, judgement: Option<Judgement>) -> Explanation {
        let is_allowed = self.refusal.is_none();
        let cause = match (&judgement, &self.refusal) {
            (Some(judgement), None) => self.cause_of_allowance(judgement),
            (Some(judgement), Some(refusal)) => self.cause_of_refusal(judgement, refusal),
            (None, Some(refusal)) => Self::beyond_rights(refusal),
            (None, None) => Cause::new(Decider::Rule("the access key"), "nothing restricts it", None),
        };
        let findings = judgement.map(|judgement| judgement.findings).unwrap_or_default();
        let step = |(index, finding): (usize, &Finding)| {
            let decides = match cause.decider {
                Decider::Finding(deciding) => index == deciding,
                Decider::Layer(layer) => finding.layer == layer,
                Decider::Rule(_) => false,
            };
            JudgedStep::of(finding, decides)
        };
        let mut steps: Vec<JudgedStep> = findings.iter().enumerate().map(step).collect();
        let (verdict, outcome) = if is_allowed {
            ("Allowed", StepVerdict::Allows)
        } else {
            ("Refused", StepVerdict::Denies)
        };
        if let Decider::Rule(source) = cause.decider {
            steps.push(JudgedStep::deciding(source, outcome));
        }
        let mut unknown: Vec<&str> = (findings.iter().flat_map(|it| &it.unknown_facts).map(String::as_str)).collect();
        unknown.sort_unstable();
        unknown.dedup();
        let caveat = match unknown.join(", ") {
            facts if facts.is_empty() => facts,
            facts => format!("; a real request may fare otherwise, since the question does not give {facts}"),
        };
        Explanation {
            is_allowed,
            summary: format!("{verdict}, because {}{caveat}.", cause.why.trim_end_matches('.')),
            what_to_do: cause.what_to_do,
            steps,
        }
    }

    fn is_guest(&self) -> bool {
        self.bucket.is_some_and(|bucket| self.caller.is_guest_in(bucket))
    }

    fn cause_of_allowance(&self, judgement: &Judgement) -> Cause {
        if let Some(why) = judgement.overruled_by {
            return Cause::new(Decider::Rule("the rule for operators"), why, None);
        }
        if judgement.action == "ListAllMyBuckets" && judgement.ruling != Some(Ruling::Allowed) {
            let why = "a key without s3:ListAllMyBuckets still sees the buckets that its policies name";
            return Cause::new(Decider::Rule("the rule for the list of buckets"), why, None);
        }
        let findings = &judgement.findings;
        let mut allowing = (0..findings.len()).filter(|index| findings[*index].permission == Permission::Allowed);
        let has_acls = self
            .bucket
            .is_some_and(|bucket| ownership_of(&bucket.access).has_acls());
        if judgement.ruling != Some(Ruling::Allowed) && plain_action(judgement.action) == "PutObjectAcl" && !has_acls {
            let why = "ACLs are off, so that this changes nothing, and s3:PutObject suffices";
            return Cause::new(Decider::Rule("the bucket's object ownership"), why, None);
        }
        // Choose the `Allow` to report: the bucket's for a client that does not own it, or else the broadest one.
        let deciding = if self.is_guest() {
            allowing.next_back()
        } else {
            allowing.min_by_key(|index| match findings[*index].layer {
                Layer::User => 0,
                Layer::Key => 1,
                Layer::Bucket => 2,
                Layer::Boundary => 3,
            })
        };
        match deciding {
            Some(index) => Cause::by_finding(findings, index, "allows", None),
            None if self.caller.user.is_some() && self.bucket.is_some() => {
                let why = "the key has no policy, and its user owns the bucket";
                Cause::new(Decider::Rule("the bucket's owner"), why, None)
            }
            None => Cause::new(Decider::Rule("the access key"), "the key has no policy", None),
        }
    }

    fn cause_of_refusal(&self, judgement: &Judgement, refusal: &OperationError) -> Cause {
        let (findings, action) = (&judgement.findings, judgement.action);
        if matches!(refusal, OperationError::NoSuchBucket(_)) {
            return Self::beyond_rights(refusal);
        }
        if let Some(why) = judgement
            .overruled_by
            .filter(|_| judgement.ruling == Some(Ruling::Denied))
        {
            let what_to_do = "sign the request; for a drop box, see `holdfast bucket set --unsigned-writes`";
            let decider = Decider::Rule("the rule for unsigned requests");
            return Cause::new(decider, why, Some(what_to_do.to_owned()));
        }
        if let Some(index) = findings.iter().position(|it| it.permission == Permission::Denied) {
            let what_to_do = "change or remove that statement, because no Allow outweighs a Deny";
            return Cause::by_finding(findings, index, "denies", Some(what_to_do.to_owned()));
        }
        match judgement.ruling {
            Some(Ruling::OutOfScope | Ruling::LeftToAcl) => self.cause_of_silence(findings, action),
            Some(Ruling::OwnerOnly) => {
                let why = "only the owner of a bucket may read or change its policy, whatever that policy allows";
                Cause::new(Decider::Rule("the bucket's owner"), why, None)
            }
            _ => Self::beyond_rights(refusal),
        }
    }

    /// Explains an implicit deny: names the first kind of policy, in rule I1's order, that lacks an `Allow`.
    fn cause_of_silence(&self, findings: &[Finding], action: &str) -> Cause {
        let allows = |layer| (findings.iter()).any(|it| it.layer == layer && it.permission == Permission::Allowed);
        let (user, allow_it) = (self.caller.user().unwrap_or_default(), format!("allow s3:{action}"));
        if let Some(rights) = self.caller.user_rights.as_ref().filter(|_| !allows(Layer::User)) {
            let what_to_do = Some(format!(
                "{allow_it} in a policy, and run `holdfast policy attach POLICY --user {user}`"
            ));
            if rights.policies.is_empty() {
                let why = format!("the user {user} has no policy");
                return Cause::new(Decider::Rule("the key's user"), why, what_to_do);
            }
            let why = format!("no policy of the user {user} or of its groups allows it");
            return Cause::new(Decider::Layer(Layer::User), why, what_to_do);
        }
        let is_silent = |it: &Finding, layer| it.layer == layer && it.permission == Permission::Unstated;
        let narrowing = |it: &Finding| is_silent(it, Layer::Key) || is_silent(it, Layer::Boundary);
        if let Some(index) = findings.iter().position(narrowing) {
            return Cause::by_finding(findings, index, "does not allow", Some(format!("{allow_it} there")));
        }
        let Some(bucket) = self.bucket else {
            let what_to_do = "check the bucket's name, and sign the request".to_owned();
            return Cause::new(Decider::Rule("the bucket"), "there is no such bucket", Some(what_to_do));
        };
        let who = match (user, bucket.access.ownership.user.as_deref()) {
            ("", _) => "the request is not signed".to_owned(),
            (_, Some(owner)) => format!("the bucket belongs to {owner} instead of {user}"),
            (_, None) => format!("the tenant {user} does not own the bucket"),
        };
        let block = block_of(&bucket.access);
        let blocked = if block.restricts_public_buckets() || block.ignores_public_acls() {
            " (its public access block ignores what is public)"
        } else {
            ""
        };
        let principal = match user {
            "" => "\"*\"".to_owned(),
            user => format!("arn:aws:iam:::user/{user}"),
        };
        Cause::new(
            Decider::Rule("the bucket"),
            format!("{who}, and neither the bucket's policy nor an ACL allows it{blocked}"),
            Some(format!("{allow_it} to {principal} in the bucket's policy")),
        )
    }

    /// The cause of a refusal that is not due to policies. The error names it, such as the bucket being a replica.
    fn beyond_rights(refusal: &OperationError) -> Cause {
        Cause::new(Decider::Rule("the bucket and the object"), refusal.to_string(), None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_of_the_audit_log_stands_for_its_action() {
        let action_of = |action| {
            let question = Question {
                key_id: "",
                action,
                bucket: "box",
                key: "k",
                version: None,
                address: None,
                is_tls: false,
            };
            checked_action(&question).ok()
        };
        for operation in ["HeadObject", "GetObjectAttributes", COPY_SOURCE] {
            assert_eq!(action_of(operation), Some("GetObject"), "{operation}");
        }
        assert_eq!(action_of("Fetch"), None);
    }
}
