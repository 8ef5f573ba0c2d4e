//! Opens the stores in an old data directory for reading, and refuses a directory that must not be a source.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use holdfast_core::layout::Layout;
use holdfast_core::salvage::{OldSource, layout_of};
use holdfast_core::types::ids::ClusterId;
use holdfast_node::runtime::FormerMember;
use holdfast_store::old_copies;
use holdfast_store::salvage::OldStore;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::note;

use crate::server::data_dir::is_in_use;

/// How often to check a directory's lock, because a launcher briefly locks an idle directory whenever it retries it.
const LOCK_CHECKS: u32 = 20;
const LOCK_PAUSE: Duration = Duration::from_millis(100);

const CHECK_ACCESS: &str = "check that the disk is mounted, and run this as a user who may read it";

pub struct SourceStore {
    pub store: OldStore,
    pub path: PathBuf,
    /// The member's last layout. Without it the store's records cannot be judged, so only its pieces are salvaged.
    layout: Option<Arc<Layout>>,
    is_set_aside: bool,
}

impl SourceStore {
    pub fn rows(&self) -> Option<OldSource<'_>> {
        let layout = self.layout.clone()?;
        Some(if self.is_set_aside {
            OldSource::set_aside(&self.store, layout)
        } else {
            OldSource::new(&self.store, layout)
        })
    }
}

pub struct SourceDisk {
    pub data: PathBuf,
    /// `None` while the member runs: the cluster then reads this store itself, with all pieces (rule U3).
    pub present: Option<SourceStore>,
    /// Earlier metadata that the member has moved aside (rule T7). Their pieces lie in the present store.
    pub old_copies: Vec<SourceStore>,
    /// Whether an old copy could not be opened, or they could not be listed.
    has_skipped_copy: bool,
}

/// Whether a member runs on a directory. It is refused if that member has set no rows aside, which alone are a source.
pub fn is_running(data: &Path) -> Result<bool, Failure> {
    for _ in 0..LOCK_CHECKS {
        if !is_in_use(data) {
            return Ok(false);
        }
        std::thread::sleep(LOCK_PAUSE);
    }
    if old_copies(&data.join("store")).is_ok_and(|copies| !copies.is_empty()) {
        return Ok(true);
    }
    Err(Failure::new(
        format!("a running member uses {}", data.display()),
        "leave it out: the cluster already reads what this member has. Name only disks that are down, removed or copied",
    ))
}

impl SourceDisk {
    pub fn open(data: &Path, is_running: bool, cluster: ClusterId) -> Result<Self, Failure> {
        let member = FormerMember::read(data);
        if let Some(other) = member
            .as_ref()
            .filter(|member| member.cluster != cluster && member.is_certified)
        {
            return Err(Failure::new(
                format!(
                    "{} belongs to the cluster {}, and the running one is {cluster}",
                    data.display(),
                    other.cluster
                ),
                "check the path, and that this shell's REST endpoint is that of the disk's cluster",
            ));
        }
        let member = member.filter(|member| member.cluster == cluster);
        let open = |path: &Path, copy_number: Option<u32>| -> Result<SourceStore, Failure> {
            let store = OldStore::open(path)
                .map_err(|error| Failure::new(format!("{} cannot be read: {error}", path.display()), CHECK_ACCESS))?;
            let layout = member.as_ref().and_then(|member| {
                // A member's first rows store no layout until it changes, whatever its later rows have heard of.
                let is_first = copy_number == Some(1) && store.damage().is_empty();
                member.last_layout(layout_of(&store).or_else(|| member.first_layout().filter(|_| is_first)))
            });
            Ok(SourceStore {
                store,
                path: path.to_owned(),
                layout,
                is_set_aside: copy_number.is_some(),
            })
        };
        let root = data.join("store");
        let present = (!is_running).then(|| open(&root, None)).transpose()?;
        if present
            .as_ref()
            .map_or(member.is_none(), |present| present.layout.is_none())
        {
            note(format_args!(
                "warning: the identity in {} is missing or damaged, so only its pieces are offered, and no records",
                data.display()
            ));
        }
        let opened = match old_copies(&root) {
            Ok(listed) => Vec::from_iter(listed.iter().map(|(number, path)| open(path, Some(*number)))),
            Err(error) => {
                let what = format!("the old copies of {} cannot be listed: {error}", root.display());
                vec![Err(Failure::new(what, CHECK_ACCESS))]
            }
        };
        let (mut copies, has_skipped_copy) = (Vec::new(), opened.iter().any(Result::is_err));
        for copy in opened {
            match copy {
                Ok(copy) => copies.push(copy),
                Err(failure) if is_running => return Err(failure),
                Err(failure) => note(format_args!("warning: {}", failure.what)),
            }
        }
        Ok(Self {
            data: data.to_owned(),
            present,
            old_copies: copies,
            has_skipped_copy,
        })
    }

    /// The path by which another run finds this source. A running member is named by its latest old copy.
    pub fn named_path(&self) -> PathBuf {
        let copy = self.old_copies.first().filter(|_| self.present.is_none());
        copy.map_or(&self.data, |copy| &copy.path).clone()
    }

    /// Whether the disk may have records that the salvage cannot offer.
    pub fn is_partly_read(&self) -> bool {
        let has_gaps = |source: &SourceStore| source.rows().is_none() || !source.store.damage().is_empty();
        self.has_skipped_copy || self.stores().any(has_gaps)
    }

    pub fn stores(&self) -> impl Iterator<Item = &SourceStore> {
        self.present.iter().chain(&self.old_copies)
    }
}
