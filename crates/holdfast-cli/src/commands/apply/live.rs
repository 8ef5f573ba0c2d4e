//! Reads what a cluster has, in the form in which a file declares it.
//!
//! **Invariant**: no secret leaves the cluster. A declared secret is compared with a salted fingerprint.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::rest::{KeySelection, RestClient};
use holdfast_client::types::buckets::{BucketJson, DeclaredQuorums};
use holdfast_client::types::identity::{DISABLED, SHARED, TENANT, UserDetails};
use holdfast_client::types::versions::{VersioningJson, VersioningState};
use holdfast_client::{Error, ErrorKind};
use holdfast_s3::configuration::compatibility::COMPATIBILITY;
use holdfast_s3::configuration::cors::CORS;
use holdfast_s3::configuration::encryption::ENCRYPTION;
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::logging::LOGGING;
use holdfast_s3::configuration::notification::NOTIFICATION;
use holdfast_s3::configuration::quota::QUOTA;
use holdfast_s3::configuration::replication::REPLICATION;
use holdfast_s3::configuration::tags::BUCKET_TAGS;
use holdfast_s3::configuration::website::WEBSITE;
use holdfast_s3::configuration::{BucketProperty, ConfigurationKind, KINDS};
use holdfast_s3::policy::built_in::FULL_ACCESS;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::print::note;
use holdfast_terminal::wording::amount;
use serde_json::{Value, json};

use super::description::{BucketDescription, field_names};
use super::difference::name_and_user;
use super::grammar::{defaults, fields_of};
use super::progress::CountProgress;
use super::short_forms::split_lifecycle;
use super::state::{Entries, Entry, LiveState, OTHER_SECRET, Section, Sections, or_null};
use super::values::{configuration, time};
use crate::commands::access::release::too_old;

/// Hides the round trips, and stays far below a node's limit on the requests of one tenant.
const BUCKETS_AT_ONCE: usize = 8;

pub struct LiveReader<'a> {
    pub rest: &'a RestClient,
    /// Only what this file needs is read. Without a file, everything is.
    pub declared: Option<&'a Sections>,
    pub prunes: bool,
    pub json: bool,
}

