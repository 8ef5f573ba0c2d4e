//! `setup`: gives this machine an operator's shell, a nightly backup, and copies of the nodes' identities.
//!
//! Shell and backup sign with the root key. A user of their own would be one more secret, and `apply --prune` would
//! delete it. Identities are not fetched over REST, because whoever has the root key could then speak as a node.
//!
//! **Invariants.** Nothing is written before the cluster has accepted the root key. A backup key is never replaced, so
//! the command may be repeated. No file has the admin token, so its replacement breaks nothing here.
//!
//! **Weak**: a root key that is replaced elsewhere, such as in the console, stops the nightly backup until `setup` is
//! repeated.

mod files;

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::Args;
use holdfast_backup::seal::BackupKey;
use holdfast_client::connection::{CaBundle, Credentials, Endpoints, TrustedAuthorities};
use holdfast_client::rest::{Authentication, RestClient};
use holdfast_s3::encoding::binary::from_base64;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::identity_file::IdentityFile;
use holdfast_terminal::input::secret_file::{write_public, write_secret};
use holdfast_terminal::input::{policy_file, root_key_file};
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::wording::some_of;
use serde_json::json;

use files::{ARCHIVE_PREFIX, UnitSettings, shell_settings};

const SERVICE: &str = "holdfast-backup.service";
const TIMER: &str = "holdfast-backup.timer";
const UNITS: [(&str, &str); 2] = [
    (
        SERVICE,
        include_str!("../../../../../deploy/backup/holdfast-backup.service"),
    ),
    (
        TIMER,
        include_str!("../../../../../deploy/backup/holdfast-backup.timer"),
    ),
];
const SETTINGS_TEMPLATE: &str = include_str!("../../../../../deploy/backup/holdfast-backup.env");

// The paths that `setup` uses, relative to the root directory. The systemd unit names some of them, too.
const SHELL_SETTINGS: &str = "etc/holdfast/operator.env";
const ROOT_KEY: &str = "etc/holdfast/root-key";
const AUTHORITY: &str = "etc/holdfast/ca.pem";
const BACKUP_KEY: &str = "etc/holdfast-backup/backup-key";
const UNIT_SETTINGS: &str = "etc/holdfast-backup/holdfast-backup.env";
const IDENTITIES: &str = "etc/holdfast-backup/identities";
const UNIT_DIRECTORY: &str = "etc/systemd/system";
const ARCHIVE_DISK: &str = "var/lib/private/holdfast-backup";

/// The variable of the unit's settings that records for which cluster this machine is set up.
const CLUSTER_ID: &str = "CLUSTER_ID";

/// Set up an operator's shell and the nightly backup on this machine
///
/// Run it as root, with the files that `holdfast identity` has written on the nodes. It keeps a copy of each identity,
/// makes a backup key, installs a systemd timer, and makes the first backup. Run it again after you add a node: the
/// backup key and your own settings of the backup stay.
#[derive(Args, Debug)]
pub struct SetupArgs {
    /// Files from `holdfast identity`. The first one gives the endpoints and the root key
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Back up to https://HOST/BUCKET/PREFIX, with the variables HOLDFAST_ARCHIVE_* of this shell [default: as before,
    /// or a directory in /var/lib/private/holdfast-backup]
    #[arg(long, value_name = "URL")]
    archive: Option<String>,
    /// S3 endpoints, separated by commas [default: those that the nodes advertise]
    #[arg(long, value_name = "URLS")]
    endpoints: Option<String>,
    /// REST endpoints, separated by commas [default: those that the nodes advertise]
    #[arg(long, value_name = "URLS")]
    rest_endpoints: Option<String>,
    /// Trusted certificates, in PEM [default: the authority of --tls-auto, or else those of the system]
    #[arg(long, value_name = "FILE")]
    ca_bundle: Option<PathBuf>,
    /// For tests: write all files below this directory, and start nothing. The files name each other with this prefix,
    /// so they do not work in an image that is booted later
    #[arg(long, value_name = "DIR", hide = true)]
    root: Option<PathBuf>,
    /// Do not ask before settings are replaced that may be another cluster's
    #[arg(short, long)]
    yes: bool,
}

struct MachineSetup {
    root: PathBuf,
    /// The first identity file, with its endpoints and authority overridden by the flags.
    cluster: IdentityFile,
}

