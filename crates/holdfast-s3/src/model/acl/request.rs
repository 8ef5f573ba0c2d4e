//! Reads the ACL of a request: a canned one, grants in headers, or a document.

use http::HeaderMap;

use super::AclPermission::{FullControl, Read, ReadAcp, Write};
use super::{
    ALL_USERS, AUTHENTICATED_USERS, Acl, AclPermission, GROUP_URI, Grantee, LOG_DELIVERY, NamedGrants, group_name,
};
use crate::encoding::xml::{Element, malformed};
use crate::encoding::{headers, xml};
use crate::error::ErrorCode::{
    AccessDenied, InvalidRequest, MalformedACLError, MalformedXML, UnresolvableGrantByEmailAddress,
};
use crate::error::{S3Error, S3Result};
use crate::limits::GRANTS_MAX;
use crate::model::names;

const CANNED_HEADER: &str = "x-amz-acl";
/// The request header that grants each permission, in the order of [`AclPermission::ALL`].
const GRANT_HEADERS: [&str; 5] = [
    "x-amz-grant-read",
    "x-amz-grant-write",
    "x-amz-grant-read-acp",
    "x-amz-grant-write-acp",
    "x-amz-grant-full-control",
];

/// Whether this header of a request sets an ACL. `name` must be in lower case.
pub fn is_acl_header(name: &str) -> bool {
    name == CANNED_HEADER || GRANT_HEADERS.contains(&name)
}

/// The ACL that a request asks for, before its owner is known. The default is the canned ACL `private`.
#[derive(Clone, Default, Debug)]
pub struct RequestedAcl {
    grants: Vec<(AclPermission, Grantee)>,
    /// Whether `grants` is complete. It is false for a canned ACL, which also gives the owner full control.
    is_explicit: bool,
    stated_owner: Option<String>,
}

impl RequestedAcl {
    /// Reads a canned ACL or explicit grants from a request's headers. Returns `None` if they have neither.
    pub fn from_headers(request: &HeaderMap) -> S3Result<Option<Self>> {
        if !request.keys().any(|name| is_acl_header(name.as_str())) {
            return Ok(None);
        }
        let value = |name: &str| headers::value(request, name).filter(|value| !value.is_empty());
        let mut grants = Vec::new();
        for (name, permission) in GRANT_HEADERS.into_iter().zip(AclPermission::ALL) {
            for item in value(name).iter().flat_map(|list| list.split(',')) {
                let (kind, named) = item.split_once('=').unwrap_or(("", item));
                grants.push((permission, grantee(kind.trim(), named.trim().trim_matches('"'))?));
            }
        }
        match (value(CANNED_HEADER), grants.is_empty()) {
            (None, true) => Ok(None),
            (None, false) => Self::explicit(grants, None).map(Some),
            (Some(name), true) => Self::canned(&name).map(Some),
            (Some(_), false) => {
                Err(InvalidRequest.because("Specifying both Canned ACLs and Header Grants is not allowed."))
            }
        }
    }

    /// Builds an ACL from grants in REST's form. The owner keeps full control, as with a canned ACL.
    pub fn from_named_grants(named: &NamedGrants) -> S3Result<Self> {
        let mut grants = vec![(FullControl, Grantee::BucketOwner)];
        for (permission, names) in named {
            let permission = AclPermission::from_name(&permission.to_ascii_uppercase()).ok_or_else(|| {
                MalformedACLError.because("A permission must be read, write, read_acp, write_acp or full_control.")
            })?;
            for name in names {
                let mut groups = [ALL_USERS, AUTHENTICATED_USERS, LOG_DELIVERY].into_iter();
                let group = groups.find(|path| group_name(path) == *name).map(Grantee::Group);
                let grantee = group.or_else(|| grantee("id", name).ok()).ok_or_else(|| {
                    MalformedACLError.because(format!(
                        "{name:.64} is neither a user, group:AllUsers nor group:AuthenticatedUsers."
                    ))
                })?;
                grants.push((permission, grantee));
            }
        }
        Self::explicit(grants, None)
    }

    fn canned(name: &str) -> S3Result<Self> {
        let (permissions, grantee): (&[AclPermission], _) = match name.to_ascii_lowercase().as_str() {
            "private" => return Ok(Self::default()),
            "public-read" => (&[Read], Grantee::Group(ALL_USERS)),
            "public-read-write" => (&[Read, Write], Grantee::Group(ALL_USERS)),
            "authenticated-read" => (&[Read], Grantee::Group(AUTHENTICATED_USERS)),
            "bucket-owner-read" => (&[Read], Grantee::BucketOwner),
            "bucket-owner-full-control" => (&[FullControl], Grantee::BucketOwner),
            "log-delivery-write" => (&[Write, ReadAcp], Grantee::Group(LOG_DELIVERY)),
            "aws-exec-read" => return Err(S3Error::not_implemented("The ACL aws-exec-read")),
            _ => {
                return Err(S3Error::invalid_argument(
                    CANNED_HEADER,
                    name,
                    "must be a canned ACL, such as private",
                ));
            }
        };
        let grants = permissions.iter().map(|permission| (*permission, grantee.clone()));
        Ok(Self {
            grants: grants.collect(),
            ..Self::default()
        })
    }

