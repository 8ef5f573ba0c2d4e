//! `share`: prints a link with which anybody can read one object for a while.
//!
//! A node signs the link, because a link signed here with the root key could never be ended.

use clap::Args;
use holdfast_client::HfUri;
use holdfast_client::connection::leaves_tls;
use holdfast_client::rest::{Authentication, RestClient};
use holdfast_terminal::connection::{RestArgs, RestEndpointArgs, S3Args, with_trust};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::duration::{self, DAY_S};
use holdfast_terminal::print::{Printer, note, short_date};

use crate::commands::versions::selection::version_id;

/// Print a link with which anybody can read an object for a while
#[derive(Args, Debug)]
#[command(mut_arg("admin_token", |arg| arg.hide(true)))]
#[command(mut_arg("admin_token_from_file", |arg| arg.hide(true)))]
#[command(mut_arg("root_key_file", |arg| arg.hide(true)))]
#[command(mut_arg("send_admin_token", |arg| arg.hide(true)))]
pub struct ShareArgs {
    /// The object, as hf://BUCKET/KEY
    pub uri: HfUri,
    /// This version instead of the current one; `holdfast history` lists them
    #[arg(long, value_name = "ID", value_parser = version_id)]
    pub version_id: Option<String>,
    /// How long the link works, for example 30m, 12h or 1d; at most 7d
    #[arg(long = "for", value_name = "TIME", default_value = "1h")]
    pub lifetime: String,
    #[command(flatten)]
    pub s3: S3Args,
    #[command(flatten)]
    pub rest: RestEndpointArgs,
}

pub async fn run(args: ShareArgs, json: bool) -> Result<(), Failure> {
    let expires_s = seconds(&args.lifetime).ok_or_else(|| {
        Failure::usage(
            format!("a link cannot work for `{}`", args.lifetime),
            "write for example --for 30m, 12h or 1d; S3 allows 7d at most",
        )
    })?;
    let uri = args.uri.with_version(args.version_id);
    // A node also signs links to missing objects, so we check for a typo before the link is handed out.
    args.s3.client()?.head_object(&uri).await?;
    let endpoints = RestArgs {
        to: args.rest,
        ca_bundle: None,
    }
    .endpoints()?;
    let credentials = args.s3.credentials()?;
    let endpoints = with_trust(endpoints, args.s3.ca_bundle.as_deref())?;
    let rest = RestClient::new(&endpoints, Authentication::AccessKey(credentials))?;
    let link = rest.share(&uri, expires_s).await?;
    let mut out = Printer::new(json);
    out.line(&link.url, || link.json().clone())?;
    out.finish()?;
    if leaves_tls(endpoints.urls(), &link.url) {
        note(
            "warning: the link is plain HTTP, so others on the network can read it and the object; behind a proxy, \
             start the nodes with --s3-advertise https://HOST",
        );
    }
    if !json {
        let (until, signer) = (short_date(&link.until), &link.signed_by);
        note(format!(
            "The link works until {until} UTC, while the key {signer} may read the object."
        ));
    }
    Ok(())
}

fn seconds(text: &str) -> Option<u64> {
    duration::seconds(text).ok().filter(|seconds| *seconds <= 7 * DAY_S)
}

#[cfg(test)]
mod tests {
    use super::seconds;

    #[test]
    fn lifetimes_need_a_unit_and_end_at_a_week() {
        assert_eq!(
            ["1s", "30m", "1d", "1w"].map(seconds),
            [1, 1_800, 86_400, 604_800].map(Some)
        );
        assert_eq!(
            ["", "d", "60", "0s", "8d", "-1h", "18446744073709551615w"].map(seconds),
            [None; 7]
        );
    }
}
