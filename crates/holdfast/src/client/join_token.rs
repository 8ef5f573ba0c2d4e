//! `cluster token`: prints a token with which further nodes join.

use std::io::Write;

use serde_json::json;

use crate::client::connection::RestArgs;
use crate::client::print::Printer;
use crate::client::rest::{RestClient, text};
use crate::config::is_loopback;
use crate::failure::Failure;

/// Standard output has only the token, so that it can go into a file.
pub async fn run(rest: &RestArgs, json: bool) -> Result<(), Failure> {
    let answer = RestClient::from_args(rest)?
        .post(&["cluster", "join-token"], json!({}))
        .await?;
    let [token, join, expires] = ["token", "join", "expires"].map(|field| text(&answer, field).unwrap_or_default());
    let mut out = Printer::new(json);
    out.line(token, || answer.clone())?;
    out.finish()?;
    if !json {
        let more = if is_loopback(join) {
            "--name NAME --s3-bind 127.0.0.1:PORT --rest-bind 127.0.0.1:PORT --node-bind 127.0.0.1:PORT\n\
             For nodes on other machines, first restart this one with --bind :: --advertise HOST."
        } else {
            "--bind :: --advertise HOST"
        };
        let _ = writeln!(
            std::io::stderr(),
            "Keep this token secret: it admits nodes until {expires}. Start each with:\n  \
             holdfast server --data DIR --join {join} --token TOKEN {more}"
        );
    }
    Ok(())
}
