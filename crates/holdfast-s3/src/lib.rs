//! The S3 protocol, without clock, socket or cluster: bytes in, a typed operation out; a typed
//! answer in, bytes out.
//!
//! A server takes each request through these steps, once each:
//!
//! 1. [`request`] reads bucket, key and query, and [`operation::table`] names the operation.
//! 2. [`signature`] finds the access key that signed, and verifies that with the key's secret. A
//!    browser [`form`] has its signature among its fields.
//! 3. [`operation::table`] refuses what the operation does not keep.
//! 4. [`operation`] parses the rest into an [`operation::S3Operation`], and [`policy`] judges it.
//! 5. [`body`] takes the framing off the body, and [`model::digests`] compares it with what was declared.
//! 6. [`response`] writes the answer or the [`error`].
//!
//! All steps share the text forms in [`encoding`], the attributes of objects in [`model`], and the
//! documents of buckets in [`configuration`]. [`sts`], [`iam`] and [`website`] are the other services on
//! the S3 port. [`admin`] has what servers and commands share beyond S3.
//!
//! We do not use the crate `s3s`, because it drops the parameters that it does not expect: a part without its upload id
//! becomes a put. Types generated from AWS's model would accept every input, and let each handler drop one. The XML
//! parser is lenient, because keys may hold characters that XML 1.0 forbids.
//!
//! **Invariants.** Nothing that S3 defines is dropped: it is kept, refused, or stands in the table
//! as having no effect. Time and memory grow no faster than the request, within [`limits`].

#![forbid(unsafe_code)]

// Layer: errors, limits and text.
pub mod encoding;
pub mod error;
pub mod limits;

// Layer: objects and buckets.
pub mod configuration;
pub mod model;
pub mod portable;

// Layer: the request as it arrives.
pub mod body;
pub mod form;
pub mod request;
pub mod signature;

// Layer: who may do what, and administration.
pub mod admin;
pub mod policy;

// Layer: what a request asks for.
pub mod operation;
pub mod sts;

// Layer: answers.
pub mod iam;
pub mod remote;
pub mod response;
pub mod server_access_log;
pub mod website;
