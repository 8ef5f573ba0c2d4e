//! The public access block of a bucket: four switches that guard against public policies and ACLs.

/// The XML element names of the four switches of a public access block, in the order of their bits, lowest first.
pub const SWITCHES: [&str; 4] = [
    "BlockPublicAcls",
    "IgnorePublicAcls",
    "BlockPublicPolicy",
    "RestrictPublicBuckets",
];

/// A bucket's public access block in its stored form, with one bit for each switch.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct PublicAccessBlock(pub u8);

impl PublicAccessBlock {
    /// Builds a public access block with the named switches on. Returns `None` if a name is not among the [`SWITCHES`].
    pub fn from_names(names: &[String]) -> Option<Self> {
        let add = |bits: u8, name: &String| Some(bits | 1 << SWITCHES.iter().position(|switch| switch == name)?);
        names.iter().try_fold(0, add).map(Self)
    }

    /// The names of the public access block's switches that are on.
    pub fn names(self) -> Vec<String> {
        let on = (0..SWITCHES.len()).filter(|switch| self.is_on(*switch));
        on.map(|switch| SWITCHES[switch].to_owned()).collect()
    }

    pub(crate) const fn is_on(self, switch: usize) -> bool {
        self.0 >> switch & 1 == 1
    }

    /// Whether a public ACL may not be set.
    pub const fn blocks_public_acls(self) -> bool {
        self.is_on(0)
    }

    /// Whether grants to everybody, and to every key, have no effect.
    pub const fn ignores_public_acls(self) -> bool {
        self.is_on(1)
    }

    /// Whether a public policy may not be set.
    pub const fn blocks_public_policy(self) -> bool {
        self.is_on(2)
    }

    /// Whether a public policy that is set allows nothing. What it denies stays denied.
    pub const fn restricts_public_buckets(self) -> bool {
        self.is_on(3)
    }
}
