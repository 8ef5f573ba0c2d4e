//! Shows the erasure codes of the buckets, and checks that a conversion has ended as it was asked for.

use holdfast_client::field;
use holdfast_client::rest::RestAnswer;
use holdfast_client::types::erasure::ErasurePreview;
use holdfast_client::types::layout::{ChangeRequest, LayoutStatus};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::OFF;
use holdfast_terminal::print::{Printer, escape_control, table};

use super::output::progress_lines;
use super::read_status;
use super::witness::has_witness;

pub fn require_support(status: &RestAnswer<LayoutStatus>) -> Result<(), Failure> {
    match field!(status.default_erasure).if_sent() {
        Some(_) => Ok(()),
        None => Err(Failure::new(
            "the node runs a release without erasure coding",
            "upgrade all nodes",
        )),
    }
}

/// Runs `cluster erasure` without a code: shows the erasure code of each bucket, and the default.
pub async fn show(args: &RestArgs, json: bool) -> Result<(), Failure> {
    let status = read_status(&args.client()?).await?;
    require_support(&status)?;
    let mut out = Printer::new(json);
    out.lines(codes_text(&status), || status.into_json())?;
    out.finish()
}

fn codes_text(status: &RestAnswer<LayoutStatus>) -> String {
    let mut lines = Vec::new();
    // Hides the cluster's own buckets, whose names begin with an underscore.
    let buckets = Vec::from_iter(status.buckets.iter().filter(|bucket| !bucket.name.starts_with('_')));
    if !buckets.is_empty() {
        let mut rows = table(&["bucket", "copies", "erasure", "set by"]);
        for bucket in buckets {
            let code = if bucket.erasure_before == bucket.erasure {
                bucket.erasure.clone()
            } else {
                format!("{} -> {}", bucket.erasure_before, bucket.erasure)
            };
            let source = if bucket.erasure_is_default { "default" } else { "bucket" };
            rows.add([bucket.name.clone(), bucket.copies.to_string(), code, source.to_owned()]);
        }
        lines.extend([rows.to_string(), String::new()]);
    }
    lines.push(match status.default_erasure.as_str() {
        OFF if has_witness(status) => {
            "The default is off. Beside a witness each server keeps a whole copy, so there is no code.".to_owned()
        }
        OFF => "The default is off. `holdfast cluster erasure auto --dry-run` shows what a code would save.".to_owned(),
        code => format!(
            "The default is {}, for buckets with 3 copies or the default number.",
            escape_control(code)
        ),
    });
    if status.progress.conversion.is_some() {
        lines.extend(progress_lines(&status.progress));
    }
    lines.join("\n")
}

/// Whether a bucket that the request names, or that follows the default which it sets, is being converted.
pub fn is_converting(request: &ChangeRequest, status: &LayoutStatus) -> bool {
    status.buckets.iter().any(|bucket| {
        let follows = bucket.erasure_is_default && request.default_erasure.is_some();
        bucket.erasure_before != bucket.erasure && (follows || request.erasure.contains_key(&bucket.name))
    })
}

/// Whether all buckets have the erasure codes of the preview. A bucket that was deleted meanwhile does not count.
pub fn has_its_codes(wanted: &ErasurePreview, status: &LayoutStatus) -> bool {
    let mut pairs = wanted.buckets.iter().filter_map(|wanted| {
        let bucket = status.buckets.iter().find(|bucket| bucket.name == wanted.name)?;
        Some((&wanted.erasure, &bucket.erasure))
    });
    pairs.all(|(wanted, present)| wanted == present)
}
