//! Measures what it costs to replace the members of a site by new ones behind a thin link (rule L5).

use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::layout::{LayoutChange, LayoutEdit, Member, QuorumsInUse};
use holdfast_core::types::ids::{NodeId, PartId};

use super::START_S;
use super::catch_up::{AFTERMATH_S, NOTICING_S, OBJECTS, Sites, THIN};
use super::cluster::CountedCluster;
use super::load::SteadyLoad;

const OBJECT_BYTES: usize = 30 << 10;

/// A replacement that takes longer is given up.
const REPLACING_S_MAX: u64 = 600;

/// Spares in a fourth site replace the members of the third.
#[derive(Clone, Copy, Debug)]
pub struct Replacement {
    pub sites: Sites,
    /// Whether the old members are removed. Otherwise they are drained, and hand their rows over.
    pub are_old_dead: bool,
}

/// What a replacement has cost.
#[derive(Clone, Copy, Debug)]
pub struct ReplacementCost {
    pub objects: u64,
    /// The new site needs one copy of each body.
    pub missed_bytes: u64,
    /// The bytes between sites, less those of the same replacement in an empty cluster, which are mostly layouts.
    pub crossed_bytes: u64,
}

impl Replacement {
    /// # Panics
    ///
    /// If a put fails, or the change of the layout does not end.
    #[must_use]
    pub fn measure(self) -> ReplacementCost {
        ReplacementCost {
            objects: OBJECTS,
            missed_bytes: OBJECTS * OBJECT_BYTES as u64,
            crossed_bytes: self.crossed_bytes(OBJECTS) - self.crossed_bytes(0),
        }
    }

    fn crossed_bytes(self, objects: u64) -> u64 {
        let founding = self.sites.layout();
        let old = Vec::from_iter(founding.members().iter().filter(|member| member.zone == "site-2"));
        let successor = |old: &Member| NodeId(old.id.0 + founding.members().len() as u64 / 3);
        let spare = |old: &Member| Member {
            id: successor(old),
            name: format!("new-{}", old.name),
            zone: "site-3".into(),
            host: "host-3".into(),
            ..old.clone()
        };
        let joins = change(old.iter().map(|old| LayoutEdit::Join(spare(old), String::new())));
        let layout = founding.changed(&joins, &QuorumsInUse::new()).expect("spares may join");
        let mut cluster = CountedCluster::start(Arc::new(layout));
        cluster.run_for_s(START_S);
        let load = SteadyLoad::begin(&mut cluster);
        let body = Bytes::from(vec![1; OBJECT_BYTES]);
        for number in 0..objects {
            load.store(&mut cluster, format!("moved/{number}"), body.clone(), PartId(1));
        }

        let dead = Vec::from_iter(old.iter().map(|old| old.id).filter(|_| self.are_old_dead));
        cluster.set_away(&dead);
        cluster.spread(THIN);
        cluster.run_for_s(NOTICING_S);
        let replacements = old.iter().map(|old| LayoutEdit::Replace {
            old: old.id,
            new: successor(old),
        });
        let counts = cluster.count(|cluster| {
            cluster.change_layout(change(dead.into_iter().map(LayoutEdit::Remove).chain(replacements)));
            let has_ended = (0..REPLACING_S_MAX).any(|_| {
                cluster.run_for_s(1);
                old.iter().all(|old| cluster.first_layout().role(old.id).is_none())
                    && !cluster.first_layout().is_moving_chunks()
            });
            assert!(has_ended, "{self:?}");
            cluster.run_for_s(AFTERMATH_S);
        });
        counts.crossed_bytes
    }
}

fn change(edits: impl Iterator<Item = LayoutEdit>) -> LayoutChange {
    LayoutChange {
        edits: edits.collect(),
        ..LayoutChange::default()
    }
}
