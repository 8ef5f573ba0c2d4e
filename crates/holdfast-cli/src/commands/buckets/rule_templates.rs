//! The rules of S3 that the short forms of `bucket set` and of a declared file stand for.
//!
//! `holdfast export` recognises a short form by its exact rule, so both commands must write the same.

use serde_json::{Value, json};

pub fn expiry_rule(id: &str, prefix: &str, days: u64) -> Value {
    json!({ "ID": id, "Status": "Enabled", "Filter": { "Prefix": prefix }, "Expiration": { "Days": days } })
}

pub fn abort_uploads_rule(id: &str, prefix: &str, days: u64) -> Value {
    json!({
        "ID": id,
        "Status": "Enabled",
        "Filter": { "Prefix": prefix },
        "AbortIncompleteMultipartUpload": { "DaysAfterInitiation": days },
    })
}

pub fn event_rule(id: &str, prefix: &str, webhook: &str) -> Value {
    json!({
        "Id": id,
        "QueueArn": format!("arn:aws:sqs:::{webhook}"),
        "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:LifecycleExpiration:*"],
        "Filter": { "Key": { "FilterRules": [{ "Name": "prefix", "Value": prefix }] } },
    })
}

pub fn replication_rule(id: &str, prefix: &str, target_bucket: &str, sends_removals: bool) -> Value {
    json!({
        "ID": id,
        "Status": "Enabled",
        // Of two rules whose prefixes overlap, the more specific one decides.
        "Priority": prefix.len(),
        "Filter": { "Prefix": prefix },
        "Destination": { "Bucket": format!("arn:aws:s3:::{target_bucket}") },
        "DeleteMarkerReplication": { "Status": "Enabled" },
        "DeleteReplication": { "Status": if sends_removals { "Enabled" } else { "Disabled" } },
    })
}

/// The default encryption of a bucket by the named key. An empty name stands for the cluster's key.
pub fn default_encryption(key_name: &str) -> Value {
    match key_name {
        "" => json!({ "SSEAlgorithm": "AES256" }),
        name => json!({ "SSEAlgorithm": "aws:kms", "KMSMasterKeyID": name }),
    }
}
