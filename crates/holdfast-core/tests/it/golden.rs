//! Holds the formats still: golden files contain the bytes of at least one example of each.
//!
//! Later versions must read the disks and messages of this one, so a file in `tests/golden` is
//! never changed. A changed format is a new version with golden files of its own, and the old ones
//! must still be read. To add files, run the tests with `HOLDFAST_WRITE_GOLDEN=1`, and make sure
//! that no old file changes.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use holdfast_core::wire::format::context::decode_context;
use holdfast_core::wire::format::garbage::decode_garbage;
use holdfast_core::wire::format::hint::{decode_chunk_hint, decode_hint};
use holdfast_core::wire::format::message;
use holdfast_core::wire::format::record::{decode_record, decode_row};
use holdfast_core::wire::format::rows::{decode_counts, decode_entry_row, decode_manifest, decode_part, decode_upload};
use holdfast_core::wire::format::salvage::{decode_outcomes, encode_outcomes};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::salvage::SalvageBatch;

use crate::{rows, salvage_samples, samples};

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden")
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    for line in bytes.chunks(32) {
        for byte in line {
            let _ = write!(text, "{byte:02x}");
        }
        text.push('\n');
    }
    text
}

fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u32> = text.chars().filter_map(|digit| digit.to_digit(16)).collect();
    digits.chunks(2).map(|pair| (pair[0] << 4 | pair[1]) as u8).collect()
}

/// Asserts that the golden file has these bytes, and returns what it has. A payload is below a line
/// `--`.
fn check(name: &str, bytes: &[u8], payload: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let path = folder().join(format!("{name}.hex"));
    let separator = if payload.is_empty() { "" } else { "--\n" };
    let text = format!("{}{separator}{}", hex(bytes), hex(payload));
    if std::env::var_os("HOLDFAST_WRITE_GOLDEN").is_some() {
        fs::create_dir_all(folder()).expect("folder of golden files");
        fs::write(&path, &text).expect("golden file");
    }
    let golden = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    assert_eq!(golden, text, "{name}: the format changed; see the head of this file");
    let (head, payload) = golden.split_once("--").unwrap_or((&golden, ""));
    (unhex(head), unhex(payload))
}

#[test]
fn rows_match_the_golden_files() {
    for (rewrite, samples) in rows::all() {
        for (name, bytes) in samples {
            let (golden, _) = check(name, &bytes, &[]);
            assert_eq!(rewrite(&golden).expect(name), golden, "{name}");
        }
    }
}

#[test]
fn golden_rows_are_read_as_the_sample_values() {
    let read = |name: &str| unhex(&fs::read_to_string(folder().join(format!("{name}.hex"))).expect(name));
    let (plain, siblings) = (samples::plain_record(), samples::sibling_record());
    assert_eq!(decode_record(read("record-plain")), Ok(plain.clone()));
    assert_eq!(decode_record(read("record-siblings")), Ok(siblings.clone()));
    assert_eq!(decode_row(read("row-plain")), Ok((samples::local(), plain)));
    assert_eq!(decode_row(read("row-siblings")), Ok((samples::local(), siblings)));
    assert_eq!(decode_hint(read("hint")), Ok(samples::hint()));
    assert_eq!(decode_chunk_hint(&read("chunk-hint")), Ok(samples::hint().owed));
    assert_eq!(decode_garbage(read("dead")), Ok(samples::garbage_body()));
    assert_eq!(decode_manifest(read("manifest")), Ok(samples::manifest()));
    assert_eq!(decode_upload(read("upload")), Ok(samples::upload()));
    assert_eq!(decode_part(read("part")), Ok(samples::part()));
    assert_eq!(decode_counts(read("counts")), Ok(samples::count()));
    assert_eq!(decode_context(&read("context")), Ok(samples::context()));
    for (name, row) in samples::entries() {
        assert_eq!(decode_entry_row(read(name)), Ok(row), "{name}");
    }
}

#[test]
fn messages_match_the_golden_files() {
    for (name, envelope) in samples::messages() {
        let (head, payload) = message::encode(&envelope);
        let (head, payload) = check(&name, &head, &payload);
        let read = message::decode(Bytes::from(head), Bytes::from(payload));
        assert_eq!(read, Ok(envelope), "{name}");
    }
}

#[test]
fn offers_of_a_salvage_and_their_outcomes_match_the_golden_files() {
    let [of_batch, of_outcomes] = salvage_samples::NAMES;
    let (golden, _) = check(of_batch, &salvage_samples::batch().encode(), &[]);
    assert_eq!(SalvageBatch::decode(&golden), Ok(salvage_samples::batch()));
    let (golden, _) = check(of_outcomes, &encode_outcomes(salvage_samples::outcomes()), &[]);
    assert_eq!(decode_outcomes(&golden), Ok(salvage_samples::outcomes()));
}

/// The number of a variant. If the compiler complains here, add the new variant with a sample, and
/// raise [`VARIANTS`].
const fn number_of(message: &Message) -> usize {
    match message {
        Message::Write(_) => 0,
        Message::WriteReply { .. } => 1,
        Message::Read { .. } => 2,
        Message::ReadReply { .. } => 3,
        Message::Forward { .. } => 4,
        Message::ForwardReply { .. } => 5,
        Message::WriteChunk { .. } => 6,
        Message::WriteChunkReply { .. } => 7,
        Message::ReadChunk { .. } => 8,
        Message::ReadChunkReply { .. } => 9,
        Message::List { .. } => 10,
        Message::ListReply { .. } => 11,
        Message::WriteMultipart { .. } => 12,
        Message::WriteMultipartReply { .. } => 13,
        Message::ReadMultipart { .. } => 14,
        Message::ReadMultipartReply { .. } => 15,
        Message::Count { .. } => 16,
        Message::CountReply { .. } => 17,
        Message::Compare { .. } => 18,
        Message::CompareReply { .. } => 19,
        Message::GcRequest { .. } => 20,
        Message::GcReply { .. } => 21,
        Message::GoAheadRequest { .. } => 22,
        Message::GoAheadGrant { .. } => 23,
        Message::Announce { .. } => 24,
        Message::Announced { .. } => 25,
        Message::Find { .. } => 26,
        Message::FindReply { .. } => 27,
        Message::Round { .. } => 28,
        Message::RoundReply { .. } => 29,
        Message::Layout { .. } => 30,
        Message::LayoutReply { .. } => 31,
        Message::Piece { .. } => 32,
        Message::PieceReply { .. } => 33,
        Message::Pull { .. } => 34,
        Message::PullReply { .. } => 35,
    }
}

const VARIANTS: usize = 36;

#[test]
fn every_message_has_a_golden_file() {
    let sampled: BTreeSet<usize> = samples::messages()
        .iter()
        .map(|(_, envelope)| number_of(&envelope.message))
        .collect();
    assert_eq!(sampled, (0..VARIANTS).collect());
}

#[test]
fn every_golden_file_has_a_sample() {
    let mut names: BTreeSet<String> = samples::messages().into_iter().map(|(name, _)| name).collect();
    for (_, samples) in rows::all() {
        names.extend(samples.into_iter().map(|(name, _)| name.to_string()));
    }
    names.extend(salvage_samples::NAMES.map(String::from));
    let files: BTreeSet<String> = fs::read_dir(folder())
        .expect("folder of golden files")
        .filter_map(|file| file.ok()?.file_name().into_string().ok())
        .filter_map(|name| name.strip_suffix(".hex").map(ToString::to_string))
        .collect();
    let orphans: Vec<_> = files.difference(&names).collect();
    assert!(orphans.is_empty(), "golden files that no test reads: {orphans:?}");
}
