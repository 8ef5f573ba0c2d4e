//! What Paxos has decided: the siblings that rounds have made, and the layouts.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::types::ids::{RequestId, Tick};

/// The siblings that rounds have made.
#[derive(Default, Debug)]
pub struct ChosenSiblings {
    /// `None`: the client was told that the request changed nothing.
    pub(crate) by_request: BTreeMap<RequestId, Option<Tick>>,
    pub(crate) by_dot: BTreeMap<(Vec<u8>, Tick), RequestId>,
}

/// The layouts that any node has taken for chosen.
#[derive(Default, Debug)]
pub struct ChosenLayouts(pub(crate) BTreeMap<LayoutStamp, Arc<Layout>>);

impl ChosenLayouts {
    /// The layouts from this one on.
    pub fn since(&self, stamp: LayoutStamp) -> impl Iterator<Item = &Layout> {
        self.0.range(stamp..).map(|(_, layout)| &**layout)
    }
}
