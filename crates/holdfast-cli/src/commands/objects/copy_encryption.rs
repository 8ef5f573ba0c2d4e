//! The flag `--encryption` of `cp` and `sync`.
//!
//! Deleting a named key erases its objects. So a user who has not chosen must learn which key a copy is under.

use std::sync::Once;

use clap::{Args, ValueEnum};
use holdfast_client::HfUri;
use holdfast_client::transfer::{CopyEncryption, NamedKeyOutcome};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::note;
use holdfast_text::escape::escape_control;

#[derive(Args, Debug, Default)]
pub struct EncryptionArgs {
    /// Within the cluster: encrypt each copy like its source, or as its bucket says. Without it, as the bucket says,
    /// unless the source and the replaced object are under the same named key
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

/// Prints one note for the first copy that keeps a named key, and one for the first that does not.
pub fn note_named_key(copy: &HfUri, outcome: &NamedKeyOutcome) {
    static KEPT: Once = Once::new();
    static DROPPED: Once = Once::new();
    let (once, text) = match outcome {
        NamedKeyOutcome::Kept(key) => (
            &KEPT,
            format!(
                "{copy} stays under the key {key}; `--encryption bucket` moves such objects to the bucket's default"
            ),
        ),
        NamedKeyOutcome::Dropped(key) => (
            &DROPPED,
            format!(
                "{copy} is not under its source's key {key}; with `--encryption source`, such copies keep their key"
            ),
        ),
    };
    once.call_once(|| note(format_args!("note: {}", escape_control(&text))));
}
