//! Uploads through browser forms ("POST Object" in the S3 API reference).
//!
//! This module reads the fields and checks them against the policy of the form. `operation/form.rs`
//! then turns them into a put.

mod parts;
mod policy;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::RangeInclusive;

use http::{StatusCode, Uri};

use crate::encoding::name_list::lists;
use crate::error::{S3Error, S3Result};
use crate::limits::{BODY_BYTES_MAX, FORM_FIELDS_BYTES_MAX};
use crate::request::S3Head;
pub use parts::{FileDecoder, FormReader};

const FILENAME: &str = "${filename}";
const FIELD_BYTES_MAX: usize = 64 * 1024;

/// The fields of a browser form that precede its file, by their names in lower case.
#[derive(PartialEq, Eq, Debug)]
pub struct FormFields(BTreeMap<String, String>);

/// The response that a browser form asks for once its file is stored.
#[derive(PartialEq, Eq, Debug)]
pub enum FormSuccess {
    Redirect(String),
    Status(StatusCode),
}

impl FormFields {
    /// Collects a form's fields, and replaces each `${filename}` with the uploaded file's name, without directories.
    fn new(sent: Vec<(String, String)>, path: &str) -> S3Result<Self> {
        let filename = path.rsplit(['/', '\\']).next().unwrap_or_default();
        let mut fields = BTreeMap::new();
        let mut bytes = 0;
        for (name, value) in sent {
            // Checks the expanded size before replacing, because a small form with many `${filename}` could otherwise
            // fill the memory.
            let grown = value.len() + value.matches(FILENAME).count() * filename.len();
            bytes += grown;
            if grown > FIELD_BYTES_MAX || bytes > FORM_FIELDS_BYTES_MAX {
                return Err(parts::too_large());
            }
            let value = value.replace(FILENAME, filename);
            match fields.entry(name) {
                Entry::Vacant(field) => _ = field.insert(value),
                Entry::Occupied(mut field) if lists("x-amz-meta-* x-ignore-*", field.key(), "") => {
                    field.get_mut().extend([",", &value])
                }
                Entry::Occupied(field) if *field.get() == value => {}
                Entry::Occupied(field) => {
                    return Err(S3Error::invalid_argument(
                        field.key(),
                        &value,
                        "stands twice in the form",
                    ));
                }
            }
        }
        Ok(Self(fields))
    }

    /// The size of all field names and values. After `${filename}` is expanded, that can be far more than was sent.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.iter().map(|(name, value)| name.len() + value.len()).sum()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn required(&self, name: &str) -> S3Result<&str> {
        self.get(name)
            .ok_or_else(|| S3Error::invalid_argument(name, "", "must be a field of the form, before the file"))
    }

    /// Whether the form has neither a policy nor any part of a signature.
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        let credentials = [
            "policy",
            "x-amz-signature",
            "x-amz-credential",
            "signature",
            "awsaccesskeyid",
        ];
        credentials.iter().all(|name| self.get(name).is_none())
    }

    /// Gives the request the key that the form names, and checks the fields against the policy.
    /// Returns the lengths that the file may have.
    pub(crate) fn check_policy(&mut self, request: &mut S3Head, now_s: u64) -> S3Result<RangeInclusive<u64>> {
        request.key = self.required("key")?.to_owned();
        if *self
            .0
            .entry("bucket".to_owned())
            .or_insert_with(|| request.bucket.clone())
            != request.bucket
        {
            return Err(policy::denied("The field bucket names another bucket than the URL"));
        }
        if self.is_anonymous() {
            Ok(0..=BODY_BYTES_MAX)
        } else {
            policy::check(self, now_s)
        }
    }

    /// The response that the form asks for on success. As in S3, a redirect that is not a URL is ignored, and so is a
    /// status other than 200 and 201.
    pub(crate) fn success(&self) -> FormSuccess {
        let urls = ["success_action_redirect", "redirect"]
            .into_iter()
            .filter_map(|name| self.get(name));
        // Percent-encodes the redirect URL, because `${filename}` may have put spaces and non-ASCII letters into it.
        const UNSAFE: &percent_encoding::AsciiSet = &percent_encoding::CONTROLS
            .add(b' ')
            .add(b'"')
            .add(b'<')
            .add(b'>')
            .add(b'`');
        let mut urls = urls.map(|url| percent_encoding::utf8_percent_encode(url, UNSAFE).to_string());
        let redirect = urls.find(|url| url.parse::<Uri>().is_ok_and(|uri| uri.scheme().is_some()));
        match (redirect, self.get("success_action_status")) {
            (Some(url), _) => FormSuccess::Redirect(url),
            (None, Some("200")) => FormSuccess::Status(StatusCode::OK),
            (None, Some("201")) => FormSuccess::Status(StatusCode::CREATED),
            (None, _) => FormSuccess::Status(StatusCode::NO_CONTENT),
        }
    }
}
