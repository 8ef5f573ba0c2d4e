//! Random text for access keys, secrets and tokens.

use crate::failure::Failure;

/// Draws `length` random characters from an alphabet of at most 256. Random bytes that would bias the choice are
/// skipped.
pub fn random_text(length: usize, alphabet: &[u8]) -> Result<String, Failure> {
    let fair = 256 - 256 % alphabet.len();
    let mut text = String::with_capacity(length);
    while text.len() < length {
        let mut bytes = [0_u8; 64];
        getrandom::fill(&mut bytes).map_err(|error| {
            Failure::new(
                format!("the system does not provide random numbers: {error}"),
                "check /dev/urandom",
            )
        })?;
        let drawn = bytes.iter().map(|byte| usize::from(*byte)).filter(|byte| *byte < fair);
        text.extend(
            drawn
                .map(|byte| char::from(alphabet[byte % alphabet.len()]))
                .take(length - text.len()),
        );
    }
    Ok(text)
}
