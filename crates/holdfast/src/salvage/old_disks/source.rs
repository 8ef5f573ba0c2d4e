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

pub struct SourceStore {
    pub store: OldStore,
    /// The member's last layout. Without it the store's records cannot be judged, so only its pieces are salvaged.
    layout: Option<Arc<Layout>>,
}

impl SourceStore {
    pub fn rows(&self) -> Option<OldSource<'_>> {
        Some(OldSource::new(&self.store, self.layout.clone()?))
    }
}

pub struct SourceDisk {
    pub data: PathBuf,
    pub present: SourceStore,
    /// Earlier metadata that the member has moved aside (rule T7). Their pieces lie in the present store.
    pub old_copies: Vec<SourceStore>,
}

pub fn refuse_if_in_use(data: &Path) -> Result<(), Failure> {
    for _ in 0..LOCK_CHECKS {
        if !is_in_use(data) {
            return Ok(());
        }
        std::thread::sleep(LOCK_PAUSE);
    }
    Err(Failure::new(
        format!("a running member uses {}", data.display()),
        "leave it out: the cluster already reads what this member has. Name only disks that are down, removed or copied",
    ))
}

impl SourceDisk {
    pub fn open(data: &Path, cluster: ClusterId) -> Result<Self, Failure> {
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
        let open = |path: &Path| -> Result<SourceStore, Failure> {
            let store = OldStore::open(path).map_err(|error| {
                let advice = "check that the disk is mounted, and run this as a user who may read it";
                Failure::new(format!("{} cannot be read: {error}", path.display()), advice)
            })?;
            let layout = member.as_ref().and_then(|member| member.last_layout(layout_of(&store)));
            Ok(SourceStore { store, layout })
        };
        let root = data.join("store");
        let present = open(&root)?;
        if present.layout.is_none() {
            note(format_args!(
                "warning: the identity in {} is missing or damaged, so only its pieces are offered, and no records",
                data.display()
            ));
        }
        let copies = old_copies(&root).unwrap_or_default().into_iter();
        let copies = copies.filter_map(|(_, path)| {
            let opened = open(&path).inspect_err(|failure| note(format_args!("warning: {}", failure.what)));
            opened.ok()
        });
        Ok(Self {
            data: data.to_owned(),
            present,
            old_copies: copies.collect(),
        })
    }

    pub fn stores(&self) -> impl Iterator<Item = &SourceStore> {
        std::iter::once(&self.present).chain(&self.old_copies)
    }
}
