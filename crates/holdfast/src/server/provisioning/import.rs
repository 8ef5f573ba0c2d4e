//! Runs `holdfast import DIR` against this server, and holds back the clients until that makes no difference to them.
//!
//! The command is a child process, because this library must not use the crate of the client commands. Its lines go to
//! the log.
//!
//! Liveness probes pass meanwhile, because closed ports would get every long import killed.
//!
//! **Invariants.** Clients are first let in when the command says that all buckets and keys exist, or has succeeded. From
//! then on the cluster asks the command for what it has not copied yet (rule M6).
//!
//! The buckets are recorded before that. Once the record exists, no failure of the import stops the server, and no bucket
//! in it is imported a second time, because a client may have deleted it after its finish.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::frontends::{Frontends, PrivatePorts};
use holdfast_core::types::import::ImportState;
use holdfast_node::cluster::ClusterClient;
use holdfast_node::cluster::remotes::{REMOTE_ADDRESSES, REMOTE_SECRETS};
use holdfast_node::runtime::RunningNode;
use holdfast_objects::backend::Backend;
use holdfast_objects::error::{BackendResult, OperationError};
use holdfast_objects::features::imports::report_halt;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::secret_file::write_secret;
use holdfast_terminal::wording::{DIRECTORY_IS_SERVED, DIRECTORY_STAYS_SERVED};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdout, Command};
use tokio::sync::Notify;
use tracing::{error, info, warn};

use crate::advice::AdvisedError;
use crate::config::{DirectoryImport, ImportReceipt, ServerConfig};
use crate::server::provisioning::Provisioner;
use crate::server::provisioning::receipt::volume_state;
use crate::server::reexec::own_program;
use crate::server::secrets;

/// The variable that a server sets for its `holdfast import` child, which makes the child die with the server.
const CHILD_VARIABLE: &str = "HOLDFAST_ENDS_WITH_PARENT";
/// The first delay before a failed import is rerun. It grows to minutes, because each run reads all metadata.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(600);
/// Import lines with these words are logged as warnings, so that a filter that hides progress still shows omissions.
const WARNING_WORDS: [&str; 8] = [
    "--leave-out",
    "left out",
    "left alone",
    "stay behind",
    "not imported: ",
    "is disabled",
    "becomes an operator",
    "warning: ",
];

/// An import that has not begun, while the clients wait for it.
pub struct StartupImport {
    wanted: DirectoryImport,
    ports: PrivatePorts,
    backend: Arc<Backend>,
    variables: Vec<(&'static str, String)>,
}

/// What one run of `holdfast import` has announced on standard error.
#[derive(Default)]
struct ChildReport {
    has_served: bool,
    last_error: Option<String>,
}

impl StartupImport {
    /// Holds back client requests, and prepares the import. Returns `None` unless the settings ask for an import.
    pub async fn prepare(
        config: &ServerConfig,
        node: &RunningNode,
        frontends: &mut Frontends,
    ) -> Result<Option<Self>, Failure> {
        let Some(wanted) = config.provisioning.import.clone() else {
            return Ok(None);
        };
        let ports = frontends.hold_requests().await.map_err(AdvisedError::into_failure)?;
        let (root, admin_token) = secrets::current(config, node);
        let variables = vec![
            ("HOLDFAST_ENDPOINT", format!("http://{}", ports.s3)),
            ("HOLDFAST_REST_ENDPOINT", format!("http://{}", ports.rest)),
            ("HOLDFAST_ADMIN_TOKEN", admin_token),
            // `MINIO_ROOT_USER` lets the import recognise the service accounts of the root user.
            ("MINIO_ROOT_USER", root.id.clone()),
            ("AWS_ACCESS_KEY_ID", root.id),
            ("AWS_SECRET_ACCESS_KEY", root.secret),
            ("AWS_REGION", config.region.clone()),
            ("NO_PROXY", ports.rest.ip().to_string()),
            (CHILD_VARIABLE, "yes".to_owned()),
        ];
        let import = Self {
            wanted,
            ports,
            backend: frontends.backend(),
            variables,
        };
        import.forget_remote(node.client()).await;
        Ok(Some(import))
    }

