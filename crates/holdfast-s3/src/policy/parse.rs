//! Reads the JSON of a policy. Each error names its statement and what is wrong there.

use serde_json::{Map, Value};

use crate::error::{ErrorCode, S3Result};
use crate::limits::POLICY_BYTES_MAX;
use crate::policy::condition::Condition;
use crate::policy::pattern::{Budget, Pattern, Syntax};
use crate::policy::{AccessPolicy, Element, Permission, PolicyHolder, PolicyRequest, Principal, Statement, actions};

type Members = Map<String, Value>;
type Parsed<T> = Result<T, String>;

impl AccessPolicy {
    pub fn parse(text: &str, holder: PolicyHolder<'_>) -> S3Result<Self> {
        let statements = statements(text, holder)
            .map_err(|why| ErrorCode::MalformedPolicy.because(format!("The policy is not valid: {why:.400}.")))?;
        Ok(Self { statements })
    }

    /// The text of a policy file, without the byte order mark that some editors add.
    pub fn text_of(file: &[u8]) -> S3Result<&str> {
        let text = str::from_utf8(file)
            .map_err(|_| ErrorCode::MalformedPolicy.because("The policy is not UTF-8. Save it in that encoding."))?;
        Ok(text.trim_start_matches('\u{FEFF}'))
    }
}

fn statements(text: &str, holder: PolicyHolder<'_>) -> Parsed<Vec<Statement>> {
    if text.len() > POLICY_BYTES_MAX {
        return Err(format!("it is longer than {POLICY_BYTES_MAX} bytes"));
    }
    let root: Value = serde_json::from_str(text).map_err(|error| format!("it is not JSON ({error})"))?;
    // The parser keeps only the last of two members with one name, and the first may be a `Deny`.
    if member_count(text) != member_count(&root.to_string()) {
        return Err("a name stands twice in one object; write one list of its values".into());
    }
    let mut root = members(root, "it")?;
    let has_variables = match root.remove("Version").as_ref().map(Value::as_str) {
        Some(Some("2012-10-17")) => true,
        None | Some(Some("2008-10-17")) => false,
        Some(_) => return Err("Version must be 2012-10-17".into()),
    };
    root.remove("Id");
    let listed = one_or_more(root.remove("Statement").ok_or("it has no Statement")?)?;
    refuse_rest(&root)?;
    let parse = |(value, number): (Value, u32)| {
        statement(value, holder, has_variables).map_err(|why| format!("in statement {number}, {why}"))
    };
    listed.into_iter().zip(1..).map(parse).collect()
}

/// Counts the colons outside the strings of valid JSON.
fn member_count(json: &str) -> usize {
    let unescaped = json.replace(r"\\", "").replace(r#"\""#, "");
    unescaped
        .split('"')
        .step_by(2)
        .map(|outside| outside.matches(':').count())
        .sum()
}

fn statement(value: Value, holder: PolicyHolder<'_>, has_variables: bool) -> Parsed<Statement> {
    let mut given = members(value, "a statement")?;
    given.remove("Sid");
    let effect = match given.remove("Effect").as_ref().and_then(Value::as_str) {
        Some("Allow") => Permission::Allowed,
        Some("Deny") => Permission::Denied,
        _ => return Err("Effect must be Allow or Deny".into()),
    };
    let principals = match holder {
        PolicyHolder::AccessKey => Element {
            listed: vec![Principal::Everybody],
            is_negated: false,
        },
        PolicyHolder::Bucket(_) => element(&mut given, "Principal", principals)?,
    };
    if principals.is_negated && effect == Permission::Allowed {
        return Err("NotPrincipal goes only with Deny".into());
    }
    let resources = |value| {
        texts(value)?
            .iter()
            .map(|text| resource(text, holder, has_variables))
            .collect()
    };
    let statement = Statement {
        effect,
        principals,
        actions: element(&mut given, "Action", matching_actions)?,
        resources: element(&mut given, "Resource", resources)?,
        conditions: given
            .remove("Condition")
            .map_or(Ok(Vec::new()), |value| conditions(value, has_variables))?,
    };
    refuse_rest(&given)?;
    if !can_apply(&statement) {
        return Err(
            "no action applies to any of the resources; actions on objects need BUCKET/*, the others BUCKET".into(),
        );
    }
    Ok(statement)
}

fn can_apply(Statement { actions, resources, .. }: &Statement) -> bool {
    let fits = |action: &&str| resources.has(|resource| resource.can_match(actions::is_on_object(action)));
    actions.is_negated || resources.is_negated || actions.has(fits)
}

fn element<T>(given: &mut Members, name: &str, parse: impl FnOnce(Value) -> Parsed<Vec<T>>) -> Parsed<Element<T>> {
    let (value, is_negated) = match (given.remove(name), given.remove(&format!("Not{name}"))) {
        (Some(value), None) => (value, false),
        (None, Some(value)) => (value, true),
        _ => return Err(format!("there must be either {name} or Not{name}")),
    };
    Ok(Element {
        listed: parse(value)?,
        is_negated,
    })
}

fn principals(value: Value) -> Parsed<Vec<Principal>> {
    const FORMS: &str = r#"a principal is "*" or {"AWS": "arn:aws:iam:::user/USER-OR-ACCESS-KEY-ID"}"#;
    if value == "*" {
        return Ok(vec![Principal::Everybody]);
    }
    let mut kinds = members(value, "Principal").map_err(|_| FORMS)?;
    let names = texts(kinds.remove("AWS").filter(|_| kinds.is_empty()).ok_or(FORMS)?)?;
    let principal = |name: &String| match name.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(':')) {
        None => (name == "*").then_some(Principal::Everybody),
        Some((_, "root")) => Some(Principal::Account),
        Some((_, path)) => match path.split_once('/')? {
            (_, name) if name.is_empty() || name.contains(['*', '?', '/', '$']) => None,
            ("user", name) => Some(Principal::User(name.into())),
            ("role", name) => Some(Principal::Role(name.into())),
            _ => None,
        },
    };
    names
        .iter()
        .map(|name| principal(name).ok_or_else(|| format!("{FORMS}, not {name:?}")))
        .collect()
}

