//! Single requests for objects. [`transfer`](crate::transfer) moves bodies that do not fit into memory.

use bytes::Bytes;
use reqwest::Response;

use crate::error::{Changes, Error, ErrorKind};
use crate::s3::response::{body_text, check_document, document, etag_of, header, policy_advice, unreadable};
use crate::s3::{Method, S3Client, S3Request};
use crate::server_messages::reason_of;
use crate::uri::{HfUri, encode_path};

/// What HEAD says about an object.
#[derive(Debug)]
pub struct ObjectHead {
    pub size: u64,
    /// The object's ETag, without quotes.
    pub etag: String,
}

impl ObjectHead {
    pub(crate) fn of(response: &Response) -> Self {
        let length = header(response, "content-length").and_then(|length| length.parse().ok());
        Self {
            size: length.unwrap_or_default(),
            etag: etag_of(response).unwrap_or_default(),
        }
    }
}

impl S3Client {
    /// Stores an object with one request, and returns its ETag.
    pub async fn put_object(&self, to: &HfUri, body: impl Into<Bytes>) -> Result<String, Error> {
        let call = S3Request::object(Method::Put, &to.bucket, to.object()?);
        Ok(etag_of(&self.send(self.with_checked_body(call, body.into())).await?).unwrap_or_default())
    }

    /// Reads a whole object into memory.
    pub async fn get_object(&self, from: &HfUri) -> Result<Bytes, Error> {
        let response = self.send(S3Request::version(Method::Get, from)?).await?;
        let body = response.bytes().await;
        body.map_err(|error| unreadable(&format!("the read of {from}"), error.without_url()))
    }

    pub async fn head_object(&self, of: &HfUri) -> Result<ObjectHead, Error> {
        Ok(ObjectHead::of(&self.send(S3Request::version(Method::Head, of)?).await?))
    }

    /// Copies an object on the server side, so that its bytes do not pass through this client.
    pub async fn copy_object(&self, from: &HfUri, to: &HfUri) -> Result<(), Error> {
        let source = copy_source(from)?;
        let call = S3Request::object(Method::Put, &to.bucket, to.object()?).header("x-amz-copy-source", source);
        let fields = body_text(self.send(call).await?, "the copy").await?;
        check_document(&fields, &format!("{from} cannot be copied"))
    }

    /// Deletes an object, or destroys the version that `uri` names. Also succeeds if it does not exist.
    pub async fn delete_object(&self, uri: &HfUri) -> Result<(), Error> {
        self.send(S3Request::version(Method::Delete, uri)?).await.map(drop)
    }

    /// Deletes up to 1,000 keys with one request, which is S3's limit and the length of a page.
    pub async fn delete_objects(&self, bucket: &str, keys: &[String]) -> Result<(), Error> {
        for key in keys {
            self.require_distinct(&HfUri::new(bucket, key)).await?;
        }
        let objects: String = keys
            .iter()
            .map(|key| format!("<Object><Key>{}</Key></Object>", escape(key)))
            .collect();
        let body =
            format!("<Delete xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Quiet>true</Quiet>{objects}</Delete>");
        let call = S3Request::bucket(Method::Post, bucket)
            .query("delete", "")
            .header("content-type", "application/xml");
        let answer = self.send(self.with_checked_body(call, body.into())).await?;
        if answer.content_length() == Some(0) {
            return Ok(());
        }
        let headers = answer.headers().clone();
        let result = document(answer, "DeleteResult", "the deletion").await;
        let result = result.map_err(|error| self.blame(error).changes(Changes::Unknown))?;
        // With `Quiet`, the answer lists only the keys that could not be deleted.
        match result.child("Error") {
            None => Ok(()),
            Some(error) => {
                let part = |name| error.child_text(name).unwrap_or_default();
                let what = format!(
                    "{} cannot be deleted: {}: {}",
                    self.name_of(&HfUri::new(bucket, part("Key"))),
                    part("Code"),
                    part("Message")
                );
                if let Some(advice) = policy_advice(reason_of(&headers, part("Message"))) {
                    return Err(Error::new(what, advice)
                        .kind(ErrorKind::Denied)
                        .changes(Changes::Partial("other objects may have been deleted".into())));
                }
                Err(Error::new(what, "run the command again").changes(Changes::Unknown))
            }
        }
    }

    /// Aborts a multipart upload, and frees its parts.
    pub async fn abort_upload(&self, to: &HfUri, id: &str) -> Result<(), Error> {
        let call = S3Request::object(Method::Delete, &to.bucket, &to.key).query("uploadId", id);
        self.send(call).await.map(drop)
    }
}

/// The value of `x-amz-copy-source`.
pub(crate) fn copy_source(from: &HfUri) -> Result<String, Error> {
    let mut source = format!("/{}/{}", from.bucket, encode_path(from.object()?));
    source.extend(from.version.iter().map(|id| format!("?versionId={}", encode_path(id))));
    Ok(source)
}

/// Escapes a key for XML. XML 1.0 cannot hold control characters, so they become references, as in
/// the SDKs.
fn escape(key: &str) -> String {
    let mut text = String::with_capacity(key.len());
    for c in key.chars() {
        match c {
            '&' => text.push_str("&amp;"),
            '<' => text.push_str("&lt;"),
            '>' => text.push_str("&gt;"),
            '"' => text.push_str("&quot;"),
            c if c.is_control() => text.push_str(&format!("&#{};", u32::from(c))),
            c => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_sources_are_encoded() {
        assert_eq!(encode_path("a b/ü+%"), "a%20b/%C3%BC%2B%25");
    }

    #[test]
    fn keys_are_escaped() {
        assert_eq!(escape("a<b>&\"c'\r\nü"), "a&lt;b&gt;&amp;&quot;c'&#13;&#10;ü");
    }
}
