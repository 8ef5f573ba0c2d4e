//! `bucket set`: short forms for what a bucket keeps: versions, locks, expiry, quota, encryption, tags,
//! events and replication. It also turns unsigned writes on and off, and hands `--erasure` to the commands
//! that change the layout.
//!
//! **Invariant**: it ends with 0 only if no other rule of the bucket contradicts a flag (`rule_flags.rs`).
//!
//! **Weak**: it reads a configuration and then writes it. A change of the same one in between is lost.

use std::collections::BTreeMap;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use holdfast_client::rest::RestClient;
use holdfast_client::types::buckets::{NewConfiguration, OwnershipChange};
use holdfast_client::types::versions::{VersioningJson, VersioningState, VersioningUpdate};
use holdfast_client::{ErrorKind, field};
use holdfast_s3::admin::slips::prefix_warning;
use holdfast_s3::configuration::compatibility::{COMPATIBILITY, DROP_LEADING_SLASHES};
use holdfast_s3::configuration::encryption::ENCRYPTION;
use holdfast_s3::configuration::lifecycle::{LIFECYCLE, keep_versions};
use holdfast_s3::configuration::notification::NOTIFICATION;
use holdfast_s3::configuration::quota::QUOTA;
use holdfast_s3::configuration::replication::REPLICATION;
use holdfast_s3::configuration::tags::BUCKET_TAGS;
use holdfast_s3::configuration::{BucketProperty, ConfigurationKind};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::arguments::{OFF, OrOff, bucket_name, count, or_off, size, webhook_name};
use holdfast_terminal::input::duration;
use holdfast_terminal::print::{Printer, escape_control, note, print_warnings};
use serde_json::{Value, json};

use crate::commands::buckets::configuration::{checked_document, list};
use crate::commands::buckets::expiring::Forecast;
use crate::commands::buckets::rule_flags::{RuleFlag, RuleRequest};
use crate::commands::buckets::rule_templates::{
    abort_uploads_rule, default_encryption, event_rule, expiry_rule, replication_rule,
};
use crate::commands::buckets::rules::{self, in_words};
use crate::commands::buckets::versioning::{self, VersioningArgs};
use crate::commands::cluster::layout::{ChangeArgs, set_bucket_code};

/// The configurations of `bucket set`, in the order of writing. Lifecycle is last, so a refused change deletes nothing.
const KINDS: [&ConfigurationKind; 7] = [
    ENCRYPTION,
    NOTIFICATION,
    REPLICATION,
    QUOTA,
    BUCKET_TAGS,
    COMPATIBILITY,
    LIFECYCLE,
];

