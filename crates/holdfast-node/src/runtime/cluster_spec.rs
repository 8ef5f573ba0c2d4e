//! The cluster as founded: the first layout, the members' addresses then, and the root key.
//! Founding sends it to every member, and each member keeps it in `identity/layout`. To the module
//! `founding` it is opaque. A node that joins later gets the cluster as of that day.

use holdfast_core::layout::{Layout, LayoutDecodeError, Member, PLACE_NAME_BYTES_MAX, WitnessMisfit};
use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::codec::{DecodeError, Decoder, Encoder};
use holdfast_core::types::ids::NodeId;

use crate::cluster::RootKey;
use crate::founding::{Registration, SettingsError};

/// The format version of the file `identity/layout`, which is its first byte.
const CLUSTER_VERSION: u8 = 1;
/// The longest address, name or secret.
pub(super) const TEXT_BYTES_MAX: usize = 1024;
/// The largest encoded layout that is read. It is far more than the layout of the largest cluster takes.
const LAYOUT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The cluster as founded.
#[derive(Clone, Debug)]
pub struct ClusterSpec {
    /// Members and preference lists.
    pub layout: Layout,
    /// Each member's addresses at the founding, in the order of the layout's members. For the current addresses see
    /// [`super::RunningNode::addresses`].
    pub addresses: Vec<MemberAddresses>,
    /// The access key that exists before any other.
    pub root: RootKey,
}

/// Where one member can be reached.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberAddresses {
    pub node: NodeId,
    /// The address of the member's node port.
    pub peer: String,
    /// The address of the member's S3 port.
    pub s3: String,
    /// The address of the member's REST port.
    pub rest: String,
}

impl ClusterSpec {
    /// The cluster that these nodes found.
    ///
    /// Refused when no node could read the layout back: such a cluster would be founded, but never
    /// start. Also refused when a witness does not fit the other nodes (rule W1).
    pub fn found(nodes: &[Registration], partition_bits: u8, root: RootKey) -> Result<Self, SettingsError> {
        let members = nodes.iter().map(|node| Member {
            id: node.id,
            name: node.description.name.clone(),
            zone: node.description.zone.clone(),
            host: node.description.host.clone(),
            capacity_bytes: node.description.capacity_bytes,
            is_witness: node.description.is_witness,
        });
        let members: Vec<Member> = members.collect();
        if !Layout::is_storable(&members, partition_bits) {
            return Err(SettingsError::new(
                format!(
                    "a layout cannot hold {} members on 2^{partition_bits} partitions, or a name of a node, zone or \
                     host is longer than {PLACE_NAME_BYTES_MAX} bytes",
                    members.len()
                ),
                "found the cluster with fewer nodes and shorter names",
            ));
        }
        if let Some(misfit) = WitnessMisfit::of(&members) {
            return Err(founding_misfit(misfit, &members));
        }
        let layout = Layout::new(members, partition_bits);
        let mut addresses: Vec<MemberAddresses> = nodes
            .iter()
            .map(|node| MemberAddresses {
                node: node.id,
                peer: node.description.node_address.clone(),
                s3: node.description.s3_address.clone(),
                rest: node.description.rest_address.clone(),
            })
            .collect();
        addresses.sort_by_key(|addresses| addresses.node);
        Ok(Self {
            layout,
            addresses,
            root,
        })
    }

    /// Changes a new cluster's layout to one whose members are disks (rules K5, K6).
    #[must_use]
    pub fn of_disks(self) -> Self {
        let layout = Layout::of_disks(self.layout.members().to_vec(), self.layout.partition_bits());
        Self { layout, ..self }
    }

    /// Makes zones count in a new cluster's layout, if that makes a difference (rule Z2).
    #[must_use]
    pub fn counting_zones(self) -> Self {
        let layout = self.layout.counting_zones();
        Self { layout, ..self }
    }