pub async fn run(args: SetupArgs, json: bool) -> Result<(), Failure> {
    let copies = args.files.iter().map(|path| IdentityFile::read(path));
    let copies = copies.collect::<Result<Vec<_>, _>>()?;
    let setup = MachineSetup::of(&args, &copies)?;
    let settings = setup.unit_settings(args.archive.as_deref())?;
    let archive = settings.get("ARCHIVE").unwrap_or_default();
    let is_key_new = setup.lacks_backup_key(archive)?;
    let members = setup.single_disk_members().await?;
    if let Some(warning) = setup.replacement_warning().filter(|_| !args.yes) {
        confirm(warning, "set up each cluster on a machine of its own")?;
    }
    let unfinished = |failure: Failure| failure.changes(Changes::Partial("the same command continues".into()));
    setup.write(&settings, archive, is_key_new).map_err(unfinished)?;
    (copies.iter().try_for_each(|copy| setup.store_identity(copy))).map_err(unfinished)?;
    setup.warn_of_risks(archive, members);
    let (shell, key) = (setup.text_of(SHELL_SETTINGS), setup.text_of(BACKUP_KEY));
    if is_key_new {
        note(format_args!(
            "{key} is a new backup key. Keep a copy somewhere else: without it, nobody can read the backups."
        ));
    }
    start_backups(args.root.is_some().then_some(&setup.root), json).map_err(unfinished)?;
    let mut out = Printer::for_changes(json);
    let text = format!("The nightly backup goes to {archive}. For an operator's shell, run: . {shell}");
    out.line(
        text,
        || json!({ "archive": archive, "backup_key_file": key, "env_file": shell }),
    )?;
    out.finish()
}

impl MachineSetup {
    fn of(args: &SetupArgs, copies: &[IdentityFile]) -> Result<Self, Failure> {
        let mut cluster = copies[0].clone();
        if let Some(index) = copies.iter().position(|copy| copy.cluster_id != cluster.cluster_id) {
            let (first, other) = (args.files[0].display(), args.files[index].display());
            let what = format!("{first} and {other} are of different clusters");
            return Err(Failure::usage(what, "name only the files of one cluster"));
        }
        cluster.s3_endpoints = args.endpoints.clone().unwrap_or(cluster.s3_endpoints);
        cluster.rest_endpoints = args.rest_endpoints.clone().unwrap_or(cluster.rest_endpoints);
        Endpoints::parse(&cluster.s3_endpoints)?;
        if let Some(path) = &args.ca_bundle {
            cluster.authority = Some(policy_file::text(path)?);
        }
        let root = std::path::absolute(args.root.as_deref().unwrap_or_else(|| Path::new("/")));
        let root = root.map_err(|error| Failure::io("--root names no directory", &error))?;
        Ok(Self { root, cluster })
    }

    fn text_of(&self, place: &str) -> String {
        self.root.join(place).display().to_string()
    }

    fn authority_file(&self) -> Option<String> {
        self.cluster.authority.as_ref().map(|_| self.text_of(AUTHORITY))
    }

    fn identities(&self) -> PathBuf {
        self.root.join(IDENTITIES).join(&self.cluster.cluster_id)
    }

