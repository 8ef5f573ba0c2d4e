//! The flag `--encryption` of `cp` and `sync`.
//!
//! Deleting a named key erases its objects. So a user who has not chosen must learn which key a copy is under.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use clap::{Args, ValueEnum};
use holdfast_client::HfUri;
use holdfast_client::transfer::{CopyEncryption, NamedKeyOutcome};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::note;
use holdfast_text::escape::escape_control;

#[derive(Args, Debug, Default)]
pub struct EncryptionArgs {
    /// Within the cluster: encrypt each copy like its source, or as its bucket says. Without it, as the bucket says,
    /// but a bucket without a named key leaves a replaced object under its source's key
    #[arg(long, value_name = "LIKE")]
    encryption: Option<EncryptLike>,
}

#[derive(ValueEnum, Debug, Clone, Copy)]
enum EncryptLike {
    Source,
    Bucket,
}

impl EncryptionArgs {
    pub fn choice(&self, is_within_cluster: bool) -> Result<CopyEncryption, Failure> {
        match self.encryption {
            None => Ok(CopyEncryption::Automatic),
            Some(_) if !is_within_cluster => Err(Failure::usage(
                "--encryption needs a source and a target in the cluster",
                "omit --encryption",
            )),
            Some(EncryptLike::Source) => Ok(CopyEncryption::Source),
            Some(EncryptLike::Bucket) => Ok(CopyEncryption::Bucket),
        }
    }
}

/// Notes that copies keep or lose their source's named encryption key, once for each key and outcome.
pub fn note_named_key(copy: &HfUri, outcome: &NamedKeyOutcome) {
    static NOTED: Mutex<BTreeSet<NamedKeyOutcome>> = Mutex::new(BTreeSet::new());
    if !NOTED
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .insert(outcome.clone())
    {
        return;
    }
    let text = match outcome {
        NamedKeyOutcome::Kept(key) => format!(
            "{copy} stays under the key {key}; `--encryption bucket` moves such objects to the bucket's default"
        ),
        NamedKeyOutcome::Dropped(key) => format!(
            "{copy} is not under its source's key {key}; with `--encryption source`, such copies keep their key"
        ),
    };
    note(format_args!("note: {}", escape_control(&text)));
}
