//! Draws the parts of a random world from a seed, and writes its policies as JSON.

use serde_json::{Value, json};

use super::oracle::{Grants, PROBED, Policy, Statement};
use crate::teams::policy;

pub const USERS: [&str; 4] = ["ann", "bob", "cyd", "dan"];
pub const GROUPS: [&str; 2] = ["red", "blue"];
pub const ROLES: [&str; 2] = ["build", "audit"];
/// The named policies whose statements are drawn.
pub const POLICIES: [&str; 3] = ["first", "second", "third"];
/// Denies one admin action, and says nothing else.
pub const NO_ADMIN: &str = "no-admin";
pub const BUCKETS_MAX: usize = 6;

/// SplitMix64 (Steele, Lea and Flood, 2014).
pub struct Dice(pub u64);

impl Dice {
    pub fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    /// Mostly one of `likely`, so that steps succeed, and otherwise one of `all`, so that refusals are tested.
    pub fn prefer(&mut self, likely: &[usize], all: &[usize]) -> usize {
        let from = if likely.is_empty() || self.one_in(4) {
            all
        } else {
            likely
        };
        self.pick(from)
    }

    /// It begins with a wide `Allow`, because the intersection of several narrow policies is nearly always empty.
    pub fn policy(&mut self) -> Policy {
        let statement = |number: usize| Statement {
            denies: number > 0 && !self.one_in(3),
            action: (number > 0 || self.one_in(2)).then(|| self.pick(&PROBED)),
            bucket: self
                .one_in(if number > 0 { 2 } else { 4 })
                .then(|| self.below(BUCKETS_MAX)),
            user: None,
        };
        [0, 1, 2].map(statement)[..=self.below(3)].to_vec()
    }

    pub fn policy_one_in(&mut self, count: usize) -> Option<Policy> {
        self.one_in(count).then(|| self.policy())
    }

    pub fn bucket_policy(&mut self, bucket: usize) -> Policy {
        let count = 1 + self.below(3);
        let statement = |_| Statement {
            denies: self.one_in(4),
            action: Some(self.pick(&PROBED)),
            bucket: Some(bucket),
            user: (!self.one_in(3)).then(|| self.pick(&USERS)),
        };
        (0..count).map(statement).collect()
    }

    /// Up to two named policies, and perhaps an inline one.
    pub fn grants(&mut self, named_min: usize) -> Grants {
        let mut named = Vec::new();
        for _ in 0..self.below(3).max(named_min) {
            named.push(match self.below(5) {
                0 | 1 => self.pick(&POLICIES),
                2 | 3 => self.pick(&["full-access", "readwrite", "read-access"]),
                _ => self.pick(&["consoleAdmin", "consoleAdmin", "diagnostics", NO_ADMIN]),
            });
        }
        named.dedup();
        let inline = self.policy_one_in(4);
        Grants { named, inline }
    }
}

pub fn bucket_name(bucket: usize) -> String {
    format!("box-{bucket}")
}

fn statement_json(statement: &Statement) -> Value {
    let arn = format!("arn:aws:s3:::{}", statement.bucket.map_or("*".to_owned(), bucket_name));
    let objects = statement.bucket.map(|_| format!("{arn}/*"));
    let resources = Vec::from_iter(objects.into_iter().chain([arn]));
    let action = statement
        .action
        .map_or("s3:*".to_owned(), |action| format!("s3:{action:?}"));
    let effect = if statement.denies { "Deny" } else { "Allow" };
    json!({"Effect": effect, "Action": [action], "Resource": resources})
}

/// The text means the same in AWS's dialect and in MinIO's.
pub fn text_of(statements: &[Statement]) -> String {
    policy(&statements.iter().map(statement_json).collect::<Value>())
}

pub fn bucket_text_of(statements: &[Statement]) -> String {
    let with_principal = |statement: &Statement| {
        let mut written = statement_json(statement);
        written["Principal"] = match statement.user {
            Some(name) => json!({"AWS": format!("arn:aws:iam:::user/{name}")}),
            None => json!("*"),
        };
        written
    };
    policy(&statements.iter().map(with_principal).collect::<Value>())
}

/// Sets a field of a request to the text of a policy, if there is one.
pub fn add_text(body: &mut Value, field: &str, statements: Option<&[Statement]>) {
    if let Some(statements) = statements {
        body[field] = text_of(statements).into();
    }
}

/// The request that creates a user or a group with these grants.
pub fn holder_json(grants: &Grants) -> Value {
    let mut inline = json!({});
    add_text(&mut inline, "inline", grants.inline.as_deref());
    json!({"policies": grants.named, "inline_policies": inline})
}
