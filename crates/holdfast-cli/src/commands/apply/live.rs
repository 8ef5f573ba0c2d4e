//! Reads what a cluster has, in the form in which a file declares it.
//!
//! **Invariant**: no secret leaves the cluster. A declared secret is compared with a salted fingerprint.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::rest::{KeySelection, RestClient};
use holdfast_client::types::access::Key;
use holdfast_client::types::buckets::{BucketJson, DeclaredQuorums};
use holdfast_client::types::identity::{DISABLED, ProviderDetails, SHARED, TENANT, UserDetails};
use holdfast_client::types::remotes::ListedRemote;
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

use super::difference::name_and_user;
use super::progress::CountProgress;
use super::short_forms::{sees_past, split_lifecycle};
use super::state::{Entries, Entry, LiveState, Sections, entries};
use super::tables::{
    AuditFields, BucketFields, ClusterFields, EntryFields, GroupFields, KeyFields, PolicyFields, ProviderFields,
    RemoteFields, RoleFields, SecretField, Section, TableFields, UserFields, WebhookFields, field_names,
};
use super::values::{configuration, time};
use crate::commands::access::key_name::deleted_ids;
use crate::commands::access::release::too_old;
use crate::commands::cluster::layout::witness::has_witness;

/// So many buckets are read concurrently. That hides latency, and is far below a node's request limit for one tenant.
const BUCKETS_AT_ONCE: usize = 8;

pub struct LiveReader<'a> {
    pub rest: &'a RestClient,
    /// The file to apply, which limits what is read from the cluster. With `None`, everything is read.
    pub declared: Option<&'a Sections>,
    pub prunes: bool,
    pub json: bool,
}