    /// Returns a warning if this machine has settings that are not known to be this cluster's.
    fn replacement_warning(&self) -> Option<&'static str> {
        let settings = UnitSettings(fs::read_to_string(self.root.join(UNIT_SETTINGS)).unwrap_or_default());
        let exists = |place: &str| self.root.join(place).exists();
        match settings.get(CLUSTER_ID) {
            Some(id) if id == self.cluster.cluster_id => None,
            Some(_) => Some("this machine is set up for another cluster, whose nightly backup would end"),
            None => [UNIT_SETTINGS, SHELL_SETTINGS, ROOT_KEY].into_iter().any(exists).then_some(
                "this machine has settings that name no cluster; if they are for another cluster, its nightly backup would end",
            ),
        }
    }

    fn unit_settings(&self, archive: Option<&str>) -> Result<UnitSettings, Failure> {
        let path = self.root.join(UNIT_SETTINGS);
        let mut settings = match fs::read_to_string(&path) {
            Ok(text) => UnitSettings(text),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                UnitSettings(SETTINGS_TEMPLATE.replace(&format!("/{ARCHIVE_DISK}"), &self.text_of(ARCHIVE_DISK)))
            }
            Err(error) => return Err(Failure::io(format!("{} cannot be read", path.display()), &error)),
        };
        settings.set(CLUSTER_ID, Some(&self.cluster.cluster_id))?;
        settings.set("HOLDFAST_REST_ENDPOINTS", Some(&self.cluster.rest_endpoints))?;
        settings.set("AWS_CA_BUNDLE", self.authority_file().as_deref())?;
        if archive.is_some_and(|url| !url.contains("://")) {
            let what = format!("--archive takes a URL, because the service can write only below /{ARCHIVE_DISK}");
            return Err(Failure::usage(
                what,
                "mount the disk for the archive there, and leave out --archive",
            ));
        }
        if archive.is_some() {
            settings.set("ARCHIVE", archive)?;
            for (name, value) in std::env::vars_os().filter(|(_, value)| !value.is_empty()) {
                if let Some(name) = name.to_str().filter(|name| name.starts_with(ARCHIVE_PREFIX)) {
                    settings.set(name, value.to_str())?;
                }
            }
        }
        Ok(settings)
    }

    /// Whether a new backup key is needed. Fails if the archive exists already, because a new key could not open it.
    fn lacks_backup_key(&self, archive: &str) -> Result<bool, Failure> {
        let is_lacking = self.root.join(BACKUP_KEY).symlink_metadata().is_err();
        if is_lacking && fs::read_dir(archive).is_ok_and(|mut files| files.next().is_some()) {
            return Err(Failure::new(
                format!("{archive} is not empty, and this machine has no backup key"),
                format!(
                    "copy that archive's key to {}, or move the archive away",
                    self.text_of(BACKUP_KEY)
                ),
            ));
        }
        Ok(is_lacking)
    }

    /// Tests the endpoints and the root key. Returns the members that could be refilled from a copy of their identity.
    async fn single_disk_members(&self) -> Result<Vec<String>, Failure> {
        let (cluster, mut endpoints) = (&self.cluster, Endpoints::parse(&self.cluster.rest_endpoints)?);
        if let Some(pem) = &cluster.authority {
            let bundle = CaBundle::from_pem(pem.as_bytes(), &self.root.join(AUTHORITY))?;
            endpoints = endpoints.trusting(TrustedAuthorities::Only(bundle));
        }
        let key = Authentication::AccessKey(Credentials::new(&cluster.root_key_id, &cluster.root_secret));
        let status = RestClient::new(&endpoints, key)?.cluster().await.map_err(|error| {
            let failure = Failure::from(error);
            let advice = format!(
                "{}. If a secret or an address has changed since, run `holdfast identity` again",
                failure.advice
            );
            failure.with_advice(advice)
        })?;
        let members = status.members.iter().filter(|_| !status.members_are_disks);
        Ok(members.map(|member| member.name.clone()).collect())
    }

    fn write(&self, settings: &UnitSettings, archive: &str, is_key_new: bool) -> Result<(), Failure> {
        let (cluster, place) = (&self.cluster, |place| self.root.join(place));
        for (directory, mode) in [
            ("etc/holdfast", 0o755),
            ("etc/holdfast-backup", 0o700),
            (UNIT_DIRECTORY, 0o755),
        ] {
            create_directory(&place(directory), mode)?;
        }
        // The cluster's id is written first, so that an interrupted run can be repeated without a question.
        write_secret(&place(UNIT_SETTINGS), &settings.0)?;
        write_secret(
            &place(ROOT_KEY),
            &root_key_file::text(&cluster.root_key_id, &cluster.root_secret),
        )?;
        if let Some(pem) = &cluster.authority {
            write_public(&place(AUTHORITY), pem)?;
        }
        if is_key_new {
            write_secret(&place(BACKUP_KEY), &format!("{}\n", BackupKey::generate().text()))?;
        }
        for (name, text) in UNITS {
            write_public(&place(UNIT_DIRECTORY).join(name), text)?;
        }
        let (root_key, backup_key, authority) =
            (self.text_of(ROOT_KEY), self.text_of(BACKUP_KEY), self.authority_file());
        let mut variables = vec![
            ("HOLDFAST_S3_ENDPOINTS", &*cluster.s3_endpoints),
            ("HOLDFAST_REST_ENDPOINTS", &*cluster.rest_endpoints),
            ("HOLDFAST_ROOT_KEY_FILE", &*root_key),
            ("HOLDFAST_BACKUP_KEY_FILE", &*backup_key),
            ("ARCHIVE", archive),
            ("AWS_REGION", &*cluster.region),
            ("AWS_DEFAULT_REGION", &*cluster.region),
            ("AWS_ACCESS_KEY_ID", &*cluster.root_key_id),
        ];
        variables.extend(authority.as_deref().map(|path| ("AWS_CA_BUNDLE", path)));
        variables.extend(settings.of_archive_store());
        write_secret(&place(SHELL_SETTINGS), &shell_settings(&variables))
    }

    /// Stores a node's identity in a new directory, which then replaces the earlier copy. So a failed write keeps the
    /// earlier copy, and the files of two copies never mix.
    fn store_identity(&self, copy: &IdentityFile) -> Result<(), Failure> {
        let parent = self.identities().join(&copy.node);
        let (new, identity) = (parent.join("identity.new"), parent.join("identity"));
        let failed = |error| Failure::io(format!("{} cannot be written", identity.display()), &error);
        let _ = fs::remove_dir_all(&new);
        create_directory(&new, 0o700)?;
        for (name, content) in &copy.files {
            let content = from_base64(content).ok_or_else(|| {
                let what = format!("the copy of {name} of the node {} is damaged", copy.node);
                Failure::new(what, "run `holdfast identity` there again")
            })?;
            let path = new.join(name);
            let written =
                fs::write(&path, content).and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o600)));
            (written.and_then(|()| fs::File::open(&path)?.sync_all())).map_err(failed)?;
        }
        let _ = fs::remove_dir_all(&identity);
        fs::rename(&new, &identity).map_err(failed)
    }

    fn warn_of_risks(&self, archive: &str, mut members: Vec<String>) {
        let endpoints = format!("{},{}", self.cluster.s3_endpoints, self.cluster.rest_endpoints);
        let plain = endpoints
            .split(',')
            .map(str::trim)
            .filter(|url| url.starts_with("http:"));
        let plain = Vec::from_iter(plain.map(str::to_owned));
        if !plain.is_empty() && endpoints.contains("https:") {
            note(format_args!(
                "warning: the shell and the backup will use {} without TLS; to avoid that, name only https:// \
                 endpoints in --endpoints and --rest-endpoints",
                some_of(&plain)
            ));
        }
        members.retain(|name| !self.identities().join(name).join("identity").exists());
        if !members.is_empty() {
            note(format_args!(
                "warning: this machine has no copy of the identity of {}; run `holdfast identity` there, and this command \
                 with its file",
                some_of(&members)
            ));
        }
        let device = |path: &Path| path.ancestors().find_map(|path| Some(path.metadata().ok()?.dev()));
        if !archive.contains("://") && device(archive.as_ref()) == device(&self.root) {
            let disk = self.text_of(ARCHIVE_DISK);
            note(format_args!(
                "warning: the archive lies on the system's disk, which it may fill; mount a disk at {disk}"
            ));
        }
    }
}

