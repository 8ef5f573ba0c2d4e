//! What the handler of a MinIO admin call gets: its client, its parameters and its decrypted body.

use holdfast_objects::access::Caller;
use holdfast_objects::admin::identity::Identities;
use holdfast_objects::backend::Backend;
use holdfast_s3::encoding::url::Parameters;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::errors::{MinioError, MinioResult};

/// The texts of an audit record are cut to this length, because clients choose them.
const AUDITED_BYTES_MAX: usize = 1_024;

/// The body of a successful admin call's response, before it is encrypted.
pub(super) type Reply = MinioResult<String>;

pub(super) struct CallInput<'a> {
    pub(super) backend: &'a Backend,
    pub(super) caller: &'a Caller,
    pub(super) query: Parameters,
    pub(super) body: &'a [u8],
    /// The subject and the detail of the call's audit record. For a forwarded call, the gateway writes that record.
    pub(super) audited: &'a Mutex<[String; 2]>,
}

impl CallInput<'_> {
    pub(super) fn identities(&self) -> MinioResult<Identities<'_>> {
        Ok(Identities::of(self.backend, self.caller.require_operator()?))
    }

    pub(super) fn required(&self, name: &str) -> MinioResult<&str> {
        let missing = || MinioError::invalid(format!("This call needs the parameter {name}. Add it"));
        self.query.get(name).ok_or_else(missing)
    }

    /// All values of a parameter that may be repeated.
    pub(super) fn repeated(&self, name: &str) -> Vec<&str> {
        let pairs = self.query.iter().filter(|(known, _)| *known == name);
        pairs.map(|(_, value)| value).collect()
    }

    /// Parses the body as JSON. The error omits the parser's own message, which may quote a secret.
    pub(super) fn json<T: DeserializeOwned>(&self) -> MinioResult<T> {
        serde_json::from_slice(self.body).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            MinioError::invalid(format!(
                "The body is not the JSON of this call. Correct line {line}, column {column}"
            ))
        })
    }

    /// Sets the subject and the detail of the call's audit record. Neither may hold a secret.
    pub(super) fn audit(&self, subject: &str, detail: &str) {
        let cut = |text: &str| text[..text.floor_char_boundary(AUDITED_BYTES_MAX)].to_owned();
        *self.audited.lock() = [cut(subject), cut(detail)];
    }
}

/// Maps an empty field to `None`, because clients send an unset one as an empty text, as `null`, or not at all.
pub(super) fn given(field: Option<String>) -> Option<String> {
    field.filter(|text| !text.is_empty())
}