fn matching_actions(value: Value) -> Parsed<Vec<&'static str>> {
    let names: Vec<_> = actions::all()
        .map(|action| (format!("s3:{}", action.to_ascii_lowercase()), action))
        .collect();
    let mut matching = Vec::new();
    for text in texts(value)? {
        let pattern = Pattern::parse(
            &text.to_ascii_lowercase(),
            Syntax {
                has_wildcards: true,
                has_variables: false,
            },
        )?;
        let mut found = names
            .iter()
            .filter(|(name, _)| pattern.matches(name, &PolicyRequest::default(), &Budget::default()))
            .peekable();
        found
            .peek()
            .ok_or_else(|| format!("{text} is no action on buckets or objects, such as s3:GetObject"))?;
        matching.extend(found.map(|(_, action)| *action));
    }
    matching.sort_unstable();
    matching.dedup();
    matching.shrink_to_fit();
    Ok(matching)
}

fn resource(text: &str, holder: PolicyHolder<'_>, has_variables: bool) -> Parsed<Pattern> {
    let path = text.strip_prefix("arn:aws:s3:::").or((text == "*").then_some("*"));
    let path = path.ok_or_else(|| format!("the resource {text} does not begin with arn:aws:s3:::"))?;
    let pattern = Pattern::parse(
        path,
        Syntax {
            has_wildcards: true,
            has_variables,
        },
    )?;
    match holder {
        PolicyHolder::Bucket(name) if !pattern.matches_bucket(name, &PolicyRequest::default()) => {
            Err(format!("the resource {text} is not in the bucket {name}"))
        }
        _ => Ok(pattern),
    }
}

fn conditions(value: Value, has_variables: bool) -> Parsed<Vec<Condition>> {
    let mut conditions = Vec::new();
    for (operator, keys) in members(value, "Condition")? {
        for (key, values) in members(keys, &operator)? {
            conditions.push(Condition::parse(&operator, &key, &texts(values)?, has_variables)?);
        }
    }
    Ok(conditions)
}

fn members(value: Value, what: &str) -> Parsed<Members> {
    if let Value::Object(members) = value {
        Ok(members)
    } else {
        Err(format!("{what} must be a JSON object"))
    }
}

fn one_or_more(value: Value) -> Parsed<Vec<Value>> {
    match value {
        Value::Array(values) if values.is_empty() => Err("a list is empty".into()),
        Value::Array(values) => Ok(values),
        value => Ok(vec![value]),
    }
}

fn texts(value: Value) -> Parsed<Vec<String>> {
    let text = |value| match value {
        Value::String(text) => Ok(text),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err(format!("{value} must be a string")),
    };
    one_or_more(value)?.into_iter().map(text).collect()
}

fn refuse_rest(rest: &Members) -> Parsed<()> {
    rest.keys()
        .next()
        .map_or(Ok(()), |name| Err(format!("the element {name} does not belong here")))
}
