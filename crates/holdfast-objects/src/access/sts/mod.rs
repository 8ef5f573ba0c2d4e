//! Temporary keys and roles, as in docs/reference/access-rules.md. `issue.rs` decides who gets a key, `token.rs`
//! encodes it, `claims.rs` chooses the claims that it carries, and `roles.rs` stores roles. `id_token.rs` and
//! `token_purpose.rs` verify the tokens of OpenID Connect providers.
//!
//! The session token is the whole key, because a row of the registry would cost a round for each sign-in. A temporary
//! key cannot get another one, because its token would have to carry the whole chain. Claims are encrypted, because the
//! token appears in presigned URLs.
//!
//! **Invariant**: a temporary key holds no rights. It names their source, and every request reads that source again
//! ([`rights`]).

mod claims;
pub mod id_token;
pub mod issue;
pub(crate) mod rights;
pub mod roles;
pub mod token;
mod token_purpose;
