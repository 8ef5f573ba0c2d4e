//! Reads the JSON of a policy as MinIO does, and finds what it says about administration (rule I6).

use serde_json::{Map, Value};

use super::actions::is_known;
use super::conditions::{entries, texts};
use crate::encoding::json;
use crate::limits::POLICY_BYTES_MAX;

const POLICY_ELEMENTS: &str = "Version ID Statement";
const STATEMENT_ELEMENTS: &str = "Sid Effect Action NotAction Resource NotResource Condition";

/// What a policy says about managing the cluster. Of several, the greatest counts.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AdminRights {
    #[default]
    None,
    /// It allows `admin:*` without a condition.
    All,
    /// It denies an admin action, with or without a condition. Operators cannot be limited, so this takes all away.
    Denied,
}

/// A policy with the usual spelling of its elements.
#[derive(Default)]
pub(super) struct Document {
    pub statements: Vec<Value>,
    /// The names of elements that MinIO passes over, such as `Principal`.
    pub ignored: Vec<String>,
}

impl Document {
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > POLICY_BYTES_MAX {
            return Err(format!("it is longer than {POLICY_BYTES_MAX} bytes"));
        }
        Self::of(&json::parse(text).map_err(|why| format!("it is not valid JSON: {why}"))?)
    }

    pub fn of(policy: &Value) -> Result<Self, String> {
        let mut document = Self::default();
        let policy = document.elements(policy, "it", POLICY_ELEMENTS)?;
        if !policy["Version"].is_null() && policy["Version"] != "" && policy["Version"] != "2012-10-17" {
            return Err("Version must be 2012-10-17".to_owned());
        }
        for statement in entries(policy.get("Statement").ok_or("it has no Statement")?) {
            let statement = document.elements(statement, "a statement", STATEMENT_ELEMENTS)?;
            document.statements.push(statement);
        }
        Ok(document)
    }

    /// MinIO reads the names of elements in any case, so a `condition` must not be passed over.
    fn elements(&mut self, object: &Value, what: &str, known: &str) -> Result<Value, String> {
        let mut elements = Map::new();
        for (name, value) in object
            .as_object()
            .ok_or_else(|| format!("{what} must be a JSON object"))?
        {
            let usual = known.split(' ').find(|known| known.eq_ignore_ascii_case(name));
            match usual {
                Some(usual) if elements.contains_key(usual) => return Err(format!("{what} has {usual} twice")),
                Some(usual) => drop(elements.insert(usual.to_owned(), value.clone())),
                None if name.is_ascii() => self.ignored.push(name.clone()),
                // Go also takes some other letters for those of ASCII.
                None => return Err(format!("the element {name} does not belong here")),
            }
        }
        Ok(elements.into())
    }
}

/// Refuses effects and actions that MinIO refuses. A misspelled `Deny` would protect nothing.
pub(super) fn check_statement(json: &Value) -> Result<(), String> {
    if json["Effect"] != "Allow" && json["Effect"] != "Deny" {
        return Err("an Effect that is neither Allow nor Deny".to_owned());
    }
    let (listed, excepted) = (texts(&json["Action"]), texts(&json["NotAction"]));
    if listed.is_empty() && excepted.is_empty() {
        return Err("no Action".to_owned());
    }
    if let Some(entry) = listed.iter().chain(&excepted).find(|entry| !is_known(entry)) {
        return Err(format!("the action {entry:.128}, which MinIO does not have"));
    }
    let has = |service: &str| listed.iter().any(|entry| entry.starts_with(service));
    if has("admin:") && has("s3:") {
        return Err("both admin: and s3: actions, which need a statement each".to_owned());
    }
    Ok(())
}

/// MinIO ignores the resources of admin actions.
pub(super) fn admin_rights(statement: &Value) -> AdminRights {
    let (listed, excepted) = (texts(&statement["Action"]), texts(&statement["NotAction"]));
    if statement["Effect"] == "Allow" {
        let is_unconditional = statement["Condition"].is_null() && excepted.is_empty();
        if is_unconditional && listed.iter().any(|entry| entry == "admin:*") {
            return AdminRights::All;
        }
        return AdminRights::None;
    }
    let has_admin = listed.is_empty() || listed.iter().any(|entry| entry == "*" || entry.starts_with("admin:"));
    if has_admin && !excepted.iter().any(|entry| entry == "*" || entry == "admin:*") {
        return AdminRights::Denied;
    }
    AdminRights::None
}
