//! Decides what becomes of a volume that MinIO has written: the server stops, imports it, or has imported it before.

use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_minio_volume::{MinioVolume, StoredConfig, VolumeError};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;

use crate::config::volume::NESTED_DIRECTORY;
use crate::config::{DirectoryImport, ImportReceipt};
use crate::minio::command_line::MinioArgs;
use crate::minio::provisioning::variables_of_target;
use crate::minio::variables::{MinioVariables, is_on};
use crate::minio::volumes::{VolumeContent, VolumeSet};

/// The file that records a completed import. It is in `identity/`, as older releases refuse unknown names beside that.
const RECEIPT_FILE: &str = "identity/imported";
const SERVED_FILE: &str = "identity/import-served";
/// The time limit for estimating a volume's size. No port is open meanwhile, so a liveness probe would soon kill the
/// server. The import itself measures the whole volume.
const MEASURE_WITHIN: Duration = Duration::from_secs(5);

/// The flags of `holdfast import DIR` that `HOLDFAST_IMPORT_FLAGS` may hold.
const FLAGS: [&str; 2] = ["--ignore-room", "--allow-deletions"];

const AFTER_FAILURE: &str = "MinIO's files are unchanged. Remove the cause that the lines above name; or put their words for \
     --leave-out into HOLDFAST_IMPORT_LEAVE_OUT, with commas between them, and their other flags into \
     HOLDFAST_IMPORT_FLAGS. Then start again, and the import continues";

/// Where a completed import is recorded. `None` unless the only volume has MinIO's data and the node uses `.holdfast`.
pub fn receipt(volumes: &VolumeSet) -> Option<ImportReceipt> {
    let [volume] = &volumes.paths[..] else { return None };
    (volumes.contents[0].has_minio && volumes.is_nested()).then(|| ImportReceipt {
        volume: std::path::absolute(volume).unwrap_or_else(|_| volume.clone()),
        file: volume.join(NESTED_DIRECTORY).join(RECEIPT_FILE),
    })
}

/// The import that this start must run, if any. Before the first import, MinIO's stored webhooks and allowed origins are
/// added to `variables`, so that the cluster takes them over.
pub fn plan(
    args: &MinioArgs,
    volumes: &VolumeSet,
    variables: &mut MinioVariables,
    warnings: &mut Vec<String>,
) -> Result<Option<DirectoryImport>, Failure> {
    let Some(index) = volumes.contents.iter().position(|content| content.has_minio) else {
        return Ok(None);
    };
    let (volume, shown) = (&volumes.paths[index], volumes.paths[index].display());
    let Some(receipt) = receipt(volumes) else {
        // These volumes allow no import, so an existing node starts, and does not serve MinIO's files (rule R7).
        let is_founded = |content: &VolumeContent| content.is_direct || content.is_nested;
        if volumes.contents.iter().filter(|one| one.has_minio).all(is_founded) {
            warnings.push(format!("{shown} holds MinIO's data. That is not served"));
            return Ok(None);
        }
        return Err(Failure::usage(
            format!("{shown} holds MinIO's data, which is imported only from a single volume that holds nothing else"),
            "start Holdfast on other directories, and copy the data from a running MinIO with `holdfast import`",
        ));
    };
    let refusal = |error: VolumeError| Failure::usage(error.what, error.advice);
    let opened = MinioVolume::open(volume).map_err(refusal);
    let mut leave_out = leave_out_words(args.import_leave_out.as_deref().unwrap_or_default());
    // Ignores stored settings that cannot be read, because the import itself reports them.
    let stored = opened.as_ref().ok().and_then(|it| it.stored_config().ok());
    let stored = stored.unwrap_or_default();
    if let Some(text) = read_record(&receipt.file)? {
        if text.split_whitespace().nth(1) == Some(ImportReceipt::INCOMPLETE) {
            warnings.push(format!(
                "the import of {shown} has left objects behind, because their files are damaged. The log of that start \
                 names them: store them anew. To end this warning, remove the line `{}` from {}",
                ImportReceipt::INCOMPLETE,
                receipt.file.display()
            ));
        }
        warn_of_settings(&stored, &mut leave_out, warnings);
        return Ok(None);
    }
    // Once clients have been served, neither a missing variable nor the state of MinIO's files stops the server.
    let served_record = volume.join(NESTED_DIRECTORY).join(SERVED_FILE);
    let served = read_record(&served_record)?;
    if served.is_none() && !args.import_minio.as_deref().is_some_and(is_on) {
        let obstacle = opened
            .err()
            .map(|failure| format!(". First see to this: {}", failure.what));
        return Err(Failure::usage(
            format!("{shown} holds MinIO's data, which Holdfast has not imported yet"),
            format!(
                "set HOLDFAST_IMPORT_MINIO=yes, and the server runs `holdfast import` on it. That needs room for a second \
                 copy, and leaves MinIO's files unchanged. For an empty store, name another directory{}",
                obstacle.unwrap_or_default()
            ),
        ));
    }
    let remote = opened.as_ref().ok().map(MinioVolume::remote_name);
    let [ignores_room, allows_deletions] = flags(args.import_flags.as_deref().unwrap_or_default())?;
    if served.is_none() {
        let opened = opened?;
        // This check does not wait for writes of a MinIO in another container, because no port is open yet and a liveness
        // probe would fail meanwhile. The import command does that wait.
        opened.require_stopped().map_err(refusal)?;
        require_words(&stored, &leave_out)?;
        adopt_settings(&stored, variables, warnings);
        // Roughly checks free space, to avoid founding a cluster in vain. The import checks exactly, minus what it
        // skips.
        if !volumes.has_node() && leave_out.is_empty() && !ignores_room {
            check_room(volume, &opened.buckets().map_err(refusal)?.0)?;
        }
    } else {
        warn_of_settings(&stored, &mut leave_out, warnings);
    }
    warnings.push(format!(
        "the import stores a second copy in {shown}/{NESTED_DIRECTORY}, and waits if the disk gets full. MinIO would then \
         lack room, too: enlarge the volume, or remove {NESTED_DIRECTORY}, which loses what clients have written here"
    ));
    Ok(Some(DirectoryImport {
        directory: receipt.volume.clone(),
        remote,
        leave_out,
        ignores_room,
        allows_deletions,
        served_buckets: served.map(|names| names.lines().map(str::to_owned).collect()),
        served_record,
        receipt,
        advice: AFTER_FAILURE.to_owned(),
    }))
}

