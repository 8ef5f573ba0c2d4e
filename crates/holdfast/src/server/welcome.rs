//! Shows the operator a ready node's endpoints, and where its keys are. The keys themselves are not shown, because more
//! people can read a log than a data directory.

use std::io::Write;
use std::net::SocketAddr;

use holdfast_client::shell_quote::quote;
use tracing::info;

use crate::config::{LogFormat, ServerConfig};
use crate::server::logging;

/// Prints the banner of a node that is ready. `code` is the default erasure code, such as `4+2`.
pub fn show(config: &ServerConfig, code: Option<&str>) {
    describe(config, code);
    logging::print(&config.provisioning.ready_stderr);
    let text = config.provisioning.ready_stdout.clone();
    if !text.is_empty() {
        // Standard output may be a full pipe, which must block neither the node nor its log.
        let _ = std::thread::Builder::new().spawn(move || std::io::stdout().write_all(text.as_bytes()));
    }
}

fn describe(config: &ServerConfig, code: Option<&str>) {
    let data = std::path::absolute(&config.data).unwrap_or_else(|_| config.data.clone());
    let [root_key, admin_token] = ["root-key", "admin-token"].map(|name| data.join(name).display().to_string());
    let (s3, console) = (&config.s3_advertise, config.console_url());
    let scheme = if config.tls.is_some() { "https" } else { "http" };
    // In a container, also shows the loopback URL, where the host usually reaches the published ports.
    let on_loopback = |bound: SocketAddr, path: &str| {
        let is_shown = config.advertises_private_name() && bound.ip().is_unspecified();
        let url = is_shown.then(|| format!("  or {scheme}://127.0.0.1:{}{path}", bound.port()));
        url.unwrap_or_default()
    };
    if config.log_format == LogFormat::Json {
        info!(
            console,
            s3,
            erasure = code,
            root_key_file = root_key,
            admin_token_file = admin_token,
            "open the console, and sign in with the root key"
        );
        return;
    }
    let env = format!("holdfast env --data {}", quote(&data.display().to_string()));
    let mut lines = vec![
        "Holdfast is ready.".to_owned(),
        format!("console      {console}{}", on_loopback(config.rest_bind, "/console/")),
        format!(
            "S3           {s3}{}  (region {})",
            on_loopback(config.s3_bind, ""),
            config.region
        ),
        format!("root key     in {root_key}"),
        format!("admin token  in {admin_token}"),
        format!("for a shell  eval \"$({env})\""),
    ];
    lines.extend(code.map(|code| format!("erasure code {code}  (see `holdfast cluster erasure`)")));
    logging::print(&format!("\n{}\n\n", lines.join("\n  ")));
}