/// Creates a directory with `mode`, whatever the umask is. An existing directory keeps its mode.
fn create_directory(path: &Path, mode: u32) -> Result<(), Failure> {
    if path.is_dir() {
        return Ok(());
    }
    let created = fs::create_dir_all(path).and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)));
    created.map_err(|error| {
        Failure::io(format!("{} cannot be created", path.display()), &error).with_advice("run this command as root")
    })
}

fn start_backups(root: Option<&PathBuf>, json: bool) -> Result<(), Failure> {
    let no_systemd = "the files are in place; without systemd, run the commands of the unit from cron";
    if let Some(root) = root {
        return systemctl(&[&format!("--root={}", root.display()), "enable", TIMER], no_systemd);
    }
    systemctl(&["daemon-reload"], no_systemd)?;
    systemctl(&["enable", "--now", TIMER], no_systemd)?;
    if !json {
        note("Making a backup. After Ctrl-C it goes on, and `journalctl -u holdfast-backup` shows it.");
    }
    systemctl(
        &["start", SERVICE],
        "`journalctl -u holdfast-backup` says why the backup has failed",
    )
}

fn systemctl(arguments: &[&str], advice: &str) -> Result<(), Failure> {
    let why = match Command::new("systemctl").args(arguments).stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => Vec::from_iter(String::from_utf8_lossy(&output.stderr).lines()).join(" "),
        Err(error) => error.to_string(),
    };
    Err(Failure::new(
        format!("`systemctl {}` has failed: {why}", arguments.join(" ")),
        advice,
    ))
}