/// Refuses MinIO's stored settings that Holdfast does not support, unless `leave_out` accepts their loss.
fn require_words(stored: &StoredConfig, leave_out: &[String]) -> Result<(), Failure> {
    let mut lost = stored.unsupported();
    lost.retain(|setting| !leave_out.contains(&setting.word));
    if lost.is_empty() {
        return Ok(());
    }
    let (mut words, settings): (Vec<_>, Vec<_>) = lost.into_iter().map(|it| (it.word, it.what)).unzip();
    words.dedup();
    Err(Failure::usage(
        format!("the import would lose {}", settings.join(". It would also lose ")),
        format!(
            "to go on all the same, add {} to HOLDFAST_IMPORT_LEAVE_OUT",
            words.join(",")
        ),
    ))
}

/// Leaves out unsupported stored settings with a warning, because a cluster that has served clients must start.
fn warn_of_settings(stored: &StoredConfig, leave_out: &mut Vec<String>, warnings: &mut Vec<String>) {
    for setting in stored.unsupported() {
        if !leave_out.contains(&setting.word) {
            warnings.push(format!(
                "{} does not hold here, so review who has access with `holdfast key list`. To end this warning, add {} \
                 to HOLDFAST_IMPORT_LEAVE_OUT",
                setting.name, setting.word
            ));
            leave_out.push(setting.word);
        }
    }
}

/// Copies MinIO's stored origins and webhooks into `variables`. As in MinIO, a variable overrides a stored setting.
fn adopt_settings(stored: &StoredConfig, variables: &mut MinioVariables, warnings: &mut Vec<String>) {
    let mut names = vec!["MINIO_API_CORS_ALLOW_ORIGIN".to_owned()];
    for (name, value) in &stored.variables {
        if is_on(value) && !variables.0.contains_key(name) {
            names.extend(variables_of_target(name));
        }
    }
    for name in names {
        if let Some(value) = stored.variables.get(&name).filter(|value| *value != "*") {
            variables.0.entry(name).or_insert_with(|| value.clone());
        }
    }
    // MinIO's stored region is not adopted: the cluster stores none, so it would change once MinIO's files are deleted.
    let regions = ["MINIO_SITE_REGION", "MINIO_REGION", "MINIO_REGION_NAME"];
    if let Some(region) = regions.iter().find_map(|name| stored.variables.get(*name))
        && !regions.iter().any(|name| variables.0.contains_key(*name))
    {
        warnings.push(format!(
            "MinIO's stored region does not come along: set MINIO_SITE_REGION={region}"
        ));
    }
}

/// Reads a file that records the import. An unreadable one is an error: a new import would bring back deleted buckets.
fn read_record(path: &Path) -> Result<Option<String>, Failure> {
    match std::fs::read_to_string(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            let what = format!("{}, which records the import, cannot be read", path.display());
            Err(Failure::io(what, &error))
        }
        read => Ok(read.ok()),
    }
}

