//! Writes the file from which a shell reads endpoints and keys of a test cluster, with `. FILE`.
//!
//! Scripts rely on the names. Every value is quoted, so that no directory name or key can run a
//! command.

use std::path::Path;

use holdfast_client::shell_quote::quote;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::secret_file::write_secret;

use crate::dev::cluster::{DevCluster, absolute};
use crate::dev::node::DevNode;

/// The file in the cluster's directory that holds the absolute path of the environment file.
const PATH_FILE: &str = "env-file-path";

pub fn write(path: &Path, cluster: &DevCluster, pids: &[i32]) -> Result<(), Failure> {
    write_secret(path, &text(cluster, pids))?;
    write_secret(&cluster.dir.join(PATH_FILE), &absolute(path)?.to_string_lossy())
}

/// Writes the endpoints and last process of each node into the environment file, and keeps the other lines.
/// A file that was removed, or that another cluster has written since, is left alone.
pub fn update_pids(cluster: &DevCluster) -> Result<(), Failure> {
    let path = std::fs::read_to_string(cluster.dir.join(PATH_FILE)).unwrap_or_default();
    let old = std::fs::read_to_string(&path).unwrap_or_default();
    let pid = |node: &DevNode| Some(node.last_process()?.pid);
    let pids: Option<Vec<i32>> = cluster.nodes().iter().map(pid).collect();
    let Some(pids) = pids.filter(|_| old.contains(&cluster.state.access_key)) else {
        return Ok(());
    };
    let (new, mut updated) = (text(cluster, &pids), old.clone());
    for name in ["PIDS", "S3_ENDPOINTS", "REST_ENDPOINTS"] {
        let is_it = |line: &&str| line.starts_with(&format!("export HOLDFAST_{name}="));
        if let Some((old_line, new_line)) = old.lines().find(is_it).zip(new.lines().find(is_it)) {
            updated = updated.replacen(old_line, new_line, 1);
        }
    }
    write_secret(Path::new(&path), &updated)
}

fn text(cluster: &DevCluster, pids: &[i32]) -> String {
    let nodes = cluster.nodes();
    let join = |texts: Vec<String>| texts.join(",");
    let state = &cluster.state;
    let mut lines = vec![
        (
            "HOLDFAST_S3_ENDPOINTS",
            join(nodes.iter().map(|node| cluster.s3_endpoint(node)).collect()),
        ),
        (
            "HOLDFAST_REST_ENDPOINTS",
            join(nodes.iter().map(|node| cluster.rest_endpoint(node)).collect()),
        ),
        ("HOLDFAST_PIDS", join(pids.iter().map(i32::to_string).collect())),
        ("HOLDFAST_ADMIN_TOKEN", state.admin_token.clone()),
        ("AWS_ACCESS_KEY_ID", state.access_key.clone()),
        ("AWS_SECRET_ACCESS_KEY", state.secret_key.clone()),
        ("AWS_REGION", state.region.clone()),
        ("AWS_DEFAULT_REGION", state.region.clone()),
    ];
    if let Some(bundle) = cluster.ca_bundle() {
        lines.push(("AWS_CA_BUNDLE", bundle.to_string_lossy().into_owned()));
    }
    let mut out = String::new();
    for (name, value) in lines {
        out.push_str(&format!("export {name}={}\n", quote(&value)));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dev::cluster::DevState;

    #[test]
    fn a_shell_reads_back_what_was_written() {
        let mut state = DevState::new(2, 9000, true, false).expect("valid");
        state.secret_key = "a'b $(touch /nonexistent) \"c\" \\ d".to_owned();
        let cluster = DevCluster {
            dir: "/tmp/it's here".into(),
            state,
        };
        let script = format!(
            "{}printf '%s\\n' \"$AWS_SECRET_ACCESS_KEY\" \"$AWS_CA_BUNDLE\" \"$HOLDFAST_PIDS\" \"$HOLDFAST_REST_ENDPOINTS\"",
            text(&cluster, &[7, 8])
        );
        let output = std::process::Command::new("sh")
            .args(["-eu", "-c", &script])
            .output()
            .expect("a shell");
        let read = String::from_utf8(output.stdout).expect("UTF-8");
        let lines: Vec<&str> = read.lines().collect();
        assert_eq!(
            lines,
            [
                cluster.state.secret_key.as_str(),
                "/tmp/it's here/tls/ca.pem",
                "7,8",
                "https://127.0.0.1:9001,https://127.0.0.1:9011"
            ]
        );
    }
}
