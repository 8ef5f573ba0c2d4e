//! The founder or member with which a node registered, in a file beside its identity. For people
//! only.

use crate::identity::{IdentityError, directory, files};
use holdfast_core::types::ids::NodeId;
use std::path::Path;

const HEADER: &str = "holdfast registered 1";

/// How a node found its founder. The founder's own file names the founder itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegisteredWith {
    /// The seed that led to the founder.
    pub address: String,
    /// The founder's node id.
    pub founder: NodeId,
    /// The founder's name.
    pub name: String,
}

impl std::fmt::Display for RegisteredWith {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({}) at {}", self.name, self.founder, self.address)
    }
}

impl RegisteredWith {
    pub(super) const FILE: &'static str = "registered-with";

    pub(super) fn encode(&self) -> Vec<u8> {
        format!(
            "{HEADER}\nfounder {}\nname {}\naddress {}\n",
            self.founder, self.name, self.address
        )
        .into_bytes()
    }

    /// Reads the file `registered-with`. Returns `None` if it is missing or malformed, because no start depends on it.
    pub fn load(data: &Path) -> Result<Option<Self>, IdentityError> {
        let path = directory(data).join(Self::FILE);
        let bytes = files::read_file(&path).map_err(|error| IdentityError::io(&path, &error))?;
        Ok(bytes.as_deref().and_then(Self::parse))
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(bytes).ok()?.lines();
        (lines.next()? == HEADER).then_some(())?;
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ');
        Some(Self {
            founder: NodeId(u64::from_str_radix(field("founder")?, 16).ok()?),
            name: field("name")?.to_owned(),
            address: field("address")?.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::RegisteredWith;
    use holdfast_core::types::ids::NodeId;

    #[test]
    fn the_file_is_read_back_and_damage_is_ignored() {
        let with = RegisteredWith {
            address: "a.example:9002".into(),
            founder: NodeId(0xabc),
            name: "a".into(),
        };
        assert_eq!(RegisteredWith::parse(&with.encode()), Some(with));
        for damaged in [
            "",
            "holdfast registered 1\n",
            "holdfast registered 1\nfounder x\nname a\naddress b\n",
        ] {
            assert_eq!(RegisteredWith::parse(damaged.as_bytes()), None);
        }
    }
}
