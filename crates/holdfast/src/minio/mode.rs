//! MinIO mode: joins the parts of the translation, and checks the result against what the volumes hold.

use std::path::PathBuf;

use holdfast_api::http::TlsReloader;
use holdfast_node::cluster::RootKey;
use holdfast_objects::backend::ClusterDefaults;
use holdfast_s3::policy::dialect::Dialect;
use holdfast_terminal::failure::Failure;
use serde_json::json;

use crate::config::host_names::base_domains;
use crate::config::volume::{holds_node, locate};
use crate::config::{self, BucketDirectories, LogFormat, NodeSettings, ServerArgs, ServerConfig, Sources};
use crate::minio::command_line::MinioArgs;
use crate::minio::outside_mode::complete_settings;
use crate::minio::variables::{self, MinioVariables, ROOT_RULES};
use crate::minio::volumes::VolumeSet;
use crate::minio::{addresses, import, provisioning};
use crate::server::master_key;

/// MinIO variables that get no warning: what they ask for holds anyway, or they are meant for a script or a unit file.
const ACCEPTED: [&str; 6] = [
    "MINIO_CI_CD",
    "MINIO_FORCE_NEW_KEYS",
    "MINIO_OPTS",
    "MINIO_SKIP_CLIENT",
    "MINIO_STARTUP_TIMEOUT",
    "MINIO_UPDATE",
];

/// The log filter of MinIO mode omits requests: MinIO's set-ups do not rotate the log, and a health check each second
/// would fill the disk. Deletions stay in the log, because it may be the only record of who has deleted an object.
const LOG_FILTER: &str = "info,access=off";

/// Reads all sources of settings for `holdfast server`, in MinIO mode or outside it. Keeps the caller's `warnings`.
pub fn gather(own: ServerArgs, args: &MinioArgs, json: bool, mut warnings: Vec<String>) -> Result<Sources, Failure> {
    if !args.selects_mode()? {
        return config::gather(own, warnings, complete_settings);
    }
    check_flags(&own, args)?;
    warnings.extend((args.ignored_flags.iter()).map(|flag| format!("the flag --{flag} has no effect in Holdfast")));
    let mut variables = MinioVariables::read(&mut warnings)?;
    let untrimmed = variables.trim();
    let of_founding = variables.check(&untrimmed)?;
    let has_file = own.config.is_some();
    let (settings, _) = config::merge_sources(own, &mut warnings, |_, _| None)?;
    let mut settings = settings.read_secret_files(&mut warnings)?;
    let volumes = VolumeSet::read(&volume_patterns(args, &mut variables, &settings, &mut warnings)?)?;
    volumes.check(&mut warnings)?;
    for failure in of_founding {
        if !volumes.has_node() {
            return Err(failure);
        }
        warnings.push(format!("{}, so it counts as off: {}", failure.what, failure.advice));
    }
    if volumes.has_node() {
        provisioning::turn_off_unusable_webhooks(&mut variables, &untrimmed, &mut warnings);
    }
    check_no_other_cluster(&settings, &volumes)?;
    // Restores white space around a root password if release 0.4.0 has founded the cluster with it: clients sign so.
    for (name, value) in untrimmed.iter().filter(|(_, value)| volumes.has_root_secret(value)) {
        warnings.push(format!(
            "{name} keeps its white space, because the cluster was founded with it"
        ));
        variables.0.insert(name.clone(), value.clone());
    }
    let root = root_key(&mut variables, &settings, &volumes, &mut warnings)?;

    let import = import::plan(args, &volumes, &mut variables, &mut warnings)?;
    let mut wanted = provisioning::translate(&mut variables, &mut settings, &mut warnings)?;
    let seeded = provisioning::seeded_policies(&volumes, &mut settings, &mut warnings);
    wanted.public_buckets.extend(seeded);
    wanted.default_dialect = Dialect::Minio;
    wanted.follows_root_secret = root.is_some();
    wanted.untrimmed_root_secret = (["MINIO_ROOT_PASSWORD", "MINIO_SECRET_KEY"].iter())
        .filter_map(|name| untrimmed.get(*name))
        .find(|given| root.as_ref().is_some_and(|root| root.secret == given.trim()))
        .cloned();
    (wanted.import, wanted.receipt) = (import, import::receipt(&volumes));
    let has_minio = volumes.contents.iter().any(|content| content.has_minio);
    wanted.bucket_directories = Some(if has_minio {
        BucketDirectories::Kept
    } else {
        BucketDirectories::Removed
    });

    addresses::public_ports(args, &mut variables, &mut settings)?;
    wanted.further_certificates = addresses::certificates(args, &mut variables, &mut settings, &mut warnings)?;
    (wanted.cors_allows_credentials, wanted.has_private_host_name) = (true, true);
    addresses::own_ports(&mut settings, &volumes)?;
    let settings = with_variables(settings, &mut variables, &mut warnings)?;
    let is_ci_job = variables.0.contains_key("MINIO_CI_CD") || std::env::var_os("CI").is_some_and(|ci| !ci.is_empty());
    let settings = with_defaults(settings, &volumes, args, json, is_ci_job);
    variables.0.retain(|name, _| !ACCEPTED.contains(&name.as_str()));
    variables.warn_of_rest(&mut warnings);

    let (has_server_url, may_found) = (settings.s3_advertise.is_some(), settings.join.is_none());
    let mut sources = Sources::new(settings, volumes.data_directories(), root, has_file, warnings);
    sources.provisioning = wanted;
    let config = sources.clone().resolve()?;
    check_keys(&config, &volumes)?;
    sources.provisioning.defaults = (may_found && volumes.is_nested()).then(|| cluster_defaults(&config));
    (sources.provisioning.ready_stderr, sources.provisioning.ready_stdout) = ready_lines(&config, has_server_url);
    Ok(sources)
}

