//! `cluster token`: prints a token with which further nodes join.

use std::io::Write;

use holdfast_client::types::cluster::JoinInvitation;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::local_node::is_loopback;
use holdfast_terminal::print::Printer;

const COPY_TLS_SETTINGS: &str = "\nThat node would serve plain HTTP. Add the TLS settings of the other nodes, or \
                                 behind a proxy their --s3-advertise and --rest-advertise.";

/// Creates a join token. Only the token goes to standard output, so that it can be redirected into a file.
pub async fn run(rest: &RestArgs, json: bool) -> Result<(), Failure> {
    let answer = rest.client()?.create_join_token().await?;
    let JoinInvitation {
        token, join, expires, ..
    } = &*answer;
    let mut out = Printer::new(json);
    out.line(token, || answer.json().clone())?;
    out.finish()?;
    if !json {
        // A node of release 0.5.0 names no flags, and one behind a proxy that ends TLS has none.
        let tls_flags = answer.json()["tls_flags"].as_str().unwrap_or_default();
        let (tls_flags, tls_note) = match tls_flags {
            "" if rest.endpoints()?.iter().any(|url| url.scheme() == "https") => (String::new(), COPY_TLS_SETTINGS),
            "" => (String::new(), ""),
            flags => (format!(" {flags}"), ""),
        };
        let more = if is_loopback(join) {
            "--name NAME --s3-bind 127.0.0.1:PORT --rest-bind 127.0.0.1:PORT --node-bind 127.0.0.1:PORT\n\
             For nodes on other machines, first restart this one with --bind :: --advertise HOST."
        } else {
            "--bind :: --advertise HOST"
        };
        let _ = writeln!(
            std::io::stderr(),
            "Keep this token secret: it admits nodes until {expires}. Start each with:\n  \
             holdfast server --data DIR --join {join} --token TOKEN{tls_flags} {more}{tls_note}"
        );
    }
    Ok(())
}