impl LiveReader<'_> {
    pub async fn read(&self) -> Result<LiveState, Failure> {
        // Buckets are listed first, so that wrong credentials fail here and are not mistaken for a non-operator's.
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
        for section in Section::ALL
            .iter()
            .copied()
            .filter(|section| *section != Section::Buckets)
        {
            if !is_operator && self.declared.is_some() && self.wants(section) {
                let what = format!(
                    "the file has the table {}, which only an operator may apply",
                    section.name()
                );
                return Err(
                    Failure::new(what, "keep only buckets in it, or set HOLDFAST_ADMIN_TOKEN").exit(Exit::Denied),
                );
            }
            // Sections that the file lacks are read too, to check references to them. Only an operator can read them.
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
        let mut read = Entries::from_iter(buckets.iter().map(|it| (it.name.clone(), undeclared_bucket(it))));
        if self.wants(Section::Buckets) {
            read = self.buckets(buckets, &mut live).await?;
            self.use_declared_quorums(&mut read, following);
        }
        live.sections.insert(Section::Buckets, read);
        if !self.wants(Section::Audit) {
            keep_audit_target(&mut live);
        }
        self.add_secrets(&mut live).await?;
        Ok(live)
    }

    fn wants(&self, section: Section) -> bool {
        self.declared.is_none_or(|declared| declared.contains_key(&section))
    }

    /// Whether the file needs the cluster's users, which are slow to read because their buckets are measured. Most
    /// files need only the user names that keys have.
    fn needs_users(&self) -> bool {
        let mut keys = self.declared.into_iter().flat_map(entries::<KeyFields>);
        [Section::Users, Section::Groups, Section::Policies].into_iter().any(|section| self.wants(section))
            // An access key's id may equal its user's name only if that user is no tenant, which the user list shows.
            || keys.any(|(_, key)| key.id.is_some() && key.id == key.user)
    }

    /// Reads one section from the cluster, without its secrets. [`Self::add_secrets`] fills those in.
    async fn section(&self, section: Section, live: &mut LiveState) -> Result<Entries, Error> {
        let (rest, mut entries) = (self.rest, Entries::new());
        let mut add = |name: String, fields: EntryFields| drop(entries.insert(name, fields.into()));
        match section {
            Section::Cluster if self.wants(section) => add(String::new(), self.cluster().await?),
            Section::Cluster | Section::Buckets => {}
            Section::Audit => add(String::new(), self.audit().await?),
            Section::Keys => {
                let listed = rest.keys().await?;
                live.deleted_key_ids = deleted_ids(&listed);
                for key in listed.into_typed().keys {
                    if key.created.is_none() {
                        live.root_key_id = Some(key.access_key_id);
                        live.root_key_name = key.name;
                    } else {
                        add(key.access_key_id.clone(), key_fields(key));
                    }
                }
            }
            Section::Users => {
                for user in rest.users_in_detail().await?.into_typed().users {
                    add(user.name.clone(), user_fields(user));
                }
            }
            Section::Groups => {
                for group in rest.groups().await?.into_typed().groups {
                    let fields = GroupFields {
                        disabled: group.state == DISABLED,
                        policies: sorted(group.policies),
                        inline_policies: inline_policies(group.inline_policies),
                    };
                    add(group.name, EntryFields::Groups(fields));
                }
            }
            Section::Policies => {
                for named in rest.policies().await?.into_typed().policies {
                    let fields = PolicyFields {
                        description: trimmed(Some(named.description)).filter(|text| !text.is_empty()),
                        dialect: Some(named.dialect),
                        policy: policy(Some(&named.policy)),
                    };
                    add(named.name, EntryFields::Policies(fields));
                }
            }
            Section::Roles => {
                for role in rest.roles_in_detail().await?.into_typed().roles {
                    let fields = RoleFields {
                        trust: role.trusts,
                        policies: sorted(role.policies),
                        max_duration: Some(role.duration_s_max),
                        until: role.until.as_deref().and_then(time),
                        policy: policy(Some(role.policy.as_str()).filter(|text| !text.is_empty())),
                    };
                    add(role.name, EntryFields::Roles(fields));
                }
            }
            Section::Oidc => {
                for (name, provider) in rest.providers_in_detail().await?.into_typed().providers {
                    add(name, provider_fields(provider));
                }
            }
            Section::Webhooks => {
                for webhook in rest.webhooks().await?.into_typed().webhooks {
                    let mut entry = Entry::from(EntryFields::Webhooks(WebhookFields {
                        backlog_max: Some(webhook.backlog_max),
                        ca: trimmed(webhook.ca),
                        ..WebhookFields::default()
                    }));
                    entry.comment = Some(format!("Its URL begins with {}", webhook.origin));
                    entries.insert(webhook.name, entry);
                }
            }
            Section::Remotes => {
                for remote in rest.list_remotes().await?.into_typed().remotes {
                    add(remote.name.clone(), remote_fields(remote));
                }
            }
            Section::EncryptionKeys => {
                for name in rest.encryption_keys().await?.into_typed().names {
                    let entry = entries.entry(name).or_insert(section.blank().into());
                    entry.kept_because = Some("its objects could never be read again".to_owned());
                }
            }
        }
        Ok(entries)
    }

    async fn cluster(&self) -> Result<EntryFields, Error> {
        let (layout, defaults) = (self.rest.layout_status().await?, self.rest.cluster_defaults().await?);
        let or_off = |number: u64| (number > 0).then_some(number);
        Ok(EntryFields::Cluster(ClusterFields {
            autopilot: or_off(layout.replace_after_s),
            throttle: or_off(layout.move_bytes_per_s),
            second_zone: Some(layout.json()["second_zone"].as_str().unwrap_or("off").to_owned()),
            uplink: layout.json()["uplink_bytes_per_s"].as_u64().and_then(or_off),
            erasure: Some(layout.default_erasure.clone()),
            object_ownership: Some(defaults.object_ownership.to_string()),
            cors_origins: defaults.cors_origins.clone(),
            ignore_acl_headers: defaults.ignore_acl_headers,
            drop_leading_slashes: defaults.drop_leading_slashes,
            unsigned_writes_follow_policy: defaults.unsigned_writes_follow_policy,
            ignore_read_events: defaults.ignore_read_events,
            admin_apis: defaults.admin_apis,
        }))
    }

    async fn audit(&self) -> Result<EntryFields, Error> {
        let audit = self.rest.audit_status().await?.into_typed();
        if !audit.enabled {
            return Ok(Section::Audit.blank().defaults());
        }
        Ok(EntryFields::Audit(AuditFields {
            enabled: true,
            bucket: audit.options.bucket,
            prefix: audit.options.prefix.filter(|prefix| !prefix.is_empty()),
            webhook: audit.options.webhook,
            reads: audit.options.reads.unwrap_or_default(),
            keep: audit.options.keep_days.map(u64::from),
        }))
    }

    async fn buckets(&self, buckets: Vec<BucketJson>, live: &mut LiveState) -> Result<Entries, Failure> {
        let progress = CountProgress::new("reading buckets", buckets.len(), self.json);
        let read = stream::iter(buckets).map(async |bucket| {
            let is_declared = self
                .declared
                .is_none_or(|file| file[&Section::Buckets].contains_key(&bucket.name));
            let mut entry = undeclared_bucket(&bucket);
            if is_declared {
                entry = self.bucket(&bucket).await?;
            } else if self.prunes {
                entry.kept_because = self.reason_to_keep(&bucket).await?;
            }
            progress.advance();
            Ok::<_, Error>((bucket.name, entry))
        });
        let mut entries: Entries = read.buffer_unordered(BUCKETS_AT_ONCE).try_collect().await?;
        // The layout has the new number of copies while a bucket still shows its old one. A gateway has no layout.
        if live.is_operator
            && let Ok(layout) = self.rest.layout_status().await
        {
            live.default_erasure = Some(layout.default_erasure.clone());
            live.serving_members = Some(layout.members.iter().filter(|member| member.role == "serving").count());
            live.has_witness = has_witness(&layout);
            for bucket in &layout.buckets {
                let Some(EntryFields::Buckets(fields)) = entries.get_mut(&bucket.name).map(|it| &mut it.fields) else {
                    continue;
                };
                fields.erasure = (!bucket.erasure_is_default).then(|| bucket.erasure.clone());
                if fields.copies != Some(bucket.copies) {
                    fields.copies = Some(bucket.copies);
                    fields.read_quorum = Some(fields.majority());
                    fields.write_quorum = Some(fields.majority());
                }
            }
        }
        Ok(entries)
    }

    /// Makes a bucket that was created with three copies, and follows a cluster default of five, match a file with
    /// either number. Without this, a file's second run would remove the copies that its first run added.
    fn use_declared_quorums(&self, entries: &mut Entries, following: BTreeMap<String, DeclaredQuorums>) {
        for (name, DeclaredQuorums { n, r, w }) in following {
            let in_file = self.declared.and_then(|file| file[&Section::Buckets].get(&name));
            let wanted = in_file.and_then(|entry| BucketFields::of(&entry.fields)?.copies);
            if let Some(EntryFields::Buckets(fields)) = entries.get_mut(&name).map(|it| &mut it.fields)
                && wanted.is_none_or(|wanted| wanted == n)
            {
                fields.copies = Some(n);
                fields.read_quorum = Some(r);
                fields.write_quorum = Some(w);
            }
        }
    }

    async fn bucket(&self, bucket: &BucketJson) -> Result<Entry, Error> {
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
        // Grants to the bucket's owner are dropped: they have no effect, and cannot be set again.
        let mut acl = acl.unwrap_or_default();
        for grantees in acl.values_mut() {
            grantees.retain(|grantee| Some(grantee) != ownership.user.as_ref());
        }
        acl.retain(|_, grantees| !grantees.is_empty());

        let mut documents = BTreeMap::new();
        for kind in KINDS {
            let answer = match self.rest.configuration(name, kind.name).await {
                // Skips the kinds of configuration that a node of an earlier release does not know.
                Err(error) if error.has_code("bad_request") => continue,
                answer => unless_denied(answer)?,
            };
            denied.extend(answer.is_none().then_some(kind.property));
            let stored = answer.as_ref().and_then(|answer| answer.configuration.clone());
            let stored = stored.filter(Value::is_object).unwrap_or_default();
            // Documents are normalised before the comparison, because the S3 API stores some other spellings.
            documents.insert(kind.name, configuration(kind, &stored).unwrap_or(stored));
        }
        let mut document = |kind: &ConfigurationKind| documents.remove(kind.name).unwrap_or_default();
        let (quota, tags) = (document(QUOTA), document(BUCKET_TAGS));
        let tags = tags["TagSet"].as_array().into_iter().flatten();
        let tags = tags.filter_map(|tag| Some((tag["Key"].as_str()?.to_owned(), tag["Value"].clone())));
        let ([expire, keep_versions, abort_uploads], lifecycle) = split_lifecycle(&document(LIFECYCLE));
        // Ignores the versioning of a replica bucket, because the bucket that it replicates controls that setting.
        let versions = if bucket.replica {
            VersioningJson::default()
        } else {
            bucket.versions
        };
        let mut entry = Entry::from(EntryFields::Buckets(BucketFields {
            copies: Some(bucket.n),
            // The caller adds the erasure code, because only the layout shows whether it is the bucket's own.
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
        }));
        entry.denied = denied.into_iter().flat_map(field_names).copied().collect();
        Ok(entry)
    }

    /// Why the server would refuse to delete a bucket. It is checked in advance, so that the preview is right.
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

    /// Compares the cluster's secrets with the declared ones by fingerprint, and marks those that differ as unknown.
    async fn add_secrets(&self, live: &mut LiveState) -> Result<(), Failure> {
        let sections = [Section::Oidc, Section::Webhooks, Section::Remotes];
        let is_needed = |section: &Section| live.sections.get(section).is_some_and(|all| !all.is_empty());
        let has_others = sections
            .iter()
            .any(|section| self.wants(*section) && is_needed(section));
        let declared = |section: Section| self.declared.and_then(|file| file.get(&section)).into_iter().flatten();
        let mut keys = self.declared.into_iter().flat_map(entries::<KeyFields>);
        if !has_others && keys.all(|(_, key)| key.secret == SecretField::Absent) {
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
            // A key's table may have any name, so keys are matched by id first, and then by name and user.
            let by_name = BTreeMap::from_iter(declared(section).map(|(name, entry)| match &entry.fields {
                EntryFields::Keys(key) => (key.id.as_deref().ok_or(name_and_user(name, key)), entry),
                _ => (Ok(name.as_str()), entry),
            }));
            for (name, entry) in live.sections.get_mut(&section).into_iter().flatten() {
                let of_key = KeyFields::of(&entry.fields).and_then(|key| by_name.get(&Err(name_and_user(name, key))));
                let wanted = by_name.get(&Ok(name.as_str())).or(of_key).copied();
                for field in section.fields().iter().filter(|field| field.kind.is_secret()) {
                    let path = format!("{}/{name}/{}", section.name(), field.name);
                    let secret = wanted.map_or(Value::Null, |wanted| wanted.fields.get(field));
                    let value = match &fingerprints {
                        Some(all) if !all.fingerprints.contains_key(&path) => Value::Null,
                        Some(all) if !secret.as_str().is_some_and(|secret| all.matches(&path, secret)) => {
                            json!(SecretField::Unknown {})
                        }
                        _ => secret,
                    };
                    entry.fields.set(field, value);
                }
            }
        }
        Ok(())
    }
}

