//! The values of the condition keys that describe a write: its ACL, encryption, tags, lock and preconditions.
//!
//! A part or a completion has none of these in its own headers. It is judged by what its upload has stored, so that a
//! policy also binds uploads that began before the policy was set.

use std::borrow::Cow;

use crate::encoding::time::iso_date;
use crate::encoding::{headers, url};
use crate::model::acl::AclPermission::{FullControl, Read, Write};
use crate::model::acl::{Acl, AclPermission, GROUP_URI, Grantee, RequestedAcl};
use crate::model::encryption::{
    CUSTOMER_ALGORITHM_HEADER, Encryption, KMS_KEY_DEFAULT, KMS_KEY_HEADER, SSE_HEADER, key_name,
};
use crate::model::lock::{ObjectLock, hold_name};
use crate::model::tags::Tags;
use crate::model::write_conditions::{EtagList, WriteConditions};
use crate::model::{acl, object_headers, tags};
use crate::policy::PolicyRequest;
use crate::policy::context::{Reading, Values};
use crate::policy::keys::WriteFact;

const CANNED_HEADER: &str = "x-amz-acl";
const DAY_S: u64 = 86_400;

type Grant = (AclPermission, Grantee);

impl WriteFact {
    /// Whether the condition key's value can depend on the bucket's default encryption or on a stored upload.
    pub(super) const fn describes_object(self) -> bool {
        !matches!(
            self,
            Self::IfMatch | Self::IfNoneMatch | Self::CreatesObject | Self::CopySource
        )
    }

    /// Whether this condition key can get `value` from the default encryption, without a header in the write.
    pub(super) fn may_be_implied(self, value: &str) -> bool {
        self == Self::Encryption || (self == Self::KmsKey && value == KMS_KEY_DEFAULT)
    }

