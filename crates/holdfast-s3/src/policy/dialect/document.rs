//! Reads the JSON of a policy as MinIO does, and finds what it says about administration (rule I6).

use serde_json::{Map, Value};

use super::actions::is_known;
use super::conditions::{entries, texts};
use crate::encoding::json;
use crate::limits::POLICY_BYTES_MAX;

const POLICY_ELEMENTS: &str = "Version ID Statement";
const STATEMENT_ELEMENTS: &str = "Sid Effect Action NotAction Resource NotResource Condition";

/// What a policy says about managing the cluster. If several apply, the greatest variant wins.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AdminRights {
    #[default]
    None,
    /// The policy allows `admin:*` without a condition.
    All,
    /// The policy denies an admin action, with or without a condition. An operator's rights cannot be limited, so this
    /// removes all of them.
    Denied,
}

/// A MinIO policy whose element names have been normalised to their usual letter case.
#[derive(Default)]
pub(super) struct Document {
    pub statements: Vec<Value>,
    /// The names of the policy's elements that MinIO ignores, such as `Principal`.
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

    /// Normalises the element names of a JSON object. MinIO reads them in any letter case, so a `condition` must not be
    /// ignored.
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
                // Refuses an unknown name that is not ASCII, because MinIO's Go parser treats some other letters as
                // their ASCII counterparts.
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

/// The rights to manage the cluster that one statement grants or denies. Its resources do not count, because MinIO
/// ignores them for admin actions.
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
