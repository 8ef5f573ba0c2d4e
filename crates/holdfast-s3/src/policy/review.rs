//! Finds the statements that parse but cannot do what they say.
//!
//! A *fault* refuses a policy that is being set. A stored policy with a fault still loads and means
//! what it meant, and the fault becomes one of its warnings. Mostly a flaw is a fault if it leaves
//! something unprotected, and a warning if it only grants less than it seems to.
//!
//! An *unenforceable* restriction is a fault that release 0.4.0 has accepted. Only a server refuses it, because only a
//! server knows whether the text is already stored (rule I8).
//!
//! A *reported* restriction has no effect either, but release 0.5.0 has accepted it, and it is harmless in many clusters.
//! So it is stored, and the status names its policy.

use std::collections::BTreeSet;

use crate::admin::slips::prefix_warning;
use crate::model::names::{ACCOUNT, check_bucket_name};
use crate::policy::condition::{Condition, Test, normalized};
use crate::policy::context::ANONYMOUS;
use crate::policy::elements::wildcards;
use crate::policy::keys::{ConditionKey, Fact, PRINCIPAL_TAGS, ValueKind, WriteFact};
use crate::policy::pattern::{Budget, Pattern};
use crate::policy::principal::Principal;
use crate::policy::{AccessPolicy, Permission, PolicyHolder, PolicyRequest, Statement, actions};

/// The most findings of each kind that a policy keeps. Nobody would read more, and parsed policies stay in memory.
const FINDINGS_MAX: usize = 8;
/// The actions for which the review warns if a statement has a condition on a key that they lack.
const MAIN_ACTIONS: [&str; 4] = ["GetObject", "PutObject", "DeleteObject", "ListBucket"];

impl AccessPolicy {
    /// The buckets that any statement names without a wildcard. A mistyped one in a `Deny` protects nothing.
    pub fn mentioned_buckets(&self) -> BTreeSet<&str> {
        let resources = self.statements.iter().flat_map(|it| &it.resources.listed);
        let parts = resources.map(Pattern::bucket_part);
        let whole = parts.filter_map(|(name, is_whole)| is_whole.then_some(name));
        whole.filter(|name| check_bucket_name(name).is_ok()).collect()
    }

    /// Warns of odd prefixes in the policy's resources. They suit the moment at which the policy is set.
    pub fn prefix_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let resources = self.statements.iter().flat_map(|it| &it.resources.listed);
        for warning in resources.filter_map(Pattern::key_prefix).filter_map(prefix_warning) {
            push_once(&mut warnings, warning);
        }
        warnings
    }
}