    /// Runs the import to its end, and calls `announce` when it lets the clients in. Dropping the future kills the child.
    /// It must run on the main thread, because Linux signals the child when the thread that spawned it ends.
    pub async fn run(
        mut self,
        node: &RunningNode,
        provisioner: &mut Provisioner,
        announce: &dyn Fn(),
    ) -> Result<(), Failure> {
        warn!(
            "importing {}. Requests wait until its buckets exist, and are served while the objects are copied",
            self.wanted.directory.display()
        );
        let (is_safe, hold) = (Notify::new(), self.ports.hold.clone());
        let importing = async {
            let mut pause = RETRY_MIN;
            while let Err(failure) = self.run_child(node.client(), &is_safe).await {
                self.halt(failure, &is_safe)?;
                self.forget_remote(node.client()).await;
                info!("the server runs the import again by itself in {} s", pause.as_secs());
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(RETRY_MAX);
            }
            report_halt(&self.backend, None);
            is_safe.notify_one();
            Ok::<(), Failure>(())
        };
        let opening = async {
            is_safe.notified().await;
            provisioner.create_buckets().await;
            hold.release();
            announce();
            Ok::<(), Failure>(())
        };
        tokio::try_join!(importing, opening).map(drop)
    }

    /// Runs `holdfast import` once. Succeeds when the import has ended and the receipt is written.
    async fn run_child(&mut self, client: &ClusterClient, is_safe: &Notify) -> Result<(), Failure> {
        let mut ended = Vec::new();
        if let Some(served) = &self.wanted.served_buckets {
            let running = buckets_in(client, &[ImportState::Running]).await?;
            ended.extend(served.difference(&running).cloned());
        }
        let cannot_run = |error: io::Error| Failure::io("`holdfast import` cannot be run", &error);
        // Notes MinIO's last write before the import runs, so that no write after the import's last check goes
        // unnoticed.
        let text = volume_state(&self.wanted.directory);
        let mut child = self.spawn(&ended).map_err(cannot_run)?;
        let (output, notes) = (child.stdout.take(), child.stderr.take());
        let ((), report) = tokio::try_join!(relay_output(output), self.follow_notes(notes, client, is_safe))?;
        let status = child.wait().await.map_err(cannot_run)?;
        // An import that fails only for damaged files counts as finished, because another run would not recover them.
        let may_have_finished = report.has_served && report.last_error.is_some();
        let has_finished =
            status.success() || (may_have_finished && buckets_in(client, &[ImportState::Running]).await?.is_empty());
        if !has_finished {
            return Err(self.failure(&report.last_error.unwrap_or_else(|| format!("it ended with {status}"))));
        }
        let receipt = &self.wanted.receipt.file;
        if status.success() {
            write_secret(receipt, &text)?;
        } else {
            write_secret(receipt, &format!("{text}\n{}", ImportReceipt::INCOMPLETE))?;
        }
        let directory = self.wanted.directory.display();
        if !status.success() {
            error!("the import of {directory} has ended without the objects named above. All others are served");
        } else if ended.is_empty() {
            info!("the import of {directory} is complete, and later starts do not repeat it");
        } else {
            warn!(
                "the import of {directory} has ended. That of {} had ended before, so only the earlier log shows whether \
                 objects stayed behind",
                ended.join(", ")
            );
        }
        Ok(())
    }

    /// Logs the import's standard error, and acts on `DIRECTORY_IS_SERVED` and `DIRECTORY_STAYS_SERVED`.
    async fn follow_notes(
        &mut self,
        notes: Option<ChildStderr>,
        client: &ClusterClient,
        is_safe: &Notify,
    ) -> Result<ChildReport, Failure> {
        let mut report = ChildReport::default();
        let Some(notes) = notes else { return Ok(report) };
        let mut lines = BufReader::new(notes).split(b'\n');
        while let Ok(Some(line)) = lines.next_segment().await {
            let line = String::from_utf8_lossy(&line);
            if line == DIRECTORY_STAYS_SERVED {
                self.halt(self.failure(report.last_error.as_deref().unwrap_or_default()), is_safe)?;
            }
            if let Some(cause) = line.strip_prefix("error: ") {
                report.last_error = Some(cause.to_owned());
            }
            if report.last_error.is_some() {
                error!("import: {line}");
            } else {
                log_line(&line);
            }
            if line == DIRECTORY_IS_SERVED {
                self.record_buckets(client).await?;
                report.has_served = true;
                report_halt(&self.backend, None);
                is_safe.notify_one();
            }
        }
        Ok(report)
    }

    async fn record_buckets(&mut self, client: &ClusterClient) -> Result<(), Failure> {
        let mut names = buckets_in(client, &[ImportState::Running, ImportState::Finished]).await?;
        names.extend(self.wanted.served_buckets.iter().flatten().cloned());
        if self.wanted.served_buckets.as_ref() != Some(&names) {
            let lines = Vec::from_iter(names.iter().map(String::as_str));
            write_secret(&self.wanted.served_record, &lines.join("\n"))?;
            self.wanted.served_buckets = Some(names);
        }
        Ok(())
    }

