//! Access control lists and object ownership ("Access control list (ACL) overview" in the S3 user guide). A user stands
//! for an AWS account, and its name is its canonical id.
//!
//! **Invariant**: an ACL never refers to the bucket's owner by name, so a bucket can get a new owner.

mod request;

use std::collections::BTreeMap;
use std::fmt;

use crate::error::{S3Error, S3Result};
pub use request::{RequestedAcl, is_acl_header};

/// The stored header with the ACL that an object was written with. Without it, the object is private.
pub const STORED_HEADER: &str = "holdfast-acl";

/// The suffix of a bucket's stored ACL that limits the grant `WRITE` to a client's own objects. In an ACL without it,
/// which release 0.2.0 has stored, `WRITE` also lets a client replace and delete the objects of others.
const OWN_OBJECTS_MARK: &str = " OWN";

pub(crate) const GROUP_URI: &str = "http://acs.amazonaws.com/groups";
const ALL_USERS: &str = "/global/AllUsers";
const AUTHENTICATED_USERS: &str = "/global/AuthenticatedUsers";
/// The URI path of S3's log delivery group. No client is in this group.
const LOG_DELIVERY: &str = "/s3/LogDelivery";

/// Whether a bucket has ACLs, and who owns what another user writes into it. The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ObjectOwnership {
    BucketOwnerEnforced = 0,
    BucketOwnerPreferred = 1,
    ObjectWriter = 2,
    /// The bucket's ownership controls were deleted. That has the effect of `ObjectWriter`.
    Removed = 3,
}

impl ObjectOwnership {
    pub const NAMED: [Self; 3] = [
        Self::BucketOwnerEnforced,
        Self::BucketOwnerPreferred,
        Self::ObjectWriter,
    ];

    pub const fn stored(number: Option<u8>) -> Self {
        match number {
            Some(1) => Self::BucketOwnerPreferred,
            Some(2) => Self::ObjectWriter,
            Some(3) => Self::Removed,
            _ => Self::BucketOwnerEnforced,
        }
    }