impl LiveReader<'_> {
    pub async fn read(&self) -> Result<LiveState, Failure> {
        // Wrong credentials must fail here, so that they are not taken for those of a user below.
        let listed = self.rest.buckets().await?;
        let following = serde_json::from_value(listed.json()["following_default"].clone()).unwrap_or_default();
        let buckets = listed.into_typed().buckets;
        let is_operator = match self.rest.roles().await {
            Err(error) if error.kind == ErrorKind::Denied => false,
            answer => answer.map(|_| true)?,
        };
        let mut live = LiveState {
            is_operator,
            ..LiveState::default()
        };
        for section in Section::ALL.into_iter().filter(|section| *section != Section::Buckets) {
            if !is_operator && self.declared.is_some() && self.wants(section) {
                let what = format!(
                    "the file has the table {}, which only an operator may apply",
                    section.name()
                );
                return Err(
                    Failure::new(what, "keep only buckets in it, or set HOLDFAST_ADMIN_TOKEN").exit(Exit::Denied),
                );
            }
            // Other sections are read to check the names that refer to them.
            if !is_operator || (section == Section::Users && !self.needs_users()) {
                continue;
            }
            match self.section(section, &mut live).await {
                Ok(entries) => drop(live.sections.insert(section, entries)),
                Err(error)
                    if error.has_code("no_such_resource") && matches!(section, Section::Groups | Section::Policies) =>
                {
                    live.lacks_identities = true;
                    let in_file = self.declared.and_then(|file| file.get(&section));
                    if in_file.is_some_and(|entries| !entries.is_empty()) {
                        return Err(too_old());
                    }
                }
                Err(error) if is_unsupported(&error) && !self.wants(section) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if self.wants(Section::Buckets) {
            let mut read = self.buckets(buckets, &mut live).await?;
            self.use_declared_quorums(&mut read, following);
            let entries = read.into_iter().map(|(name, bucket)| (name, bucket.into_entry()));
            live.sections.insert(Section::Buckets, entries.collect());
        } else {
            let names = buckets
                .iter()
                .map(|bucket| (bucket.name.clone(), LiveBucket::undeclared(bucket).into_entry()));
            live.sections.insert(Section::Buckets, names.collect());
        }
        if !self.wants(Section::Audit) {
            keep_audit_target(&mut live);
        }
        self.add_secrets(&mut live).await?;
        Ok(live)
    }

    fn wants(&self, section: Section) -> bool {
        self.declared.is_none_or(|declared| declared.contains_key(&section))
    }

    /// Reading users takes long, because their buckets are measured. Most files need only the names that keys have.
    fn needs_users(&self) -> bool {
        let mut keys = self
            .declared
            .and_then(|file| file.get(&Section::Keys))
            .into_iter()
            .flatten();
        [Section::Users, Section::Groups, Section::Policies].into_iter().any(|section| self.wants(section))
            // Only the key of a shared user may have the user's name as its id.
            || keys.any(|(_, key)| key.fields["id"].is_string() && key.fields["id"] == key.fields["user"])
    }

    async fn section(&self, section: Section, live: &mut LiveState) -> Result<Entries, Error> {
        let (rest, mut entries) = (self.rest, Entries::new());
        let mut add = |name: String, fields: Value| drop(entries.insert(name, Entry::from(fields)));
        let trimmed = |text: Option<String>| json!(text.as_deref().map(str::trim));
        match section {
            Section::Cluster if self.wants(section) => add(String::new(), self.cluster().await?),
            Section::Cluster | Section::Buckets => {}
            Section::Audit => add(String::new(), self.audit().await?),
            Section::Keys => {
                for key in rest.keys().await?.into_typed().keys {
                    if key.created.is_none() {
                        live.root_key_id = Some(key.access_key_id);
                        continue;
                    }
                    let fields = json!({
                        "id": key.access_key_id, "name": key.name, "user": key.user,
                        "disabled": or_null(json!(key.state == "disabled")),
                        "expires": key.expires.as_deref().and_then(time),
                        "policy": policy(key.policy.as_deref()), "boundary": policy(key.boundary.as_deref()),
                    });
                    add(key.access_key_id, fields);
                }
            }
            Section::Users => {
                for user in rest.users_in_detail().await?.into_typed().users {
                    add(user.name.clone(), user_fields(user));
                }
            }
            Section::Groups => {
                for group in rest.groups().await?.into_typed().groups {
                    let fields = json!({
                        "disabled": or_null(json!(group.state == DISABLED)), "policies": name_set(group.policies),
                        "inline_policies": inline_policies(group.inline_policies),
                    });
                    add(group.name, fields);
                }
            }
            Section::Policies => {
                for named in rest.policies().await?.into_typed().policies {
                    let description = Some(named.description.trim()).filter(|text| !text.is_empty());
                    let fields = json!({
                        "description": description, "dialect": named.dialect, "policy": policy(Some(&named.policy)),
                    });
                    add(named.name, fields);
                }
            }
            Section::Roles => {
                for role in rest.roles_in_detail().await?.into_typed().roles {
                    let fields = json!({
                        "trust": or_null(json!(role.trusts)), "max_duration": role.duration_s_max,
                        "until": role.until.as_deref().and_then(time), "policies": name_set(role.policies),
                        "policy": policy(Some(role.policy.as_str()).filter(|text| !text.is_empty())),
                    });
                    add(role.name, fields);
                }
            }
            Section::Oidc => {
                for (name, provider) in rest.providers_in_detail().await?.into_typed().providers {
                    let fields = json!({
                        "issuer": provider.issuer, "client_id": provider.client_id,
                        "console": or_null(json!(provider.console)), "groups_claim": provider.groups_claim,
                        "scopes": or_null(json!(provider.scopes)), "other_origins": or_null(json!(provider.other_origins)),
                        "trusted_clients": or_null(json!(provider.trusted_clients)),
                        "groups_name_policies": or_null(json!(provider.groups_name_policies)),
                        "ca": trimmed(provider.ca), "keys": trimmed(provider.keys),
                    });
                    add(name, fields);
                }
            }
            Section::Webhooks => {
                for webhook in rest.webhooks().await?.into_typed().webhooks {
                    let fields = json!({
                        "origin": webhook.origin, "backlog_max": webhook.backlog_max, "ca": trimmed(webhook.ca),
                    });
                    add(webhook.name, fields);
                }
            }
            Section::Remotes => {
                for remote in rest.list_remotes().await?.into_typed().remotes {
                    let fields = json!({
                        "url": remote.url, "region": remote.region, "id": remote.access_key_id, "ca": trimmed(remote.ca),
                        "proxy": remote.proxy, "virtual_hosts": or_null(json!(remote.virtual_hosts)),
                        "no_tags": or_null(json!(remote.no_tags)),
                    });
                    add(remote.name, fields);
                }
            }
            Section::EncryptionKeys => {
                for name in rest.encryption_keys().await?.into_typed().names {
                    let entry = Entry {
                        kept_because: Some("its objects could never be read again".to_owned()),
                        ..Entry::from(json!({}))
                    };
                    entries.insert(name, entry);
                }
            }
        }
        Ok(entries)
    }

    async fn cluster(&self) -> Result<Value, Error> {
        let (layout, defaults) = (self.rest.layout_status().await?, self.rest.cluster_defaults().await?);
        let or_off = |number: u64| (number > 0).then_some(number);
        Ok(json!({
            "autopilot": or_off(layout.replace_after_s), "throttle": or_off(layout.move_bytes_per_s),
            "second_zone": layout.json()["second_zone"].as_str().unwrap_or("off"),
            "uplink": layout.json()["uplink_bytes_per_s"].as_u64().and_then(or_off),
            "erasure": layout.default_erasure, "object_ownership": defaults.object_ownership,
            "cors_origins": or_null(json!(defaults.cors_origins)),
            "ignore_acl_headers": or_null(json!(defaults.ignore_acl_headers)),
            "drop_leading_slashes": or_null(json!(defaults.drop_leading_slashes)),
            "unsigned_writes_follow_policy": or_null(json!(defaults.unsigned_writes_follow_policy)),
            "ignore_read_events": or_null(json!(defaults.ignore_read_events)),
            "admin_apis": or_null(json!(defaults.admin_apis)),
        }))
    }

    async fn audit(&self) -> Result<Value, Error> {
        let audit = self.rest.audit_status().await?.into_typed();
        if !audit.enabled {
            return Ok(defaults(Section::Audit, &Value::Null));
        }
        let options = audit.options;
        Ok(json!({
            "enabled": true, "bucket": options.bucket, "prefix": options.prefix.filter(|prefix| !prefix.is_empty()),
            "webhook": options.webhook, "reads": or_null(json!(options.reads)), "keep": options.keep_days,
        }))
    }

    async fn buckets(&self, buckets: Vec<BucketJson>, live: &mut LiveState) -> Result<LiveBuckets, Failure> {
        let progress = CountProgress::new("reading buckets", buckets.len(), self.json);
        let read = stream::iter(buckets).map(async |bucket| {
            let is_declared = self
                .declared
                .is_none_or(|file| file[&Section::Buckets].contains_key(&bucket.name));
            let mut entry = LiveBucket::undeclared(&bucket);
            if is_declared {
                entry = self.bucket(&bucket).await?;
            } else if self.prunes {
                entry.kept_because = self.reason_to_keep(&bucket).await?;
            }
            progress.advance();
            Ok::<_, Error>((bucket.name, entry))
        });
        let mut entries: LiveBuckets = read.buffer_unordered(BUCKETS_AT_ONCE).try_collect().await?;
        // While copies are made, a bucket still shows its old number. A gateway does not know the layout.
        if live.is_operator
            && let Ok(layout) = self.rest.layout_status().await
        {
            live.default_erasure = json!(layout.default_erasure);
            live.serving_members = Some(layout.members.iter().filter(|member| member.role == "serving").count());
            for bucket in &layout.buckets {
                let Some(LiveBucket { description, .. }) = entries.get_mut(&bucket.name) else {
                    continue;
                };
                description.erasure = (!bucket.erasure_is_default).then(|| bucket.erasure.clone());
                if description.copies != Some(bucket.copies) {
                    description.copies = Some(bucket.copies);
                    description.read_quorum = Some(description.majority());
                    description.write_quorum = Some(description.majority());
                }
            }
        }
        Ok(entries)
    }

    /// A bucket that was created with three copies and follows the cluster's default of five matches a file with either
    /// number. Otherwise the second run of a file would take away the copies that the first one gave.
    fn use_declared_quorums(&self, entries: &mut LiveBuckets, following: BTreeMap<String, DeclaredQuorums>) {
        for (name, DeclaredQuorums { n, r, w }) in following {
            let in_file = self.declared.and_then(|file| file[&Section::Buckets].get(&name));
            let wanted = in_file.and_then(|entry| BucketDescription::of(&entry.fields).copies);
            if let Some(LiveBucket { description, .. }) = entries.get_mut(&name)
                && wanted.is_none_or(|wanted| wanted == n)
            {
                description.copies = Some(n);
                description.read_quorum = Some(r);
                description.write_quorum = Some(w);
            }
        }
    }

    async fn bucket(&self, bucket: &BucketJson) -> Result<LiveBucket, Error> {
        let (name, ownership, mut denied) = (&bucket.name, &bucket.ownership, Vec::new());
        let stored_policy = unless_denied(self.rest.bucket_policy(name).await)?;
        let access = unless_denied(self.rest.ownership(name).await)?;
        let (acl, switches) = access.map_or((None, None), |access| {
            let access = access.into_typed();
            (access.acl, access.public_access_block)
        });
        denied.extend(stored_policy.is_none().then_some(BucketProperty::Policy));
        denied.extend(acl.is_none().then_some(BucketProperty::Acl));
        denied.extend(switches.is_none().then_some(BucketProperty::PublicAccessBlock));
        // A grant to a user who has become the owner means nothing, and cannot be set again.
        let mut acl = acl.unwrap_or_default();
        for grantees in acl.values_mut() {
            grantees.retain(|grantee| Some(grantee) != ownership.user.as_ref());
        }
        acl.retain(|_, grantees| !grantees.is_empty());

        let mut documents = BTreeMap::new();
        for kind in KINDS {
            let answer = match self.rest.configuration(name, kind.name).await {
                // A node of an earlier release does not know all kinds.
                Err(error) if error.has_code("bad_request") => continue,
                answer => unless_denied(answer)?,
            };
            denied.extend(answer.is_none().then_some(kind.property));
            let stored = answer.as_ref().and_then(|answer| answer.configuration.clone());
            let stored = stored.filter(Value::is_object).unwrap_or_default();
            // S3's own calls store some spellings that ours would normalise.
            documents.insert(kind.name, configuration(kind, &stored).unwrap_or(stored));
        }
        let mut document = |kind: &ConfigurationKind| documents.remove(kind.name).unwrap_or_default();
        let (quota, tags) = (document(QUOTA), document(BUCKET_TAGS));
        let tags = tags["TagSet"].as_array().into_iter().flatten();
        let tags = tags.filter_map(|tag| Some((tag["Key"].as_str()?.to_owned(), tag["Value"].clone())));
        let ([expire, keep_versions, abort_uploads], lifecycle) = split_lifecycle(&document(LIFECYCLE));
        // The versioning of a replica belongs to its origin.
        let versions = if bucket.replica {
            VersioningJson::default()
        } else {
            bucket.versions
        };
        let description = BucketDescription {
            copies: Some(bucket.n),
            // Only the layout tells whether the code is the bucket's own, so the caller adds it.
            erasure: None,
            read_quorum: Some(bucket.r),
            write_quorum: Some(bucket.w),
            mode: Some(bucket.mode.to_string()),
            conflict: Some(bucket.conflict.to_string()),
            sloppy: bucket.sloppy,
            replica: bucket.replica,
            owner: ownership.user.clone(),
            quota: quota["Bytes"].as_u64(),
            quota_objects: quota["Objects"].as_u64(),
            versioning: versions.versioning,
            object_lock: versions.object_lock,
            retention: versions.default_retention,
            encryption: document(ENCRYPTION),
            expire,
            keep_versions,
            abort_uploads,
            lifecycle,
            tags: tags.collect(),
            cors: document(CORS),
            compatibility: document(COMPATIBILITY),
            website: document(WEBSITE),
            notification: document(NOTIFICATION),
            replication: document(REPLICATION),
            logging: document(LOGGING),
            object_ownership: Some(ownership.object_ownership.to_string()),
            acl,
            block_public_access: switches.unwrap_or_default(),
            unsigned_writes: ownership.unsigned_writes,
            policy: policy(stored_policy.as_ref().and_then(|answer| answer.policy.as_deref())),
        };
        Ok(LiveBucket {
            description,
            denied,
            kept_because: None,
        })
    }

    /// The server refuses to delete such a bucket anyway. We ask first, so that the preview is right.
    async fn reason_to_keep(&self, bucket: &BucketJson) -> Result<Option<String>, Error> {
        if bucket.importing || bucket.restoring || bucket.replica {
            return Ok(Some("it is being filled from elsewhere".to_owned()));
        }
        let Some(info) = unless_denied(self.rest.bucket(&bucket.name).await)? else {
            return Ok(Some("this client may not list it".to_owned()));
        };
        let has_versions = bucket.versions.versioning != VersioningState::Off;
        if info.objects > 0 && !has_versions {
            return Ok(Some(format!("it holds {}", amount(info.objects, "object"))));
        }
        if info.open_uploads != Some(0) {
            return Ok(Some("it has open uploads".to_owned()));
        }
        if !has_versions {
            return Ok(None);
        }
        let page = unless_denied(self.rest.versions(&bucket.name, KeySelection::Prefix(""), None).await)?;
        let is_empty = page.is_some_and(|page| page.versions.is_empty() && page.next.is_none());
        Ok((!is_empty).then(|| "it holds objects or old versions".to_owned()))
    }

    /// Gives each secret of the cluster the declared value if they are equal, and [`OTHER_SECRET`] if not.
    async fn add_secrets(&self, live: &mut LiveState) -> Result<(), Failure> {
        let sections = [Section::Oidc, Section::Webhooks, Section::Remotes];
        let is_needed = |section: &Section| live.sections.get(section).is_some_and(|all| !all.is_empty());
        let has_others = sections
            .iter()
            .any(|section| self.wants(*section) && is_needed(section));
        let declared = |section: Section| self.declared.and_then(|file| file.get(&section)).into_iter().flatten();
        if !has_others && !declared(Section::Keys).any(|(_, key)| key.fields["secret"].is_string()) {
            return Ok(());
        }
        let fingerprints = match self.rest.secret_fingerprints().await {
            Err(error) if is_unsupported(&error) && !has_others => {
                note("warning: the secrets of existing keys are not compared: that needs a node of this release");
                None
            }
            answer => Some(answer?.into_typed()),
        };
        for section in sections.into_iter().chain([Section::Keys]) {
            // A key is declared under any name, so its id is tried first, and then its name and user.
            let by_name: BTreeMap<_, &Entry> = declared(section)
                .map(
                    |(name, entry)| match entry.fields["id"].as_str().filter(|_| section == Section::Keys) {
                        Some(id) => (Ok(id), entry),
                        None => (Err(name_and_user(name, &entry.fields)), entry),
                    },
                )
                .collect();
            for (name, entry) in live.sections.get_mut(&section).into_iter().flatten() {
                let label = name_and_user(name, &entry.fields);
                let wanted = by_name.get(&Ok(name.as_str())).or(by_name.get(&Err(label))).copied();
                let wanted = wanted.map_or(Value::Null, |wanted| wanted.fields.clone());
                for field in fields_of(section).iter().filter(|field| field.kind.is_secret()) {
                    let (path, secret) = (format!("{}/{name}/{}", section.name(), field.name), &wanted[field.name]);
                    entry.fields[field.name] = match &fingerprints {
                        Some(all) if !all.fingerprints.contains_key(&path) => Value::Null,
                        Some(all) if !secret.as_str().is_some_and(|secret| all.matches(&path, secret)) => OTHER_SECRET,
                        _ => secret.clone(),
                    };
                }
            }
        }
        Ok(())
    }
}

type LiveBuckets = BTreeMap<String, LiveBucket>;

/// Becomes an [`Entry`] when all its fields are read.
#[derive(Default)]
struct LiveBucket {
    description: BucketDescription,
    denied: Vec<BucketProperty>,
    kept_because: Option<String>,
}

impl LiveBucket {
    /// What the checks need of a bucket that the file only refers to, as the target of a log or in a key's rights.
    fn undeclared(bucket: &BucketJson) -> Self {
        let mut live = Self::default();
        live.description.owner.clone_from(&bucket.ownership.user);
        live.description.replica = bucket.replica;
        live
    }

    fn into_entry(self) -> Entry {
        Entry {
            denied: self.denied.into_iter().flat_map(field_names).copied().collect(),
            kept_because: self.kept_because,
            ..Entry::from(self.description.fields())
        }
    }
}

/// For a file that does not declare the audit log.
fn keep_audit_target(live: &mut LiveState) {
    let Some(audit) = live.sections.get(&Section::Audit).map(|audit| audit[""].fields.clone()) else {
        return;
    };
    for (section, field) in [(Section::Buckets, "bucket"), (Section::Webhooks, "webhook")] {
        let entries = live.sections.get_mut(&section).zip(audit[field].as_str());
        if let Some(target) = entries.and_then(|(entries, name)| entries.get_mut(name)) {
            target.kept_because = Some("it receives the audit log".to_owned());
        }
    }
}

fn user_fields(mut user: UserDetails) -> Value {
    let (kind, is_enabled) = (if user.is_shared() { SHARED } else { TENANT }, user.is_enabled());
    // An older server names no kind, and restricts no user.
    if user.kind.is_empty() {
        user.policies = vec![FULL_ACCESS.to_owned()];
    }
    json!({
        "kind": kind, "disabled": or_null(json!(!is_enabled)), "groups": name_set(user.groups),
        "policies": name_set(user.policies), "inline_policies": inline_policies(user.inline_policies),
        "boundary": policy(user.boundary.as_deref()), "quota": user.quota.bytes, "quota_objects": user.quota.objects,
        "max_buckets": user.quota.buckets, "max_keys": user.keys_max,
    })
}

fn name_set(names: Vec<String>) -> Value {
    or_null(json!(BTreeSet::from_iter(names)))
}

fn inline_policies(texts: BTreeMap<String, String>) -> Value {
    or_null(
        texts
            .into_iter()
            .map(|(name, text)| (name, policy(Some(&text))))
            .collect(),
    )
}

/// A text that is no JSON stays a text, so that it cannot pass for "no policy".
fn policy(text: Option<&str>) -> Value {
    text.map_or(Value::Null, |text| {
        serde_json::from_str(text).unwrap_or_else(|_| text.into())
    })
}

fn unless_denied<T>(answer: Result<T, Error>) -> Result<Option<T>, Error> {
    match answer {
        Err(error) if error.kind == ErrorKind::Denied => Ok(None),
        answer => answer.map(Some),
    }
}

/// A gateway, or a node of an earlier release, lacks some routes.
fn is_unsupported(error: &Error) -> bool {
    error.has_code("not_implemented") || error.has_code("no_such_resource")
}