    fn explicit(grants: Vec<(AclPermission, Grantee)>, stated_owner: Option<String>) -> S3Result<Self> {
        if grants.len() > GRANTS_MAX {
            return Err(
                MalformedACLError.because(format!("An ACL has at most {GRANTS_MAX} grants. Use a bucket policy."))
            );
        }
        Ok(Self {
            grants,
            is_explicit: true,
            stated_owner,
        })
    }

    pub(crate) fn from_document(document: &[u8]) -> S3Result<Self> {
        let parse = || {
            let mut root = xml::parse(document, "AccessControlPolicy")?;
            let mut owner = child(&mut root, "Owner")?;
            let mut list = child(&mut root, "AccessControlList")?;
            let stated_owner = owner.take_text("ID")?.map(|id| id.trim().to_owned());
            owner.take_text("DisplayName")?;
            let grants = list.take_all("Grant").into_iter().map(grant).collect::<S3Result<_>>()?;
            [root, owner, list].into_iter().try_for_each(Element::finish)?;
            Self::explicit(grants, stated_owner.filter(|id| !id.is_empty()))
        };
        parse().map_err(|error| match error.code {
            MalformedXML => MalformedACLError.because(error.message),
            _ => error,
        })
    }

    /// The requested grants, without those to the owner that the ACL document itself names.
    pub(crate) fn stated_grants(&self) -> Vec<(AclPermission, Grantee)> {
        let is_owner = |grantee: &Grantee| matches!(grantee, Grantee::Id(id) if Some(id) == self.stated_owner.as_ref());
        let grants = self.grants.iter().filter(|(_, grantee)| !is_owner(grantee));
        grants.cloned().collect()
    }

    /// Whether the request is for a canned ACL that grants nothing to anybody but the owners of the object and the
    /// bucket.
    pub fn is_only_for_owners(&self) -> bool {
        !self.is_explicit && self.grants.iter().all(|(_, grantee)| *grantee == Grantee::BucketOwner)
    }

    /// Whether the requested ACL is `bucket-owner-full-control`, by that name or as a grant.
    pub fn gives_all_to(&self, bucket_owner: &str) -> bool {
        matches!(&self.grants[..], [(FullControl, grantee)] if *grantee == Grantee::BucketOwner || grantee.text() == bucket_owner)
    }

    /// Resolves the requested ACL for an object or bucket of `owner`. `bucket_owner` is the id of the bucket's owner.
    pub fn resolve(&self, owner: Grantee, bucket_owner: &str) -> S3Result<Acl> {
        let relative = |grantee: Grantee| {
            if grantee.text() == bucket_owner {
                Grantee::BucketOwner
            } else {
                grantee
            }
        };
        let owner = relative(owner);
        if self
            .stated_owner
            .clone()
            .is_some_and(|id| relative(Grantee::Id(id)) != owner)
        {
            return Err(AccessDenied.because("Access Denied: an ACL cannot change the owner. Name the present one."));
        }
        let mut grants: Vec<_> = self
            .grants
            .iter()
            .map(|(permission, grantee)| (*permission, relative(grantee.clone())))
            .collect();
        if !self.is_explicit {
            grants.retain(|(_, grantee)| *grantee != owner);
            grants.insert(0, (FullControl, owner.clone()));
        }
        Ok(Acl { owner, grants })
    }
}

/// Removes and returns a child element that may occur once. A missing one counts as empty, which grants nothing.
fn child(parent: &mut Element, name: &str) -> S3Result<Element> {
    Ok(parent
        .take_with(name, |found| Ok(std::mem::take(found)))?
        .unwrap_or_default())
}

fn grant(mut grant: Element) -> S3Result<(AclPermission, Grantee)> {
    let permission = AclPermission::from_name(grant.take_required("Permission")?.trim());
    let permission =
        permission.ok_or_else(|| malformed("Permission must be READ, WRITE, READ_ACP, WRITE_ACP or FULL_CONTROL"))?;
    let mut named = child(&mut grant, "Grantee")?;
    grant.finish()?;
    named.take_text("DisplayName")?;
    named.children.retain(|child| !child.is_empty());
    let [only] = &named.children[..] else {
        return Err(malformed("Grantee must have either ID or URI"));
    };
    Ok((permission, grantee(&only.name, only.text.trim())?))
}

fn grantee(kind: &str, value: &str) -> S3Result<Grantee> {
    let known = match kind.to_ascii_lowercase().as_str() {
        "id" => names::is_canonical_id(value).then(|| Grantee::Id(value.to_owned())),
        "uri" => value.strip_prefix(GROUP_URI).and_then(Grantee::group),
        "emailaddress" => {
            return Err(
                UnresolvableGrantByEmailAddress.because("Users have no e-mail address. Give the name as the id.")
            );
        }
        _ => None,
    };
    known.ok_or_else(|| {
        S3Error::invalid_argument(
            "Grantee",
            &format!("{value:.128}"),
            "must be id=USER, or uri= with the URI of a group",
        )
    })
}
