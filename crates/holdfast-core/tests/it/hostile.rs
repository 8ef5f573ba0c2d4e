//! Reads bytes that nobody wrote: cut short, flipped or random. A reader may refuse them or read
//! another value. It must not panic or allocate much memory, and what it reads must have exactly
//! these bytes when it is written.

use bytes::Bytes;
use holdfast_core::wire::format::message;
use holdfast_core::wire::format::record::{decode_record, row_digest};
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, proptest};

use crate::allocations::bytes_allocated_by;
use crate::{rows, samples};

/// Bytes that reading `length` bytes may allocate. The densest list is a list of empty shard
/// replies, each of which is one byte and becomes a value of some tens of bytes.
fn bytes_allowed(length: usize) -> u64 {
    4096 + 128 * length as u64
}

/// Checks what every reader of rows promises for any bytes. Returns whether they were read.
fn check_row(rewrite: rows::Rewrite, bytes: &[u8]) -> bool {
    let (rewritten, allocated) = bytes_allocated_by(|| rewrite(bytes));
    // Writing the value again counts, too, and at most doubles the sum.
    assert!(
        allocated <= bytes_allowed(bytes.len()) * 2,
        "{allocated} bytes allocated for {}",
        bytes.len()
    );
    if let Ok(rewritten) = &rewritten {
        assert_eq!(rewritten, bytes, "the bytes are not canonical");
    }
    rewritten.is_ok()
}

/// Checks what the reader of messages promises for any bytes. Returns whether they were read.
fn check_message(head: &[u8], payload: &[u8]) -> bool {
    let (head, payload) = (Bytes::copy_from_slice(head), Bytes::copy_from_slice(payload));
    let (read, allocated) = bytes_allocated_by(|| message::decode(head.clone(), payload.clone()));
    assert!(
        allocated <= bytes_allowed(head.len()),
        "{allocated} bytes allocated for {}",
        head.len()
    );
    if let Ok(envelope) = &read {
        assert_eq!(
            message::encode(envelope),
            (head.to_vec(), payload),
            "the bytes are not canonical"
        );
    }
    read.is_ok()
}

#[test]
fn rows_cut_short_or_too_long_are_refused() {
    for (rewrite, samples) in rows::all() {
        for (name, mut bytes) in samples {
            for length in 0..bytes.len() {
                assert!(!check_row(rewrite, &bytes[..length]), "{name} cut to {length}");
            }
            bytes.push(0);
            assert!(!check_row(rewrite, &bytes), "{name} with one more byte");
        }
    }
}

#[test]
fn rows_with_any_bit_flipped_are_refused_or_read_as_another_value() {
    for (rewrite, samples) in rows::all() {
        for (name, bytes) in samples {
            assert!(check_row(rewrite, &bytes), "{name}");
            for bit in 0..bytes.len() * 8 {
                let mut flipped = bytes.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                // `check_row` also proves that this is another value, because it is written as
                // other bytes.
                check_row(rewrite, &flipped);
            }
        }
    }
}

#[test]
fn messages_cut_short_or_too_long_are_refused() {
    for (name, envelope) in samples::messages() {
        let (mut head, payload) = message::encode(&envelope);
        for length in 0..head.len() {
            assert!(!check_message(&head[..length], &payload), "{name} cut to {length}");
        }
        let longer = [&payload[..], b"x"].concat();
        assert!(!check_message(&head, &longer), "{name} with a longer payload");
        if !payload.is_empty() {
            assert!(!check_message(&head, &payload[1..]), "{name} with a shorter payload");
            assert!(!check_message(&head, &[]), "{name} without its payload");
        }
        head.push(0);
        assert!(!check_message(&head, &payload), "{name} with one more byte");
    }
}

#[test]
fn messages_with_any_bit_flipped_are_refused_or_read_as_another_message() {
    // A reader computes the lists of a founding layout, so their limit is the number of partitions, not of bytes.
    let samples = samples::messages().into_iter();
    for (name, envelope) in samples.filter(|(name, _)| name != "message-layout-adopt-coded") {
        let (head, payload) = message::encode(&envelope);
        assert!(check_message(&head, &payload), "{name}");
        for bit in 0..head.len() * 8 {
            let mut flipped = head.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            check_message(&flipped, &payload);
        }
    }
}

#[test]
fn the_densest_list_needs_bounded_memory() {
    // A reply to a listing with one byte for each shard.
    let mut envelope = samples::messages().remove(0).1;
    envelope.message = holdfast_core::wire::message::Message::ListReply {
        op: holdfast_core::wire::message::OpId(1),
        result: Ok(vec![holdfast_core::wire::message::ShardRows::Same; 60_000]),
    };
    let (head, payload) = message::encode(&envelope);
    assert!(check_message(&head, &payload));
}

#[test]
fn announced_lengths_allocate_nothing() {
    // A record with 2^60 context entries, and one with 2^60 siblings.
    for record in [
        &b"\x01\x80\x80\x80\x80\x80\x80\x80\x80\x10"[..],
        b"\x01\x00\x80\x80\x80\x80\x80\x80\x80\x80\x10",
    ] {
        let (read, allocated) = bytes_allocated_by(|| decode_record(record));
        assert!(read.is_err());
        assert!(allocated < 1024, "{allocated}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn arbitrary_rows_never_panic(mut bytes in vec(any::<u8>(), 0..400), versioned in any::<bool>()) {
        if let (true, Some(first)) = (versioned, bytes.first_mut()) {
            *first = 1;
        }
        for (rewrite, _) in rows::all() {
            check_row(rewrite, &bytes);
        }
        let _ = row_digest(&bytes);
    }

    #[test]
    fn arbitrary_messages_never_panic(
        tag in 0_u8..38,
        rest in vec(0_u8..4, 0..400),
        noise in vec(any::<u8>(), 0..100),
        payload in vec(any::<u8>(), 0..4),
    ) {
        // Small numbers are plausible tags, flags and counts, so readers get further.
        let mut head = vec![1];
        head.extend([7; 64]);
        head.push(tag);
        head.extend(&rest);
        head.extend(&noise);
        check_message(&head, &payload);
        check_message(&noise, &payload);
    }

    #[test]
    fn spliced_samples_never_panic(
        which in any::<proptest::sample::Index>(),
        at in any::<proptest::sample::Index>(),
        removed in 0_usize..12,
        inserted in vec(any::<u8>(), 0..12),
    ) {
        let messages = samples::messages();
        let (mut head, payload) = message::encode(&which.get(&messages).1);
        let at = at.index(head.len());
        let end = (at + removed).min(head.len());
        head.splice(at..end, inserted.iter().copied());
        check_message(&head, &payload);
        for (rewrite, samples) in rows::all() {
            let mut bytes = which.get(&samples).1.clone();
            let at = at % bytes.len();
            let end = (at + removed).min(bytes.len());
            bytes.splice(at..end, inserted.iter().copied());
            check_row(rewrite, &bytes);
        }
    }
}
