//! Translates one statement of a MinIO policy into statements that cover the same requests here.
//!
//! Actions and resources cannot be copied. MinIO matches a bucket as `BUCKET/`, so `BUCKET/*` covers the bucket too.
//! So a statement becomes two, one on objects and one on buckets, and each lists its actions.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::actions::{self, ActionPair, covers};
use super::conditions::{self, Subject, texts, translate_variables};
use crate::model::names::check_bucket_name;
use crate::policy::{AccessPolicy, PolicyHolder};

pub(super) const ARN_PREFIX: &str = "arn:aws:s3:::";

/// A policy statement that has been translated into Holdfast's terms, without a principal.
#[derive(Clone, PartialEq)]
pub(super) struct Statement {
    pub denies: bool,
    /// The statement's actions, without the prefix `s3:`.
    pub actions: Vec<&'static str>,
    /// The statement's resource patterns, without the prefix `arn:aws:s3:::`.
    pub resources: BTreeSet<String>,
    /// Whether `resources` are those of `NotResource` instead of `Resource`.
    pub excepts: bool,
    pub conditions: Map<String, Value>,
}

impl Statement {
    pub fn everywhere(denies: bool, action: &'static str) -> Self {
        Self {
            denies,
            actions: vec![action],
            resources: ["*".to_owned()].into(),
            excepts: false,
            conditions: Map::new(),
        }
    }

    pub fn tests_address(&self) -> bool {
        self.conditions.values().any(|keys| !keys["aws:SourceIp"].is_null())
    }

    /// Whether a client could gain rights from this statement if the condition key or variable `key` has no value.
    pub fn restricts_by(&self, key: &str) -> bool {
        let is_negative = self.denies || self.excepts || self.conditions.keys().any(|name| name.contains("Not"));
        is_negative && self.to_json().to_string().contains(key)
    }

    pub fn to_json(&self) -> Value {
        let actions: Vec<_> = self.actions.iter().map(|action| format!("s3:{action}")).collect();
        let resources: Vec<_> = self.resources.iter().map(|path| [ARN_PREFIX, path].concat()).collect();
        let mut statement = json!({ "Effect": if self.denies { "Deny" } else { "Allow" }, "Action": actions });
        statement[if self.excepts { "NotResource" } else { "Resource" }] = resources.into();
        if !self.conditions.is_empty() {
            statement["Condition"] = self.conditions.clone().into();
        }
        statement
    }
}

pub(super) fn policy_text(statements: impl IntoIterator<Item = Value>) -> String {
    json!({ "Version": "2012-10-17", "Statement": Value::from_iter(statements) }).to_string()
}

/// An untranslated statement in MinIO's dialect.
pub(super) struct SourceStatement<'a> {
    pub json: &'a Value,
    pub subject: Subject<'a>,
}

