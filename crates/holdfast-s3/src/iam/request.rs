//! Reads and checks the parameters of an IAM request, and selects the page of a list that it asks for.

use std::collections::BTreeMap;

use http::Method;
use http::header::AUTHORIZATION;
use http::request::Parts;
use sha2::{Digest, Sha256};

use super::actions::{ACTIONS, IamAction};
use super::answer::{Elements, Value};
use crate::encoding::binary::hex;
use crate::encoding::headers;
use crate::encoding::url::Parameters;
use crate::error::ErrorCode::{NotImplemented, ValidationError};
use crate::error::{S3Error, S3Result};
use crate::signature::{Signature, v4};

const PAGE_ITEMS_DEFAULT: usize = 100;

#[must_use]
pub fn is_signed_for_iam(head: &Parts) -> bool {
    headers::value(&head.headers, AUTHORIZATION).is_some_and(|value| value.contains("/iam/aws4_request"))
}

/// Reads the signature of an IAM request. It always covers the body, because the body says what to change.
pub fn signature(head: &Parts, body: &[u8], now_s: u64) -> S3Result<Signature> {
    let query = Parameters::parse(head.uri.query())?;
    v4::of_service(head, &query, "iam", &hex(&Sha256::digest(body)), now_s)
}

/// An IAM request that has all required parameters of its action, and whose values are valid.
pub struct IamRequest {
    pub action: IamAction,
    pub action_name: &'static str,
    given: Parameters,
}

impl IamRequest {
    pub fn parse(head: &Parts, body: &[u8]) -> S3Result<Self> {
        // Requires POST, because the audit log treats a GET as a read, and would not record its change.
        if head.method != Method::POST {
            return Err(ValidationError.because("Send requests of IAM with POST."));
        }
        let form = str::from_utf8(body).map_err(|_| ValidationError.because("The form must be UTF-8."))?;
        let given = Parameters::parse(Some(&[head.uri.query().unwrap_or_default(), form].join("&")))
            .map_err(|_| ValidationError.because("The form has too many parameters. Send at most 50 tags."))?;
        let wanted = given.get("Action").ok_or_else(|| missing("Action"))?;
        let row = ACTIONS.iter().find(|row| row.name == wanted).ok_or_else(|| {
            NotImplemented.because(format!(
                "IAM's {wanted:.64} is not implemented by this server, which has IAM's users, access keys, groups and \
                 policies. For roles, use `holdfast role`."
            ))
        })?;
        let is_kept = |name: &str| {
            let lists = [row.required, row.optional, "Action Version"];
            (lists.iter().flat_map(|list| list.split_whitespace())).any(|kept| kept == name)
        };
        for (name, value) in given.iter() {
            if given.get(name) != Some(value) {
                return Err(ValidationError.because(format!("Send the parameter {name:.64} only once.")));
            }
            let (parameter, part) = split_name(name);
            // Skips an empty value, which is how IAM's protocol writes an empty list.
            if value.is_empty() && part.is_none() {
                continue;
            }
            if !is_kept(parameter) {
                return Err(S3Error::not_implemented(&format!("{} with {name:.64}", row.name)));
            }
            if let Some(rule) = broken_rule(parameter, part, value) {
                return Err(ValidationError.because(format!("{name:.64} must be {rule}.")));
            }
        }
        for required in row.required.split_whitespace() {
            let may_be_empty = matches!(required, "Tags" | "TagKeys");
            let mut all = given.iter();
            if !all.any(|(name, value)| split_name(name).0 == required && (may_be_empty || !value.is_empty())) {
                return Err(missing(required));
            }
        }
        Ok(Self {
            action: row.action,
            action_name: row.name,
            given,
        })
    }

