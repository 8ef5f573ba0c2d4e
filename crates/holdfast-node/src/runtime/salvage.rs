//! Identifies the member that an old disk belonged to, and hands the core the data salvaged from that disk (rule R6).

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast_core::layout::Layout;
use holdfast_core::node::Input;
use holdfast_core::types::ids::{ClusterId, NodeId};
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::salvage::{SalvageOffer, SalvageOutcome};
use tokio::sync::oneshot;

use super::members::list::{MemberList, is_as_new};
use super::{ClusterSpec, RunningNode};
use crate::identity::copies::{self, COPY_WINS};
use crate::identity::{MEMBERS_FILE, NodeIdentity, directory, parse_node};

/// What is readable of the identity in an old data directory.
pub struct FormerMember {
    pub cluster: ClusterId,
    /// Whether the certificate confirms the ids. If it does not, a flipped bit may have changed them.
    pub is_certified: bool,
    node: NodeId,
    /// The newest layout that the old disk's member had heard of, and the one in which it began.
    layouts: Vec<Arc<Layout>>,
}

impl FormerMember {
    /// Reads the identity in a data directory. Returns `None` if the file with the ids is missing or damaged.
    #[must_use]
    pub fn read(data: &Path) -> Option<Self> {
        let file = |name: &str| copies::read(&directory(data).join(name), COPY_WINS).ok().flatten();
        let (cluster, node, _) = parse_node(&directory(data).join("node"), file("node")?).ok()?;
        let members = copies::read(&directory(data).join(MEMBERS_FILE), &is_as_new);
        let newest = members.ok().flatten().and_then(|bytes| MemberList::decode(&bytes).ok());
        let first = file("layout").and_then(|bytes| ClusterSpec::decode(&bytes).ok());
        let layouts = [newest.map(|list| list.layout), first.map(|spec| Arc::new(spec.layout))];
        Some(Self {
            cluster,
            is_certified: NodeIdentity::load(data).is_ok(),
            node,
            layouts: layouts.into_iter().flatten().collect(),
        })
    }

    /// The layout in which the member began.
    #[must_use]
    pub fn first_layout(&self) -> Option<Arc<Layout>> {
        self.layouts.last().cloned()
    }

    /// The last known layout that includes the old disk's member, preferably the one in its rows. A removed member that
    /// was started again has heard of later layouts without it.
    #[must_use]
    pub fn last_layout(&self, in_rows: Option<Arc<Layout>>) -> Option<Arc<Layout>> {
        let mut known = in_rows.into_iter().chain(self.layouts.iter().cloned());
        known.find(|layout| layout.role(self.node).is_some())
    }
}

pub(super) type SalvageWaiter = oneshot::Sender<SalvageOutcome>;

impl RunningNode {
    /// Hands the core a record or chunk from an old disk, and waits for the outcome. The core continues even if the
    /// caller stops waiting. A node that is stopping answers `Undecided`.
    pub async fn salvage(&self, offer: SalvageOffer) -> SalvageOutcome {
        let (sender, outcome) = oneshot::channel();
        let token = self.inner.next_token.fetch_add(1, Ordering::Relaxed);
        {
            let mut salvages = self.inner.salvages.lock();
            if self.inner.stopping.load(Ordering::Acquire) {
                return SalvageOutcome::Undecided;
            }
            salvages.insert(token, sender);
        }
        self.inner.feed(Input::Salvage(ClientToken(token), Box::new(offer)));
        outcome.await.unwrap_or(SalvageOutcome::Undecided)
    }
}
