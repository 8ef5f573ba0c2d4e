//! The settings of a gateway: some of those of a node, and where its nodes are.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use holdfast_node::gateway::CERTIFICATE_LIFE_S_MAX;

use crate::config::NodeSettings;

/// Run a gateway: S3, REST and gRPC in front of a cluster, without data of its own
///
/// A gateway keeps nothing on disk. Run as many side by side as you like.
#[derive(Args, Debug)]
pub struct GatewayArgs {
    /// Nodes of the cluster: HOST[:PORT], several with commas, or @FILE with one a line
    ///
    /// A name may stand for several addresses: all are tried. The port is 9002 unless named.
    #[arg(long, env = "HOLDFAST_VIA", value_name = "SEEDS")]
    pub via: String,
    /// Gateway token, from the file gateway-token in any node's data directory
    #[arg(
        long,
        env = "HOLDFAST_GATEWAY_TOKEN",
        value_name = "TOKEN",
        hide_env_values = true,
        required_unless_present = "token_file",
        conflicts_with = "token_file"
    )]
    pub token: Option<String>,
    /// File with the gateway token; the gateway waits for it, and takes up a new token while it runs
    #[arg(long, env = "HOLDFAST_GATEWAY_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Name of this gateway, for people [default: the host name]
    #[arg(long, env = "HOLDFAST_NAME", value_name = "NAME")]
    pub name: Option<String>,

    /// IP address that both ports listen on; :: for all interfaces [default: 127.0.0.1]
    #[arg(long, env = "HOLDFAST_BIND", value_name = "IP", help_heading = "Addresses")]
    pub bind: Option<IpAddr>,

    #[command(flatten)]
    pub shared: SharedSettings,

    /// Administrator's token that REST and gRPC accept here; without it they only accept signed
    /// requests
    #[arg(
        long,
        env = "HOLDFAST_ADMIN_TOKEN",
        value_name = "TOKEN",
        hide_env_values = true,
        help_heading = "Security"
    )]
    pub admin_token: Option<String>,
    /// Seconds for which this gateway's certificate toward the nodes is valid, from 10 to 86400; it
    /// is renewed after a third of that time, which is a day by default
    #[arg(
        long,
        env = "HOLDFAST_GATEWAY_CERTIFICATE_S",
        value_name = "SECONDS",
        default_value_t = CERTIFICATE_LIFE_S_MAX,
        value_parser = clap::value_parser!(u32).range(10..=i64::from(CERTIFICATE_LIFE_S_MAX)),
        help_heading = "Security"
    )]
    pub certificate_s: u32,
}

impl GatewayArgs {
    /// The gateway's flags as `NodeSettings`. Settings that only a node uses stay unset.
    pub fn settings(&self) -> NodeSettings {
        NodeSettings {
            name: self.name.clone(),
            bind: self.bind,
            admin_token: self.admin_token.clone(),
            ..self.shared.0.clone()
        }
    }
}

/// The flags that a gateway takes from [`NodeSettings`], with the same help and variables.
///
/// They are selected by name instead of forming a struct within `NodeSettings`, because serde cannot
/// refuse the unknown keys of a configuration file once a struct is flattened.
#[derive(Debug)]
pub struct SharedSettings(pub NodeSettings);

macro_rules! shared_settings {
    (values: $($value:ident)+; lists: $($list:ident)+;) => {
        impl SharedSettings {
            const NAMES: &[&str] = &[$(stringify!($value),)+ $(stringify!($list),)+];

            fn read(matches: &ArgMatches) -> Self {
                Self(NodeSettings {
                    $($value: matches.get_one(stringify!($value)).cloned(),)+
                    $($list: matches.get_many(stringify!($list)).map(|items| items.cloned().collect()),)+
                    ..NodeSettings::default()
                })
            }
        }
    };
}

shared_settings! {
    values: s3_bind rest_bind region tls_cert tls_key secrets_without_tls presigned_v2 master_key_file
        master_key_vault vault_token_file vault_key vault_mount vault_namespace vault_ca unsafe_vault_minute_ms
        admin_token_file connections_max body_memory send_timeout_s shutdown_delay_s log_format log;
    lists: base_domains cors_origins website_domains website_hosts trusted_proxies;
}

impl Args for SharedSettings {
    fn augment_args(gateway: Command) -> Command {
        let node = NodeSettings::augment_args(Command::new("server"));
        let shared = node
            .get_arguments()
            .filter(|flag| Self::NAMES.contains(&flag.get_id().as_str()));
        // Resets the display order, or each flag would keep the position that it has in the server's help.
        gateway.args(shared.map(|flag| flag.clone().display_order(None)))
    }

    fn augment_args_for_update(gateway: Command) -> Command {
        Self::augment_args(gateway)
    }
}

impl FromArgMatches for SharedSettings {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self::read(matches))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0 = Self::read(matches).0.or(std::mem::take(&mut self.0));
        Ok(())
    }
}