/// What the checks need to know of a bucket that the file only refers to, as a log's target or in a key's rights.
fn undeclared_bucket(bucket: &BucketJson) -> Entry {
    Entry::from(EntryFields::Buckets(BucketFields {
        owner: bucket.ownership.user.clone(),
        replica: bucket.replica,
        ..BucketFields::default()
    }))
}

/// Protects the target of the audit log from pruning, for a file that does not declare the log.
fn keep_audit_target(live: &mut LiveState) {
    let Some(audit) = entries::<AuditFields>(&live.sections).next().map(|(_, it)| it.clone()) else {
        return;
    };
    for (section, name) in [(Section::Buckets, audit.bucket), (Section::Webhooks, audit.webhook)] {
        if let Some(target) = name.and_then(|name| live.sections.get_mut(&section)?.get_mut(&name)) {
            target.kept_because = Some("it receives the audit log".to_owned());
        }
    }
}

fn key_fields(key: Key) -> EntryFields {
    let boundary = policy(key.boundary.as_deref());
    // The cluster derives the expiry of a key that sees the past from lifecycle rules, so no file declares it.
    let expires = key.expires.filter(|_| !sees_past(&boundary));
    EntryFields::Keys(KeyFields {
        id: Some(key.access_key_id),
        name: Some(key.name),
        secret: SecretField::Absent,
        user: key.user,
        disabled: key.state == DISABLED,
        expires: expires.as_deref().and_then(time),
        policy: policy(key.policy.as_deref()),
        boundary,
    })
}

