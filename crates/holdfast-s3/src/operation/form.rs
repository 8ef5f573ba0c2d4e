//! Turns a browser form into a put. Each field is treated like the header of the same name, so the put takes the same
//! path as any other put.

use bytes::Bytes;
use http::HeaderMap;

use super::minio::FAN_OUT_FIELD;
use super::{S3Operation, table};
use crate::body::{BodyDecoder, DeclaredBody};
use crate::encoding::name_list::lists;
use crate::encoding::xml;
use crate::error::{S3Error, S3Result};
use crate::form::{FormFields, FormReader};
use crate::model::digests::DeclaredDigests;
use crate::model::tags::Tags;
use crate::model::{names, object_headers};
use crate::request::{S3Head, header_line};

impl FormFields {
    /// Checks a signed form against its verified policy, and sets the request's object key from the form. Returns the
    /// put, its body, and the bytes of that body that arrived with the fields.
    pub fn into_put(
        mut self,
        request: &mut S3Head,
        reader: FormReader,
        now_s: u64,
    ) -> S3Result<(S3Operation, DeclaredBody, Bytes)> {
        if self.get(FAN_OUT_FIELD).is_some() {
            return Err(S3Error::minio_extension(FAN_OUT_FIELD, "Put one object, and copy it."));
        }
        let lengths = self.check_policy(request, now_s)?;
        let (file, first) = reader.into_file(lengths);
        names::check_key(&request.key)?;
        let headers = self.as_headers()?;
        // Replaces the request's own ACL and storage class headers by the form's fields: rights are judged by the
        // headers, but only the fields are signed.
        for name in ["x-amz-acl", "x-amz-storage-class"] {
            request.head.headers.remove(name);
        }
        request.head.headers.extend(headers.clone());
        let body = DeclaredBody {
            length: None,
            digests: DeclaredDigests::from_headers(&headers, None)?,
            decoder: BodyDecoder::Form(Box::new(file)),
        };
        Ok((
            S3Operation::PostObject(object_headers::from_request(&headers)?, self.success()),
            body,
            first,
        ))
    }

    fn as_headers(&self) -> S3Result<HeaderMap> {
        let has_no_tags = |text: &str| {
            xml::parse(text.as_bytes(), "Tagging").is_ok_and(|root| root.children.iter().all(xml::Element::is_empty))
        };
        let mut headers = HeaderMap::new();
        for (name, value) in self.iter() {
            let has_tags = name == "tagging" && !has_no_tags(value);
            let tags = has_tags
                .then(|| Tags::of_object(value.as_bytes()))
                .transpose()?
                .map(|tags| tags.to_string());
            let value = tags.as_deref().unwrap_or(value);
            let name = match name {
                "acl" => "x-amz-acl",
                "if-match" | "if-none-match" => return Err(S3Error::not_implemented(&format!("A form with {name}"))),
                "tagging" if has_tags => "x-amz-tagging",
                name => name,
            };
            table::PUT_OBJECT.check_header(name, value)?;
            if object_headers::is_stored(name) || lists("content-md5 x-amz-*", name, value) {
                headers.extend([header_line(name, value)?]);
            }
        }
        Ok(headers)
    }
}
