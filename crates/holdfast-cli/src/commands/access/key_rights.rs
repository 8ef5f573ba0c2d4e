//! The flags that limit an access key, and the command `key rights`.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use holdfast_client::types::access::{KeyRights, RightName};
use holdfast_s3::policy::PolicyHolder;
use holdfast_s3::policy::past_view::PastView;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::input::moment::{self, Moment};
use holdfast_terminal::input::policy_file;
use holdfast_terminal::print::{Printer, print_warnings};
use serde_json::json;

use crate::commands::access::key_name::KeyName;

#[derive(ValueEnum, Clone, Copy, Debug)]
pub enum RightArg {
    /// Get and list objects. Also called read-only
    #[value(alias = "read-only")]
    Read,
    /// Put and delete objects. Also called write-only
    #[value(alias = "write-only")]
    Write,
    /// The same as read,write
    ReadWrite,
    /// Everything in the buckets: also create them, delete them and change their policies
    Admin,
    /// Fill replicas from another cluster. No other right includes this one
    Replicate,
}

impl RightArg {
    const fn rest_names(self) -> &'static [RightName] {
        match self {
            Self::Read => &[RightName::Read],
            Self::Write => &[RightName::Write],
            Self::ReadWrite => &[RightName::Read, RightName::Write],
            Self::Admin => &[RightName::Admin],
            Self::Replicate => &[RightName::Replicate],
        }
    }
}

/// Converts `--rights`, `--bucket` and `--prefix` into `KeyRights`. Without buckets, the rights hold in all buckets.
pub fn scoped_rights(rights: &[RightArg], buckets: &[String], prefix: Option<String>) -> KeyRights {
    KeyRights {
        rights: Some(rights.iter().flat_map(|right| right.rest_names()).copied().collect()),
        buckets: (!buckets.is_empty()).then(|| buckets.to_vec()),
        prefix,
        ..KeyRights::default()
    }
}

#[derive(Args, Debug)]
pub struct KeyLimitArgs {
    /// What the key may do, separated by commas
    // `key create --at` joins this group, because it stands for the right to read.
    #[arg(long, value_enum, value_delimiter = ',', group = "granted")]
    rights: Vec<RightArg>,
    /// Only in this bucket. Can be repeated. Without it, in all buckets
    #[arg(long, requires = "granted", value_delimiter = ',', value_parser = bucket_name)]
    bucket: Vec<String>,
    /// Only objects whose keys begin with this text, for example reports/
    // Rejects an empty prefix, because an unset shell variable must not open the whole bucket.
    #[arg(long, requires_all = ["granted", "bucket"], value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Only for this long from now, for example 12h or 30d
    #[arg(long = "for", value_name = "TIME", requires = "granted", value_parser = moment::future)]
    until: Option<Moment>,
    /// A file with a policy in JSON, instead of the flags above; - for standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["rights", "bucket", "prefix", "until"])]
    policy: Option<PathBuf>,
}

impl KeyLimitArgs {
    /// The key's limits from the flags or the policy file, or `None` if no flag was given.
    pub fn rights(&self) -> Result<Option<KeyRights>, Failure> {
        if let Some(path) = &self.policy {
            // Explains a name that is no file, because `--policy` of `user create` and `group create` takes a name.
            let policy = Some(policy_file::read(path, PolicyHolder::AccessKey).map_err(|failure| {
                if path.as_os_str() == "-" || path.extension().is_some() || path.exists() {
                    return failure;
                }
                failure.with_advice("name a file; a key gets named policies through its --user, and a role by --attach")
            })?);
            return Ok(Some(KeyRights {
                policy,
                ..KeyRights::default()
            }));
        }
        Ok((!self.rights.is_empty()).then(|| self.scoped(&self.rights)))
    }

    /// The rights and the view of a key that reads the bucket of these flags as it was at a time.
    pub fn past(&self, at: Moment) -> Result<(KeyRights, PastView), Failure> {
        let [bucket] = &self.bucket[..] else {
            let failure = Failure::new("a key sees the past of only one bucket", "create a key for each bucket");
            return Err(failure.exit(Exit::Usage));
        };
        let view = PastView {
            bucket: bucket.clone(),
            prefix: self.prefix.clone().unwrap_or_default(),
            at_ms: at.unix_ms(),
        };
        Ok((self.scoped(&[RightArg::Read]), view))
    }

    fn scoped(&self, rights: &[RightArg]) -> KeyRights {
        KeyRights {
            until: self.until.map(Moment::rfc_3339),
            ..scoped_rights(rights, &self.bucket, self.prefix.clone())
        }
    }
}

/// Show what a key may do. With flags, replace its policy
#[derive(Args, Debug)]
pub struct KeyRightsArgs {
    /// Name or id of the access key
    key: KeyName,
    #[command(flatten)]
    limits: KeyLimitArgs,
    /// Remove the key's policy, boundary and expiry, so that it has all rights in all buckets, or all rights of its user
    #[arg(long, conflicts_with_all = ["rights", "bucket", "prefix", "until", "policy"])]
    all: bool,
    #[command(flatten)]
    rest: RestArgs,
}

/// Runs `holdfast key rights`, which shows a key's policy, or first replaces it.
pub async fn run(args: &KeyRightsArgs, out: &mut Printer) -> Result<(), Failure> {
    let (rest, rights) = (args.rest.client()?, args.limits.rights()?);
    let id = args.key.id(&rest).await?;
    let id = id.as_str();
    let key = match rights {
        Some(rights) => rest.set_key_rights(id, &rights).await?.into_typed().key,
        None if args.all => rest.delete_key_policy(id).await?.into_typed().key,
        None => {
            let mut all = rest.keys().await?.into_typed().keys.into_iter();
            all.find(|key| key.access_key_id == id).ok_or_else(|| {
                Failure::new(
                    format!("no access key has the name or id {id}"),
                    "find it with `holdfast key list`",
                )
                .exit(Exit::NotFound)
            })?
        }
    };
    print_warnings(&key.warnings);
    let policy = key.policy.as_deref();
    let unlimited = match &key.user {
        Some(user) => format!("all rights of {user}, which `holdfast user show {user}` lists"),
        None => "all rights in all buckets".to_owned(),
    };
    let mut text = policy.map_or_else(
        || format!("{id} has no policy: it has {unlimited}"),
        policy_file::indented,
    );
    let mut fields = json!({ "access_key_id": id, "policy": policy });
    if let Some(boundary) = &key.boundary {
        text = match PastView::stored(boundary) {
            Some(view) => format!("{text}\nIt only reads {view}"),
            None => format!(
                "{text}\nIts boundary must allow each request, too:\n{}",
                policy_file::indented(boundary)
            ),
        };
        fields["boundary"] = boundary.as_str().into();
    }
    if let Some(expires) = &key.expires {
        text = format!("{text}\nThe key expires at {expires}");
        fields["expires"] = expires.as_str().into();
    }
    out.lines(text, || fields)
}
