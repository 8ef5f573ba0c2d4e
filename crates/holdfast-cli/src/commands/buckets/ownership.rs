//! `bucket owner`: the owner of a bucket, and whether it has ACLs.

use clap::{Args, ValueEnum};
use holdfast_client::rest::RestClient;
use holdfast_client::types::buckets::{OwnershipChange, OwnershipJson};
use holdfast_s3::model::acl::ObjectOwnership;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::{bucket_name, user_name};
use holdfast_terminal::print::{Printer, note};

use crate::commands::buckets::policy::confirm_public;

#[derive(ValueEnum, Clone, Copy, Debug)]
pub(super) enum AclsArg {
    /// Only policies decide, and the bucket's own ACL is removed (BucketOwnerEnforced)
    Off,
    /// An object belongs to the user who wrote it (ObjectWriter)
    On,
    /// The same, unless the writer sends bucket-owner-full-control (BucketOwnerPreferred)
    OwnerPreferred,
}

impl AclsArg {
    pub(super) const fn ownership(self) -> ObjectOwnership {
        match self {
            Self::Off => ObjectOwnership::BucketOwnerEnforced,
            Self::On => ObjectOwnership::ObjectWriter,
            Self::OwnerPreferred => ObjectOwnership::BucketOwnerPreferred,
        }
    }
}

/// Show or change who owns a bucket, and whether it has ACLs
#[derive(Args, Debug)]
pub struct BucketOwnerArgs {
    /// The bucket, as BUCKET or hf://BUCKET
    #[arg(value_parser = bucket_name)]
    bucket: String,
    /// Give the bucket to this user. Its policy and its grants stay
    #[arg(value_parser = user_name, group = "change")]
    user: Option<String>,
    /// Take the bucket from its user
    #[arg(long, group = "change")]
    none: bool,
    /// Turn ACLs on or off
    #[arg(long, value_enum, group = "change")]
    acls: Option<AclsArg>,
    /// Do not ask before ACLs are turned on
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn bucket_owner(args: BucketOwnerArgs, json: bool) -> Result<(), Failure> {
    let (rest, name) = (args.rest.client()?, args.bucket.as_str());
    let mut change = OwnershipChange::default();
    let answer = if let Some(acls) = args.acls {
        let ownership = acls.ownership();
        if ownership.has_acls() && !args.yes {
            confirm_public(&format!(
                "clients can then make objects of hf://{name} public, and earlier ACLs of objects count again"
            ))?;
        }
        change.object_ownership = Some(ownership.name().to_owned());
        rest.change_ownership(name, &change).await?
    } else if args.none || args.user.is_some() {
        change.user = Some(args.user.unwrap_or_default());
        rest.change_ownership(name, &change).await?
    } else {
        rest.ownership(name).await?
    };
    let owner = answer.ownership.user.as_deref().unwrap_or("no user");
    let mut out = Printer::new(json);
    out.line(
        format!(
            "hf://{name} belongs to {owner}; ACLs are {}",
            acls_in_words(&answer.ownership)
        ),
        || answer.into_json(),
    )?;
    out.finish()
}

/// Warns if ACLs can keep a bucket public whose policy was removed. A client that may not read them gets no warning.
pub(super) async fn warn_of_acls(rest: &RestClient, name: &str) {
    if let Ok(answer) = rest.ownership(name).await
        && !matches!(&*answer.ownership.object_ownership, "" | "BucketOwnerEnforced")
    {
        note(format_args!(
            "warning: ACLs are still {}. `holdfast bucket owner {name} --acls off` ends that",
            acls_in_words(&answer.ownership)
        ));
    }
}

/// Describes whether a bucket has ACLs. An empty ownership comes from the first release, which has no ACLs.
pub(super) fn acl_state(object_ownership: &str, is_public: bool) -> String {
    match object_ownership {
        "" | "BucketOwnerEnforced" => "off".to_owned(),
        name if is_public => format!("on ({name}), and that of the bucket is PUBLIC"),
        name => format!("on ({name}), so objects may be public"),
    }
}

pub fn acls_in_words(bucket: &OwnershipJson) -> String {
    let state = acl_state(&bucket.object_ownership, bucket.public_acl);
    if bucket.writers_replace_all {
        return state + "; its grant WRITE also covers the objects of others until the ACL is set again";
    }
    state
}
