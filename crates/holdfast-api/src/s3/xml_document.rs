//! The XML document of a multi-delete: the keys to delete.
//!
//! It is corrected before `s3s` reads it. `s3s` drops CDATA sections, so that
//! `day/<![CDATA[1&2]]>` would delete `day/`, and it refuses references to characters above U+FFFF,
//! as minio-py sends them for an emoji. Nor does it compare the document with its digests.

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use http_body_util::{BodyExt, Limited};
use md5_many::{Digest, Md5};
use quick_xml::events::{BytesText, Event};
use quick_xml::{Reader, Writer};
use s3s::{Body, S3Result, s3_error};
use sha2::Sha256;

use super::checksums::content_md5;
use super::{XML_BYTES_MAX, errors};
use crate::checksum::{ALGORITHMS, Hasher, hex};
use crate::s3::adapter::S3Objects;
use crate::sigv4::{SigV4Header, SignedPayload};

const CONTENT_SHA256: &str = "x-amz-content-sha256";

/// Receives the document of a request, and returns what `s3s` reads in its place.
pub(super) async fn receive(head: &mut Parts, body: Body, objects: &S3Objects, region: &str) -> S3Result<Body> {
    let collected = Limited::new(body, XML_BYTES_MAX).collect().await;
    let document = collected.map_err(|_| {
        s3_error!(
            IncompleteBody,
            "The body did not arrive completely, or is too large; nothing was changed."
        )
    })?;
    let document = document.to_bytes();
    verify(&head.headers, &document)?;
    let rewritten = rewrite(&document).map_err(|_| {
        s3_error!(
            MalformedXML,
            "The XML you provided was not well-formed or did not validate against our published schema."
        )
    })?;
    let Some(rewritten) = rewritten else {
        return Ok(Body::from(document));
    };
    sign_again(head, &document, &rewritten, objects, region).await?;
    Ok(Body::from(Bytes::from(rewritten)))
}

/// Makes the head fit another document. `s3s` compares the body with the hash that was signed, so
/// this verifies the client's signature, and signs the new document in its place.
async fn sign_again(
    head: &mut Parts,
    document: &[u8],
    rewritten: &[u8],
    objects: &S3Objects,
    region: &str,
) -> S3Result<()> {
    let authorization = head.headers.get(AUTHORIZATION).cloned();
    let authorization = authorization.as_ref().and_then(|value| value.to_str().ok());
    let Some(signed) = authorization.and_then(SigV4Header::parse) else {
        return Err(errors::not_implemented(
            "CDATA or a character reference in a document without a SigV4 header",
        ));
    };
    let key = objects.access_key(signed.key_id).await;
    let Some(key) = key.map_err(|fault| errors::read_fault(&fault))? else {
        return Err(s3_error!(InvalidAccessKeyId));
    };
    let wrong = || s3_error!(SignatureDoesNotMatch);
    match signed.verify(head, &key.secret).map_err(|_| wrong())? {
        SignedPayload::Unsigned => {}
        SignedPayload::Sha256(hash) if hash == <[u8; 32]>::from(Sha256::digest(document)) => {
            let hash = hex(Sha256::digest(rewritten).as_slice());
            head.headers
                .insert(CONTENT_SHA256, HeaderValue::from_str(&hash).map_err(|_| wrong())?);
        }
        SignedPayload::Sha256(_) => return Err(wrong()),
        SignedPayload::Chunked => {
            return Err(errors::not_implemented(
                "CDATA or a character reference in an aws-chunked document",
            ));
        }
    }
    head.headers.insert(CONTENT_LENGTH, HeaderValue::from(rewritten.len()));
    let signature = signed.resign(head, &key.secret, region).map_err(|_| wrong())?;
    head.headers
        .insert(AUTHORIZATION, HeaderValue::from_str(&signature).map_err(|_| wrong())?);
    Ok(())
}

/// Whether a POST request with this query is a multi-delete.
pub(super) fn is_multi_delete(query: Option<&str>) -> bool {
    query.is_some_and(|query| query.split('&').any(|pair| pair == "delete" || pair == "delete="))
}

/// Compares a document with the digests in the headers. A corrupted list of keys would delete the
/// wrong objects.
fn verify(headers: &HeaderMap, document: &[u8]) -> S3Result<()> {
    let md5_differs = content_md5(headers)?.is_some_and(|md5| {
        let ours: [u8; 16] = Md5::digest(document).into();
        md5 != ours
    });
    let checksum = ALGORITHMS
        .into_iter()
        .find_map(|algorithm| Some((algorithm, headers.get(algorithm.header())?)));
    let checksum_differs = checksum.is_some_and(|(algorithm, given)| {
        let mut hasher = Hasher::new(algorithm);
        hasher.update(document);
        hasher.finish().as_bytes() != given.as_bytes()
    });
    if md5_differs || checksum_differs {
        return Err(s3_error!(
            BadDigest,
            "The digest you specified did not match what we received; nothing was changed."
        ));
    }
    Ok(())
}

/// Writes CDATA sections, and references to characters above U+FFFF, as plain text. `None`: there
/// are none, and the document stays as the client signed it.
fn rewrite(document: &[u8]) -> Result<Option<Vec<u8>>, quick_xml::Error> {
    if !document.windows(2).any(|pair| pair == b"<!" || pair == b"&#") {
        return Ok(None);
    }
    let mut reader = Reader::from_reader(document);
    let mut writer = Writer::new(Vec::with_capacity(document.len()));
    let mut is_changed = false;
    loop {
        let event = match reader.read_event()? {
            Event::Eof => return Ok(is_changed.then(|| writer.into_inner())),
            Event::CData(section) => {
                is_changed = true;
                Event::Text(section.escape()?)
            }
            Event::GeneralRef(reference) => match reference.resolve_char_ref()? {
                Some(character) if character > '\u{FFFF}' => {
                    is_changed = true;
                    Event::Text(BytesText::new(&character.to_string()).into_owned())
                }
                _ => Event::GeneralRef(reference),
            },
            event => event,
        };
        writer.write_event(event)?;
    }
}

#[cfg(test)]
mod tests {
    use super::rewrite;

    fn rewritten(document: &str) -> Option<String> {
        let rewritten = rewrite(document.as_bytes()).unwrap();
        rewritten.map(|document| String::from_utf8(document).unwrap())
    }

    #[test]
    fn cdata_and_high_characters_become_text() {
        for (document, plain) in [
            ("<Key>day/<![CDATA[1&2]]></Key>", "<Key>day/1&amp;2</Key>"),
            ("<Key><![CDATA[]]&#65;]]></Key>", "<Key>]]&amp;#65;</Key>"),
            ("<Key>&#128512;&#x1F600;&amp;&#38;</Key>", "<Key>😀😀&amp;&#38;</Key>"),
        ] {
            assert_eq!(rewritten(document).as_deref(), Some(plain));
        }
        assert!(rewrite(b"<Key><![CDATA[1</Key>").is_err());
        assert!(rewrite(b"<Key>&#x110000;</Key>").is_err());
    }

    /// Clients in Go write quotation marks as `&#34;`. Such a document must not need a second
    /// signature, which a presigned request cannot have.
    #[test]
    fn what_s3s_reads_correctly_stays_as_it_was_signed() {
        for document in [
            "<Key>a&amp;b</Key>",
            "<Key>&#34;a&#13;b&#39;</Key>",
            "<!-- x --><Key>a</Key>",
        ] {
            assert_eq!(rewritten(document), None);
        }
    }
}
