//! The named policies that every cluster has without storing them.
//!
//! **Invariant**: a built-in policy never changes its meaning, because users and groups refer to it by name.

use super::dialect::Dialect;

/// The name of the built-in policy that a new tenant gets. It restricts nothing.
pub const FULL_ACCESS: &str = "full-access";
/// The name of the built-in policy that allows getting and listing everything.
pub const READ_ACCESS: &str = "read-access";

#[derive(Debug)]
pub struct BuiltInPolicy {
    pub name: &'static str,
    pub text: &'static str,
    pub dialect: Dialect,
}

/// All built-in policies: Holdfast's own, and those that a fresh MinIO 2025-01-20 lists.
pub const BUILT_IN: &[BuiltInPolicy] = &[
    BuiltInPolicy {
        name: FULL_ACCESS,
        text: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:*"],"Resource":["*"]}]}"#,
        dialect: Dialect::Aws,
    },
    BuiltInPolicy {
        name: READ_ACCESS,
        text: concat!(
            r#"{"Version":"2012-10-17","Statement":["#,
            r#"{"Effect":"Allow","Action":["s3:Get*","s3:List*"],"Resource":["*"]}]}"#,
        ),
        dialect: Dialect::Aws,
    },
    BuiltInPolicy {
        name: "consoleAdmin",
        text: concat!(
            r#"{"Version":"2012-10-17","Statement":["#,
            r#"{"Effect":"Allow","Action":["admin:*"]},{"Effect":"Allow","Action":["kms:*"]},"#,
            r#"{"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::*"]}]}"#,
        ),
        dialect: Dialect::Minio,
    },
    BuiltInPolicy {
        name: "diagnostics",
        text: concat!(
            r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["#,
            r#""admin:BandwidthMonitor","admin:ConsoleLog","admin:OBDInfo","admin:Profiling","admin:Prometheus","#,
            r#""admin:ServerInfo","admin:ServerTrace","admin:TopLocksInfo"],"Resource":["arn:aws:s3:::*"]}]}"#,
        ),
        dialect: Dialect::Minio,
    },
    BuiltInPolicy {
        name: "readonly",
        text: concat!(
            r#"{"Version":"2012-10-17","Statement":["#,
            r#"{"Effect":"Allow","Action":["s3:GetBucketLocation","s3:GetObject"],"Resource":["arn:aws:s3:::*"]}]}"#,
        ),
        dialect: Dialect::Minio,
    },
    BuiltInPolicy {
        name: "readwrite",
        text: concat!(
            r#"{"Version":"2012-10-17","Statement":["#,
            r#"{"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::*"]}]}"#,
        ),
        dialect: Dialect::Minio,
    },
    BuiltInPolicy {
        name: "writeonly",
        text: concat!(
            r#"{"Version":"2012-10-17","Statement":["#,
            r#"{"Effect":"Allow","Action":["s3:PutObject"],"Resource":["arn:aws:s3:::*"]}]}"#,
        ),
        dialect: Dialect::Minio,
    },
];

pub fn built_in(name: &str) -> Option<&'static BuiltInPolicy> {
    BUILT_IN.iter().find(|policy| policy.name == name)
}