/// Show or change what a bucket keeps: versions, locks, expiry, quota, encryption, tags, events, replication, unsigned writes and its erasure code
#[derive(Args, Debug)]
pub struct BucketSetArgs {
    /// The bucket, as BUCKET or hf://BUCKET
    #[arg(value_parser = bucket_name)]
    bucket: String,
    #[command(flatten)]
    versions: VersioningArgs,
    /// Remove a version this long after it was replaced or deleted, for example 30d; or off, to keep all
    #[arg(long, value_name = "DAYS", value_parser = days)]
    keep_versions: Option<OrOff<u64>>,
    /// Delete objects this long after their last write, for example 30d; or off
    #[arg(long, value_name = "DAYS", value_parser = days)]
    expire: Option<OrOff<u64>>,
    /// Abort uploads that are still open after this time, for example 7d; or off
    #[arg(long, value_name = "DAYS", value_parser = days)]
    abort_uploads: Option<OrOff<u64>>,
    /// Send an event to this webhook for each new, deleted or expired object; or off
    #[arg(long, value_name = "WEBHOOK", value_parser = |text: &str| or_off(text, webhook_name))]
    notify: Option<OrOff<String>>,
    /// Send all objects to this bucket of a remote, now and after each write; or off
    #[arg(long, value_name = "REMOTE/BUCKET", value_parser = replication_target)]
    replicate_to: Option<OrOff<(String, String)>>,
    /// With --replicate-to: a version that is removed here for good is removed there, too
    #[arg(long, requires = "replicate_to")]
    replicate_removals: bool,
    /// --keep-versions, --expire, --abort-uploads, --notify and --replicate-to are about the keys that begin with this text
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// With off for one of those five flags: also end the rules that were set in another way, such as by S3's calls
    #[arg(long)]
    all_rules: bool,
    /// Refuse writes beyond this size, for example 2TB; or off. Copies are not counted
    #[arg(long, value_name = "SIZE", value_parser = size)]
    quota: Option<OrOff<u64>>,
    /// Refuse writes beyond this number of objects; or off
    #[arg(long, value_name = "COUNT", value_parser = count)]
    quota_objects: Option<OrOff<u64>>,
    /// Encrypt new objects: by the cluster's key, or by the named KEY; or off
    #[arg(
        long, value_name = "KEY", num_args = 0..=1, default_missing_value = "",
        value_parser = |text: &str| or_off(text, |name| Ok(name.to_owned()))
    )]
    encrypt: Option<OrOff<String>>,
    /// Add a tag to the bucket. Can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = tag)]
    tag: Vec<(String, String)>,
    /// Remove a tag from the bucket. Can be repeated
    #[arg(long, value_name = "KEY")]
    untag: Vec<String>,
    /// Let requests without a signature write where the bucket's policy or ACL allows it
    #[arg(long, value_name = "STATE", value_parser = PossibleValuesParser::new(["on", OFF]).map(|state| state != OFF))]
    unsigned_writes: Option<bool>,
    /// Let S3 read the key /a as a, as MinIO does, whatever `holdfast cluster defaults` says
    #[arg(long, value_name = "STATE", value_parser = PossibleValuesParser::new(["on", OFF]).map(|state| state != OFF))]
    drop_leading_slashes: Option<bool>,
    /// Convert large objects to data and parity fragments, such as 4+2; or auto, which suits the members; or off, for
    /// copies; or default, to follow `holdfast cluster erasure`
    #[arg(long, value_name = "CODE")]
    erasure: Option<String>,
    /// With --erasure: return before the objects are converted
    #[arg(long, requires = "erasure")]
    no_wait: bool,
    /// With --erasure: go on although the data seem not to fit on the disks
    #[arg(long, requires = "erasure")]
    ignore_space: bool,
    /// Change nothing; show the result, and what would expire
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Do not ask, even if objects expire at once, a lock cannot be lifted, anybody can then write, or objects convert
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

fn days(text: &str) -> Result<OrOff<u64>, String> {
    or_off(text, duration::days)
}

fn replication_target(text: &str) -> Result<OrOff<(String, String)>, String> {
    or_off(text, |text| {
        match text.trim_end_matches('/').split(['/', ':']).collect::<Vec<_>>()[..] {
            [remote, bucket] if !remote.is_empty() => Ok((remote.to_owned(), bucket.to_owned())),
            _ => Err("write REMOTE/BUCKET, with a name from `holdfast remote list`, or off".to_owned()),
        }
    })
}

