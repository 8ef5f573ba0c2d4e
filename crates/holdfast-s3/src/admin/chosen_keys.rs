//! Which ids and secrets an operator may choose for an access key, and which ids are reserved.

use crate::model::names::ANONYMOUS_ID;

/// The principal of a request that carries the admin token.
pub const ADMIN: &str = "admin";
/// The prefix of every temporary access key's id, as in AWS.
pub const TEMPORARY_ID_PREFIX: &str = "ASIA";

/// The shortest secret that an operator may choose, which is also MinIO's minimum.
const SECRET_BYTES_MIN: usize = 8;
/// The longest secret that an operator may choose. It leaves room for any secret that other stores generate, and stays
/// below the limit of a row's field.
const SECRET_BYTES_MAX: usize = 512;

/// Validates an access key id and a secret that an operator has chosen, by the rules that hold in any cluster.
///
/// `is_valid_key_id` is the core's function of that name, which this crate cannot import.
pub fn check_chosen_key(id: &str, secret: &str, is_valid_key_id: fn(&str) -> bool) -> Result<(), &'static str> {
    if !is_valid_key_id(id) {
        return Err("an id has 3 to 128 letters, digits and characters of -_.@+");
    }
    if [ADMIN, "anonymous", ANONYMOUS_ID].contains(&id) || is_temporary_id(id) {
        return Err("the id is reserved for the admin token, unsigned requests or temporary keys");
    }
    check_secret(secret)
}

/// Like [`check_chosen_key`], but the user `admin` may have the key id `admin`, as many scripts for MinIO expect.
pub fn check_key_of(
    user: Option<&str>,
    id: &str,
    secret: &str,
    is_valid_key_id: fn(&str) -> bool,
) -> Result<(), &'static str> {
    if id == ADMIN && user == Some(ADMIN) {
        return check_secret(secret);
    }
    check_chosen_key(id, secret, is_valid_key_id)
}

fn check_secret(secret: &str) -> Result<(), &'static str> {
    if !(SECRET_BYTES_MIN..=SECRET_BYTES_MAX).contains(&secret.len()) || secret.contains(char::is_control) {
        return Err("a secret has 8 to 512 bytes and no control characters");
    }
    Ok(())
}

/// Whether an id has the form of a temporary key's: the prefix, and 20 characters in all.
fn is_temporary_id(id: &str) -> bool {
    id.starts_with(TEMPORARY_ID_PREFIX) && id.len() == 20
}
