//! A gateway's questions about secrets, and the answers of nodes, as bytes. They travel on the
//! connections that carry the core's messages, and differ from those in their first byte.

use holdfast_core::types::ids::BucketId;

use crate::cluster::remotes::{ReadSignature, SourceRead};
use crate::cluster::{FORWARDED_BYTES_MAX, SecretAnswer, SecretQuestion};
use crate::encoding::{FieldReader, Malformed, put_bytes};

const FIRST_BYTE: u8 = 0xf0;
const NAME_BYTES_MAX: usize = 1024;
/// The longest text whose signature a node checks or makes for a gateway. The fields of a browser form are shorter.
const SIGNED_BYTES_MAX: usize = 2 << 20;
/// The most query parameters, and the most headers, in a read of an import's source that a node signs for a gateway.
const PAIRS_MAX: u32 = 64;
/// A whole message, by which a node tells a gateway to renew its certificate now.
pub(crate) const RENEW_NOW: &[u8] = &[0xf1];

pub(crate) fn is_secret_message(head: &[u8]) -> bool {
    head.first() == Some(&FIRST_BYTE)
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct QuestionMessage {
    /// The question's number, which the answer repeats.
    pub(crate) number: u64,
    pub(crate) key_id: String,
    pub(crate) fingerprint: String,
    pub(crate) question: SecretQuestion,
}

impl QuestionMessage {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = [&[FIRST_BYTE][..], &self.number.to_le_bytes()].concat();
        put_bytes(&mut out, self.key_id.as_bytes());
        put_bytes(&mut out, self.fingerprint.as_bytes());
        match &self.question {
            SecretQuestion::DayKey(day) => {
                out.push(0);
                out.extend_from_slice(&day.to_le_bytes());
            }
            SecretQuestion::Verify { scope, text, mac } => {
                out.push(1);
                for field in [scope.as_bytes(), text.as_bytes(), mac] {
                    put_bytes(&mut out, field);
                }
            }
            SecretQuestion::Sign(bucket, read) => {
                out.push(2);
                out.extend_from_slice(&bucket.0.to_le_bytes());
                out.push(read.is_head.into());
                put_bytes(&mut out, read.key.as_bytes());
                put_pairs(&mut out, &read.query);
                put_pairs(&mut out, &read.headers);
            }
            SecretQuestion::Forward(request) => {
                out.push(3);
                put_bytes(&mut out, request);
            }
        }
        out
    }

    pub(crate) fn decode(head: &[u8]) -> Result<Self, Malformed> {
        let mut fields = FieldReader(head);
        fields.u8()?;
        Ok(Self {
            number: fields.u64()?,
            key_id: fields.text(NAME_BYTES_MAX)?,
            fingerprint: fields.text(NAME_BYTES_MAX)?,
            question: match fields.u8()? {
                0 => SecretQuestion::DayKey(fields.u32()?),
                1 => SecretQuestion::Verify {
                    scope: fields.text(SIGNED_BYTES_MAX)?,
                    text: fields.text(SIGNED_BYTES_MAX)?,
                    mac: fields.bytes(SIGNED_BYTES_MAX)?.to_vec(),
                },
                2 => SecretQuestion::Sign(
                    BucketId(fields.u64()?),
                    SourceRead {
                        is_head: fields.u8()? != 0,
                        key: fields.text(SIGNED_BYTES_MAX)?,
                        query: read_pairs(&mut fields)?,
                        headers: read_pairs(&mut fields)?,
                    },
                ),
                3 => SecretQuestion::Forward(fields.bytes(FORWARDED_BYTES_MAX)?.to_vec()),
                _ => return Err(Malformed),
            },
        })
    }
}

fn put_pairs(out: &mut Vec<u8>, pairs: &[(String, String)]) {
    out.extend_from_slice(&(pairs.len() as u32).to_le_bytes());
    for (name, value) in pairs {
        put_bytes(out, name.as_bytes());
        put_bytes(out, value.as_bytes());
    }
}

fn read_pairs(fields: &mut FieldReader<'_>) -> Result<Vec<(String, String)>, Malformed> {
    let count = Some(fields.u32()?).filter(|count| *count <= PAIRS_MAX);
    (0..count.ok_or(Malformed)?)
        .map(|_| Ok((fields.text(NAME_BYTES_MAX)?, fields.text(SIGNED_BYTES_MAX)?)))
        .collect()
}

