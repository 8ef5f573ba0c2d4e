//! Checks that values survive encoding, and that equal records have equal bytes, so that digests
//! can stand for them.

use bytes::Bytes;
use holdfast_core::types::codec::{Decoder, Encoder};
use holdfast_core::types::record::Record;
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::format::message;
use holdfast_core::wire::format::record::{
    decode_record, decode_row, encode_record, encode_row, record_digest, record_in_row, row_digest,
};
use holdfast_core::wire::format::rows::{
    decode_counts, decode_entry, decode_entry_row, decode_manifest, decode_part, decode_upload, encode_counts,
    encode_entry, encode_entry_with, encode_manifest, encode_part, encode_upload,
};
use holdfast_core::wire::message::{Envelope, Message, RecordCopy};
use proptest::prelude::{ProptestConfig, any, prop_assert, prop_assert_eq, proptest};

use crate::arbitrary::{context, count, entry, local, manifest, number, part, record, text, upload};
use crate::arbitrary_messages::envelope;
use crate::samples;

proptest! {
    #[test]
    fn numbers(value in number()) {
        let mut writer = Encoder::default();
        writer.varint(value);
        let bytes = writer.into_vec();
        prop_assert!(bytes.len() <= 10);
        let mut reader = Decoder::over_slice(&bytes);
        prop_assert_eq!(reader.varint(), Ok(value));
        prop_assert_eq!(reader.finish(), Ok(()));
    }

    #[test]
    fn strings(value in text(), after in any::<u64>()) {
        let mut writer = Encoder::default();
        writer.str(&value);
        writer.u64(after);
        let bytes = writer.into_vec();
        let mut reader = Decoder::over_slice(&bytes);
        prop_assert_eq!(reader.str("text", 1024), Ok(value));
        prop_assert_eq!(reader.u64(), Ok(after));
    }

    #[test]
    fn records(record in record()) {
        prop_assert_eq!(decode_record(encode_record(&record)), Ok(record));
    }

    #[test]
    fn encoded_and_decoded_records_show_the_same(record in record()) {
        let encoded = EncodedRecord::of(&record);
        prop_assert_eq!(encoded.is_visible(), record.visible().is_some());
        match (encoded.visible(), record.visible()) {
            (Some(view), Some(sibling)) => {
                let headers = sibling.content.headers.iter();
                prop_assert_eq!(view.dot, sibling.dot);
                prop_assert_eq!(view.content.size, sibling.content.size);
                prop_assert_eq!(view.content.etag, &sibling.content.etag);
                prop_assert_eq!(&view.content.body, &sibling.content.body);
                prop_assert!(view.content.headers().eq(headers.map(|(name, value)| (name.as_str(), value.as_str()))));
            }
            (view, sibling) => prop_assert!(view.is_none() && sibling.is_none()),
        }
        prop_assert_eq!(encoded.decode(), record);
    }

    #[test]
    fn damage_is_refused_in_encoded_and_decoded_records(record in record(), at in any::<usize>(), flip in any::<u8>()) {
        let mut bytes = encode_record(&record);
        let at = at % bytes.len();
        bytes[at] ^= flip;
        let decoded = decode_record(&bytes);
        prop_assert_eq!(EncodedRecord::read_all(Bytes::from(bytes.clone())).map(|encoded| encoded.decode()), decoded);
        bytes.truncate(at);
        prop_assert_eq!(EncodedRecord::read_all(Bytes::from(bytes.clone())).err(), decode_record(&bytes).err());
    }

    #[test]
    fn rows_end_with_the_record(local in local(), record in record()) {
        let row = encode_row(local, &record);
        prop_assert_eq!(record_in_row(&row), Ok(&encode_record(&record)[..]));
        prop_assert_eq!(row_digest(&row), Ok(record_digest(&record)));
        prop_assert_eq!(decode_row(row), Ok((local, record)));
    }

    #[test]
    fn digests_are_equal_exactly_for_equal_records(a in record(), b in record(), seen in context()) {
        prop_assert_eq!(record_digest(&a) == record_digest(&b), a == b);
        // The same record, merged from either side.
        let (mut left, mut right) = (a.clone(), b.clone());
        left.merge(&b);
        right.merge(&a);
        if left == right {
            prop_assert_eq!(encode_record(&left), encode_record(&right));
        }
        // A record that has seen more is different, though its siblings are the same.
        let mut context = a.context().clone();
        context.merge(&seen);
        let extended = Record::from_parts(context, a.siblings().to_vec());
        prop_assert_eq!(record_digest(&a) == record_digest(&extended), a == extended);
    }

    #[test]
    fn manifests(manifest in manifest()) {
        prop_assert_eq!(decode_manifest(encode_manifest(&manifest)), Ok(manifest));
    }

    #[test]
    fn uploads(upload in upload()) {
        prop_assert_eq!(decode_upload(encode_upload(&upload)), Ok(upload));
    }

    #[test]
    fn parts(part in part()) {
        prop_assert_eq!(decode_part(encode_part(&part)), Ok(part));
    }

    #[test]
    fn entries_keep_what_newer_programs_added(row in entry()) {
        let bytes = encode_entry_with(&row.entry, &row.extensions);
        prop_assert_eq!(decode_entry(&bytes), Ok(row.entry.clone()));
        prop_assert_eq!(decode_entry(encode_entry(&row.entry)), Ok(row.entry.clone()));
        prop_assert_eq!(decode_entry_row(bytes), Ok(row));
    }

    #[test]
    fn counts(count in count()) {
        prop_assert_eq!(decode_counts(encode_counts(count)), Ok(count));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn messages(envelope in envelope()) {
        let (head, payload) = message::encode(&envelope);
        prop_assert_eq!(message::decode(Bytes::from(head), payload), Ok(envelope));
    }
}

/// Whether `part` is in the memory of `whole`.
fn is_slice_of(part: &Bytes, whole: &Bytes) -> bool {
    whole.as_ptr_range().contains(&part.as_ptr())
}

#[test]
fn inline_bodies_are_slices_of_the_head() {
    let body = Bytes::from(vec![7; 4096]);
    let (_, mut envelope) = samples::messages().remove(0);
    let Message::Write(write) = &mut envelope.message else {
        panic!("the first sample is a write");
    };
    write.copy = RecordCopy {
        record: samples::plain_record(),
        bodies: vec![(samples::dot(1), body)],
    };
    let (head, payload) = message::encode(&envelope);
    let head = Bytes::from(head);
    assert!(payload.is_empty());
    let Ok(Envelope {
        message: Message::Write(read),
        ..
    }) = message::decode(head.clone(), payload)
    else {
        panic!("a write is read as a write");
    };
    assert!(is_slice_of(&read.copy.bodies[0].1, &head));
    assert!(is_slice_of(&read.multipart[0].value, &head));
}

#[test]
fn chunks_are_never_copied() {
    let chunks = samples::messages()
        .into_iter()
        .filter(|(_, envelope)| !message::encode(envelope).1.is_empty());
    let mut names = Vec::new();
    for (name, envelope) in chunks {
        let (head, payload) = message::encode(&envelope);
        let read = message::decode(Bytes::from(head), payload.clone()).expect("own encoding");
        let (_, again) = message::encode(&read);
        assert_eq!(again.as_ptr(), payload.as_ptr(), "{name}");
        names.push(name);
    }
    assert_eq!(
        names,
        [
            "message-write-chunk",
            "message-read-chunk-reply",
            "message-piece-write",
            "message-piece-reply-slice",
            "message-piece-reply-checksums",
            "message-forward-write-chunk",
            "message-forward-reply-chunk-read"
        ]
    );
}
