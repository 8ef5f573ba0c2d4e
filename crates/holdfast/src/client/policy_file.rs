//! Reads a policy from a file, and prints one so that it can be saved, edited and set again.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use serde_json::Value;

use crate::failure::{Exit, Failure};

/// Far more than any policy. A wrong path must not fill the memory.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The text of a valid policy. The path `-` is standard input.
pub fn read(path: &Path, holder: PolicyHolder<'_>) -> Result<String, Failure> {
    policy_in(&text(path)?, holder).map_err(|why| {
        Failure::usage(
            format!("{}: {}", path.display(), why.trim_end_matches('.')),
            "correct the file; docs/rights.md has examples and the grammar",
        )
    })
}

/// The text of a policy or of another small document.
pub fn text(path: &Path) -> Result<String, Failure> {
    // The aws cli names files like this.
    let path = path
        .to_str()
        .and_then(|path| path.strip_prefix("file://"))
        .map_or(path, Path::new);
    let mut bytes = Vec::new();
    let outcome = if path == Path::new("-") {
        std::io::stdin().take(FILE_BYTES_MAX).read_to_end(&mut bytes)
    } else {
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
    };
    outcome.map_err(|error| {
        Failure::io(format!("{} cannot be read", path.display()), &error)
            .with_advice("name a readable file, or - for standard input")
            .exit(Exit::Usage)
    })?;
    let text = match &bytes[..] {
        // Windows PowerShell writes UTF-16 when output is redirected.
        [0xFF, 0xFE, rest @ ..] => {
            let units: Vec<u16> = rest.as_chunks().0.iter().copied().map(u16::from_le_bytes).collect();
            String::from_utf16(&units).ok()
        }
        _ => String::from_utf8(bytes).ok(),
    };
    text.ok_or_else(|| Failure::usage(format!("{} is not text", path.display()), "save the file as UTF-8"))
}

fn policy_in(file: &str, holder: PolicyHolder<'_>) -> Result<String, String> {
    let mut text = AccessPolicy::text_of(file.as_bytes())
        .map_err(|error| error.message)?
        .to_owned();
    match serde_json::from_str::<Value>(&text) {
        // `aws s3api get-bucket-policy` prints the policy as a string in an object.
        Ok(Value::Object(saved)) if saved.len() == 1 => {
            if let Some(Value::String(inner)) = saved.get("Policy") {
                text.clone_from(inner);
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
    AccessPolicy::parse(&text, holder).map_err(|error| error.message)?;
    Ok(text)
}

pub fn indented(policy: &str) -> String {
    serde_json::from_str::<Value>(policy).map_or_else(|_| policy.to_owned(), |value| format!("{value:#}"))
}