    /// Gives a new cluster the default erasure code and N that `auto` chooses. There is no code below four members,
    /// or beside a witness.
    #[must_use]
    pub fn coded(self) -> Self {
        let code = self.layout.auto_code(N_DEFAULT, N_DEFAULT / 2 + 1);
        match code.map(|code| self.layout.clone().with_default_code(code)) {
            Some(Ok(layout)) if layout.auto_raises_default() => Self {
                layout: layout.with_raised_default(),
                ..self
            },
            Some(Ok(layout)) => Self { layout, ..self },
            Some(Err(_)) | None => self,
        }
    }

    /// The bytes for the founding payload and the identity directory.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Encoder::with_capacity(256);
        writer.u8(CLUSTER_VERSION);
        writer.bytes(&self.layout.encode());
        writer.count(self.addresses.len());
        for addresses in &self.addresses {
            writer.u64(addresses.node.0);
            writer.str(&addresses.peer);
            writer.str(&addresses.s3);
            writer.str(&addresses.rest);
        }
        writer.str(&self.root.id);
        writer.str(&self.root.secret);
        writer.into_vec()
    }

    /// Reads what [`ClusterSpec::encode`] wrote. Fails on damaged bytes and on a newer version; the
    /// node must not start then.
    pub fn decode(bytes: &[u8]) -> Result<Self, ClusterFileError> {
        let mut reader = Decoder::over_slice(bytes);
        let version = reader.u8()?;
        if version != CLUSTER_VERSION {
            return Err(ClusterFileError::OtherVersion(version));
        }
        let layout = reader.slice("layout", LAYOUT_BYTES_MAX)?;
        let layout = Layout::decode(layout).map_err(ClusterFileError::Layout)?;
        let count = reader.count(11)?;
        let mut addresses = Vec::with_capacity(count);
        for _ in 0..count {
            addresses.push(MemberAddresses {
                node: NodeId(reader.u64()?),
                peer: reader.str("address", TEXT_BYTES_MAX)?,
                s3: reader.str("address", TEXT_BYTES_MAX)?,
                rest: reader.str("address", TEXT_BYTES_MAX)?,
            });
        }
        let root = RootKey {
            id: reader.str("key id", TEXT_BYTES_MAX)?,
            secret: reader.str("key secret", TEXT_BYTES_MAX)?,
        };
        reader.finish()?;
        Ok(Self {
            layout,
            addresses,
            root,
        })
    }
}

fn founding_misfit(misfit: WitnessMisfit, members: &[Member]) -> SettingsError {
    let witnesses = members.iter().filter(|member| member.is_witness);
    let names = Vec::from_iter(witnesses.map(|member| member.name.as_str())).join(" and ");
    if misfit == WitnessMisfit::SecondWitness {
        SettingsError::new(
            format!("{names} are registered as witnesses, and a cluster has only one"),
            "start the founder without --witness",
        )
    } else {
        SettingsError::new(
            format!("the witness {names} needs two other members"),
            "start the founder with --found or --cluster-of 3 or more",
        )
    }
}

/// The file `identity/layout` cannot be read. The node does not start.
#[derive(Debug, thiserror::Error)]
pub enum ClusterFileError {
    /// The file's bytes do not have the expected format.
    #[error("the file `identity/layout` is damaged: {0:?}")]
    Damaged(DecodeError),
    /// The layout inside the file cannot be read.
    #[error("the layout in the file `identity/layout` cannot be read: {0}")]
    Layout(LayoutDecodeError),
    /// Another version of Holdfast wrote the file.
    #[error("the file `identity/layout` has version {0}, and this program reads version {CLUSTER_VERSION}")]
    OtherVersion(u8),
}

impl ClusterFileError {
    /// What the operator should do about this error.
    #[must_use]
    pub const fn advice(&self) -> &'static str {
        match self {
            Self::Damaged(_) | Self::Layout(_) => "restore the identity directory from a backup",
            Self::OtherVersion(_) => "start this node with the version of Holdfast that it ran last, or a later one",
        }
    }
}

