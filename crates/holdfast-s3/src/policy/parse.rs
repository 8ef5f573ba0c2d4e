//! Reads the JSON of a policy. Each error names its statement and what is wrong there.

use serde_json::Value;

use crate::error::{ErrorCode, S3Error, S3Result};
use crate::limits::POLICY_BYTES_MAX;
use crate::policy::condition::Condition;
use crate::policy::elements::{Members, Parsed, arn_field_fits, conditions_in, members, one_or_more, texts, wildcards};
use crate::policy::identity_denials::{self, is_identity_action};
use crate::policy::keys::{ConditionKey, Fact};
use crate::policy::pattern::{Budget, Pattern, Syntax};
use crate::policy::principal::{FORMS, Principal, is_partition};
use crate::policy::review::Findings;
use crate::policy::{AccessPolicy, Element, Permission, PolicyHolder, PolicyRequest, Statement, actions, kms_denials};

/// The prefixes that follow the account in the ARNs of S3's access points, jobs and the like.
const CONTROL_RESOURCES: [&str; 5] = [
    "accesspoint/",
    "job/",
    "storage-lens",
    "access-grants/",
    "async-request/",
];

impl AccessPolicy {
    /// Parses a policy that is being set. It is refused if it cannot do what it says.
    pub fn parse(text: &str, holder: PolicyHolder<'_>) -> S3Result<Self> {
        let policy = Self::stored(text, holder)?;
        match policy.findings.faults.first() {
            Some(fault) => Err(malformed(fault)),
            None => Ok(policy),
        }
    }

    /// Refuses a policy with a restriction that cannot be enforced, unless it only repeats the `stored` text that it
    /// replaces. Earlier releases have accepted such policies, and scripts set their policies again on every run.
    pub fn require_enforceable(&self, text: &str, stored: Option<&str>) -> S3Result<()> {
        let json = |text: &str| serde_json::from_str::<Value>(text).ok();
        match self.findings.unenforceable.first() {
            Some(why) if stored.is_none_or(|stored| json(stored) != json(text)) => Err(malformed(why)),
            _ => Ok(()),
        }
    }

    /// Parses a policy that was accepted before, perhaps by an earlier release. Its faults become warnings.
    pub fn stored(text: &str, holder: PolicyHolder<'_>) -> S3Result<Self> {
        let mut findings = Findings::default();
        let [statements, identity_denials] = statements(text, holder, &mut findings).map_err(|why| malformed(&why))?;
        findings.review_policy(&statements);
        let describes_object = |key: &ConditionKey| matches!(key.fact, Fact::Write(fact) if fact.describes_object());
        let judges_new_objects = statements.iter().flat_map(Statement::keys).any(describes_object);
        let mut policy = Self {
            statements,
            identity_denials,
            findings,
            judges_new_objects,
            is_public: false,
        };
        policy.is_public = policy.admits_strangers();
        Ok(policy)
    }

    /// The text of a policy file, without the byte order mark that some editors add.
    pub fn text_of(file: &[u8]) -> S3Result<&str> {
        let text = str::from_utf8(file)
            .map_err(|_| ErrorCode::MalformedPolicy.because("The policy is not UTF-8. Save it in that encoding."))?;
        Ok(text.trim_start_matches('\u{FEFF}'))
    }
}

pub(super) fn malformed(why: &str) -> S3Error {
    ErrorCode::MalformedPolicy.because(format!("The policy is not valid: {why:.400}."))
}

/// Parses a policy into two lists: its statements about buckets, and its denials of identity actions.
fn statements(text: &str, holder: PolicyHolder<'_>, findings: &mut Findings) -> Parsed<[Vec<Statement>; 2]> {
    if text.len() > POLICY_BYTES_MAX {
        return Err(format!("it is longer than {POLICY_BYTES_MAX} bytes"));
    }
    let root: Value = serde_json::from_str(text).map_err(|error| format!("it is not JSON ({error})"))?;
    // Refuses duplicate member names, because the JSON parser keeps only the last one, and the first may be a `Deny`.
    crate::encoding::json::check_names(text)?;
    let mut root = members(root, "it")?;
    let has_variables = match root.remove("Version").as_ref().map(Value::as_str) {
        Some(Some("2012-10-17")) => true,
        None | Some(Some("2008-10-17")) => false,
        Some(_) => return Err("Version must be 2012-10-17".into()),
    };
    root.remove("Id");
    // Also accepts `ID` for `Id`, because MinIO and RustFS export that spelling.
    root.remove("ID");
    let listed = one_or_more(root.remove("Statement").ok_or("it has no Statement")?)?;
    refuse_rest(&root)?;
    let (mut statements, mut denials) = (Vec::new(), Vec::new());
    for (value, number) in listed.into_iter().zip(1..) {
        findings.statement = number;
        let deny = (holder == PolicyHolder::AccessKey && value["Effect"] == "Deny").then(|| value.clone());
        let read = StatementReader::read(value, holder, has_variables, findings);
        statements.extend(read.map_err(|why| format!("in statement {number}, {why}"))?);
        if let Some(deny) = deny {
            denials.extend(identity_denials::read(&deny, has_variables, findings));
            kms_denials::review(&deny, findings);
        }
    }
    Ok([statements, denials])
}

