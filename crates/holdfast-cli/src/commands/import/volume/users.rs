//! Reads the users of a directory, and names those that stay behind.

use holdfast_minio_volume::MinioVolume;
use holdfast_terminal::failure::Failure;

use crate::commands::import::minio_keys::{IamExport, KeyImport};
use crate::commands::import::plan::Omission;
use crate::commands::import::start::BeginArgs;

const ALL_WORD: &str = "users";
const SOME_WORD: &str = "some-users";

/// The access keys to import, or why MinIO's stay behind.
pub(super) fn read(args: &BeginArgs, volume: &MinioVolume) -> Result<(Option<IamExport>, Option<Omission>), Failure> {
    if let Some(path) = &args.keys {
        return Ok((Some(IamExport::read(path)?), None));
    }
    let read = match volume.users() {
        Ok(None) => return Ok((None, None)),
        Ok(Some(files)) => IamExport::of_texts(&files),
        Err(flaw) => Err(flaw.to_string()),
    };
    let what = match read {
        Ok(keys) if !args.leaves_out(ALL_WORD) => return Ok((Some(keys), None)),
        Ok(_) => "MinIO's users and service accounts".to_owned(),
        Err(why) => format!(
            "MinIO's users and service accounts, because {why}. A running MinIO exports them for --keys, with `mc admin \
             cluster iam export`"
        ),
    };
    let word = ALL_WORD.to_owned();
    Ok((None, Some(Omission { word, what })))
}

/// Names the single keys that cannot be created. `is_repeated`: an earlier run may have created keys.
pub(super) fn staying_behind(keys: &KeyImport, is_repeated: bool) -> Option<Omission> {
    let ids = keys.staying_behind(is_repeated);
    (!ids.is_empty()).then(|| Omission {
        word: SOME_WORD.to_owned(),
        what: format!("these users and service accounts: {}", ids.join(", ")),
    })
}
