//! Every format of rows behind one signature, so that what all formats promise is tested for each.

use holdfast_core::types::codec::DecodeError;
use holdfast_core::types::import::ImportState;
use holdfast_core::wire::format::context::{decode_context, encode_context};
use holdfast_core::wire::format::field::Field;
use holdfast_core::wire::format::garbage::{decode_garbage, encode_garbage};
use holdfast_core::wire::format::hint::{decode_chunk_hint, decode_hint, encode_chunk_hint, encode_hint};
use holdfast_core::wire::format::record::{decode_record, decode_row, encode_record, encode_row};
use holdfast_core::wire::format::rows::{
    decode, decode_counts, decode_entry_row, decode_manifest, decode_part, decode_upload, encode, encode_counts,
    encode_entry_with, encode_manifest, encode_part, encode_upload,
};

use crate::{import_samples, layout_samples, round_samples, samples, version_samples};

/// Reads bytes, and writes the value again.
pub type Rewrite = fn(&[u8]) -> Result<Vec<u8>, DecodeError>;

/// Encoded samples with the names of their golden files.
pub type Samples = Vec<(&'static str, Vec<u8>)>;

/// Every kind of row, with its samples.
pub fn all() -> Vec<(Rewrite, Samples)> {
    let (record, siblings) = (samples::plain_record(), samples::sibling_record());
    let entries = samples::entries()
        .into_iter()
        .map(|(name, row)| (name, encode_entry_with(&row.entry, &row.extensions)))
        .collect();
    vec![
        (
            |bytes| Ok(encode_record(&decode_record(bytes)?)),
            vec![
                ("record-plain", encode_record(&record)),
                ("record-siblings", encode_record(&siblings)),
            ],
        ),
        (
            |bytes| decode_row(bytes).map(|(local, record)| encode_row(local, &record).to_vec()),
            vec![
                ("row-plain", encode_row(samples::local(), &record).to_vec()),
                ("row-siblings", encode_row(samples::local(), &siblings).to_vec()),
            ],
        ),
        (
            |bytes| Ok(encode_hint(&decode_hint(bytes)?).to_vec()),
            vec![("hint", encode_hint(&samples::hint()).to_vec())],
        ),
        (
            |bytes| Ok(encode_chunk_hint(&decode_chunk_hint(bytes)?).to_vec()),
            vec![("chunk-hint", encode_chunk_hint(&samples::hint().owed).to_vec())],
        ),
        (
            |bytes| Ok(encode_garbage(&decode_garbage(bytes)?)),
            vec![("dead", encode_garbage(&samples::garbage_body()))],
        ),
        (
            |bytes| Ok(encode_manifest(&decode_manifest(bytes)?)),
            vec![("manifest", encode_manifest(&samples::manifest()))],
        ),
        (
            |bytes| Ok(encode_upload(&decode_upload(bytes)?)),
            vec![("upload", encode_upload(&samples::upload()))],
        ),
        (
            |bytes| Ok(encode_part(&decode_part(bytes)?)),
            vec![("part", encode_part(&samples::part()))],
        ),
        (
            |bytes| decode_entry_row(bytes).map(|row| encode_entry_with(&row.entry, &row.extensions)),
            entries,
        ),
        (
            |bytes| Ok(encode_counts(decode_counts(bytes)?)),
            vec![("counts", encode_counts(samples::count()))],
        ),
        (
            |bytes| Ok(encode_context(&decode_context(bytes)?)),
            vec![("context", encode_context(&samples::context()))],
        ),
        versioned("register", &round_samples::acceptor_state()),
        versioned("proposal", &round_samples::proposal()),
        versioned("receipt", &round_samples::receipt_row()),
        versioned("versions-newest", &version_samples::newest_row()),
        versioned("versions-proposal", &version_samples::proposal()),
        (
            |bytes| decode_row(bytes).map(|(local, record)| encode_row(local, &record).to_vec()),
            vec![
                (
                    "row-version",
                    encode_row(samples::local(), &version_samples::version()).to_vec(),
                ),
                (
                    "row-imported",
                    encode_row(samples::local(), &import_samples::version()).to_vec(),
                ),
            ],
        ),
        (
            |bytes| decode_entry_row(bytes).map(|row| encode_entry_with(&row.entry, &row.extensions)),
            vec![
                (
                    "entry-bucket-versions",
                    encode_entry_with(&version_samples::lock_bucket(), &[]),
                ),
                (
                    "entry-bucket-importing",
                    encode_entry_with(&import_samples::bucket(ImportState::Running), &[]),
                ),
                (
                    "entry-bucket-imported",
                    encode_entry_with(&import_samples::bucket(ImportState::Finished), &[]),
                ),
            ],
        ),
        versioned("layout-settled", &layout_samples::settled()),
        versioned("layout-zones", &layout_samples::with_zones()),
        versioned("layout-witness", &layout_samples::with_witness()),
        versioned("layout-joint", &layout_samples::joint()),
        versioned(
            "layout-vote",
            &(layout_samples::settled().stamp(), layout_samples::vote()),
        ),
        versioned("layout-handed-over", &layout_samples::joint().stamp()),
    ]
}

fn versioned<T: Field>(name: &'static str, sample: &T) -> (Rewrite, Samples) {
    (
        |bytes| Ok(encode(&decode::<T>("row", bytes)?, 0)),
        vec![(name, encode(sample, 0))],
    )
}
