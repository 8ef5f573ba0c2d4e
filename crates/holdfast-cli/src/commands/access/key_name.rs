//! The argument that names an access key: by its id, by its name, or by the ARN that policies have for it.
//!
//! **Invariant**: an id always means its own key, even a deleted one, whatever other keys are named. A name that
//! several keys have is refused.

use std::str::FromStr;

use holdfast_client::ErrorKind;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::types::access::Keys;
use holdfast_s3::model::addresses::name_in_arn;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::note;
use holdfast_terminal::wording::some_of;

/// The length of the ids that a cluster generates. They begin with `HF`.
const GENERATED_ID_CHARS: usize = 20;

#[derive(Clone, Debug)]
pub struct KeyName(String);

impl FromStr for KeyName {
    type Err = &'static str;

    /// Refuses an empty text, because an unset shell variable must not select a key without a name.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match name_in_arn("user", text).unwrap_or(text) {
            "" => Err("write the name or the id of a key, as `holdfast key list` shows them"),
            name => Ok(Self(name.to_owned())),
        }
    }
}

impl KeyName {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The key's id. If no key has this name, it is the text itself, so that the server says what it lacks.
    pub async fn id(&self, rest: &RestClient) -> Result<String, Failure> {
        let text = &self.0;
        if self.is_generated_id() {
            return Ok(text.clone());
        }
        // A failed listing must not keep anybody from revoking a key by its id.
        let listed = match rest.keys().await {
            Ok(listed) => listed,
            Err(error) if matches!(error.kind, ErrorKind::Denied) => return Ok(text.clone()),
            Err(_) => {
                note(format_args!(
                    "note: the keys cannot be listed, so {text} counts as an id"
                ));
                return Ok(text.clone());
            }
        };
        if listed.keys.iter().any(|key| key.access_key_id == *text) {
            return Ok(text.clone());
        }
        let named = listed.keys.iter().filter(|key| key.name == *text);
        match &Vec::from_iter(named.map(|key| key.access_key_id.clone()))[..] {
            ids if deleted_ids(&listed).contains(text) => {
                note(format_args!(
                    "note: {text} is the id of a deleted key; for a key of that name, write its id: {}",
                    some_of(ids)
                ));
                Ok(text.clone())
            }
            [] => Ok(text.clone()),
            [id] => Ok(id.clone()),
            ids => Err(Failure::usage(
                format!("{} keys have the name {text}", ids.len()),
                format!("write the id of one: {}", some_of(ids)),
            )),
        }
    }

    /// Such an id needs no listing, which is slow in a cluster with many keys.
    fn is_generated_id(&self) -> bool {
        let is_plain = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit();
        self.0.len() == GENERATED_ID_CHARS && self.0.starts_with("HF") && self.0.bytes().all(is_plain)
    }
}

/// The ids of deleted keys that a listed key has as its name. A server of an earlier release sends none.
pub fn deleted_ids(listed: &RestAnswer<Keys>) -> Vec<String> {
    serde_json::from_value(listed.json()["deleted_ids"].clone()).unwrap_or_default()
}