    pub(super) fn values<'a>(self, request: &PolicyRequest<'a>, tag: &str) -> Values<'a> {
        let is_of_lock = matches!(
            self,
            Self::LockMode | Self::LockUntil | Self::LockDays | Self::LegalHold
        );
        // Policies judge a part or completion by the multipart upload's stored headers, except for object lock: this
        // crate cannot decode a stored lock, so the caller passes it as the request's own.
        if request.continues_upload && self.describes_object() && !(is_of_lock && request.lock.is_some()) {
            return request
                .upload
                .map_or(Values::Unknown, |stored| self.of_upload(stored, tag));
        }
        let header = |name| header(request, name);
        // A request that chooses no encryption gets the bucket's default encryption.
        let by_default = || {
            let has_chosen = header(SSE_HEADER).or_else(|| header(CUSTOMER_ALGORITHM_HEADER));
            request.default_encryption.filter(|_| has_chosen.is_none())
        };
        match self {
            Self::IfMatch => match conditions(request).if_match {
                None => Values::MISSING,
                Some(EtagList::Any) => Values::of("*"),
                Some(EtagList::OneOf(etags)) => each_or_missing(etags),
            },
            // `s3:if-none-match` is present only for `*`, because with a list of ETags the write would still replace
            // almost any object.
            Self::IfNoneMatch => {
                Values::of_option((conditions(request).if_none_match == Some(EtagList::Any)).then_some("*"))
            }
            Self::CreatesObject if request.action.starts_with("PutObject") => Values::of_bool(request.creates_object),
            Self::CreatesObject => Values::MISSING,
            Self::CopySource => Values::of_option(header("x-amz-copy-source").and_then(|sent| copy_source(&sent))),
            Self::CannedAcl => match header(CANNED_HEADER) {
                Some(name) => Values::of(name.to_ascii_lowercase()),
                None => unstated(canned_names(&requested_grants(request))),
            },
            Self::Grant(permission) => {
                let grantees = grantees(&requested_grants(request), permission);
                match header(CANNED_HEADER) {
                    Some(_) => unstated(grantees),
                    None => each_or_missing(grantees),
                }
            }
            Self::Encryption => match by_default() {
                Some(Encryption::ClusterKey) => Values::Implied("AES256".into()),
                Some(Encryption::NamedKey { .. }) => Values::Implied("aws:kms".into()),
                _ => Values::One(header(SSE_HEADER)),
            },
            Self::KmsKey => match (by_default(), header(KMS_KEY_HEADER)) {
                (_, Some(id)) => Values::of(key_name(&id).to_owned()),
                (Some(Encryption::NamedKey { id, .. }), _) => Values::of(key_name(id)),
                _ if header(SSE_HEADER).as_deref() == Some("aws:kms") => Values::Implied(KMS_KEY_DEFAULT.into()),
                _ => Values::MISSING,
            },
            Self::StorageClass => {
                Values::of_option(header("x-amz-storage-class").map(|class| class.to_ascii_uppercase()))
            }
            Self::Stored(name) | Self::Header(name) => Values::One(header(name)),
            Self::LockMode => Values::of_option(lock(request).retention.map(|it| it.mode.name())),
            Self::LockUntil => Values::of_option(lock(request).retention.map(|it| iso_date(it.until_ms))),
            // Days are rounded up, so that "30 days from now" still counts as 30 when the request arrives.
            Self::LockDays => Values::of_option(lock(request).retention.map(|it| {
                let remaining_s = (it.until_ms / 1_000).saturating_sub(request.now_s);
                remaining_s.div_ceil(DAY_S).to_string()
            })),
            Self::LegalHold => Values::of_option(lock(request).legal_hold.map(hold_name)),
            Self::RequestTag | Self::RequestTagKeys => match request.request_tags {
                Some(tags) => self.of_tags(tags, tag),
                None => {
                    let sent = request.headers.and_then(|sent| Tags::from_headers(sent).ok());
                    self.of_tags(&sent.unwrap_or_default(), tag)
                }
            },
        }
    }

    fn of_upload<'a>(self, stored: &'a [(String, String)], tag: &str) -> Values<'a> {
        let header = |name| object_headers::get(stored, name);
        let acl = || Acl::stored(header(acl::STORED_HEADER));
        match self {
            Self::CannedAcl => Values::AnyOf(canned_spellings(&acl())),
            Self::Grant(permission) => {
                let acl = acl();
                let grantees = grantees(&shared_grants(&acl), permission);
                // A condition on a grant header cannot be decided if only the owners have the permission, because a
                // stored ACL does not show whether its request named them.
                if grantees.is_empty() && acl.grants.iter().any(|(its, _)| *its == permission) {
                    Values::Unknown
                } else {
                    each_or_missing(grantees)
                }
            }
            Self::Encryption => Values::of_option(header(SSE_HEADER)),
            Self::KmsKey => Values::of_option(header(KMS_KEY_HEADER).map(key_name)),
            Self::StorageClass => Values::AnyOf(vec![None, Some("STANDARD".into())]),
            Self::Stored(name) => Values::of_option(header(name)),
            Self::RequestTag | Self::RequestTagKeys => self.of_tags(&Tags::stored(header(tags::STORED_HEADER)), tag),
            _ => Values::Unknown,
        }
    }

    fn of_tags<'a>(self, tags: &Tags, tag: &str) -> Values<'a> {
        if self == Self::RequestTag {
            Values::of_tag(tags, tag)
        } else {
            Values::Set(tags.0.keys().map(|key| key.clone().into()).collect())
        }
    }

    /// Normalises a value in a policy to the spelling that [`Self::values`] gives those of a request.
    pub(super) fn normalized(self, value: &str) -> Vec<String> {
        let one = match self {
            Self::CopySource => value.trim_start_matches('/'),
            Self::IfMatch | Self::IfNoneMatch => value.trim_matches('"'),
            Self::KmsKey => key_pattern(value),
            Self::Grant(_) if !value.contains("${") => {
                let grantee = |item: &str| match item.split_once('=') {
                    Some((kind, name)) if !kind.contains('*') => {
                        format!("{}={}", kind.trim().to_ascii_lowercase(), name.trim())
                    }
                    _ => item.trim().to_owned(),
                };
                return value.replace('"', "").split(',').map(grantee).collect();
            }
            Self::Grant(_) => return vec![value.replace('"', "")],
            _ => value,
        };
        vec![one.to_owned()]
    }
}

fn header<'a>(request: &PolicyRequest<'a>, name: &str) -> Reading<'a> {
    headers::value(request.headers?, name).filter(|value| !value.is_empty())
}

/// The conditions of a write. Empty for a read, whose `If-Match` and `If-None-Match` are not write conditions.
fn conditions(request: &PolicyRequest<'_>) -> WriteConditions {
    let is_write =
        request.action.starts_with("PutObject") || matches!(request.action, "DeleteObject" | "DeleteObjectVersion");
    let sent = || WriteConditions::from_headers(request.headers.filter(|_| is_write)?).ok();
    request.write_conditions.cloned().or_else(sent).unwrap_or_default()
}