fn user_fields(mut user: UserDetails) -> EntryFields {
    // An older server reports no kind of user, and gives every user full access.
    if user.kind.is_empty() {
        user.policies = vec![FULL_ACCESS.to_owned()];
    }
    EntryFields::Users(UserFields {
        kind: Some(if user.is_shared() { SHARED } else { TENANT }.to_owned()),
        disabled: !user.is_enabled(),
        groups: sorted(user.groups),
        policies: sorted(user.policies),
        inline_policies: inline_policies(user.inline_policies),
        boundary: policy(user.boundary.as_deref()),
        quota: user.quota.bytes,
        quota_objects: user.quota.objects,
        max_buckets: user.quota.buckets,
        max_keys: Some(user.keys_max),
    })
}

fn provider_fields(provider: ProviderDetails) -> EntryFields {
    EntryFields::Oidc(ProviderFields {
        issuer: Some(provider.issuer),
        client_id: Some(provider.client_id),
        client_secret: SecretField::Absent,
        console: provider.console,
        groups_claim: provider.groups_claim,
        groups_name_policies: provider.groups_name_policies,
        scopes: provider.scopes,
        other_origins: provider.other_origins,
        trusted_clients: provider.trusted_clients,
        ca: trimmed(provider.ca),
        keys: trimmed(provider.keys),
    })
}

fn remote_fields(remote: ListedRemote) -> EntryFields {
    EntryFields::Remotes(RemoteFields {
        url: Some(remote.url),
        region: Some(remote.region),
        id: Some(remote.access_key_id),
        ca: trimmed(remote.ca),
        proxy: remote.proxy,
        virtual_hosts: remote.virtual_hosts,
        no_tags: remote.no_tags,
        ..RemoteFields::default()
    })
}

fn trimmed(text: Option<String>) -> Option<String> {
    Some(text?.trim().to_owned())
}

fn sorted(names: Vec<String>) -> Vec<String> {
    Vec::from_iter(BTreeSet::from_iter(names))
}

fn inline_policies(texts: BTreeMap<String, String>) -> BTreeMap<String, Value> {
    BTreeMap::from_iter(texts.into_iter().map(|(name, text)| (name, policy(Some(&text)))))
}

/// Parses a stored policy. Invalid JSON stays a string, so that it cannot be mistaken for "no policy".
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

/// Whether the server lacks the route, as a gateway or a node of an earlier release may.
fn is_unsupported(error: &Error) -> bool {
    error.has_code("not_implemented") || error.has_code("no_such_resource")
}