    pub fn from_name(name: &str) -> S3Result<Self> {
        const RULE: &str = "must be BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter";
        let known = Self::NAMED.into_iter().find(|known| known.name() == name);
        known.ok_or_else(|| S3Error::invalid_argument("ObjectOwnership", name, RULE))
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::BucketOwnerEnforced => "BucketOwnerEnforced",
            Self::BucketOwnerPreferred => "BucketOwnerPreferred",
            Self::ObjectWriter | Self::Removed => "ObjectWriter",
        }
    }

    pub const fn has_acls(self) -> bool {
        !matches!(self, Self::BucketOwnerEnforced)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AclPermission {
    Read,
    Write,
    ReadAcp,
    WriteAcp,
    FullControl,
}

impl AclPermission {
    const ALL: [Self; 5] = [
        Self::Read,
        Self::Write,
        Self::ReadAcp,
        Self::WriteAcp,
        Self::FullControl,
    ];

    /// The permission that a bucket's ACL must grant for a policy action, or `None` if no such permission allows it.
    pub fn on_bucket(action: &str) -> Option<Self> {
        match action {
            "ListBucket" | "ListBucketVersions" | "ListBucketMultipartUploads" => Some(Self::Read),
            "PutObject" | "DeleteObject" | "AbortMultipartUpload" | "ListMultipartUploadParts" => Some(Self::Write),
            "GetBucketAcl" => Some(Self::ReadAcp),
            "PutBucketAcl" => Some(Self::WriteAcp),
            _ => None,
        }
    }

    /// The permission that an object's ACL must grant for a policy action, or `None` if no such permission allows it.
    pub fn on_object(action: &str) -> Option<Self> {
        match action {
            "GetObject" | "GetObjectVersion" => Some(Self::Read),
            "GetObjectAcl" | "GetObjectVersionAcl" => Some(Self::ReadAcp),
            "PutObjectAcl" | "PutObjectVersionAcl" => Some(Self::WriteAcp),
            _ => None,
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        ["READ", "WRITE", "READ_ACP", "WRITE_ACP", "FULL_CONTROL"][self as usize]
    }

    fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name() == name)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Grantee {
    BucketOwner,
    Id(String),
    /// A group, named by the path that follows `GROUP_URI` in its URI, such as `/global/AllUsers`.
    Group(&'static str),
}

impl Grantee {
    fn group(path: &str) -> Option<Self> {
        [ALL_USERS, AUTHENTICATED_USERS, LOG_DELIVERY]
            .into_iter()
            .find(|known| *known == path)
            .map(Self::Group)
    }

    fn stored(text: &str) -> Self {
        if text == "~" {
            Self::BucketOwner
        } else {
            Self::group(text).unwrap_or_else(|| Self::Id(text.to_owned()))
        }
    }

    fn is_public(&self) -> bool {
        matches!(self, Self::Group(ALL_USERS | AUTHENTICATED_USERS))
    }

    fn text(&self) -> &str {
        match self {
            Self::BucketOwner => "~",
            Self::Id(id) => id,
            Self::Group(path) => path,
        }
    }
}

fn group_name(path: &str) -> String {
    format!("group:{}", path.rsplit('/').next().unwrap_or(path))
}

/// A client as ACLs see it. ACLs are consulted only for clients that may not act as the bucket's owner.
#[derive(Clone, Copy, Debug)]
pub struct AclClient<'a> {
    pub user: Option<&'a str>,
    pub is_signed: bool,
    /// Whether grants to groups are ignored, because the bucket has `IgnorePublicAcls`.
    pub ignores_groups: bool,
}

/// The form of grants in REST and in declared files: for each permission in lower case, the users that have it, and
/// groups as in `group:AllUsers`. The owner has full control, and is not listed.
pub type NamedGrants = BTreeMap<String, Vec<String>>;

/// An ACL: the owner of a bucket or object, and its grants. `Display` writes the stored form.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acl {
    pub owner: Grantee,
    pub(crate) grants: Vec<(AclPermission, Grantee)>,
}

impl Acl {
    /// Whether this ACL gives somebody other than its owner a grant that `other` lacks.
    pub fn grants_more_than(&self, other: &Self) -> bool {
        self.grants
            .iter()
            .any(|grant| grant.1 != self.owner && !other.grants.contains(grant))
    }

    /// Parses a stored ACL, where `None` is the private ACL. An unknown grant from a newer release grants nothing.
    pub fn stored(text: Option<&str>) -> Self {
        let mut words = text.unwrap_or("~ FULL_CONTROL=~").split(' ');
        let grant = |word: &str| {
            let (permission, grantee) = word.split_once('=')?;
            Some((AclPermission::from_name(permission)?, Grantee::stored(grantee)))
        };
        Self {
            owner: Grantee::stored(words.next().unwrap_or_default()),
            grants: words.filter_map(grant).collect(),
        }
    }

    /// The owner named in a stored ACL, or `None` if that is the bucket's owner.
    pub fn stored_owner(text: &str) -> Option<&str> {
        text.split(' ').next().filter(|owner| *owner != "~")
    }

    /// The stored form of a bucket's ACL, or `None` if the ACL is private.
    pub fn stored_for_bucket(&self) -> Option<String> {
        (!self.is_private()).then(|| format!("{self}{OWN_OBJECTS_MARK}"))
    }

    /// Whether the stored ACL of a bucket lets a grantee replace and delete the objects of others.
    pub fn lets_writers_replace_all(text: &str) -> bool {
        let is_for_writer = |(permission, grantee): &(AclPermission, Grantee)| {
            matches!(permission, AclPermission::Write | AclPermission::FullControl)
                && !matches!(grantee, Grantee::BucketOwner | Grantee::Group(LOG_DELIVERY))
        };
        !text.ends_with(OWN_OBJECTS_MARK) && Self::stored(Some(text)).grants.iter().any(is_for_writer)
    }

    /// Removes the grants that `IgnorePublicAcls` makes void.
    pub fn remove_public_grants(&mut self) {
        self.grants.retain(|(_, grantee)| !grantee.is_public());
    }

    /// Whether the ACL says only that the bucket's owner has full control.
    pub fn is_private(&self) -> bool {
        *self == Self::stored(None)
    }

    /// Whether the ACL grants something to anybody but its owner and the bucket's owner.
    pub fn is_shared(&self) -> bool {
        self.grants
            .iter()
            .any(|(_, grantee)| *grantee != self.owner && *grantee != Grantee::BucketOwner)
    }

    pub fn is_public(&self) -> bool {
        self.grants.iter().any(|(_, grantee)| grantee.is_public())
    }

    /// The ACL's grants in the form that REST uses. Each list of grantees is sorted.
    pub fn named_grants(&self) -> NamedGrants {
        let mut named = NamedGrants::new();
        for (permission, grantee) in &self.grants {
            let name = match grantee {
                Grantee::BucketOwner => continue,
                Grantee::Id(id) => id.clone(),
                Grantee::Group(path) => group_name(path),
            };
            let names = named.entry(permission.name().to_ascii_lowercase()).or_default();
            if let Err(at) = names.binary_search(&name) {
                names.insert(at, name);
            }
        }
        named
    }

    /// The ids of the users that the ACL names as grantees, without its owner and the bucket's owner.
    pub fn named_ids(&self) -> Vec<&str> {
        let grantees = self.grants.iter().map(|(_, grantee)| grantee);
        grantees
            .filter(|grantee| matches!(grantee, Grantee::Id(_)) && **grantee != self.owner)
            .map(Grantee::text)
            .collect()
    }

    /// Whether the ACL grants `client` the permission `wanted`. An owner may always read and change the ACL itself.
    pub fn allows(&self, client: AclClient<'_>, wanted: AclPermission) -> bool {
        let is_client = |grantee: &Grantee| match grantee {
            Grantee::Id(id) => client.user == Some(id),
            Grantee::Group(ALL_USERS) => !client.ignores_groups,
            Grantee::Group(AUTHENTICATED_USERS) => !client.ignores_groups && client.is_signed,
            Grantee::Group(_) | Grantee::BucketOwner => false,
        };
        let covers = |permission: AclPermission| permission == wanted || permission == AclPermission::FullControl;
        (matches!(wanted, AclPermission::ReadAcp | AclPermission::WriteAcp) && is_client(&self.owner))
            || self
                .grants
                .iter()
                .any(|(permission, grantee)| covers(*permission) && is_client(grantee))
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.owner.text())?;
        self.grants
            .iter()
            .try_for_each(|(permission, grantee)| write!(f, " {}={}", permission.name(), grantee.text()))
    }
}
