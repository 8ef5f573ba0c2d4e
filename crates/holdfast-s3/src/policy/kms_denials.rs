//! Reports a `Deny` of the KMS actions that S3 needs for objects with SSE-KMS.
//!
//! AWS then refuses to read or write such objects ("Using server-side encryption with AWS KMS keys" in the S3 user
//! guide). Holdfast judges a request only by its S3 action, so the statement protects nothing.

use serde_json::Value;

use super::PolicyRequest;
use super::elements::{arn_field_fits, texts, wildcards};
use super::identity_denials::element;
use super::pattern::Budget;
use super::review::Findings;

/// Each action of KMS, and the action of S3 that needs it.
const NEEDED: [(&str, &str); 2] = [("kms:Decrypt", "s3:GetObject"), ("kms:GenerateDataKey", "s3:PutObject")];

pub(super) fn review(deny: &Value, findings: &mut Findings) {
    let (Ok((entries, is_negated)), Ok((arns, excepts))) = (element(deny, "Action"), element(deny, "Resource")) else {
        return;
    };
    let covers = |action: &str| entries.iter().any(|entry| matches(entry, action)) != is_negated;
    let may_be_key = |arn: &String| arn_field_fits(&Vec::from_iter(arn.splitn(6, ':')), 2, "kms");
    // A statement that only confines a client to S3, or to some buckets, does not mean to stop encrypted objects.
    let names_kms = (!is_negated && entries.iter().any(|entry| matches("kms:*", entry)))
        || (!excepts && arns.iter().any(|arn| arn.split(':').nth(2) == Some("kms")));
    let has_keys = if excepts {
        !arns.iter().any(|arn| arn == "*")
    } else {
        arns.is_empty() || arns.iter().any(may_be_key)
    };
    if !names_kms || !has_keys || spares_s3(&deny["Condition"]) {
        return;
    }
    let has_all_objects = !excepts && arns.iter().any(|arn| arn == "*" || arn == "arn:aws:s3:::*");
    for (of_kms, of_s3) in NEEDED {
        if covers(of_kms) && !(has_all_objects && covers(of_s3)) {
            findings.report(&format!(
                "a Deny of {of_kms} stops nothing: objects with SSE-KMS need only {of_s3}; deny that for their buckets \
                 or folders"
            ));
        }
    }
}

/// Whether a `Deny` applies only to calls that do not come through S3, as in the usual "use this key only via S3".
fn spares_s3(condition: &Value) -> bool {
    condition.as_object().into_iter().flatten().any(|(operator, keys)| {
        let mut keys = keys.as_object().into_iter().flatten();
        keys.any(|(key, values)| {
            let may_be_s3 = |service: &String| service.starts_with("s3.") || service.starts_with('*');
            key.eq_ignore_ascii_case("kms:ViaService")
                && operator.contains("String")
                && texts(values.clone()).is_ok_and(|all| all.iter().any(may_be_s3) == operator.contains("Not"))
        })
    })
}

fn matches(pattern: &str, action: &str) -> bool {
    let (action, request) = (action.to_ascii_lowercase(), PolicyRequest::default());
    wildcards(&pattern.to_ascii_lowercase()).is_ok_and(|pattern| pattern.matches(&action, &request, &Budget::default()))
}