fn tag(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("write KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub async fn run(args: BucketSetArgs, json: bool) -> Result<(), Failure> {
    if !args.prefix.is_empty()
        && ![LIFECYCLE, NOTIFICATION, REPLICATION]
            .iter()
            .any(|kind| args.is_about(kind.property))
    {
        return Err(Failure::usage(
            "--prefix limits only --keep-versions, --expire, --abort-uploads, --notify and --replicate-to",
            "leave it out: versioning, locks, a quota, encryption and tags are for the whole bucket",
        ));
    }
    if args.all_rules && args.rule_requests().all(|request| request.days.is_some()) {
        return Err(Failure::usage(
            "--all-rules only widens the value off of --keep-versions, --expire, --abort-uploads, --notify and --replicate-to",
            "add one of them, such as --expire off, or leave it out",
        ));
    }
    print_warnings(prefix_warning(&args.prefix).as_slice());
    match args.erasure.clone() {
        Some(code) => convert(args, code, json).await,
        None => configure(args, json).await,
    }
}

/// Runs `bucket set --erasure`. It refuses other flags, as a conversion may take weeks and could leave them half done.
async fn convert(args: BucketSetArgs, code: String, json: bool) -> Result<(), Failure> {
    let is_other = |property| property != BucketProperty::Erasure && args.is_about(property);
    if BucketProperty::ALL.into_iter().any(is_other) {
        return Err(Failure::usage(
            "--erasure changes the cluster's layout, and cannot be combined with other settings",
            "run `holdfast bucket set` twice: first with the other flags, then with --erasure",
        ));
    }
    let how = ChangeArgs {
        yes: args.yes,
        dry_run: args.dry_run,
        no_wait: args.no_wait,
        ignore_space: args.ignore_space,
        rest: args.rest,
    };
    set_bucket_code(args.bucket, code, &how, json).await
}

/// The bucket's erasure code, or `None` if it has none or the server is a gateway, which does not know the layout.
async fn code_of(rest: &RestClient, bucket: &str) -> Option<String> {
    let buckets = rest.layout_status().await.ok()?.into_typed().buckets;
    let code = buckets.into_iter().find(|other| other.name == bucket)?.erasure;
    (!code.is_empty() && code != OFF).then_some(code)
}

async fn configure(args: BucketSetArgs, json: bool) -> Result<(), Failure> {
    let rest = args.rest.client()?;
    let (mut all, mut changes, mut forecast, mut denied) = (json!({}), Vec::new(), None, Vec::new());
    let mut ended = Vec::new();
    for kind in KINDS {
        let answer = match rest.configuration(&args.bucket, kind.name).await {
            // A policy that denies reading one configuration must not block changes to the others.
            Err(failure)
                if failure.kind == ErrorKind::Denied
                    && !args.is_about(kind.property)
                    && denied.len() + 1 < KINDS.len() =>
            {
                denied.push(kind.name);
                continue;
            }
            // Ignores errors for replication and compatibility settings, which an earlier release lacks.
            Err(_) if [REPLICATION.name, COMPATIBILITY.name].contains(&kind.name) && !args.is_about(kind.property) => {
                continue;
            }
            answer => answer?,
        };
        let before = answer.configuration.as_ref().unwrap_or(&Value::Null);
        let after = args.applied_to(kind, before);
        ended.extend(args.ended_rules(kind, before, &after));
        if after == *before {
            print_warnings(&answer.warnings);
        } else {
            let document = (!after.is_null()).then(|| checked_document(kind, &after.to_string(), "flags"));
            changes.push(BucketChange::Configuration(kind.name, document.transpose()?));
        }
        all[kind.name] = after;
    }
    if !denied.is_empty() {
        all["denied"] = json!(denied);
    }
    let (versions, change) = plan_versioning(&args, &rest).await?;
    if let Some(change) = change {
        // Versioning changes first, so that a new expiry rule cannot delete objects before their versions are kept.
        changes.insert(0, BucketChange::Versioning(change));
    }
    if let Some(versions) = versions {
        all["versioning"] = json!(versions);
    }
    let mut unsigned_writes = args.unsigned_writes;
    if let Some(is_on) = args.unsigned_writes {
        if is_on && !args.yes && !args.dry_run {
            confirm_unsigned_writes(&args.bucket, &all[QUOTA.name])?;
        }
        // Unsigned writes are enabled last and disabled first, so that a new or removed quota leaves no gap.
        let at = if is_on { changes.len() } else { 0 };
        changes.insert(at, BucketChange::UnsignedWrites(is_on));
        all["unsigned_writes"] = json!(is_on);
    } else if let Ok(answer) = rest.ownership(&args.bucket).await {
        let ownership = answer.as_field().flattened(|answer| &answer.ownership);
        unsigned_writes = field!(ownership.unsigned_writes).if_sent().copied();
        all["unsigned_writes"] = json!(unsigned_writes);
    }
    let expires = [args.expire, args.keep_versions]
        .iter()
        .flatten()
        .any(|days| days.0.is_some());
    if expires && (args.dry_run || !args.yes) {
        let expiring = Forecast::of(&rest, &args.bucket, Some(&all[LIFECYCLE.name])).await?;
        if let Some(warning) = expiring.warning(&args.bucket).filter(|_| !args.dry_run) {
            confirm(&warning, "see what would expire with --dry-run")?;
        }
        forecast = Some(expiring).filter(|_| args.dry_run);
    }
    let has_changed = !args.dry_run && !changes.is_empty();
    if has_changed {
        store(&rest, &args.bucket, changes).await?;
        for rule in ended {
            note(escape_control(&format!("note: this has ended: {rule}")));
        }
    }
    let mut text = in_words(&all, &denied, versions, unsigned_writes);
    if let Some(code) = code_of(&rest, &args.bucket).await {
        text = format!("{text}\n{}", rules::erasure(&code));
        all["erasure"] = json!(code);
    }
    let mut out = Printer::new(json);
    out.lines(text, || all.clone())?;
    if let Some(forecast) = forecast {
        out.lines(format!("\n{forecast}"), || forecast.json())?;
    }
    out.finish()?;
    require_true(&args, &all, has_changed)
}

/// Fails if other rules contradict a flag. The change is stored anyway, so that `off` at least ends the flag's own rules.
fn require_true(args: &BucketSetArgs, all: &Value, has_changed: bool) -> Result<(), Failure> {
    let check = |request: RuleRequest<'_>| request.require_true(&args.bucket, &all[request.flag.kind().name]).err();
    let failure = args.rule_requests().filter_map(check).reduce(|one, other| {
        Failure::new(
            format!("{}; and {}", one.what, other.what),
            format!("{}; and {}", one.advice, other.advice),
        )
    });
    match failure {
        None => Ok(()),
        Some(failure) if has_changed => Err(failure
            .exit(Exit::Partly)
            .changes(Changes::Partial("the bucket has the settings shown above".to_owned()))),
        Some(failure) => Err(failure),
    }
}

/// Applies the flags to the bucket's versioning, if that can be read. Returns the result, and the request for it.
async fn plan_versioning(
    args: &BucketSetArgs,
    rest: &RestClient,
) -> Result<(Option<VersioningJson>, Option<VersioningUpdate>), Failure> {
    let before = match rest.versioning(&args.bucket).await {
        Ok(answer) => answer.settings,
        Err(_) if !args.versions.is_given() && args.keep_versions.is_none() => return Ok((None, None)),
        Err(failure) if failure.has_code("no_such_resource") => {
            return Err(Failure::new(
                "the server runs a release without versions",
                "upgrade all nodes and gateways",
            ));
        }
        Err(failure) => return Err(failure.into()),
    };
    let after = args.versions.applied_to(before)?;
    if after.versioning == VersioningState::Off && args.keep_versions.is_some_and(|days| days.0.is_some()) {
        return Err(Failure::usage(
            format!("hf://{} has no versioning, so it has no versions to keep", args.bucket),
            "add --versioning",
        ));
    }
    let change = (after != before).then(|| versioning::change(before, after));
    if let Some(change) = change.as_ref().filter(|_| !args.yes && !args.dry_run) {
        versioning::confirm_compliance(&args.bucket, change)?;
    }
    Ok((Some(after), change))
}

fn confirm_unsigned_writes(bucket: &str, quota: &Value) -> Result<(), Failure> {
    let bound = if quota["Bytes"].is_null() {
        ", and no quota limits their size"
    } else {
        ""
    };
    confirm(
        &format!(
            "anybody who reaches the cluster can then write into hf://{bucket} where its policy or ACL allows it{bound}"
        ),
        "to allow one upload, give out a presigned URL or form",
    )
}

enum BucketChange {
    /// The name of a configuration, and its new document. Without a document, it is removed.
    Configuration(&'static str, Option<NewConfiguration>),
    UnsignedWrites(bool),
    Versioning(VersioningUpdate),
}

async fn store(rest: &RestClient, bucket: &str, changes: Vec<BucketChange>) -> Result<(), Failure> {
    let mut done = Vec::new();
    for change in changes {
        let stored = match change {
            BucketChange::Configuration(kind, Some(new)) => {
                rest.set_configuration(bucket, kind, &new).await.map(|_| kind)
            }
            BucketChange::Configuration(kind, None) => rest.delete_configuration(bucket, kind).await.map(|_| kind),
            BucketChange::Versioning(change) => rest.change_versioning(bucket, &change).await.map(|_| "versioning"),
            BucketChange::UnsignedWrites(is_on) => {
                let change = OwnershipChange {
                    unsigned_writes: Some(is_on),
                    ..OwnershipChange::default()
                };
                rest.change_ownership(bucket, &change).await.map(|_| "unsigned writes")
            }
        };
        match stored.map_err(Failure::from) {
            Ok(name) => done.push(name),
            Err(failure) if done.is_empty() => return Err(failure),
            Err(failure) => return Err(failure.changes(Changes::Partial(format!("set: {}", done.join(", "))))),
        }
    }
    Ok(())
}

impl BucketSetArgs {
    /// Whether any flag of `bucket set` changes this property of the bucket.
    fn is_about(&self, property: BucketProperty) -> bool {
        use BucketProperty as P;
        match property {
            P::Erasure => self.erasure.is_some(),
            P::Versioning => self.versions.is_given(),
            P::UnsignedWrites => self.unsigned_writes.is_some(),
            P::Lifecycle => self.expire.or(self.abort_uploads).or(self.keep_versions).is_some(),
            P::Notification => self.notify.is_some(),
            P::Replication => self.replicate_to.is_some(),
            P::Encryption => self.encrypt.is_some(),
            P::Quota => self.quota.or(self.quota_objects).is_some(),
            P::Compatibility => self.drop_leading_slashes.is_some(),
            P::Tags => !self.tag.is_empty() || !self.untag.is_empty(),
            // Consistency and the replica flag are fixed when a bucket is created.
            P::Consistency | P::Replica => false,
            // These properties are changed by other commands or by `apply`, not by `bucket set`.
            P::Copies | P::Cors | P::Website | P::Logging => false,
            P::Owner | P::ObjectOwnership | P::Acl | P::PublicAccessBlock | P::Policy => false,
        }
    }

    /// Applies the flags to a configuration. JSON null stands for a bucket that has none.
    fn applied_to(&self, kind: &ConfigurationKind, before: &Value) -> Value {
        let mut after = before.clone();
        match kind.property {
            BucketProperty::Lifecycle => self.change_lifecycle(&mut after),
            BucketProperty::Notification => self.change_events(&mut after),
            BucketProperty::Replication => self.change_replication(&mut after),
            BucketProperty::Encryption => self.change_encryption(&mut after),
            BucketProperty::Quota => {
                for (field, limit) in [("Bytes", self.quota), ("Objects", self.quota_objects)] {
                    limit.inspect(|limit| set(&mut after, field, json!(limit.0)));
                }
            }
            BucketProperty::Compatibility => {
                if let Some(is_on) = self.drop_leading_slashes {
                    set(&mut after, DROP_LEADING_SLASHES, json!(is_on));
                }
            }
            BucketProperty::Tags => self.change_tags(&mut after),
            other => unreachable!("no flag edits a document of {other:?}"),
        }
        for request in self.off_requests(kind) {
            request.end_rules(&mut after, self.all_rules);
        }
        after
    }

    /// What the flags ask that another rule could contradict: an age, or `off`.
    fn rule_requests(&self) -> impl Iterator<Item = RuleRequest<'_>> {
        let off = |is_off: bool| is_off.then_some(OrOff(None));
        let flags = [
            (RuleFlag::Expire, self.expire),
            (RuleFlag::KeepVersions, self.keep_versions),
            (RuleFlag::AbortUploads, self.abort_uploads),
            (RuleFlag::Notify, off(matches!(self.notify, Some(OrOff(None))))),
            (
                RuleFlag::ReplicateTo,
                off(matches!(self.replicate_to, Some(OrOff(None)))),
            ),
        ];
        let prefix = self.prefix.as_str();
        (flags.into_iter()).filter_map(move |(flag, value)| value.map(|OrOff(days)| RuleRequest { flag, prefix, days }))
    }

    fn off_requests(&self, kind: &ConfigurationKind) -> impl Iterator<Item = RuleRequest<'_>> {
        let property = kind.property;
        (self.rule_requests()).filter(move |request| request.days.is_none() && request.flag.kind().property == property)
    }

    /// Describes the rules that `off` has ended, so that the user can set one again.
    fn ended_rules(&self, kind: &ConfigurationKind, before: &Value, after: &Value) -> Vec<String> {
        let mut ended = Vec::new();
        for RuleRequest { flag, .. } in self.off_requests(kind) {
            let described = |all| Vec::from_iter(flag.rules_in(all).map(|rule| flag.in_words(all, rule)));
            let left = described(after);
            ended.extend(described(before).into_iter().filter(|rule| !left.contains(rule)));
        }
        ended
    }

    fn change_lifecycle(&self, configuration: &mut Value) {
        if let Some(OrOff(days)) = self.keep_versions {
            keep_versions(configuration, &self.prefix, days);
        }
        for (flag, days, template) in [
            (
                RuleFlag::Expire,
                self.expire,
                expiry_rule as fn(&str, &str, u64) -> Value,
            ),
            (RuleFlag::AbortUploads, self.abort_uploads, abort_uploads_rule),
        ] {
            let Some(OrOff(days)) = days else { continue };
            let id = flag.rule_id(&self.prefix);
            let rule = days.map(|days| template(&id, &self.prefix, days));
            replace_rule(configuration, "Rules", ("ID", &id), rule);
        }
    }

    fn change_events(&self, configuration: &mut Value) {
        let Some(OrOff(webhook)) = &self.notify else { return };
        let id = RuleFlag::Notify.rule_id(&self.prefix);
        let rule = webhook.as_ref().map(|webhook| event_rule(&id, &self.prefix, webhook));
        replace_rule(configuration, "QueueConfigurations", ("Id", &id), rule);
    }

    /// Applies `--replicate-to`. Without a prefix, `off` removes all rules, including those set through S3.
    fn change_replication(&self, configuration: &mut Value) {
        let Some(OrOff(target)) = &self.replicate_to else {
            return;
        };
        let id = RuleFlag::ReplicateTo.rule_id(&self.prefix);
        let Some((remote, bucket)) = target else {
            replace_rule(configuration, "Rules", ("ID", &id), None);
            if self.prefix.is_empty() || configuration["Rules"].is_null() {
                *configuration = Value::Null;
            }
            return;
        };
        let rule = replication_rule(&id, &self.prefix, bucket, self.replicate_removals);
        let destination = rule["Destination"].clone();
        replace_rule(configuration, "Rules", ("ID", &id), Some(rule));
        // A bucket has only one replication target, so all its rules get the new destination.
        for rule in configuration["Rules"].as_array_mut().into_iter().flatten() {
            rule["Destination"] = destination.clone();
        }
        set(configuration, "Role", json!(remote));
    }

    fn change_encryption(&self, configuration: &mut Value) {
        let Some(OrOff(key)) = &self.encrypt else { return };
        let by_default = json!(key.as_deref().map(default_encryption));
        let mut rule = configuration["Rules"][0].clone();
        set(&mut rule, "ApplyServerSideEncryptionByDefault", by_default);
        *configuration = json!((!rule.is_null()).then(|| json!({ "Rules": [rule] })));
    }

    fn change_tags(&self, configuration: &mut Value) {
        let removed = self.untag.iter().map(|key| (key, None));
        let changed: BTreeMap<_, _> = removed
            .chain(self.tag.iter().map(|(key, value)| (key, Some(value))))
            .collect();
        for (key, value) in changed {
            let tag = value.map(|value| json!({ "Key": key, "Value": value }));
            replace_rule(configuration, "TagSet", ("Key", key), tag);
        }
    }
}