struct StatementReader<'a> {
    /// The statement's elements that have not been read yet.
    given: Members,
    holder: PolicyHolder<'a>,
    has_variables: bool,
    denies: bool,
    /// Whether the statement also covers actions or resources that Holdfast does not have.
    reaches_beyond: bool,
    names_replication: bool,
    findings: &'a mut Findings,
}

impl<'a> StatementReader<'a> {
    /// Parses one statement. Returns `None` if it is only about actions that Holdfast does not have.
    fn read(
        value: Value,
        holder: PolicyHolder<'a>,
        has_variables: bool,
        findings: &'a mut Findings,
    ) -> Parsed<Option<Statement>> {
        let mut given = members(value, "a statement")?;
        given.remove("Sid");
        let effect = match given.remove("Effect").as_ref().and_then(Value::as_str) {
            Some("Allow") => Permission::Allowed,
            Some("Deny") => Permission::Denied,
            _ => return Err("Effect must be Allow or Deny".into()),
        };
        let mut reader = Self {
            given,
            holder,
            has_variables,
            denies: effect == Permission::Denied,
            reaches_beyond: false,
            names_replication: false,
            findings,
        };
        let principals = reader.principals()?;
        let (actions, is_only_s3) = reader.actions()?;
        if actions.listed.is_empty() && !actions.is_negated {
            let is_known = |name: &str| matches!(name, "Resource" | "NotResource" | "Condition");
            reader.given.retain(|name, _| !is_known(name));
            return refuse_rest(&reader.given).map(|()| None);
        }
        let statement = Statement {
            index: reader.findings.statement as usize - 1,
            effect,
            principals,
            actions,
            names_replication: reader.names_replication,
            resources: reader.resources(is_only_s3)?,
            conditions: reader.conditions(is_only_s3)?,
        };
        refuse_rest(&reader.given)?;
        let has_actions = actions::all().any(|action| statement.has_action(action));
        if has_actions && statement.possible_actions().next().is_none() {
            let why = "no action applies to any of the resources; actions on objects need BUCKET/*, the others BUCKET";
            if !reader.reaches_beyond && !statement.actions.is_negated {
                return Err(why.into());
            }
            let is_void = reader.denies && !statement.resources.listed.is_empty();
            reader.findings.note(is_void, why);
        }
        reader.findings.review_statement(&statement, holder);
        Ok(Some(statement))
    }

    /// The value of an element such as `Action`, and whether it is written as `NotAction`.
    fn element(&mut self, name: &str) -> Parsed<(Value, bool)> {
        let mut take = |name: &str| {
            let value = self.given.remove(name)?;
            // Treats an empty list as absent, because RustFS exports the unused one of an element and its negation that
            // way.
            let is_empty = value.as_array().is_some_and(Vec::is_empty);
            (!is_empty).then_some(value)
        };
        match (take(name), take(&format!("Not{name}"))) {
            (Some(value), None) => Ok((value, false)),
            (None, Some(value)) => Ok((value, true)),
            (None, None) => Err(format!("{name} is missing or empty")),
            _ => Err(format!("there are both {name} and Not{name}; keep one")),
        }
    }

    fn principals(&mut self) -> Parsed<Element<Principal>> {
        let (value, is_negated) = match self.holder {
            PolicyHolder::AccessKey => ("*".into(), false),
            PolicyHolder::Bucket(_) => self.element("Principal")?,
        };
        if is_negated && !self.denies {
            return Err("NotPrincipal goes only with Deny".into());
        }
        let mut listed = Vec::new();
        if value == "*" {
            listed.push(Principal::Everybody);
        } else {
            for (kind, names) in members(value, "Principal").map_err(|_| FORMS)? {
                for name in texts(names)? {
                    listed.push(Principal::parse(&kind, &name)?);
                }
            }
        }
        listed.first().ok_or(FORMS)?;
        Ok(Element { listed, is_negated })
    }

    /// Reads the statement's `Action` or `NotAction`. Also returns whether the statement covers no action of another
    /// service.
    fn actions(&mut self) -> Parsed<(Element<&'static str>, bool)> {
        let (value, is_negated) = self.element("Action")?;
        let qualified = |action: &str| format!("s3:{}", action.to_ascii_lowercase());
        let names: Vec<_> = actions::all().map(|action| (qualified(action), action)).collect();
        let (mut listed, mut is_only_s3) = (Vec::new(), !is_negated);
        for text in texts(value)? {
            let lower = text.to_ascii_lowercase();
            is_only_s3 &= lower.starts_with("s3:");
            self.names_replication |= !is_negated && lower.starts_with("s3:replicate");
            let pattern = wildcards(&lower)?;
            let matches = |name: &str| pattern.matches(name, &PolicyRequest::default(), &Budget::default());
            let count_before = listed.len();
            listed.extend(
                names
                    .iter()
                    .filter(|(name, _)| matches(name))
                    .map(|(_, action)| *action),
            );
            if listed.len() == count_before {
                self.reaches_beyond = true;
                let mut controls = actions::CONTROL_ACTIONS.split_ascii_whitespace();
                if !controls.any(|action| matches(&qualified(action))) {
                    self.unknown_action(&text, is_negated)?;
                }
            }
        }
        listed.sort_unstable();
        listed.dedup();
        listed.shrink_to_fit();
        Ok((Element { listed, is_negated }, is_only_s3))
    }

