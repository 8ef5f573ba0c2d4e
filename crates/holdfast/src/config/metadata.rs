//! Reads the setting `--metadata`, without touching a directory.

use std::path::{Path, PathBuf, absolute};

use holdfast_store::MetadataPlace;
use holdfast_terminal::failure::Failure;

pub fn place(setting: Option<&Path>, directories: &[PathBuf]) -> Result<Option<MetadataPlace>, Failure> {
    let path = match setting {
        None => return Ok(None),
        Some(path) if path.as_os_str() == "off" => return Ok(Some(MetadataPlace::WithData)),
        Some(path) => path,
    };
    let refuse = |why: &str| {
        let advice = "name a directory on the fast device, such as /mnt/flash/holdfast";
        Failure::usage(format!("--metadata {} {why}", path.display()), advice)
    };
    // Rejects control characters in the metadata path, because each store records it as a line of text.
    let is_text = |path: &PathBuf| path.to_str().is_some_and(|text| !text.contains(char::is_control));
    let path = absolute(path)
        .ok()
        .filter(is_text)
        .ok_or_else(|| refuse("is empty, or is no printable text"))?;
    if directories.iter().flat_map(absolute).any(|data| path.starts_with(data)) {
        return Err(refuse("lies in a data directory"));
    }
    Ok(Some(MetadataPlace::Device(path.components().collect())))
}

/// Refuses `--let-disks-sleep` without a metadata device, because the hourly write of the trusted time and the comparisons
/// of records would wake every disk (rule K8).
pub fn lets_disks_sleep(setting: Option<bool>, place: Option<&MetadataPlace>) -> Result<bool, Failure> {
    match (setting, place) {
        (Some(true), Some(MetadataPlace::Device(_))) => Ok(true),
        (Some(true), _) => Err(Failure::usage(
            "--let-disks-sleep needs --metadata: a disk that holds metadata is written every hour, and cannot sleep",
            "add --metadata with a directory on flash. A single disk needs it too, and the system's SSD will do. Losing \
             that directory loses this machine's objects, so mirror it or keep a backup",
        )),
        _ => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_is_off_or_a_directory_outside_the_data() {
        let place = |text: &str| place(Some(Path::new(text)), &["/mnt/d1".into()]).ok().flatten();
        assert_eq!(place("off"), Some(MetadataPlace::WithData));
        assert_eq!(place("/mnt/d10/"), Some(MetadataPlace::Device("/mnt/d10".into())));
        assert_eq!(["", "/a\nb", "/mnt/d1/rows"].map(place), [None, None, None]);
    }
}