    fn failure(&self, cause: &str) -> Failure {
        let what = format!("the import of {} has failed: {cause}", self.wanted.directory.display());
        let state = "what was imported or written so far stays".to_owned();
        Failure::new(what, &self.wanted.advice).changes(Changes::Partial(state))
    }

    /// Handles a failed import: returns the failure if no client was served yet, or else logs it and lets clients in.
    fn halt(&self, failure: Failure, is_safe: &Notify) -> Result<(), Failure> {
        if self.wanted.served_buckets.is_none() {
            return Err(failure);
        }
        error!("{}. This server goes on serving. {}", failure.what, failure.advice);
        report_halt(&self.backend, Some(format!("see the server's log; {}", failure.what)));
        is_safe.notify_one();
        Ok(())
    }

    /// Removes the remote of an ended import process, because it names a free port at which another user could pose as
    /// the source. Without the remote, the imports wait until the next child defines it again.
    async fn forget_remote(&self, client: &ClusterClient) {
        let Some(remote) = &self.wanted.remote else { return };
        if let Err(error) = remove_remote(client, remote).await {
            warn!(%error, remote, "the remote of an earlier import cannot be removed");
        }
    }

    fn spawn(&self, ended_buckets: &[String]) -> io::Result<Child> {
        let mut command = Command::new(own_program()?);
        command
            .arg0("holdfast")
            .arg("import")
            .arg(&self.wanted.directory)
            .args(["--yes", "--keep-serving"]);
        command.args(ended_buckets.iter().map(|name| format!("--except={name}")));
        // Skips the check of free space once clients depend on the import, which then runs while there is room.
        if self.wanted.ignores_room || self.wanted.served_buckets.is_some() {
            command.arg("--ignore-room");
        }
        command.args(self.wanted.allows_deletions.then_some("--allow-deletions"));
        command.args(self.wanted.leave_out.iter().map(|word| format!("--leave-out={word}")));
        // Clears `HOLDFAST_…` and `AWS_…` variables for the child, because they may name another cluster or other keys.
        let is_setting = |name: &OsString| {
            name.to_str()
                .is_some_and(|name| name.starts_with("HOLDFAST_") || name.starts_with("AWS_"))
        };
        for name in std::env::vars_os().map(|(name, _)| name).filter(is_setting) {
            command.env_remove(name);
        }
        command.envs(self.variables.clone());
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command.kill_on_drop(true).spawn()
    }
}

async fn buckets_in(client: &ClusterClient, states: &[ImportState]) -> Result<BTreeSet<String>, Failure> {
    let buckets = client.buckets().await.map_err(|fault| {
        let what = format!("the imported buckets cannot be listed: {}", OperationError::from(fault));
        Failure::new(what, "see `holdfast cluster status`")
    })?;
    let chosen = buckets.iter().filter(|bucket| states.contains(&bucket.settings.import));
    Ok(chosen.map(|bucket| bucket.name.clone()).collect())
}

/// Deletes a remote's address and secret. Unlike `holdfast remote delete`, it does so even if imports use the remote.
async fn remove_remote(client: &ClusterClient, remote: &str) -> BackendResult<()> {
    for prefix in [REMOTE_SECRETS, REMOTE_ADDRESSES] {
        let name = [prefix, remote].concat();
        if client.setting(&name).await?.is_some() {
            client.change_setting(&name, |_| None).await?;
        }
    }
    Ok(())
}

/// Copies the import's standard output to the log. Never fails.
async fn relay_output(output: Option<ChildStdout>) -> Result<(), Failure> {
    let Some(output) = output else { return Ok(()) };
    let mut lines = BufReader::new(output).split(b'\n');
    while let Ok(Some(line)) = lines.next_segment().await {
        log_line(&String::from_utf8_lossy(&line));
    }
    Ok(())
}

fn log_line(line: &str) {
    if WARNING_WORDS.iter().any(|word| line.contains(word)) {
        warn!("import: {line}");
    } else if !line.trim().is_empty() {
        info!("import: {line}");
    }
}

/// Has the kernel kill a server's import child when that server dies. The child would otherwise retry forever.
pub fn end_with_parent() {
    #[cfg(target_os = "linux")]
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        let _ = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
    }
}
