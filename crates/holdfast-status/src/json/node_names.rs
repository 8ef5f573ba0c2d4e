//! Looks up the names of members by their ids, for the documents that name a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_client::types::cluster::NodeJson;
use holdfast_core::layout::Layout;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::backend::Backend;

/// Names of the members. Every put and get of REST and gRPC needs a few of them.
pub enum NodeNames {
    /// A node reads names from the layout, which unlike a view is shared, so its cost does not grow with the members.
    OfLayout(Arc<Layout>),
    /// A gateway has no layout, and copies the names from its view of the cluster.
    OfView(BTreeMap<NodeId, String>),
}

impl NodeNames {
    pub fn of(backend: &Backend) -> Self {
        if let Some(node) = backend.server.node() {
            return Self::OfLayout(node.layout());
        }
        let members = backend.server.view().members;
        Self::OfView(members.into_iter().map(|member| (member.id, member.name)).collect())
    }

    /// Returns a member's name, or an empty one for a node that is no member.
    pub fn name(&self, id: NodeId) -> String {
        let name = match self {
            Self::OfLayout(layout) => layout.member(id).map(|member| &member.name),
            Self::OfView(names) => names.get(&id),
        };
        name.cloned().unwrap_or_default()
    }

    pub fn node(&self, id: NodeId) -> NodeJson {
        NodeJson {
            id: id.to_string(),
            name: self.name(id),
        }
    }

    pub fn nodes(&self, ids: &[NodeId]) -> Vec<NodeJson> {
        ids.iter().map(|id| self.node(*id)).collect()
    }
}
