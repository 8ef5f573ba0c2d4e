//! Translates one statement of a MinIO policy into statements that cover the same requests here.
//!
//! Actions and resources cannot be copied. MinIO matches a bucket as `BUCKET/`, so `BUCKET/*` covers the bucket too.
//! So a statement becomes two, one on objects and one on buckets, and each lists its actions.

use std::collections::BTreeSet;

use holdfast_s3::model::names::check_bucket_name;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use serde_json::{Map, Value, json};

use super::actions::{self, ActionPair, covers};
use super::conditions::{self, fill_in, texts};

const ARN_PREFIX: &str = "arn:aws:s3:::";

/// Whose policy a statement is in.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    /// A user, or a service account of this user.
    User(&'a str),
    /// A bucket. Its store may be of another make, so a statement must be safe by AWS's meaning of actions, too.
    Bucket,
}

/// A statement in Holdfast's terms, without a principal.
#[derive(Clone, PartialEq)]
pub(super) struct Statement {
    pub denies: bool,
    /// Without `s3:`.
    pub actions: Vec<&'static str>,
    /// Without the prefix of the ARN.
    pub resources: BTreeSet<String>,
    /// The resources are those of `NotResource`.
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

/// A statement as MinIO has it.
pub(super) struct SourceStatement<'a> {
    pub json: &'a Value,
    pub subject: Subject<'a>,
}

impl SourceStatement<'_> {
    pub fn denies(&self) -> bool {
        self.json["Effect"] != "Allow"
    }

    /// An error names what cannot be expressed.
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
            // The usual statement that allows or denies everything in some buckets stays readable.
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
            AccessPolicy::parse(&policy_text([statement.to_json()]), PolicyHolder::AccessKey)
                .map_err(|error| format!("a form that is refused here ({})", error.message))?;
        }
        Ok(statements)
    }

    /// A `Deny` of the same actions that covers at least what this one does.
    pub fn widened(&self) -> Vec<Statement> {
        let mut json = self.json.clone();
        json["Condition"].take();
        let unconditional = SourceStatement { json: &json, ..*self }.translate();
        unconditional.unwrap_or_else(|_| {
            let actions = self.covered(actions::on_objects().chain(actions::on_buckets()));
            vec![Statement {
                actions,
                ..Statement::everywhere(true, "*")
            }]
        })
    }

    /// Whether the statement covers this action of MinIO's.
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
                (false, Subject::User(_)) => theirs.any(|has| has),
                (false, Subject::Bucket) => is_named && theirs.any(|has| has),
            }
        };
        pairs.filter(is_covered).map(|pair| pair.ours).collect()
    }

    const fn user(&self) -> Option<&str> {
        match self.subject {
            Subject::User(name) => Some(name),
            Subject::Bucket => None,
        }
    }

    /// The resources that can match anything, and whether they are those of `NotResource`.
    fn patterns(&self) -> Result<(Vec<String>, bool), String> {
        let (listed, excepted) = (texts(&self.json["Resource"]), texts(&self.json["NotResource"]));
        let excepts = listed.is_empty();
        if excepts == excepted.is_empty() {
            return Err("its resources".to_owned());
        }
        let mut patterns = Vec::new();
        for arn in listed.iter().chain(&excepted) {
            let path = arn.strip_prefix(ARN_PREFIX).or((arn == "*").then_some("*"));
            patterns.push(fill_in(
                path.ok_or_else(|| format!("the resource {arn}"))?,
                self.user(),
            )?);
        }
        patterns.retain(|pattern| can_name_bucket(pattern));
        Ok((patterns, excepts))
    }

    /// The patterns that match the names of the buckets that this pattern covers in MinIO.
    fn bucket_patterns(&self, pattern: &str) -> Vec<String> {
        let stem = pattern.trim_end_matches('*');
        let mut found = Vec::new();
        if matches!(self.subject, Subject::Bucket) || stem != pattern || !pattern.contains(['*', '?']) {
            found.push(pattern);
        }
        if matches!(self.subject, Subject::User(_)) {
            found.extend(stem.strip_suffix(['/', '?']));
        }
        found.retain(|name| !name.contains('/') && can_name_bucket(name));
        found.into_iter().map(str::to_owned).collect()
    }

    /// `None` if it would apply to no request.
    fn part(
        &self,
        actions: Vec<&'static str>,
        resources: BTreeSet<String>,
        excepts: bool,
    ) -> Result<Option<Statement>, String> {
        if actions.is_empty() || (resources.is_empty() && !excepts) {
            return Ok(None);
        }
        let conditions = conditions::translate(&self.json["Condition"], &actions, self.user())?;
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

/// False for a pattern such as `ann@example.org/*`, which a variable can yield.
fn can_name_bucket(pattern: &str) -> bool {
    let (start, rest) = pattern.split_at(pattern.find(['/', '*', '?']).unwrap_or(pattern.len()));
    if rest.starts_with(['*', '?']) {
        start.chars().all(|it| matches!(it, 'a'..='z' | '0'..='9' | '.' | '-'))
    } else {
        check_bucket_name(start).is_ok()
    }
}

/// Whether the pattern is `NAME`, `NAME/*`, or the start of names with a `*` behind it.
fn is_whole_bucket(pattern: &str) -> bool {
    let name = pattern.strip_suffix("/*").unwrap_or(pattern);
    !name.trim_end_matches('*').contains(['/', '*', '?'])
}
