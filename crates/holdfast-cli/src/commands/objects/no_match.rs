//! Says that a command has matched nothing, and names the likely cause.
//!
//! These are notes, not failures, because scripts rely on the exit code 0 of such a command.

use holdfast_client::HfUri;
use holdfast_client::s3::S3Client;
use holdfast_terminal::print::note;
use holdfast_text::escape::escape_control;

use crate::commands::versions::past::pattern_advice;

/// Prints a note that a command has matched nothing. `what` says what has not happened, and `cause` why.
pub fn note_no_match(what: &str, cause: &str) {
    note(escape_control(&format!("{what}: {cause}")));
}

/// Why `uri` has matched no object. `if_folder` is the answer if it names a folder.
pub async fn likely_cause(s3: &S3Client, uri: &HfUri, if_folder: &str) -> String {
    if let Some(advice) = pattern_advice(&uri.key) {
        return advice.to_owned();
    }
    let name = uri.key.trim_end_matches('/');
    let page = s3.list_objects(&uri.with_key(name), "/", None).await;
    let page = page.unwrap_or_default();
    let keys = page.entries.into_iter().map(|entry| entry.key);
    let found: Vec<String> = keys.chain(page.prefixes).collect();
    match found.first() {
        None if name.is_empty() => "the bucket is empty".to_owned(),
        _ if name.is_empty() || found.contains(&format!("{name}/")) => if_folder.to_owned(),
        Some(key) if key == name => format!("{} is an object, not a folder", s3.name_of(&uri.with_key(key))),
        Some(key) => format!("did you mean {}?", s3.name_of(&uri.with_key(key))),
        None => "check its spelling, and its capital letters".to_owned(),
    }
}