    /// The value of an optional parameter.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.given.get(name).filter(|value| !value.is_empty())
    }

    /// The value of a required parameter. It is empty for an optional one that is absent.
    #[must_use]
    pub fn text(&self, name: &str) -> &str {
        self.given.get(name).unwrap_or_default()
    }

    #[must_use]
    pub fn is_true(&self, name: &str) -> bool {
        self.get(name) == Some("true")
    }

    /// The value of a path parameter in its stored form, in which `/` is the empty string.
    #[must_use]
    pub fn path(&self, name: &str) -> Option<String> {
        self.get(name)
            .map(|path| if path == "/" { "" } else { path }.to_owned())
    }

    /// Whether a stored IAM path begins with the request's `PathPrefix`.
    #[must_use]
    pub fn selects_path(&self, path: &str) -> bool {
        self.get("PathPrefix")
            .is_none_or(|prefix| prefix == "/" || path.starts_with(prefix))
    }

    /// Adds the request's `Tags` to `tags`, and removes its `TagKeys` from them.
    pub fn edit_tags(&self, tags: &mut BTreeMap<String, String>) {
        for (name, key) in self.given.iter() {
            match split_name(name) {
                ("Tags", Some("Key")) => {
                    let value_name = [name.trim_end_matches("Key"), "Value"].concat();
                    tags.insert(key.to_owned(), self.given.text(&value_name));
                }
                ("TagKeys", Some(_)) => {
                    tags.remove(key);
                }
                _ => {}
            }
        }
    }

    /// Builds the answer to a list action: the page of `rows` that `Marker` and `MaxItems` select, as a list named
    /// `element`.
    pub fn page<T>(
        &self,
        element: &'static str,
        rows: &[(String, T)],
        describe: &dyn Fn(&str, &T) -> Value,
    ) -> Elements {
        let (selected, mut elements) = self.select(rows.iter().map(|row| row.0.as_str()).collect());
        let members = selected.iter().map(|&index| describe(&rows[index].0, &rows[index].1));
        elements.insert(0, (element, Value::List(members.collect())));
        elements
    }

    /// Selects a page of `names`, and returns their indexes with the elements `IsTruncated` and `Marker`. The marker is
    /// the last name of a page, so a list that changes meanwhile neither repeats nor skips a name that stays.
    #[must_use]
    pub fn select(&self, names: Vec<&str>) -> (Vec<usize>, Elements) {
        let marker = self.text("Marker");
        let mut later: Vec<(&str, usize)> = names.into_iter().zip(0..).filter(|(name, _)| *name > marker).collect();
        later.sort_unstable();
        let items_max = self.text("MaxItems").parse().unwrap_or(PAGE_ITEMS_DEFAULT);
        let is_truncated = later.len() > items_max;
        later.truncate(items_max);
        let mut elements = vec![("IsTruncated", Value::Text(is_truncated.to_string()))];
        if let Some((last, _)) = later.last().filter(|_| is_truncated) {
            elements.push(("Marker", Value::text(last)));
        }
        (later.into_iter().map(|(_, index)| index).collect(), elements)
    }
}

fn missing(name: &str) -> S3Error {
    ValidationError.because(format!("The request lacks the parameter {name}."))
}

/// Splits `Tags.member.1.Key` into `Tags` and `Key`. The second value is empty for `TagKeys.member.1`, and `None` for a
/// name that is not a member of a list.
fn split_name(name: &str) -> (&str, Option<&str>) {
    match name.split_once(".member.") {
        Some((list @ ("Tags" | "TagKeys"), member)) => (list, Some(member.split_once('.').unwrap_or_default().1)),
        _ => (name, None),
    }
}

/// The rule of botocore's model that a parameter's value breaks, if any. Documents and new names are checked later,
/// when they are stored.
fn broken_rule(parameter: &str, part: Option<&str>, value: &str) -> Option<&'static str> {
    let length = value.chars().count();
    let is_path = || length <= 512 && value.starts_with('/') && value.bytes().all(|byte| byte.is_ascii_graphic());
    let is_one_of = |words: &'static str| (words.split(" or ").any(|word| word == value), words);
    let (is_valid, rule) = match (parameter, part) {
        ("UserName" | "GroupName" | "PolicyName", _) => (
            length <= 128 && (value.bytes()).all(|byte| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte)),
            "1 to 128 letters, digits or characters of _+=,.@-",
        ),
        ("Path" | "NewPath", _) => (
            is_path() && value.ends_with('/'),
            "at most 512 ASCII characters without spaces, and begin and end with a slash",
        ),
        ("PathPrefix", _) => (
            is_path(),
            "at most 512 ASCII characters without spaces, and begin with a slash",
        ),
        ("Tags", Some("Key")) | ("TagKeys", Some("")) | ("AccessKeyId" | "VersionId", _) => {
            ((1..=128).contains(&length), "1 to 128 characters")
        }
        ("Tags", Some("Value")) => (length <= 256, "at most 256 characters"),
        ("Tags" | "TagKeys", _) => (
            false,
            "sent as Tags.member.N.Key, Tags.member.N.Value or TagKeys.member.N",
        ),
        ("Description", _) => (length <= 1000, "at most 1000 characters"),
        ("PolicyArn", _) => (length <= 2048, "at most 2048 characters"),
        ("MaxItems", _) => (
            matches!(headers::number(value), Some(1..=1000)),
            "a number from 1 to 1000",
        ),
        ("OnlyAttached" | "SetAsDefault" | "AllUsers", _) => is_one_of("true or false"),
        ("Status", _) => is_one_of("Active or Inactive"),
        ("Scope", _) => is_one_of("All or AWS or Local"),
        ("EntityFilter", _) => is_one_of("User or Group or Role"),
        _ => return None,
    };
    (!is_valid).then_some(rule)
}
