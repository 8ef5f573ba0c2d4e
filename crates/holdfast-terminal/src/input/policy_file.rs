//! Reads a policy from a file, and prints one so that it can be saved, edited and set again.

use std::path::Path;

use holdfast_s3::policy::dialect::{Dialect, translate};
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_text::text_file;
use serde_json::Value;

use crate::failure::{Exit, Failure};
use crate::input::flags::local_path;

/// The longest policy file that is read: far more than any policy, but a wrong path must not fill the memory.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads and validates a policy file, and returns the policy's text. The path `-` is standard input.
pub fn read(path: &Path, holder: PolicyHolder<'_>) -> Result<String, Failure> {
    policy_in(&text(path)?, holder).map_err(|why| invalid(path, &why))
}

/// Reads and validates the file of a named policy in the given dialect. See [`read`].
pub fn read_named(path: &Path, dialect: Dialect) -> Result<String, Failure> {
    let text = unwrapped(&text(path)?).map_err(|why| invalid(path, &why))?;
    let Err(error) = translate(&text, dialect) else {
        return Ok(text);
    };
    let failure = invalid(path, &error.message);
    if translate(&text, Dialect::Minio).is_ok() {
        return Err(failure.with_advice("add --dialect minio if the policy was written for MinIO, or correct the file"));
    }
    Err(failure)
}

fn invalid(path: &Path, why: &str) -> Failure {
    Failure::usage(
        format!("{}: {}", path.display(), why.trim_end_matches('.')),
        "correct the file; docs/reference/policy-language.md has examples and the grammar",
    )
}

/// Reads the text of a policy or of another small document. The path `-` is standard input.
pub fn text(path: &Path) -> Result<String, Failure> {
    // Accepts the prefix `file://`, with which the aws cli names files.
    let path = path
        .to_str()
        .and_then(|path| path.strip_prefix("file://"))
        .map_or(path, Path::new);
    let text = if path == Path::new("-") {
        text_file::read_from(std::io::stdin(), FILE_BYTES_MAX)
    } else {
        text_file::read(&local_path(path)?, FILE_BYTES_MAX)
    };
    text.map_err(|error| {
        Failure::io(format!("{} cannot be read", path.display()), &error)
            .with_advice("name a readable text file, or - for standard input")
            .exit(Exit::Usage)
    })
}

fn policy_in(file: &str, holder: PolicyHolder<'_>) -> Result<String, String> {
    let text = unwrapped(file)?;
    AccessPolicy::parse(&text, holder).map_err(|error| error.message)?;
    Ok(text)
}

/// Extracts the policy's text from a file, which may also be the saved output of a command.
fn unwrapped(file: &str) -> Result<String, String> {
    let mut text = AccessPolicy::text_of(file.as_bytes())
        .map_err(|error| error.message)?
        .to_owned();
    match serde_json::from_str::<Value>(&text) {
        // `aws s3api get-bucket-policy` and our own `--json` print the policy as a string in an object.
        Ok(Value::Object(saved)) if !saved.contains_key("Statement") => {
            match saved.get("Policy").or_else(|| saved.get("policy")) {
                Some(Value::String(inner)) => text.clone_from(inner),
                Some(Value::Null) => return Err("the file says that there is no policy".into()),
                _ => {}
            }
        }
        Err(_) if text.trim().is_empty() => return Err("the file is empty".into()),
        Err(error) if text.contains(['“', '”', '\u{A0}']) => {
            return Err(format!(
                "the file is not JSON ({error}); it has curly quotes or no-break spaces"
            ));
        }
        _ => {}
    }
    Ok(text)
}

pub fn indented(policy: &str) -> String {
    serde_json::from_str::<Value>(policy).map_or_else(|_| policy.to_owned(), |value| format!("{value:#}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{PolicyHolder, policy_in};

    #[test]
    fn what_commands_print_is_taken_back() {
        let statement =
            json!({"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/*"});
        let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
        let ours = json!({"bucket": "photos", "policy": policy, "public": false});
        for printed in [policy.clone(), json!({"Policy": policy}).to_string(), ours.to_string()] {
            assert_eq!(policy_in(&printed, PolicyHolder::Bucket("photos")), Ok(policy.clone()));
        }
    }
}
