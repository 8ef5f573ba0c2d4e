//! Reads the users and the stored settings of a directory, and names those that stay behind.

use holdfast_minio_volume::{FlawKind, MinioVolume};
use holdfast_terminal::failure::Failure;

use crate::commands::import::minio_keys::{IamExport, KeyImport};
use crate::commands::import::plan::Omission;
use crate::commands::import::start::BeginArgs;

const ALL_WORD: &str = "users";
const SOME_WORD: &str = "some-users";
const CONFIG_WORD: &str = "config";
const UNCHECKED_CONFIG: &str = "MinIO's stored settings cannot be checked";
const CHECK_CONFIG: &str = "If they turn off the root user, or turn on LDAP, a policy plugin or an audit log, that does \
                            not hold here; `mc admin config export` shows them";

/// The users and access settings that were read from a MinIO directory.
#[derive(Default)]
pub(super) struct VolumeAccess {
    pub keys: Option<IamExport>,
    /// Whether MinIO's root user was turned off, so that its service accounts must be imported disabled.
    pub is_root_off: bool,
    pub omissions: Vec<Omission>,
    pub warning: Option<String>,
}

pub(super) fn read(args: &BeginArgs, volume: &MinioVolume) -> Result<VolumeAccess, Failure> {
    let (mut access, mut are_users_overridden) = (VolumeAccess::default(), false);
    match volume.stored_config() {
        Ok(config) => {
            for setting in config.unsupported() {
                are_users_overridden |= setting.overrides_users;
                access.is_root_off |= setting.disables_root;
                let (word, what) = (setting.word, setting.what);
                access.omissions.push(Omission { word, what });
            }
        }
        // Encrypted MinIO settings only cause a warning: its users are then encrypted too, which needs --leave-out.
        Err(flaw) if flaw.kind == FlawKind::Encrypted => {
            access.warning = Some(format!("warning: {UNCHECKED_CONFIG}, because {flaw}. {CHECK_CONFIG}."));
        }
        // Unreadable settings have their own --leave-out value, because MinIO's users may still be readable.
        Err(flaw) => access.omissions.push(Omission {
            word: CONFIG_WORD.to_owned(),
            what: format!("{UNCHECKED_CONFIG}, because {flaw}. {CHECK_CONFIG}"),
        }),
    }
    if let Some(path) = &args.keys {
        access.keys = Some(IamExport::read(path)?);
    } else if !are_users_overridden {
        match stored_users(args, volume) {
            Ok(keys) => access.keys = keys,
            Err(omission) => access.omissions.push(omission),
        }
    }
    Ok(access)
}

/// Reads MinIO's users and service accounts from the volume, or returns the omission that says why they stay behind.
fn stored_users(args: &BeginArgs, volume: &MinioVolume) -> Result<Option<IamExport>, Omission> {
    let read = match volume.users() {
        Ok(None) => return Ok(None),
        Ok(Some(files)) => IamExport::of_texts(&files),
        Err(flaw) => Err(flaw.to_string()),
    };
    let what = match read {
        Ok(keys) if !args.leaves_out(ALL_WORD) => return Ok(Some(keys)),
        Ok(_) => "MinIO's users and service accounts".to_owned(),
        Err(why) => format!(
            "MinIO's users and service accounts, because {why}. A running MinIO exports them for --keys, with `mc admin \
             cluster iam export`"
        ),
    };
    let word = ALL_WORD.to_owned();
    Err(Omission { word, what })
}

/// Reports the MinIO accounts that cannot be imported. With `is_repeated`, an earlier run may have created keys.
pub(super) fn staying_behind(keys: &KeyImport, is_repeated: bool) -> Option<Omission> {
    let ids = keys.staying_behind(is_repeated);
    (!ids.is_empty()).then(|| Omission {
        word: SOME_WORD.to_owned(),
        what: format!("these users and service accounts: {}", ids.join(", ")),
    })
}