fn check_flags(own: &ServerArgs, args: &MinioArgs) -> Result<(), Failure> {
    let is_data_flag = |word: &[u8]| word == b"--data" || word.starts_with(b"--data=");
    let is_bool = |path: &&PathBuf| path.as_os_str() == "true" || path.as_os_str() == "false";
    let extension = own.config.as_ref().and_then(|path| path.extension());
    if let Some(word) = args.directories.iter().find(is_bool) {
        let what = format!("unexpected argument `{}`", word.display());
        Err(Failure::usage(
            what,
            "write the value of a switch after `=`, as in --tls-auto=true",
        ))
    } else if !args.directories.is_empty() && std::env::args_os().any(|word| is_data_flag(word.as_encoded_bytes())) {
        let what = format!("unexpected argument `{}` beside --data", args.directories[0].display());
        Err(Failure::usage(
            what,
            "name all directories right after --data, or leave --data out",
        ))
    } else if extension.is_some_and(|extension| extension == "yaml" || extension == "yml") {
        let advice = "give the directories and addresses on the command line";
        Err(Failure::usage(
            "Holdfast does not read MinIO's configuration file",
            advice,
        ))
    } else if args.ftp.is_empty() {
        Ok(())
    } else {
        let advice = "remove --ftp and --sftp, and put a bridge such as `rclone serve sftp` in front of the S3 port";
        Err(Failure::usage("Holdfast serves neither FTP nor SFTP", advice))
    }
}

/// The volumes to use. As in MinIO, variables such as `MINIO_VOLUMES` override the command line.
fn volume_patterns(
    args: &MinioArgs,
    variables: &mut MinioVariables,
    settings: &NodeSettings,
    warnings: &mut Vec<String>,
) -> Result<Vec<PathBuf>, Failure> {
    let lists = ["MINIO_ARGS", "MINIO_VOLUMES", "MINIO_ENDPOINTS"].map(|name| Some((name, variables.take(name)?)));
    let of_bitnami = variables.take("MINIO_DATA_DIR");
    if let Some((name, list)) = lists.into_iter().flatten().next() {
        let patterns = Vec::from_iter(list.split_whitespace().map(PathBuf::from));
        if !args.directories.is_empty() && patterns != args.directories {
            warnings.push(format!(
                "{name} overrules the directories of the command line, as in MinIO"
            ));
        }
        return Ok(patterns);
    }
    let given = Some(args.directories.clone()).filter(|directories| !directories.is_empty());
    let patterns = given.or(of_bitnami.map(|path| vec![path.into()]));
    patterns.or_else(|| settings.data.clone()).ok_or_else(|| {
        Failure::usage(
            "no directory is named for the data",
            "run `minio server DIR`, or set MINIO_VOLUMES",
        )
    })
}