#[derive(Default, Debug)]
pub(super) struct Findings {
    /// The number of the statement that is being read.
    pub(super) statement: u32,
    pub(super) faults: Vec<String>,
    pub(super) unenforceable: Vec<String>,
    pub(super) reported: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl Findings {
    pub(super) fn warn(&mut self, text: &str) {
        self.note(false, text);
    }

    pub(super) fn note(&mut self, is_fault: bool, text: &str) {
        let text = self.located(text);
        push_once(if is_fault { &mut self.faults } else { &mut self.warnings }, text);
    }

    pub(super) fn note_unenforceable(&mut self, text: &str) {
        let text = self.located(text);
        push_once(&mut self.unenforceable, text);
    }

    pub(super) fn report(&mut self, text: &str) {
        let text = self.located(text);
        push_once(&mut self.reported, text);
    }

    /// Adds, as unenforceable restrictions, the flaws that a review of the same statement has found for its identity
    /// actions.
    pub(super) fn adopt_as_unenforceable(&mut self, other: Self) {
        for text in other.faults.into_iter().chain(other.unenforceable) {
            if !self.faults.contains(&text) {
                push_once(&mut self.unenforceable, text);
            }
        }
        for text in other.reported {
            push_once(&mut self.reported, text);
        }
    }

    fn located(&self, text: &str) -> String {
        format!("in statement {}, {text:.380}", self.statement).replace(char::is_control, "\u{FFFD}")
    }

    /// Reports a statement that restricts by `aws:PrincipalTag/` as unenforceable. No request has the tags of its user,
    /// so the statement would spare the users that it means.
    pub(super) fn review_principal_tags(&mut self, statement: &Statement) {
        let denies = statement.effect == Permission::Denied;
        let resources = (statement.resources.listed.iter()).filter(|_| denies != statement.resources.is_negated);
        let mut restricting: Vec<_> = resources.flat_map(Pattern::variables).collect();
        for condition in &statement.conditions {
            restricting.extend((denies != condition.if_missing).then_some(&condition.key));
            let values = condition.patterns().filter(|_| denies != condition.is_negated);
            restricting.extend(values.flat_map(Pattern::variables));
        }
        if let Some(key) = restricting.iter().find(|key| key.fact == Fact::Absent(PRINCIPAL_TAGS)) {
            self.note_unenforceable(&format!(
                "{:.128} restricts nobody, because policies cannot read the tags of users; attach the policy to a \
                 group, or use aws:username",
                key.name
            ));
        }
    }

    /// Reports a resource that matches no bucket, or that ends in a space. `protects` means that the statement would
    /// allow more if the resource did not match.
    pub(super) fn review_resource(&mut self, arn: &str, pattern: &Pattern, protects: bool) {
        let (start, is_whole) = pattern.bucket_part();
        let is_legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '.' || c == '-';
        if !start.chars().all(is_legal) || (is_whole && check_bucket_name(start).is_err()) {
            let why = "no bucket can have that name; names have 3 to 63 lower-case letters, digits, dots and hyphens";
            self.note(protects, &format!("the resource {arn:?} matches nothing: {why}"));
        } else if arn.ends_with(char::is_whitespace) {
            self.warn(&format!("the resource {arn:?} matches only keys that end in a space"));
        }
    }

    /// Compares the operator and the values of a condition with the type of its key.
    pub(super) fn review_values(&mut self, operator: &str, condition: &Condition, values: &[String], denies: bool) {
        let ConditionKey { name, fact, kind, .. } = &condition.key;
        let family = operator.rsplit(':').next().unwrap_or_default();
        let is = |start: &str| family.starts_with(start);
        let is_ordered = is("Numeric") || is("Date");
        // Accepts any operator for tags and claims, because they can hold numbers, dates and booleans.
        let is_untyped = matches!(fact, Fact::Absent(_)) || !condition.key.suffix().is_empty();
        let is_on_address = family.contains("IpAddress");
        let needed = match kind {
            _ if is_untyped || condition.is_null() => None,
            ValueKind::Address => {
                let is_one_address = is("String") && !values.iter().any(|value| value.contains('/'));
                (!is_on_address && !is_one_address).then_some("IpAddress")
            }
            ValueKind::Bool => (!is("Bool") && !is("String")).then_some("Bool"),
            ValueKind::Number => (!is("Numeric") && !is("String")).then_some("NumericLessThan"),
            ValueKind::Date => (!is_ordered && !is("String")).then_some("DateLessThan"),
            ValueKind::Text | ValueKind::OneOf(_) => (!is("String") && !is("Arn")).then_some("StringEquals"),
        };
        if let Some(needed) = needed {
            let text = format!("{operator} cannot compare {name} with these values; use an operator such as {needed}");
            return self.note(true, &text);
        }
        let looks_like_date =
            |value: &&String| [4, 6, 8].contains(&value.len()) && value.bytes().all(|byte| byte.is_ascii_digit());
        if let Some(value) = values.iter().find(looks_like_date).filter(|_| is("Date")) {
            let text = format!("the date {value} would count as seconds since 1970; write it like 2090-01-01");
            self.note(true, &text);
        }
        let words = match kind {
            ValueKind::OneOf(words) => *words,
            ValueKind::Bool => "true false",
            _ => "",
        };
        let can_fit = |test: &Test| {
            let fits = |word| test.passes(word, &PolicyRequest::default(), &Budget::default());
            words.split_ascii_whitespace().any(fits)
        };
        let is_plain = !condition.is_null() && !values.iter().any(|value| value.contains("${"));
        if is_plain && !words.is_empty() && !condition.tests.iter().all(can_fit) {
            let is_void = !condition.tests.iter().any(can_fit) && denies != condition.is_negated;
            let words = words.split_ascii_whitespace().collect::<Vec<_>>().join(", ");
            self.note(
                is_void,
                &format!("a value of {name} never occurs; it is one of {words}"),
            );
        } else if is_plain
            && words.is_empty()
            && *fact != Fact::Write(WriteFact::IfMatch)
            && (is("StringEquals") || is("StringNotEquals"))
            && values.iter().any(|value| value.contains('*'))
        {
            self.warn(&format!(
                "{operator} takes * for a character; wildcards need StringLike"
            ));
        }
        let is_no_arn =
            |test: &Test| matches!(test, Test::Like(pattern) if !pattern.could_begin_with("arn:aws:iam:::"));
        if *fact == Fact::PrincipalArn && condition.tests.iter().any(is_no_arn) {
            let is_void = condition.tests.iter().all(is_no_arn) && denies != condition.is_negated;
            let forms = "arn:aws:iam:::user/NAME, or arn:aws:iam:::role/ROLE for all sessions of a role";
            self.note(is_void, &format!("a value of {name} never occurs; write {forms}"));
        }
        if *fact == Fact::PrincipalArn {
            self.review_arns(condition, values, denies != condition.is_negated);
        }
        let is_foreign_id = |value: &&String| {
            let rest = value.strip_prefix("AIDA").or_else(|| value.strip_prefix("AROA"));
            rest.is_some_and(|rest| rest.starts_with(['*', '?']) || rest.contains(':'))
        };
        if let Some(value) = values.iter().find(is_foreign_id)
            && *fact == Fact::UserId
            && denies != condition.is_negated
        {
            self.note_unenforceable(&format!(
                "{name} never matches {value:.64}; name a whole UserId or the id of a key, or use aws:PrincipalArn"
            ));
        }
        let is_ours = |value: &String| value == ACCOUNT || value == ANONYMOUS || value.contains(['*', '$']);
        if matches!(fact, Fact::PrincipalAccount | Fact::ResourceAccount) && is_plain && !values.iter().any(is_ours) {
            self.warn(&format!(
                "{name} never has that value: the account of a cluster is {ACCOUNT}"
            ));
        }
    }

    /// Reviews the values of a condition on `aws:PrincipalArn`. `restricts` means that a match removes rights.
    fn review_arns(&mut self, condition: &Condition, values: &[String], restricts: bool) {
        let patterns = (values.iter().zip(&condition.tests)).filter(|(_, test)| !matches!(test, Test::Names(_)));
        for (value, _) in patterns {
            let arn = normalized(Fact::PrincipalArn, value).concat().to_ascii_lowercase();
            // A variable may contain a slash.
            let mut segments = arn.split("${").next().unwrap_or_default().split('/');
            let (start, has_path) = (segments.next().unwrap_or_default(), segments.count() > 1);
            let can_be = |kind: &str| {
                let (actual, request) = (["arn:aws:iam:::", kind].concat(), PolicyRequest::default());
                wildcards(start).is_ok_and(|pattern| pattern.matches(&actual, &request, &Budget::default()))
            };
            // A wildcard at the end of `start` may also stand for a part of the path.
            let names_kind = arn.contains('/') && start.rsplit_once(':').is_some_and(|(_, kind)| !kind.contains('*'));
            let is_void = names_kind && !can_be("user") && (has_path || !can_be("role"));
            if restricts && is_void {
                self.report(&format!(
                    "{value:.128} restricts nobody: clients are arn:aws:iam:::user/PATH/NAME or arn:aws:iam:::role/NAME"
                ));
            } else if !restricts && has_path {
                self.warn(&format!(
                    "{value:.128} matches nobody here: a path can only restrict; list the names, or use a group"
                ));
            }
        }
    }

    pub(super) fn review_statement(&mut self, statement: &Statement, holder: PolicyHolder<'_>) {
        let denies = statement.effect == Permission::Denied;
        let actions: Vec<_> = statement.possible_actions().collect();
        for condition in &statement.conditions {
            // A condition key that none of the actions has is always a fault in a bucket's policy, because S3 refuses
            // it there. IAM accepts it in a user's policy.
            self.review_key(condition, &actions, denies, holder != PolicyHolder::AccessKey);
        }
        for key in statement.keys() {
            match key.fact {
                Fact::Absent(lacked) => self.warn(&format!("no request has {}: Holdfast has no {lacked}", key.name)),
                Fact::HasMfa => self.warn(&format!(
                    "{} is never true: Holdfast asks for no second factor",
                    key.name
                )),
                _ => {}
            }
        }
        self.review_principal_tags(statement);
        if denies && let Some(action) = actions::unasked_variant(&actions) {
            let text = format!(
                "a Deny of s3:{action} stops nothing: s3:GetObject and s3:GetObjectVersion decide on requests for \
                 attributes"
            );
            // With `NotAction`, the author has not asked for this denial.
            if statement.actions.is_negated {
                self.warn(&text);
            } else {
                self.report(&text);
            }
        }
        if denies || holder == PolicyHolder::AccessKey {
            return;
        }
        if statement.principals.listed.contains(&Principal::Account) {
            self.warn("an Allow for an account grants nothing; name the users, keys or roles");
        }
        if statement.lets_every_key_write() && !statement.conditions.iter().any(Condition::excludes_keys) {
            self.warn("every access key of the cluster may write, delete or change things here, whatever its team");
        }
    }

    fn review_key(&mut self, condition: &Condition, actions: &[&str], denies: bool, is_strict: bool) {
        let ConditionKey { name, fact, .. } = &condition.key;
        let lacks = |action: &&str| !condition.key.applies_to(action);
        let named = |actions: &[&str]| format!("s3:{}", actions.join(", s3:"));
        if !actions.is_empty() && actions.iter().all(lacks) {
            let having = named(&condition.key.actions().take(4).collect::<Vec<_>>());
            let text =
                format!("none of the actions has the condition key {name}; it goes with actions such as {having}");
            return self.note(denies || is_strict, &text);
        }
        let is_exempt = |action: &&str| actions.contains(action) && lacks(action);
        let exempt: Vec<_> = MAIN_ACTIONS.into_iter().filter(is_exempt).collect();
        if !exempt.is_empty() {
            let result = if condition.if_missing { "always" } else { "never" };
            self.warn(&format!(
                "the condition on {name} {result} holds for {}, where that key does not exist",
                named(&exempt)
            ));
        }
        if *fact == Fact::Prefix && condition.is_null() && condition.if_missing != denies {
            self.warn(
                r#"Null on s3:prefix does not admit listings of the whole bucket; compare the prefix with "" instead"#,
            );
        }
    }

    /// Reviews a policy for flaws that depend on several statements.
    pub(super) fn review_policy(&mut self, statements: &[Statement]) {
        let uses = |fact| statements.iter().flat_map(Statement::keys).any(|key| key.fact == fact);
        if uses(Fact::SignatureAge) && !uses(Fact::SignatureVersion) {
            let text =
                "s3:signatureAge is 0 for every URL that is signed with SigV2; deny s3:signatureversion AWS, too";
            self.warnings.push(text.to_owned());
        }
    }
}

fn push_once(list: &mut Vec<String>, text: String) {
    if list.len() < FINDINGS_MAX && !list.contains(&text) {
        list.push(text);
    }
}
