//! The settings of a node. They are the same as flags, environment variables and keys of the
//! configuration file, and all optional.
//!
//! The comments of the fields are the help of `holdfast server` and the source of
//! `docs/reference/settings.md`. `[default: …]` at the end of a first paragraph becomes a column there.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use holdfast_terminal::input::byte_size::ByteSize;
use holdfast_terminal::input::duration;
use serde::{Deserialize, Serialize};

use crate::config::data_list::one_or_several;

/// What one source sets. `None` leaves the decision to the next source.
#[derive(Args, Serialize, Deserialize, Debug, Default, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
pub struct NodeSettings {
    /// Directory in which the node keeps everything, or one for each disk: `/mnt/d{1..12}` [default:
    /// holdfast-data]
    ///
    /// Each directory is a member, with two ports of its own from the node port on. Keep their order,
    /// and add new ones at the end. `{1..12}`, `{01...12}` and `{a,b}` also work without a shell.
    /// With deploy/holdfast.service the unit sets it, and the configuration file cannot change it.
    #[arg(long, env = "HOLDFAST_DATA", value_name = "DIR", num_args = 1..)]
    #[serde(deserialize_with = "one_or_several", skip_serializing_if = "Option::is_none")]
    pub data: Option<Vec<PathBuf>>,

    /// Found a cluster of N nodes: wait until N nodes, this one included, have registered
    ///
    /// Only used while the node belongs to no cluster, like --cluster-of and the token or
    /// secret. Leave them set afterwards: a node whose disk is not mounted then fails to join,
    /// instead of founding a cluster of its own.
    #[arg(
        long,
        env = "HOLDFAST_FOUND",
        value_name = "N",
        help_heading = "Founding and joining"
    )]
    pub found: Option<u32>,
    /// Number of nodes in the cluster, where all start with the same settings: the node whose own
    /// address comes first in --join founds it, the others join
    #[arg(
        long,
        env = "HOLDFAST_CLUSTER_OF",
        value_name = "N",
        help_heading = "Founding and joining"
    )]
    pub cluster_of: Option<u32>,
    /// Where a member, or the founder, may be found: HOST[:PORT], several with commas, or
    /// @FILE with one a line
    ///
    /// A name may stand for several addresses: all are tried. The port is 9002 unless named. After
    /// the founding, a node that reaches no majority at its start looks for members here.
    #[arg(
        long,
        env = "HOLDFAST_JOIN",
        value_name = "SEEDS",
        help_heading = "Founding and joining"
    )]
    pub join: Option<String>,
    /// Join token, from `holdfast cluster token`, or from the file join-token of a founder that waits
    #[arg(
        long,
        env = "HOLDFAST_TOKEN",
        value_name = "TOKEN",
        hide_env_values = true,
        help_heading = "Founding and joining"
    )]
    pub token: Option<String>,
    /// File for the join token: the founder writes it, and joining nodes wait for it
    #[arg(
        long,
        env = "HOLDFAST_TOKEN_FILE",
        value_name = "FILE",
        help_heading = "Founding and joining"
    )]
    pub token_file: Option<PathBuf>,
    /// File with a secret that all nodes share, used instead of a join token: at least 32 random
    /// characters
    #[arg(
        long,
        env = "HOLDFAST_CLUSTER_SECRET_FILE",
        value_name = "FILE",
        help_heading = "Founding and joining"
    )]
    pub cluster_secret_file: Option<PathBuf>,
    /// Let every node that has the cluster secret join through this one, also after the founding
    #[arg(long, env = "HOLDFAST_ADMIT_BY_SECRET", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Founding and joining")]
    pub admit_by_secret: Option<bool>,
    /// Name of this node, for people [default: the host name]
    ///
    /// Settled when the node joins its cluster. Several directories are named NAME-d1, NAME-d2 and so on.
    #[arg(long, env = "HOLDFAST_NAME", value_name = "NAME", help_heading = "This host")]
    pub name: Option<String>,
    /// Zone of this node. Copies are spread over zones first [default: default]
    ///
    /// Once the node has joined, use `holdfast cluster set`.
    #[arg(long, env = "HOLDFAST_ZONE", value_name = "ZONE", help_heading = "This host")]
    pub zone: Option<String>,
    /// Machine that this node runs on. Copies are spread over hosts second [default: the host name]
    ///
    /// Settled when the node joins its cluster.
    #[arg(long, env = "HOLDFAST_HOST", value_name = "HOST", help_heading = "This host")]
    pub host: Option<String>,
    /// The capacity of this node, for example 2TB. Nodes get data in proportion to it
    /// [default: the size of the disk]
    ///
    /// With several directories, that of each. Once the node has joined, use `holdfast cluster set`.
    #[arg(long, env = "HOLDFAST_CAPACITY", value_name = "SIZE", help_heading = "This host")]
    pub capacity: Option<ByteSize>,
    /// Trust this machine's clock after a long shutdown, without `holdfast cluster accept-clock`
    ///
    /// A clock that is wrongly far ahead, at a start or later, then expires objects and ends locks early.
    #[arg(long, env = "HOLDFAST_TRUST_CLOCK", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "This host")]
    pub trust_clock: Option<bool>,
    /// Be the witness of two servers: vote, and hold all metadata and small objects, but no share of the large ones
    ///
    /// A witness has one directory, and its default limits suit 256 MiB of memory. Once the node has joined, use
    /// `holdfast cluster set`.
    #[arg(long, env = "HOLDFAST_WITNESS", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "This host")]
    pub witness: Option<bool>,

    /// IP address that all three ports listen on; :: for all interfaces [default: 127.0.0.1]
    #[arg(long, env = "HOLDFAST_BIND", value_name = "IP", help_heading = "Addresses")]
    pub bind: Option<IpAddr>,
    /// Where the S3 port listens [default: port 9000 of --bind]
    #[arg(long, env = "HOLDFAST_S3_BIND", value_name = "IP:PORT", help_heading = "Addresses")]
    pub s3_bind: Option<SocketAddr>,
    /// Where the port for REST, gRPC and the web console listens [default: port 9001 of --bind]
    #[arg(long, env = "HOLDFAST_REST_BIND", value_name = "IP:PORT", help_heading = "Addresses")]
    pub rest_bind: Option<SocketAddr>,
    /// Where the port for other nodes listens, TCP and UDP [default: port 9002 of --bind]
    ///
    /// With several directories, the first has this port and the next one for REST, the second the two
    /// after those, and so on.
    #[arg(long, env = "HOLDFAST_NODE_BIND", value_name = "IP:PORT", help_heading = "Addresses")]
    pub node_bind: Option<SocketAddr>,
    /// Host name or address at which others reach this node [default: that of --bind, or the host
    /// name if that is all interfaces]
    ///
    /// A node that starts with a new one tells the others.
    #[arg(long, env = "HOLDFAST_ADVERTISE", value_name = "HOST", help_heading = "Addresses")]
    pub advertise: Option<String>,
    /// S3 endpoint that clients are told to use [default: the S3 port at --advertise]
    #[arg(long, env = "HOLDFAST_S3_ADVERTISE", value_name = "URL", help_heading = "Addresses")]
    pub s3_advertise: Option<String>,
    /// REST endpoint that clients are told to use [default: the REST port at --advertise]
    #[arg(
        long,
        env = "HOLDFAST_REST_ADVERTISE",
        value_name = "URL",
        help_heading = "Addresses"
    )]
    pub rest_advertise: Option<String>,
    /// Address at which other nodes connect to this one [default: the node port at --advertise]
    #[arg(
        long,
        env = "HOLDFAST_NODE_ADVERTISE",
        value_name = "HOST:PORT",
        help_heading = "Addresses"
    )]
    pub node_advertise: Option<String>,

    /// Region that S3 requests are signed for [default: us-east-1]
    #[arg(long, env = "HOLDFAST_REGION", value_name = "NAME", help_heading = "S3")]
    pub region: Option<String>,
    /// Domain for bucket host names, may be repeated: with s3.example.org, photos.s3.example.org is
    /// the bucket photos
    #[arg(
        long = "base-domain",
        env = "HOLDFAST_BASE_DOMAINS",
        value_name = "DOMAIN",
        value_delimiter = ',',
        help_heading = "S3"
    )]
    pub base_domains: Option<Vec<String>>,
    /// Origin whose web pages may use the buckets that have no CORS rules, may be repeated; * allows all
    #[arg(
        long = "cors-origin",
        env = "HOLDFAST_CORS_ORIGINS",
        value_name = "ORIGIN",
        value_delimiter = ',',
        help_heading = "S3"
    )]
    pub cors_origins: Option<Vec<String>>,
    /// Domain for websites, may be repeated: with web.example.org, blog.web.example.org is the website
    /// of the bucket blog [default: s3-website.localhost]
    #[arg(
        long = "website-domain",
        env = "HOLDFAST_WEBSITE_DOMAINS",
        value_name = "DOMAIN",
        value_delimiter = ',',
        help_heading = "S3"
    )]
    pub website_domains: Option<Vec<String>>,
    /// Host that is the website of the bucket with the same name, may be repeated; with '*', the S3
    /// port serves only websites
    #[arg(
        long = "website-host",
        env = "HOLDFAST_WEBSITE_HOSTS",
        value_name = "HOST",
        value_delimiter = ',',
        help_heading = "S3"
    )]
    pub website_hosts: Option<Vec<String>>,

    /// Certificate chain of the S3 and REST ports, in PEM; without it they speak plain HTTP
    ///
    /// Read again when its files change, and on SIGHUP.
    #[arg(
        long,
        env = "HOLDFAST_TLS_CERT",
        value_name = "FILE",
        help_heading = "TLS and proxies"
    )]
    pub tls_cert: Option<PathBuf>,
    /// Private key of that certificate, in PEM
    #[arg(
        long,
        env = "HOLDFAST_TLS_KEY",
        value_name = "FILE",
        help_heading = "TLS and proxies"
    )]
    pub tls_key: Option<PathBuf>,
    /// Serve S3 and REST over TLS, with a certificate from the cluster's own authority
    ///
    /// The node renews it. `holdfast authority` prints the CA certificate for clients.
    #[arg(long, env = "HOLDFAST_TLS_AUTO", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "TLS and proxies")]
    pub tls_auto: Option<bool>,
    /// Whether other machines may send the admin token, sign in and replace secrets over plain HTTP
    /// [default: they may, with a warning]
    #[arg(long, env = "HOLDFAST_SECRETS_WITHOUT_TLS", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "TLS and proxies")]
    pub secrets_without_tls: Option<bool>,
    /// Address or network of a reverse proxy whose X-Forwarded-For, -Proto and -Host count, may be
    /// repeated [default: none]
    #[arg(
        long = "trusted-proxy",
        env = "HOLDFAST_TRUSTED_PROXIES",
        value_name = "NETWORK",
        value_delimiter = ',',
        help_heading = "TLS and proxies"
    )]
    pub trusted_proxies: Option<Vec<String>>,
    /// Whether presigned URLs and forms may have the old signature (version 2), which boto3 makes by
    /// default and which does not cover a listing's prefix [default: they may]
    #[arg(long, env = "HOLDFAST_PRESIGNED_V2", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Keys and tokens")]
    pub presigned_v2: Option<bool>,
    /// File with the master key of encrypted objects, the same on all nodes and gateways [default: the
    /// cluster stores one on its own disks]
    #[arg(
        long,
        env = "HOLDFAST_MASTER_KEY_FILE",
        value_name = "FILE",
        help_heading = "Keys and tokens"
    )]
    pub master_key_file: Option<PathBuf>,
    /// File with the administrator's token. It goes before --admin-token
    #[arg(
        long,
        env = "HOLDFAST_ADMIN_TOKEN_FILE",
        value_name = "FILE",
        help_heading = "Keys and tokens"
    )]
    pub admin_token_file: Option<PathBuf>,
    /// Administrator's token for REST [default: the cluster's own, in the file admin-token in the
    /// data directory]
    #[arg(
        long,
        env = "HOLDFAST_ADMIN_TOKEN",
        value_name = "TOKEN",
        hide_env_values = true,
        help_heading = "Keys and tokens"
    )]
    pub admin_token: Option<String>,
    /// Id of the root access key [default: made at founding, in the file root-key in the data
    /// directory]
    ///
    /// Give it to the founder. Only its secret can be replaced later.
    #[arg(
        long,
        env = "HOLDFAST_ROOT_ACCESS_KEY",
        value_name = "ID",
        help_heading = "Keys and tokens"
    )]
    pub root_access_key: Option<String>,
    /// File with the secret of the root access key. It goes before --root-secret-key
    #[arg(
        long,
        env = "HOLDFAST_ROOT_SECRET_KEY_FILE",
        value_name = "FILE",
        help_heading = "Keys and tokens"
    )]
    pub root_secret_key_file: Option<PathBuf>,
    /// Secret of the root access key [default: made at founding]
    #[arg(
        long,
        env = "HOLDFAST_ROOT_SECRET_KEY",
        value_name = "SECRET",
        hide_env_values = true,
        help_heading = "Keys and tokens"
    )]
    pub root_secret_key: Option<String>,

    /// Address of Vault or OpenBao, whose transit engine wraps the master key of encrypted objects
    #[arg(long, env = "HOLDFAST_MASTER_KEY_VAULT", value_name = "URL", help_heading = "Vault")]
    pub master_key_vault: Option<String>,
    /// File with the token for Vault. It is read again for each call
    #[arg(long, env = "HOLDFAST_VAULT_TOKEN_FILE", value_name = "FILE", help_heading = "Vault")]
    pub vault_token_file: Option<PathBuf>,
    /// Name of the transit key [default: holdfast]
    #[arg(long, env = "HOLDFAST_VAULT_KEY", value_name = "NAME", help_heading = "Vault")]
    pub vault_key: Option<String>,
    /// Path at which the transit engine is mounted [default: transit]
    #[arg(long, env = "HOLDFAST_VAULT_MOUNT", value_name = "PATH", help_heading = "Vault")]
    pub vault_mount: Option<String>,
    /// Namespace of the transit engine [default: none]
    #[arg(long, env = "HOLDFAST_VAULT_NAMESPACE", value_name = "NAME", help_heading = "Vault")]
    pub vault_namespace: Option<String>,
    /// Certificate of the authority that has signed Vault's, in PEM [default: those of the system]
    #[arg(long, env = "HOLDFAST_VAULT_CA", value_name = "FILE", help_heading = "Vault")]
    pub vault_ca: Option<PathBuf>,

    /// Bucket to create at the start, may be repeated
    ///
    /// A bucket that was deleted is not created again.
    #[arg(
        long = "first-bucket",
        env = "HOLDFAST_FIRST_BUCKETS",
        value_name = "NAME",
        value_delimiter = ',',
        help_heading = "First start"
    )]
    pub first_buckets: Option<Vec<String>>,
    /// Id of an access key to create at the start, for an application
    ///
    /// A key that exists, or was disabled or deleted, stays as it is.
    #[arg(
        long,
        env = "HOLDFAST_FIRST_ACCESS_KEY",
        value_name = "ID",
        help_heading = "First start"
    )]
    pub first_access_key: Option<String>,
    /// File with the secret of that access key. It goes before --first-secret-key
    #[arg(
        long,
        env = "HOLDFAST_FIRST_SECRET_KEY_FILE",
        value_name = "FILE",
        help_heading = "First start"
    )]
    pub first_secret_key_file: Option<PathBuf>,
    /// Secret of that access key
    #[arg(
        long,
        env = "HOLDFAST_FIRST_SECRET_KEY",
        value_name = "SECRET",
        hide_env_values = true,
        help_heading = "First start"
    )]
    pub first_secret_key: Option<String>,

    /// Directory on a fast device for the metadata and small objects of all disks, or `off`
    ///
    /// A start moves them there, and `off` moves them back. Losing that device is losing the whole
    /// machine, so a single machine needs a mirror.
    #[arg(long, env = "HOLDFAST_METADATA", value_name = "DIR", help_heading = "Disk")]
    pub metadata: Option<PathBuf>,
    /// Leave idle data disks alone, so that they can spin down. It needs --metadata
    ///
    /// Set the drives' timers yourself, as with `hdparm -S`. An idle disk is tested only once a day, so
    /// its failure can go unnoticed for that long.
    #[arg(long, env = "HOLDFAST_LET_DISKS_SLEEP", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Disk")]
    pub let_disks_sleep: Option<bool>,
    /// Space that new data must leave free on each data disk [default: 1 % of the disk, but from 512MiB
    /// to 10GiB, and at most a tenth]
    ///
    /// Deletions and repairs need room before they free any.
    #[arg(long, env = "HOLDFAST_RESERVE", value_name = "SIZE", help_heading = "Disk")]
    pub reserve: Option<ByteSize>,
    /// Use an empty one of several directories although it lies on the root file system, or on that
    /// of another
    ///
    /// A disk that is not mounted then fills the system's disk, and one failed disk can take several
    /// copies of an object.
    #[arg(long, env = "HOLDFAST_ALLOW_SHARED_DISK", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Disk")]
    pub allow_shared_disk: Option<bool>,
    /// Acknowledge writes before they are on disk: a power cut LOSES them
    ///
    /// Only for comparisons with stores that do the same. The log, /metrics and `holdfast cluster
    /// status` say that it is on.
    #[arg(long, env = "HOLDFAST_UNSAFE_NO_SYNC", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Only for tests")]
    pub unsafe_no_sync: Option<bool>,
    /// For one start after this node lost its store: what to do about the data
    ///
    /// Remove the setting after that start. Otherwise a disk that is not mounted is taken for a
    /// lost one.
    #[arg(long, env = "HOLDFAST_DISK_LOST", value_name = "WHAT", help_heading = "Disk")]
    pub disk_lost: Option<LostDiskAction>,
    /// Seconds for which the data of an overwritten or deleted object stays on disk, for clients
    /// that are still reading it [default: 3600, and less as the disks fill up]
    #[arg(long, env = "HOLDFAST_DEAD_WAIT_S", value_name = "SECONDS", help_heading = "Disk")]
    #[arg(value_parser = duration::setting_s)]
    #[serde(default, deserialize_with = "duration::deserialize_setting_s")]
    pub dead_wait_s: Option<u64>,
    /// Only for tests: a day of lifecycle rules has this many seconds, so objects are DELETED early
    #[arg(
        long,
        env = "HOLDFAST_UNSAFE_LIFECYCLE_DAY_S",
        value_name = "SECONDS",
        help_heading = "Only for tests"
    )]
    pub unsafe_lifecycle_day_s: Option<u64>,
    /// Only for tests: a day of the console's graphs and forecast has this many seconds, so their history is DELETED early
    #[arg(
        long,
        env = "HOLDFAST_UNSAFE_USAGE_DAY_S",
        value_name = "SECONDS",
        help_heading = "Only for tests"
    )]
    pub unsafe_usage_day_s: Option<u64>,
    /// Seconds between two comparisons of this node's copies with those of another node [default:
    /// 60]
    #[arg(
        long,
        env = "HOLDFAST_COMPARE_EVERY_S",
        value_name = "SECONDS",
        help_heading = "Disk"
    )]
    #[arg(value_parser = duration::setting_s)]
    #[serde(default, deserialize_with = "duration::deserialize_setting_s")]
    pub compare_every_s: Option<u64>,
    /// Seconds between two scrubs, which read the whole disk to find damage [default: 2592000, 30
    /// days]
    #[arg(long, env = "HOLDFAST_SCRUB_EVERY_S", value_name = "SECONDS", help_heading = "Disk")]
    #[arg(value_parser = duration::setting_s)]
    #[serde(default, deserialize_with = "duration::deserialize_setting_s")]
    pub scrub_every_s: Option<u64>,

    /// Client connections at a time, on both ports together [default: 16384, or what open files and
    /// memory allow; 256 on a witness]
    ///
    /// Several directories divide this limit among them, and the two below.
    #[arg(
        long,
        env = "HOLDFAST_CONNECTIONS_MAX",
        value_name = "COUNT",
        help_heading = "Limits"
    )]
    pub connections_max: Option<u64>,
    /// Memory for large bodies on their way in and out, for example 1GiB [default: a quarter of the
    /// machine's, at least 64MiB, at most 2GiB for each process; 48MiB on a witness]
    #[arg(long, env = "HOLDFAST_BODY_MEMORY", value_name = "SIZE", help_heading = "Limits")]
    pub body_memory: Option<ByteSize>,
    /// Memory for the cache of metadata and small objects, for example 256MiB [default: 1/128 of the
    /// machine's, 8MiB to 2GiB; 8MiB on a witness]
    #[arg(long, env = "HOLDFAST_CACHE_MEMORY", value_name = "SIZE", help_heading = "Limits")]
    pub cache_memory: Option<ByteSize>,
    /// Seconds for which a client may take no bytes of a response before it is cut off, from 1 to a week
    /// [default: 60]
    #[arg(
        long,
        env = "HOLDFAST_SEND_TIMEOUT_S",
        value_name = "SECONDS",
        help_heading = "Limits"
    )]
    #[arg(value_parser = duration::setting_s)]
    #[serde(default, deserialize_with = "duration::deserialize_setting_s")]
    pub send_timeout_s: Option<u64>,
    /// Seconds after SIGTERM for which /health/ready answers 503 while requests are still served
    /// [default: 5]
    ///
    /// Choose more than your load balancer needs to notice. SIGINT does not wait, and a second
    /// signal ends the wait.
    #[arg(
        long,
        env = "HOLDFAST_SHUTDOWN_DELAY_S",
        value_name = "SECONDS",
        help_heading = "Limits"
    )]
    #[arg(value_parser = duration::setting_s)]
    #[serde(default, deserialize_with = "duration::deserialize_setting_s")]
    pub shutdown_delay_s: Option<u64>,

    /// For tests: seconds after which the uploaded body of a plain object or a part can no longer be
    /// committed
    #[arg(long, env = "HOLDFAST_COMMIT_WITHIN_S", value_name = "SECONDS", hide = true)]
    pub commit_within_s: Option<u64>,
    /// For tests: how long a message between nodes may live. Must be the same on every node
    #[arg(long, env = "HOLDFAST_MESSAGE_LIFE_MS", value_name = "MS", hide = true)]
    pub message_life_ms: Option<u64>,
    /// For tests: how long a disk or its worker may hang. The launcher's other times shrink with it
    #[arg(long, env = "HOLDFAST_UNSAFE_DISK_TIMEOUT_S", value_name = "SECONDS", hide = true)]
    pub unsafe_disk_timeout_s: Option<u64>,
    /// For tests: the time between two checks with Vault. The master key is forgotten after ten of them
    #[arg(long, env = "HOLDFAST_UNSAFE_VAULT_MINUTE_MS", value_name = "MS", hide = true)]
    pub unsafe_vault_minute_ms: Option<u64>,

    /// Format of log lines [default: plain on a terminal, json elsewhere]
    #[arg(long, env = "HOLDFAST_LOG_FORMAT", value_name = "FORMAT", help_heading = "Log")]
    pub log_format: Option<LogFormat>,
    /// Which lines to log, for example warn or info,holdfast_node=debug [default: info]
    #[arg(long, env = "HOLDFAST_LOG", value_name = "FILTER", help_heading = "Log")]
    pub log: Option<String>,
}

/// What a node does about a lost store.
#[derive(ValueEnum, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub enum LostDiskAction {
    /// Fill the store from the other nodes, and answer no reads until it is complete
    Fill,
    /// Answer reads at once, and do without what no other node has. Waits if no node has the buckets and keys
    GiveUp,
}

/// The format of log lines.
#[derive(ValueEnum, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people
    Plain,
    /// One JSON object a line
    Json,
}
