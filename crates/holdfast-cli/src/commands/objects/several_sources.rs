//! Finds the target of each source of a `cp` that has several. Each keeps its name, as with the shell's `cp`.

use std::collections::HashSet;

use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::PathOrUri;

use crate::commands::objects::ends::Ends;
use crate::commands::objects::file_tree::{as_folder, join_key, key_of, path_below};

/// Gives each source of a `cp` its own target: its name inside the common target folder.
pub fn give_own_targets(all: &mut [Ends]) -> Result<(), Failure> {
    let store_of = |ends: &Ends| {
        let remote = ends.from_remote.as_ref().and_then(|remote| remote.remote());
        (std::mem::discriminant(&ends.from), remote.map(str::to_owned))
    };
    if all.iter().map(store_of).collect::<HashSet<_>>().len() > 1 {
        return Err(Failure::usage(
            "several sources must all be local, or all be in one store",
            "use one command for each store, and check that the target comes last",
        ));
    }
    let mut names = HashSet::new();
    for ends in all {
        let name = own_name(&ends.from)?;
        ends.to = inside(&ends.to, &name)?;
        if let Some(name) = names.replace(name) {
            return Err(Failure::usage(
                format!("two sources have the name {name}, so one would replace the other"),
                "copy them to different folders",
            ));
        }
    }
    Ok(())
}

fn own_name(source: &PathOrUri) -> Result<String, Failure> {
    let name = match source {
        PathOrUri::Path(path) => path.file_name().map(|name| key_of(name.as_ref())).transpose()?,
        PathOrUri::Uri(uri) => {
            let last = uri.key.rsplit('/').find(|part| !part.is_empty());
            Some(last.unwrap_or(&uri.bucket).to_owned())
        }
        PathOrUri::Stdio => None,
    };
    name.ok_or_else(|| {
        Failure::usage(
            "each of several sources needs a name, which `-`, `.`, `..` and `/` lack",
            "copy that source by itself",
        )
    })
}

fn inside(folder: &PathOrUri, name: &str) -> Result<PathOrUri, Failure> {
    match folder {
        PathOrUri::Uri(uri) if uri.key == as_folder(&uri.key) => {
            Ok(PathOrUri::Uri(uri.with_key(join_key(&uri.key, name))))
        }
        PathOrUri::Path(path) if path.is_dir() || path.to_string_lossy().ends_with('/') => {
            Ok(PathOrUri::Path(path.join(path_below("", name)?)))
        }
        _ => Err(Failure::usage(
            "the target of several sources must be a folder",
            "end it with a /, and check that the target comes last",
        )),
    }
}
