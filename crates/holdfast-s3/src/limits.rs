//! Limits that are part of the protocol. An operator cannot change them.

/// Largest body of one put, form, part or copy: 5 GiB.
pub const BODY_BYTES_MAX: u64 = 5 << 30;
/// Smallest part of a multipart upload other than the last: 5 MiB.
pub const PART_BYTES_MIN: u64 = 5 << 20;
/// Highest part number of a multipart upload.
pub const PART_NUMBER_MAX: u16 = 10_000;
/// Longest object key.
pub const KEY_BYTES_MAX: usize = 1024;
/// Most entries in one page of a listing, and most keys in one DeleteObjects request.
pub const PAGE_ENTRIES_MAX: u32 = 1_000;
/// Largest size of the names and values of all `x-amz-meta-*` headers together.
pub const USER_METADATA_BYTES_MAX: usize = 2 * 1024;
/// Largest size of the names and values of all headers that are stored with an object, without its checksum.
pub const OBJECT_HEADERS_BYTES_MAX: usize = 16 * 1024;
/// Largest XML document. Completing 10,000 parts with checksums takes about 3 MB.
pub const DOCUMENT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Largest configuration of a bucket, as XML without indentation.
pub const CONFIGURATION_BYTES_MAX: usize = 30 * 1024;
/// Largest size of everything that precedes the file in a browser form.
pub const FORM_FIELDS_BYTES_MAX: usize = 1024 * 1024;
/// Longest lifetime of a presigned URL: seven days.
pub const EXPIRES_S_MAX: u64 = 7 * 24 * 3600;
/// Most grants in an ACL.
pub const GRANTS_MAX: usize = 100;
/// Most ETags in one condition of a write.
pub const CONDITION_ETAGS_MAX: usize = 32;
/// Longest ETag in the condition of a write. Those of Holdfast have at most 38 bytes.
pub const CONDITION_ETAG_BYTES_MAX: usize = 256;

/// Largest policy, the same as for AWS's bucket policies.
pub const POLICY_BYTES_MAX: usize = 20 * 1024;
/// Largest size of all inline policies of one user or group together, the same as for AWS's roles.
pub const INLINE_BYTES_MAX: usize = 10 * 1024;
/// Most users of a cluster. Every member keeps them in memory, as it does groups and named policies.
pub const USERS_MAX: usize = 50_000;
/// Most groups of a cluster.
pub const GROUPS_MAX: usize = 10_000;
/// Most named policies of a cluster.
pub const POLICIES_MAX: usize = 5_000;
/// Most named policies of one user, group or role. Each request is judged by all of them.
pub const ATTACHED_POLICIES_MAX: usize = 32;
/// Most groups of one user.
pub const USER_GROUPS_MAX: usize = 32;
/// Longest name of a group or a named policy, as in AWS.
pub const IDENTITY_NAME_BYTES_MAX: usize = 128;

/// Fewest copies of a bucket with object lock, so that no single disk decides the fate of a version (rule V8).
pub const LOCKED_COPIES_MIN: u8 = 3;
