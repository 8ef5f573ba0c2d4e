//! Which names a bucket, an object or a user may have, and the ids that are fixed.

use std::net::Ipv4Addr;

use sha2::{Digest, Sha256};

use crate::encoding::binary::hex;
use crate::error::ErrorCode::{InvalidArgument, InvalidBucketName, KeyTooLongError};
use crate::error::S3Result;
use crate::limits::{IDENTITY_NAME_BYTES_MAX, KEY_BYTES_MAX};

/// The AWS account number of every cluster. A cluster is one account, and policies ignore the number. It has twelve
/// digits, because Terraform requires that.
pub const ACCOUNT: &str = "000000000000";
/// AWS's id for the owner of what an unsigned request has written.
pub const ANONYMOUS_ID: &str = "65a011a29cdf8ec533ec3d1ccaae921c";

/// Refuses a bucket name that breaks the "General purpose bucket naming rules" in the S3 user guide. Prefixes and
/// suffixes that AWS reserves for its own products are allowed.
pub fn check_bucket_name(name: &str) -> S3Result<()> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_valid = (3..=63).contains(&name.len())
        && name.chars().all(|c| is_plain(c) || c == '.' || c == '-')
        && name.starts_with(is_plain)
        && name.ends_with(is_plain)
        && !name.contains("..")
        && !name.starts_with("xn--")
        && name.parse::<Ipv4Addr>().is_err();
    if is_valid {
        return Ok(());
    }
    let rule = "The specified bucket is not valid. Use 3 to 63 lower-case letters, digits, dots and hyphens.";
    Err(InvalidBucketName.because(rule).with("BucketName", name))
}

/// Refuses a key that is empty or too long.
pub fn check_key(key: &str) -> S3Result<()> {
    match key.len() {
        0 => Err(InvalidArgument.because("An object key must not be empty.")),
        1..=KEY_BYTES_MAX => Ok(()),
        size => Err(KeyTooLongError
            .because("Your key is too long.")
            .with("Size", size)
            .with("MaxSizeAllowed", KEY_BYTES_MAX)),
    }
}

/// Refuses a name that no user may have. The cluster's own id has 64 characters, so no user has it.
pub fn check_user_name(name: &str) -> S3Result<()> {
    if name.len() < 64 && is_canonical_id(name) && name != ANONYMOUS_ID {
        return Ok(());
    }
    Err(InvalidArgument.because("The name of a user has 1 to 63 letters, digits and the characters - _ . @ +"))
}

/// Refuses a name that no group may have.
pub fn check_group_name(name: &str) -> S3Result<()> {
    check_identity_name("group", name)
}

/// Refuses a name that no named policy may have.
pub fn check_policy_name(name: &str) -> S3Result<()> {
    check_identity_name("policy", name)
}

/// Refuses an invalid name of a group or policy. Unlike in AWS, commas are refused, because MinIO's API joins names by
/// commas. `.` and `..` are refused, because clients remove them from URLs.
fn check_identity_name(kind: &str, name: &str) -> S3Result<()> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@+=".contains(&byte);
    if (1..=IDENTITY_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_legal) && !matches!(name, "." | "..")
    {
        return Ok(());
    }
    Err(InvalidArgument.because(format!(
        "The name of a {kind} has 1 to {IDENTITY_NAME_BYTES_MAX} letters, digits and the characters - _ . @ + =, and \
         is neither . nor .."
    )))
}

pub(crate) const USER_ID_PREFIX: &str = "AIDA";
pub(crate) const ENTITY_ID_DIGITS: usize = 17;

/// The IAM id of a user, group or policy. `stamp` differs if the entity is deleted and created again, and so does the
/// id.
pub(crate) fn entity_id(prefix: &str, name: &str, stamp: u64) -> String {
    let digest = Sha256::new_with_prefix(stamp.to_le_bytes()).chain_update(name);
    [
        prefix,
        &hex(&digest.finalize()).to_ascii_uppercase()[..ENTITY_ID_DIGITS],
    ]
    .concat()
}

pub(crate) fn is_canonical_id(id: &str) -> bool {
    (1..=64).contains(&id.len())
        && id
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.@+".contains(&byte))
}