impl From<DecodeError> for ClusterFileError {
    fn from(error: DecodeError) -> Self {
        Self::Damaged(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::founding::NodeDescription;

    fn node(id: u64, zone: &str) -> Registration {
        Registration {
            id: NodeId(id),
            public_key: Vec::new(),
            description: NodeDescription {
                name: format!("n{id}"),
                zone: zone.to_owned(),
                capacity_bytes: 1,
                ..NodeDescription::default()
            },
        }
    }

    fn root() -> RootKey {
        RootKey {
            id: "ROOT".to_owned(),
            secret: "secret".to_owned(),
        }
    }

    #[test]
    fn a_cluster_that_could_not_start_is_not_founded() {
        let found = ClusterSpec::found(&[node(1, "a"), node(2, "b")], 4, root()).expect("founded");
        let read = ClusterSpec::decode(&found.encode()).expect("read again");
        assert_eq!((read.root, read.layout.members().len()), (root(), 2));
        for refused in [
            ClusterSpec::found(&[node(1, &"z".repeat(256))], 4, root()),
            ClusterSpec::found(&[node(1, "a")], 17, root()),
            ClusterSpec::found(&[], 4, root()),
        ] {
            assert!(refused.is_err_and(|error| error.advice().contains("fewer nodes")));
        }
    }

    #[test]
    fn a_machine_is_coded_from_four_disks_on() {
        for (disks, code) in [(3, None), (4, Some("2+2")), (7, Some("4+2")), (12, Some("6+2"))] {
            let mut nodes: Vec<_> = (1..=disks).map(|id| node(id, "")).collect();
            nodes.iter_mut().for_each(|node| node.description.host = "a".to_owned());
            let found = ClusterSpec::found(&nodes, 4, root()).expect("founded");
            let read = ClusterSpec::decode(&found.of_disks().coded().encode()).expect("read again");
            let default = read.layout.default_code().map(|code| code.to_string());
            assert_eq!((default.as_deref(), read.layout.is_converting()), (code, false));
        }
    }

    fn witness(id: u64) -> Registration {
        let mut witness = node(id, "");
        witness.description.is_witness = true;
        witness
    }

    #[test]
    fn a_founding_with_a_witness_has_no_code_and_no_raised_default() {
        let mut nodes: Vec<_> = (1..=12).map(|id| node(id, "")).chain([witness(13)]).collect();
        for (at, node) in nodes.iter_mut().enumerate() {
            node.description.host = format!("h{}", at / 6);
        }
        let found = ClusterSpec::found(&nodes, 4, root()).expect("founded");
        let read = ClusterSpec::decode(&found.of_disks().coded().counting_zones().encode()).expect("read again");
        assert_eq!(read.layout.witness(), Some(NodeId(13)));
        assert_eq!(
            (read.layout.default_code(), read.layout.has_raised_default()),
            (None, false)
        );
    }

    #[test]
    fn a_witness_that_does_not_fit_founds_nothing() {
        for (nodes, problem) in [
            (vec![witness(1)], "n1 needs two other members"),
            (vec![node(1, ""), witness(2)], "n2 needs two other members"),
            (vec![witness(1), node(2, ""), node(3, ""), witness(4)], "n1 and n4"),
        ] {
            let error = ClusterSpec::found(&nodes, 4, root()).expect_err(problem);
            assert!(error.to_string().contains(problem), "{error}");
        }
    }

    #[test]
    fn the_file_keeps_its_format() {
        let mut one = node(1, "a");
        one.description.node_address = "n1:9002".to_owned();
        one.description.s3_address = "n1:9000".to_owned();
        one.description.rest_address = "n1:9001".to_owned();
        let spec = ClusterSpec::found(&[one], 2, root()).expect("founded");
        crate::golden::check("layout", &spec.encode());
    }
}