pub(crate) fn encode_answer(number: u64, answer: &SecretAnswer) -> Vec<u8> {
    let mut out = [&[FIRST_BYTE][..], &number.to_le_bytes()].concat();
    match answer {
        SecretAnswer::No => out.push(0),
        SecretAnswer::Verified => out.push(1),
        SecretAnswer::DayKey(key) => {
            out.push(2);
            out.extend_from_slice(key);
        }
        SecretAnswer::Signed(signature) => {
            out.push(3);
            put_bytes(&mut out, signature.date.as_bytes());
            put_bytes(&mut out, signature.authorization.as_bytes());
            if let Some(token) = &signature.session_token {
                put_bytes(&mut out, token.as_bytes());
            }
        }
        SecretAnswer::Forwarded(answer) => {
            out.push(4);
            put_bytes(&mut out, answer);
        }
    }
    out
}

pub(super) fn decode_answer(head: &[u8]) -> Result<(u64, SecretAnswer), Malformed> {
    let mut fields = FieldReader(head);
    let (_, number) = (fields.u8()?, fields.u64()?);
    match fields.u8()? {
        0 => Ok((number, SecretAnswer::No)),
        1 => Ok((number, SecretAnswer::Verified)),
        2 => Ok((number, SecretAnswer::DayKey(fields.array()?))),
        3 => {
            let (date, authorization) = (fields.text(NAME_BYTES_MAX)?, fields.text(SIGNED_BYTES_MAX)?);
            let session_token = (!fields.0.is_empty())
                .then(|| fields.text(SIGNED_BYTES_MAX))
                .transpose()?;
            Ok((
                number,
                SecretAnswer::Signed(ReadSignature {
                    date,
                    authorization,
                    session_token,
                }),
            ))
        }
        4 => Ok((
            number,
            SecretAnswer::Forwarded(fields.bytes(FORWARDED_BYTES_MAX)?.to_vec()),
        )),
        _ => Err(Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_keep_their_format_and_are_refused_when_cut() {
        let (scope, text, mac) = ("scope".into(), "text".into(), vec![1, 2]);
        let mut all = Vec::new();
        for question in [
            SecretQuestion::DayKey(20_260_102),
            SecretQuestion::Verify { scope, text, mac },
        ] {
            let message = QuestionMessage {
                number: 7,
                key_id: "KEY".into(),
                fingerprint: crate::cluster::secret_fingerprint("secret"),
                question,
            };
            let bytes = message.encode();
            assert_eq!(QuestionMessage::decode(&bytes), Ok(message));
            assert!((0..bytes.len()).all(|length| QuestionMessage::decode(&bytes[..length]).is_err()));
            all.extend(bytes);
        }
        for answer in [SecretAnswer::No, SecretAnswer::Verified, SecretAnswer::DayKey([3; 32])] {
            let bytes = encode_answer(7, &answer);
            assert!(decode_answer(&bytes) == Ok((7, answer)));
            assert!((0..bytes.len()).all(|length| decode_answer(&bytes[..length]).is_err()));
            all.extend(bytes);
        }
        crate::golden::check("gateway-secret-messages", &all);
    }

    #[test]
    fn a_forwarded_request_and_its_answer_keep_their_format() {
        let message = QuestionMessage {
            number: 7,
            key_id: String::new(),
            fingerprint: String::new(),
            question: SecretQuestion::Forward(b"ab".to_vec()),
        };
        let bytes = message.encode();
        assert_eq!(&bytes[17..], b"\x03\x02\0\0\0ab");
        assert_eq!(QuestionMessage::decode(&bytes), Ok(message));
        let answer = SecretAnswer::Forwarded(b"c".to_vec());
        let bytes = encode_answer(7, &answer);
        assert_eq!(&bytes[9..], b"\x04\x01\0\0\0c");
        assert!(decode_answer(&bytes) == Ok((7, answer)));
    }

    #[test]
    fn a_read_from_a_source_and_its_signature_keep_their_format() {
        let read = SourceRead {
            is_head: true,
            key: "k".into(),
            query: vec![("q".into(), String::new())],
            headers: Vec::new(),
        };
        let message = QuestionMessage {
            number: 7,
            key_id: String::new(),
            fingerprint: String::new(),
            question: SecretQuestion::Sign(BucketId(9), read),
        };
        let bytes = message.encode();
        assert_eq!(
            &bytes[17..],
            b"\x02\x09\0\0\0\0\0\0\0\x01\x01\0\0\0k\x01\0\0\0\x01\0\0\0q\0\0\0\0\0\0\0\0"
        );
        assert_eq!(QuestionMessage::decode(&bytes), Ok(message));
        assert!((0..bytes.len()).all(|length| QuestionMessage::decode(&bytes[..length]).is_err()));
        let (date, authorization) = ("d".into(), "a".into());
        let answer = SecretAnswer::Signed(ReadSignature {
            date,
            authorization,
            session_token: None,
        });
        let bytes = encode_answer(7, &answer);
        assert_eq!(&bytes[9..], b"\x03\x01\0\0\0d\x01\0\0\0a");
        assert!(decode_answer(&bytes) == Ok((7, answer)));
    }
}