/// Parses `HOLDFAST_IMPORT_FLAGS`, and returns for each of [`FLAGS`] whether it is set.
fn flags(list: &str) -> Result<[bool; 2], Failure> {
    let given = Vec::from_iter(list.split([' ', ',', '\n']).filter(|word| !word.is_empty()));
    match given.iter().find(|word| !FLAGS.contains(word)) {
        Some(other) => Err(Failure::usage(
            format!("HOLDFAST_IMPORT_FLAGS cannot hold {other}"),
            "write --ignore-room or --allow-deletions there, and the words for --leave-out into HOLDFAST_IMPORT_LEAVE_OUT",
        )),
        None => Ok(FLAGS.map(|flag| given.contains(&flag))),
    }
}

/// Splits `HOLDFAST_IMPORT_LEAVE_OUT` at commas, or at line breaks if it has any, because a key may hold a comma.
fn leave_out_words(list: &str) -> Vec<String> {
    let words = list.split(if list.contains('\n') { '\n' } else { ',' }).map(str::trim);
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// Refuses a volume whose buckets evidently do not fit on its disk a second time.
fn check_room(volume: &Path, buckets: &[String]) -> Result<(), Failure> {
    let Ok(disk) = rustix::fs::statvfs(volume) else {
        return Ok(());
    };
    let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
    if disk.f_blocks.saturating_sub(disk.f_bfree) <= disk.f_bavail {
        return Ok(());
    }
    let mut pending = Vec::from_iter(buckets.iter().map(|bucket| volume.join(bucket)));
    let (mut seen_bytes, deadline) = (0_u64, Instant::now() + MEASURE_WITHIN);
    while let Some(directory) = pending.pop().filter(|_| Instant::now() < deadline) {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        for entry in entries.take_while(|_| Instant::now() < deadline) {
            match entry.metadata() {
                Ok(status) if status.is_dir() => pending.push(entry.path()),
                Ok(status) => seen_bytes = seen_bytes.saturating_add(status.len()),
                Err(_) => {}
            }
        }
    }
    if seen_bytes <= free_bytes {
        return Ok(());
    }
    Err(Failure::usage(
        format!(
            "{} cannot be imported: a copy needs at least {}, and its disk has room for {}",
            volume.display(),
            show_bytes(seen_bytes),
            show_bytes(free_bytes)
        ),
        "enlarge the volume; or start Holdfast on another disk, and run `holdfast import DIR` there. \
         HOLDFAST_IMPORT_FLAGS=--ignore-room tries all the same",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::minio::volumes::MINIO_DIRECTORY;

    #[test]
    fn words_are_separated_by_commas_or_else_by_lines() {
        assert_eq!(leave_out_words("a/b c, d,"), ["a/b c", "d"]);
        assert_eq!(leave_out_words("a/b,c\nd\n"), ["a/b,c", "d"]);
    }

    #[test]
    fn only_two_flags_pass() {
        assert_eq!(flags(""), Ok([false, false]));
        assert_eq!(flags("--allow-deletions, "), Ok([false, true]));
        assert!(flags("--ignore-room --as=other").is_err());
    }

    #[test]
    fn an_imported_volume_needs_no_variable_and_warns_if_objects_stayed_behind() {
        let volume = std::env::temp_dir().join(format!("holdfast-imported-{}", std::process::id()));
        for directory in [MINIO_DIRECTORY, ".holdfast/identity"] {
            std::fs::create_dir_all(volume.join(directory)).expect("makes");
        }
        let planned = || {
            let (volumes, mut warnings) = (VolumeSet::read(std::slice::from_ref(&volume))?, Vec::new());
            plan(
                &MinioArgs::default(),
                &volumes,
                &mut MinioVariables::of(""),
                &mut warnings,
            )
            .map(|import| (import, warnings.len()))
        };
        assert!(planned().is_err_and(|failure| failure.advice.contains("HOLDFAST_IMPORT_MINIO=yes")));
        std::fs::write(volume.join(NESTED_DIRECTORY).join(SERVED_FILE), "logs\nphotos").expect("writes");
        let resumed = planned().expect("starts, although the volume has no format.json").0;
        assert_eq!(
            resumed
                .and_then(|import| import.served_buckets)
                .map(|names| names.len()),
            Some(2)
        );
        let receipt = volume.join(NESTED_DIRECTORY).join(RECEIPT_FILE);
        for (at_import, warning_count) in [("volume-1@1", 0), ("1\nincomplete\n", 1)] {
            std::fs::write(&receipt, at_import).expect("writes");
            assert_eq!(planned(), Ok((None, warning_count)));
        }
        std::fs::remove_file(&receipt).expect("removes");
        std::fs::create_dir(&receipt).expect("makes");
        assert!(planned().is_err_and(|failure| failure.what.contains("records the import")));
        std::fs::remove_dir_all(&volume).expect("cleans up");
    }
}