/// Refuses empty volumes while `HOLDFAST_DATA` holds a cluster, as it does after a container ran without arguments.
fn check_no_other_cluster(settings: &NodeSettings, volumes: &VolumeSet) -> Result<(), Failure> {
    let mut configured = settings.data.iter().flatten().filter(|_| !volumes.has_node());
    let Some(other) = configured.find(|data| holds_node(&locate(data))) else {
        return Ok(());
    };
    let (volume, other) = (volumes.paths[0].display(), other.display());
    Err(Failure::usage(
        format!("{volume} holds no cluster, whereas {other} from Holdfast's own settings holds one"),
        format!("move the files of {other} into {volume}; or, for a new and empty cluster, remove HOLDFAST_DATA"),
    ))
}

/// The root key from MinIO's root user and password, or `None` if Holdfast's own settings give the root key.
fn root_key(
    variables: &mut MinioVariables,
    settings: &NodeSettings,
    volumes: &VolumeSet,
    warnings: &mut Vec<String>,
) -> Result<Option<RootKey>, Failure> {
    if settings.root_access_key.is_some() {
        return Ok(None);
    }
    let mut take = |name: &str, older_name: &str| {
        let (value, older) = (variables.take_secret(name)?, variables.take_secret(older_name));
        value.map_or(older, |value| Ok(Some(value)))
    };
    let id = take("MINIO_ROOT_USER", "MINIO_ACCESS_KEY")?;
    let Some((id, secret)) = id.zip(take("MINIO_ROOT_PASSWORD", "MINIO_SECRET_KEY")?) else {
        return Err(Failure::usage(
            "the root user has no name or no password, and Holdfast has no default credentials",
            "set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD. If the clients rely on MinIO's default, set both to minioadmin",
        ));
    };
    let root = variables::root_key(id, secret, warnings);
    let root = root.ok_or_else(|| Failure::usage("the root user's name or password cannot be used", ROOT_RULES))?;
    // One member that knows `MINIO_ROOT_USER` is enough, because the launcher refuses the disks of other clusters.
    match volumes.members().next() {
        Some(member) if volumes.members().all(|member| member.root_id != root.id) => Err(Failure::usage(
            format!(
                "MINIO_ROOT_USER is {}, but the root user of this cluster is {}, and cannot be renamed",
                root.id, member.root_id
            ),
            format!(
                "set MINIO_ROOT_USER={}, and create a key with the other name: see `holdfast key create --help`",
                member.root_id
            ),
        )),
        _ => Ok(Some(root)),
    }
}

/// Adds the settings for which MinIO has a variable of the same meaning.
fn with_variables(
    mut settings: NodeSettings,
    variables: &mut MinioVariables,
    warnings: &mut Vec<String>,
) -> Result<NodeSettings, Failure> {
    for (name, value) in variables.0.clone() {
        let Some(setting) = variables::plain_setting(&name, &value, warnings) else {
            continue;
        };
        variables.take(&name);
        // Refuses a list without any valid origin, because the cluster's default would then allow every origin.
        if setting.cors_origins.as_ref().is_some_and(Vec::is_empty) {
            let what = format!("{name} names no origin that a browser sends");
            return Err(Failure::usage(what, "write https://HOST, with at most one *"));
        }
        // An invalid domain, such as a URL, is only a warning, because MinIO starts with one.
        match base_domains(&setting) {
            Ok(_) => settings = settings.or(setting),
            Err(failure) => warnings.push(format!("{name} has no effect: {}", failure.what)),
        }
    }
    Ok(settings)
}