/// The lock that the request itself sets. A bucket's default retention does not count.
fn lock(request: &PolicyRequest<'_>) -> ObjectLock {
    let sent = || ObjectLock::from_headers(request.headers?).ok();
    request.lock.or_else(sent).unwrap_or_default()
}

/// The `BUCKET/KEY` in `x-amz-copy-source`, decoded in the same way as the copy itself decodes it.
fn copy_source(sent: &str) -> Option<String> {
    let path = sent.split("?versionId=").next()?.replace('+', " ");
    Some(url::decode(&path).ok()?.trim_start_matches('/').to_owned())
}

/// The part of a pattern for KMS key ids that matches the key's name. Region and account are ignored.
fn key_pattern(value: &str) -> &str {
    let resource = match value.splitn(6, ':').nth(5) {
        Some(resource) if value.starts_with("arn:") => resource,
        None if value.starts_with("arn:") && value.ends_with('*') => "*",
        _ => value,
    };
    match resource.split_once('/') {
        Some(("key" | "alias", name)) => name,
        Some((kind, name)) if kind.starts_with('*') && name != "s3" => name,
        _ => resource,
    }
}

fn each_or_missing<'a>(values: Vec<String>) -> Values<'a> {
    if values.is_empty() {
        Values::MISSING
    } else {
        Values::Each(values.into_iter().map(|value| Some(value.into())).collect())
    }
}

/// The values of a condition key that a request implies without stating it: it counts both as missing and as each of
/// `values`.
fn unstated<'a>(values: Vec<impl Into<Cow<'a, str>>>) -> Values<'a> {
    let meant = values.into_iter().map(|value| Some(value.into()));
    Values::Each(meant.chain([None]).collect())
}

/// The grants of a request, whether it has them in a document, in headers or as a canned ACL.
fn requested_grants(request: &PolicyRequest<'_>) -> Vec<Grant> {
    let of_headers = || Some(RequestedAcl::from_headers(request.headers?).ok()??.stated_grants());
    let grants = request.acl.map(RequestedAcl::stated_grants).or_else(of_headers);
    grants.unwrap_or_default()
}

fn shared_grants(acl: &Acl) -> Vec<Grant> {
    let is_shared = |(_, grantee): &&Grant| *grantee != acl.owner && *grantee != Grantee::BucketOwner;
    acl.grants.iter().filter(is_shared).cloned().collect()
}

/// The grantees that get `permission`, spelled as in an `x-amz-grant-*` header.
fn grantees(grants: &[Grant], permission: AclPermission) -> Vec<String> {
    let name = |(_, grantee): &Grant| match grantee {
        Grantee::Id(id) => Some(format!("id={id}")),
        Grantee::Group(path) => Some(format!("uri={GROUP_URI}{path}")),
        Grantee::BucketOwner => None,
    };
    let granted = grants.iter().filter(|(its, _)| *its == permission);
    granted.filter_map(name).collect()
}

/// The names of the canned ACLs whose grant to a group is among `grants`.
fn canned_names(grants: &[Grant]) -> Vec<&'static str> {
    let rules = [
        ("public-read", "/AllUsers", Read),
        ("public-read-write", "/AllUsers", Write),
        ("authenticated-read", "/AuthenticatedUsers", Read),
        ("log-delivery-write", "/LogDelivery", Write),
    ];
    let is_granted = |(_, group, permission): &(&str, &str, AclPermission)| {
        grants.iter().any(|(its, grantee)| {
            [*permission, FullControl].contains(its) && matches!(grantee, Grantee::Group(path) if path.ends_with(group))
        })
    };
    rules.into_iter().filter(is_granted).map(|(name, ..)| name).collect()
}

/// The values of `x-amz-acl` from which an upload's stored ACL can have resulted.
fn canned_spellings<'a>(acl: &Acl) -> Vec<Reading<'a>> {
    let shared = shared_grants(acl);
    if !shared.is_empty() {
        let mut names = canned_names(&shared);
        // Uses only the last matching name, because `public-read-write` includes `public-read`, and must not be
        // mistaken for it.
        return vec![names.pop().map(Cow::from)];
    }
    let gives = |permission| acl.grants.contains(&(permission, Grantee::BucketOwner));
    let names: &[&'static str] = if acl.owner == Grantee::BucketOwner {
        &["private", "bucket-owner-read", "bucket-owner-full-control"]
    } else if gives(FullControl) {
        &["bucket-owner-full-control"]
    } else if gives(Read) {
        &["bucket-owner-read"]
    } else {
        &["private"]
    };
    names.iter().map(|name| Some(Cow::from(*name))).chain([None]).collect()
}
