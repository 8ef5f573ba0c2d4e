//! What a replaced secret means for the files by which this shell and the nightly backup reach the cluster.

use std::path::Path;

use holdfast_client::connection::{CaBundle, Endpoints, TrustedAuthorities};
use holdfast_client::rest::RestClient;
use holdfast_client::shell_quote::quote;
use holdfast_s3::admin::secret_names::CERTIFICATES;
use holdfast_terminal::confirm::{can_ask, confirm};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::{root_key_file, secret_file};
use holdfast_terminal::print::note;

const LOCK_OUT: &str = "the certificates were replaced before, so this locks out the clients of --tls-auto and the \
                        gateways that have not got the new authority or gateway token since";

/// The file of `--root-key-file`, if this cluster accepts its key. Comparing ids is not enough, because the root keys of
/// two clusters may have the same id.
pub(super) async fn own_root_key_file(args: &RestArgs) -> Option<&Path> {
    let path = args.root_key_path()?;
    args.client_with_root_key(path).ok()?.secrets().await.ok().map(|_| path)
}

/// Writes the new root secret into the key file if that has the old one. Only warns, so the secret is still printed.
pub(super) fn renew_root_key(path: &Path, id: &str, secret: &str) {
    if root_key_file::read(path).is_ok_and(|(old_id, old_secret)| old_id == id && old_secret != secret) {
        match secret_file::write_secret(path, &root_key_file::text(id, secret)) {
            Ok(()) => note(format_args!("{} has the new secret.", path.display())),
            Err(failure) => note(format_args!("warning: {}; write the new secret into it", failure.what)),
        }
    }
}

/// Asks before the certificates are replaced again, as a client's copy of the authority outlasts only one replacement.
/// A script is stopped only if it would lock itself out.
pub(super) async fn confirm_lock_out(args: &RestArgs, rest: &RestClient) -> Result<(), Failure> {
    let listed = rest.secrets().await?.into_typed().secrets;
    if !(listed.iter()).any(|it| it.name == CERTIFICATES && (it.replaced.is_some() || it.progress.is_some())) {
        return Ok(());
    }
    if let Some(command) = renewal_command(args, rest).await {
        let warning = format!("{LOCK_OUT}. This shell is one of them, until you run `{command}`");
        return confirm(
            &warning,
            &format!("run `{command}`, renew the other clients, and try again"),
        );
    }
    if can_ask() {
        return confirm(
            LOCK_OUT,
            "give them the output of `holdfast authority` and the gateway token first",
        );
    }
    note(format_args!("warning: {LOCK_OUT}"));
    Ok(())
}

/// What the operator must do after the certificates were replaced.
pub(super) async fn certificates_advice(args: &RestArgs, rest: &RestClient) -> String {
    let of_shell = renewal_command(args, rest).await;
    let of_shell = of_shell.map(|command| format!("\nFor this shell and its nightly backup, run `{command}`."));
    format!(
        "Copy each node's identity again, with `holdfast identity`. Before the next replacement, give gateways the new\n\
         content of the file gateway-token, and clients of --tls-auto the output of `holdfast authority`.{}",
        of_shell.unwrap_or_default()
    )
}

/// The command that renews the file of `--ca-bundle`, if that lacks the authority by which the nodes serve.
async fn renewal_command(args: &RestArgs, rest: &RestClient) -> Option<String> {
    let path = args.ca_bundle.as_deref()?;
    let present = rest.authority().await.ok()?.into_typed().certificate;
    let trusted = TrustedAuthorities::Only(CaBundle::from_pem(present.as_bytes(), path).ok()?);
    let endpoints = Endpoints::new(args.endpoints().ok()?).trusting(trusted);
    let without_spaces = |text: &str| String::from_iter(text.split_whitespace());
    if !endpoints.uses_tls() || without_spaces(&std::fs::read_to_string(path).ok()?).contains(&without_spaces(&present))
    {
        return None;
    }
    // Tries the authority first: nodes with their own certificate fail this, and their clients must keep their bundle.
    let http = endpoints.http().ok()?;
    for url in endpoints.urls() {
        if http.get(url.join("health/live").ok()?).send().await.is_ok() {
            return Some(format!(
                "holdfast authority --output {}",
                quote(&path.to_string_lossy())
            ));
        }
    }
    None
}
