//! AWS's IAM API, version 2010-05-08, as botocore's model describes it. Requests arrive as `POST /` with a form, like
//! those of STS, and differ from them by the service in their signature.
//!
//! **Invariant**: a parameter is kept or refused.

mod actions;
mod answer;
mod entity;
mod request;
#[cfg(test)]
mod tests;

pub use actions::IamAction;
pub use answer::{Elements, Value, answer, error_answer};
pub use entity::{Entity, EntityKind, PolicyArn};
pub use request::{IamRequest, is_signed_for_iam, signature};