impl SourceStatement<'_> {
    pub fn denies(&self) -> bool {
        self.json["Effect"] != "Allow"
    }

    /// Translates the statement into those that cover the same requests in Holdfast. An error names what cannot be
    /// expressed.
    pub fn translate(&self) -> Result<Vec<Statement>, String> {
        let (on_objects, on_buckets) = (self.covered(actions::on_objects()), self.covered(actions::on_buckets()));
        if on_objects.is_empty() && on_buckets.is_empty() {
            return Ok(Vec::new());
        }
        let (patterns, excepts) = self.patterns()?;
        let objects = patterns.iter().filter(|pattern| can_match_object(pattern)).cloned();
        let buckets = patterns.iter().flat_map(|pattern| self.bucket_patterns(pattern));
        let objects = self.part(on_objects, objects.collect(), excepts)?;
        let buckets = self.part(on_buckets, buckets.collect(), excepts)?;
        let is_all = texts(&self.json["Action"])
            .iter()
            .any(|entry| entry == "s3:*" || entry == "*");
        let statements: Vec<_> = match (objects, buckets) {
            // Keeps the usual statement that allows or denies everything in some buckets as one `s3:*` statement, so
            // that it stays readable.
            (Some(mut all), Some(buckets))
                if is_all
                    && !excepts
                    && self.json["NotAction"].is_null()
                    && all.conditions == buckets.conditions
                    && patterns.iter().all(|pattern| is_whole_bucket(pattern)) =>
            {
                all.actions = vec!["*"];
                all.resources.extend(buckets.resources);
                vec![all]
            }
            (objects, buckets) => objects.into_iter().chain(buckets).collect(),
        };
        for statement in &statements {
            // Refuses a restriction by `${jwt:groups}`, because with several groups MinIO substitutes the first, and
            // Holdfast none.
            if statement.restricts_by("${jwt:groups}") {
                return Err("the variable ${jwt:groups}".to_owned());
            }
            AccessPolicy::parse(&policy_text([statement.to_json()]), PolicyHolder::AccessKey)
                .map_err(|error| format!("a form that is refused here ({})", error.message))?;
        }
        Ok(statements)
    }

    /// Whether `Action` has `*`. MinIO counts that among its admin actions, and so ignores the resources.
    pub fn has_every_action(&self) -> bool {
        !matches!(self.subject, Subject::Bucket) && texts(&self.json["Action"]).iter().any(|entry| entry == "*")
    }

    /// Whether the statement covers the MinIO action `action`.
    pub fn has_action(&self, action: &str) -> bool {
        let (listed, excepted) = (texts(&self.json["Action"]), texts(&self.json["NotAction"]));
        let is_in = |entries: &[String]| entries.iter().any(|entry| covers(entry, action));
        (is_in(&listed) || (listed.is_empty() && !excepted.is_empty())) && !is_in(&excepted)
    }

    fn covered(&self, pairs: impl Iterator<Item = ActionPair>) -> Vec<&'static str> {
        let is_covered = |pair: &ActionPair| {
            let mut theirs = pair.theirs.iter().map(|action| self.has_action(action));
            let is_named = self.has_action(pair.ours);
            match (self.denies(), self.subject) {
                // A `Deny` of a named action holds even if MinIO decides its requests by other actions, too.
                (true, _) if pair.theirs.is_empty() => is_named,
                (true, _) => (is_named && self.json["NotAction"].is_null()) || theirs.all(|has| has),
                (false, Subject::AnyUser | Subject::User(_)) => theirs.any(|has| has),
                (false, Subject::Bucket) => is_named && theirs.any(|has| has),
            }
        };
        pairs.filter(is_covered).map(|pair| pair.ours).collect()
    }

    /// The statement's translated resource patterns that can match anything, and whether they are those of
    /// `NotResource`.
    fn patterns(&self) -> Result<(Vec<String>, bool), String> {
        let (listed, excepted) = (texts(&self.json["Resource"]), texts(&self.json["NotResource"]));
        // The action `*` covers all resources, as in MinIO, except that an `Allow` stays within the resources that its
        // author wrote.
        if self.has_every_action() && (self.denies() || (listed.is_empty() && excepted.is_empty())) {
            return Ok((vec!["*".to_owned()], false));
        }
        let excepts = listed.is_empty();
        if excepts == excepted.is_empty() {
            return Err("both or neither of Resource and NotResource".to_owned());
        }
        let mut patterns = Vec::new();
        for arn in listed.iter().chain(&excepted) {
            let path = arn.strip_prefix(ARN_PREFIX).or((arn == "*").then_some("*"));
            patterns.push(translate_variables(
                path.ok_or_else(|| format!("the resource {arn}"))?,
                self.subject,
            )?);
        }
        patterns.retain(|pattern| can_name_bucket(pattern));
        Ok((patterns, excepts))
    }

    /// The patterns that match the names of the buckets that a resource pattern covers in MinIO.
    fn bucket_patterns(&self, pattern: &str) -> Vec<String> {
        let stem = pattern.trim_end_matches('*');
        let mut found = Vec::new();
        if matches!(self.subject, Subject::Bucket) || stem != pattern || !pattern.contains(['*', '?']) {
            found.push(pattern);
        }
        if !matches!(self.subject, Subject::Bucket) {
            found.extend(stem.strip_suffix(['/', '?']));
        }
        found.retain(|name| !name.contains('/') && can_name_bucket(name));
        found.into_iter().map(str::to_owned).collect()
    }

    /// Builds the translated statement for either objects or buckets. Returns `None` if it would apply to no request.
    fn part(
        &self,
        actions: Vec<&'static str>,
        resources: BTreeSet<String>,
        excepts: bool,
    ) -> Result<Option<Statement>, String> {
        if actions.is_empty() || (resources.is_empty() && !excepts) {
            return Ok(None);
        }
        let conditions = conditions::translate(&self.json["Condition"], &actions, self.subject)?;
        Ok(conditions.map(|conditions| {
            let mut statement = Statement {
                actions,
                conditions,
                ..Statement::everywhere(self.denies(), "*")
            };
            if !resources.is_empty() {
                (statement.resources, statement.excepts) = (resources, excepts);
            }
            statement
        }))
    }
}

fn can_match_object(pattern: &str) -> bool {
    pattern.contains('*') || pattern.split_once('/').is_some_and(|(_, key)| !key.is_empty())
}

/// Whether a resource pattern can match a valid bucket name. False for a pattern such as `ann@example.org/*`, which a
/// variable can yield.
fn can_name_bucket(pattern: &str) -> bool {
    let (start, rest) = pattern.split_at(pattern.find(['/', '*', '?', '$']).unwrap_or(pattern.len()));
    let is_variable = rest.starts_with("${") && !rest.starts_with("${$}");
    if is_variable || rest.starts_with(['*', '?']) {
        start.chars().all(|it| matches!(it, 'a'..='z' | '0'..='9' | '.' | '-'))
    } else {
        !rest.starts_with('$') && check_bucket_name(start).is_ok()
    }
}

/// Whether a resource pattern covers whole buckets: `NAME`, `NAME/*`, or a name prefix followed by `*`.
fn is_whole_bucket(pattern: &str) -> bool {
    let name = pattern.strip_suffix("/*").unwrap_or(pattern);
    !name.trim_end_matches('*').contains(['/', '*', '?'])
}
