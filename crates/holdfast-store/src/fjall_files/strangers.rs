//! Moves foreign files out of the places where fjall would refuse the database for them, or delete them (rule R7).
//! File managers and storage appliances put such files into every directory.

use std::io;
use std::path::Path;

use tracing::warn;

use super::manifest::{entries, keyspace_directories, number_in};
use crate::disk::Disk;

const STRANGERS_DIRECTORY: &str = "strangers";

pub(super) fn move_away(disk: &Disk, database: &Path) -> io::Result<()> {
    let mut strangers = Vec::new();
    let mut collect = |directory: &Path, is_stranger: &dyn Fn(&Path) -> bool| {
        entries(directory).map(|found| strangers.extend(found.into_iter().filter(|path| is_stranger(path))))
    };
    let is_unnumbered = |path: &Path| number_in(path, "", "").is_none();
    collect(database, &|path| {
        let is_journal = path.extension().is_some_and(|it| it.eq_ignore_ascii_case("jnl"));
        path.file_name().is_some_and(|name| name.to_str().is_none())
            || is_journal && number_in(path, "", ".jnl").is_none()
    })?;
    collect(&database.join("keyspaces"), &is_unnumbered)?;
    for (_, keyspace) in keyspace_directories(database)? {
        collect(&keyspace, &|path| {
            let is_version = path
                .file_name()
                .is_some_and(|name| name.as_encoded_bytes().starts_with(b"v"));
            is_version && number_in(path, "v", "").is_none()
        })?;
        collect(&keyspace.join("tables"), &is_unnumbered)?;
        collect(&keyspace.join("blobs"), &is_unnumbered)?;
    }
    let home = database.join(STRANGERS_DIRECTORY);
    for stranger in strangers {
        std::fs::create_dir_all(&home)?;
        let name = stranger.file_name().unwrap_or_default().to_string_lossy();
        let mut targets = (1_u64..).map(|number| home.join(format!("{number}-{name}")));
        let target = targets.find(|path| !path.exists()).unwrap_or_default();
        warn!(from = %stranger.display(), to = %target.display(), "a foreign file among the rows was moved");
        disk.watchdog
            .watch("opening the store", || std::fs::rename(&stranger, &target))?;
    }
    Ok(())
}