/// Replaces, adds or removes the rule in a configuration's list `name` whose `field` equals `id`.
fn replace_rule(configuration: &mut Value, name: &str, (field, id): (&str, &str), rule: Option<Value>) {
    let mut rules = list(configuration, name).to_vec();
    let at = rules.iter().position(|old| old[field] == id);
    rules.splice(at.map_or(rules.len()..rules.len(), |at| at..at + 1), rule);
    set(configuration, name, json!((!rules.is_empty()).then_some(rules)));
}

/// Sets a field of a JSON object. Null removes the field, and an object without fields becomes null.
fn set(object: &mut Value, field: &str, value: Value) {
    let mut fields = object.as_object().cloned().unwrap_or_default();
    fields.insert(field.to_owned(), value);
    fields.retain(|_, value| !value.is_null());
    *object = json!((!fields.is_empty()).then_some(fields));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_is_whole_days_with_a_unit() {
        assert_eq!(
            ["30d", "2W", "48h", " Off"].map(|text| days(text).unwrap().0),
            [Some(30), Some(14), Some(2), None]
        );
        // A month must not be read as a minute, nor a bare number as seconds.
        assert!(
            ["30", "0d", "1m", "36h", "-1d", ""]
                .iter()
                .all(|text| days(text).is_err())
        );
    }

    #[test]
    fn a_rule_is_replaced_in_its_place_and_the_last_one_takes_the_configuration_along() {
        let mut all = json!({ "Rules": [{ "ID": "a" }, { "ID": "b" }] });
        replace_rule(&mut all, "Rules", ("ID", "a"), Some(json!({ "ID": "a", "new": 1 })));
        assert_eq!(all, json!({ "Rules": [{ "ID": "a", "new": 1 }, { "ID": "b" }] }));
        for id in ["absent", "a", "b"] {
            assert!(!all.is_null());
            replace_rule(&mut all, "Rules", ("ID", id), None);
        }
        assert!(all.is_null());
    }
}