/// Gives unset settings the defaults of MinIO mode, where MinIO's habits differ from Holdfast's.
fn with_defaults(
    mut settings: NodeSettings,
    volumes: &VolumeSet,
    args: &MinioArgs,
    json: bool,
    is_ci_job: bool,
) -> NodeSettings {
    let has_one_disk = volumes.paths.len() == 1;
    if !has_one_disk {
        // Each worker creates the buckets for the volumes' directories at its start, as it may serve before the watcher
        // runs.
        let names = volumes.contents.iter().flat_map(|content| &content.bucket_names);
        settings.first_buckets.get_or_insert_default().extend(names.cloned());
    }
    // A lone server keeps its stored name and host, because a container gets a new host name whenever it is created.
    let is_alone = !addresses::expects_peers(&settings);
    let member = volumes.members().next().filter(|_| is_alone && has_one_disk);
    settings.or(NodeSettings {
        name: member.map(|member| member.name.clone()),
        host: volumes.majority_host().filter(|_| is_alone).map(str::to_owned),
        allow_shared_disk: Some(volumes.share_one_disk(is_ci_job)),
        shutdown_delay_s: Some(0),
        log_format: Some(if json { LogFormat::Json } else { LogFormat::Plain }),
        log: Some(if args.quiet > 0 { "warn" } else { LOG_FILTER }.to_owned()),
        ..NodeSettings::default()
    })
}

/// Checks the TLS files and master key early. The server would load TLS after founding, and start without the key.
fn check_keys(config: &ServerConfig, volumes: &VolumeSet) -> Result<(), Failure> {
    if let Some(files) = config.tls.clone().filter(|_| !config.tls_auto) {
        TlsReloader::load(files).map_err(|error| Failure::usage(error.to_string(), error.advice()))?;
    }
    let answered = volumes.contents.iter().position(|content| content.member.is_some());
    let Some(index) = answered.filter(|_| config.master_key_file.is_none()) else {
        return Ok(());
    };
    let mut member = config.clone();
    member.data = locate(&config.directories[index]);
    master_key::check(&member).map_err(|failure| {
        if master_key::was_in_vault(&member.data) {
            return failure;
        }
        Failure::usage(
            "MINIO_KMS_SECRET_KEY is not the key that protects the encrypted objects of this cluster",
            "set it to its former value. To replace the key, give the new and the former one with --master-key-file, and \
             run `holdfast secret replace master-key`",
        )
    })
}

fn cluster_defaults(config: &ServerConfig) -> ClusterDefaults {
    let own = Some(config.cors_origins.clone()).filter(|origins| !origins.is_empty());
    ClusterDefaults {
        cors_origins: own.unwrap_or_else(|| vec!["*".to_owned()]),
        ignore_acl_headers: true,
        drop_leading_slashes: true,
        unsigned_writes_follow_policy: true,
        ignore_read_events: true,
        admin_apis: true,
    }
}

/// MinIO's startup lines, which test fixtures wait for: today's for standard error, and 2023's for standard output.
fn ready_lines(config: &ServerConfig, has_server_url: bool) -> (String, String) {
    let scheme = if config.tls.is_some() { "https" } else { "http" };
    let url = match config.s3_bind {
        bound if bound.ip().is_unspecified() && !has_server_url => format!("{scheme}://127.0.0.1:{}", bound.port()),
        _ => config.s3_advertise.clone(),
    };
    if config.log_format == LogFormat::Json {
        let line = json!({ "level": "INFO", "message": format!("API: {url}") });
        return (format!("{line}\n"), format!("{line}\n"));
    }
    let mut older = format!("S3-API: {url}\n");
    if config.directories.len() == 1 {
        older.push_str("Status:         1 Online, 0 Offline. \n");
    }
    (format!("API: {url}\n"), older)
}