    /// Warns about or refuses an entry of `Action` that matches no known action. As in AWS, an access key's policy may
    /// name actions that match nothing, and a bucket's policy may not.
    fn unknown_action(&mut self, text: &str, is_negated: bool) -> Parsed<()> {
        let is_of_key = self.holder == PolicyHolder::AccessKey;
        if let Some(meant) = actions::meant_by(text) {
            let why = format!("{text} is an operation and matches nothing; its action is s3:{meant}");
            if !is_of_key || self.denies != is_negated {
                return Err(why);
            }
            self.findings.warn(&why);
            return Ok(());
        }
        let service = text.split_once(':').map(|(service, _)| service.to_ascii_lowercase());
        match service.filter(|service| service != "s3" && is_service(service)) {
            Some(_) if is_of_key && self.denies && is_identity_action(&text.to_ascii_lowercase()) => Ok(()),
            Some(service) if is_of_key => {
                self.findings.warn(&match service.as_str() {
                    "iam" | "sts" if self.denies => format!("{text:.128} matches nothing here"),
                    "iam" | "sts" => format!("the actions of {service} allow nothing here; only a Deny of them counts"),
                    "admin" => "the actions of admin allow something only in a named policy that is set with \
                                --dialect minio"
                        .to_owned(),
                    _ => format!("the actions of {service} match nothing here, so they neither allow nor deny"),
                });
                Ok(())
            }
            Some(_) => Err(format!(
                "{text} belongs to another service; a bucket's policy takes only s3: actions"
            )),
            None => Err(format!(
                "{text} is no action on buckets or objects, such as s3:GetObject"
            )),
        }
    }

    fn resources(&mut self, is_only_s3: bool) -> Parsed<Element<Pattern>> {
        let (value, is_negated) = self.element("Resource")?;
        let syntax = Syntax {
            has_wildcards: true,
            has_variables: self.has_variables,
        };
        let mut listed = Vec::new();
        for arn in texts(value)? {
            let pattern = path_in(&arn, is_only_s3)?.map(|path| Pattern::parse(path, syntax));
            let pattern = pattern.transpose()?;
            if let PolicyHolder::Bucket(name) = self.holder
                && !(pattern.as_ref()).is_some_and(|pattern| pattern.matches_bucket(name, &PolicyRequest::default()))
            {
                return Err(format!("the resource {arn} is not in the bucket {name}"));
            }
            match pattern {
                Some(pattern) => {
                    self.findings.review_resource(&arn, &pattern, self.denies != is_negated);
                    listed.push(pattern);
                }
                None => self.reaches_beyond = true,
            }
        }
        Ok(Element { listed, is_negated })
    }

    fn conditions(&mut self, is_only_s3: bool) -> Parsed<Vec<Condition>> {
        let Some(value) = self.given.remove("Condition") else {
            return Ok(Vec::new());
        };
        let key_of = if is_only_s3 || self.holder != PolicyHolder::AccessKey {
            ConditionKey::parse
        } else {
            ConditionKey::parse_among_services
        };
        conditions_in(value, key_of, self.has_variables, self.denies, self.findings)
    }
}

/// `BUCKET` or `BUCKET/KEY` in the ARN of a resource. `None` if it is neither a bucket nor an object.
fn path_in(arn: &str, is_only_s3: bool) -> Parsed<Option<&str>> {
    let fields: Vec<_> = arn.splitn(6, ':').collect();
    let fits = |at, actual| arn_field_fits(&fields, at, actual);
    let is_aws = fields[0] == "arn" && (fits(1, "aws") || is_partition(fields[1]));
    let is_bucket = is_aws && fits(2, "s3") && fits(3, "") && fits(4, "");
    match fields[..] {
        ["*"] => Ok(Some("*")),
        [_, _, "s3", region, account, rest]
            if is_aws
                && (region, account) != ("", "")
                && CONTROL_RESOURCES.iter().any(|kind| rest.starts_with(kind)) =>
        {
            Ok(None)
        }
        [_, _, _, _, _, path] if is_bucket => Ok(Some(path)),
        // A star at the end of a short ARN stands for the fields that are left out.
        [.., "*"] if is_bucket => Ok(Some("*")),
        [_, _, service, _, ..]
            if is_aws && service != "s3" && is_service(service) && (!is_only_s3 || service.starts_with("s3-")) =>
        {
            Ok(None)
        }
        _ => Err(format!("the resource {arn} does not begin with arn:aws:s3:::")),
    }
}

fn is_service(name: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    !name.is_empty() && name.bytes().all(is_legal)
}

fn refuse_rest(rest: &Members) -> Parsed<()> {
    rest.keys()
        .next()
        .map_or(Ok(()), |name| Err(format!("the element {name} does not belong here")))
}
