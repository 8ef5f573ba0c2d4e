//! Decides from the settings how a new node gets into a cluster (rule L7).
//!
//! `--found` and `--join` decide it for each node. `--cluster-of` is for nodes that all start with
//! the same settings: the node whose advertised address comes first in `--join` founds the cluster.
//! Addresses are compared as text and not resolved, because two nodes that both recognised
//! themselves in one address would found two clusters.

use std::net::SocketAddr;
use std::path::PathBuf;

use holdfast_node::founding::{Seeds, same_address};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::local_node::is_loopback;

use crate::config::NodeSettings;
use crate::config::resolve::NODE_PORT;

/// How a node with an empty data directory gets into a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootstrapMode {
    /// The node founds a cluster of one.
    Alone,
    /// The node waits until all members have registered, and founds a cluster with them.
    Found {
        /// The number of founding members, including this node.
        members: u32,
        /// Where to write a second copy of the join token.
        token_file: Option<PathBuf>,
        /// The file with the secret that all nodes share.
        secret_file: Option<PathBuf>,
        /// Addresses at which the cluster may exist already, in case the founder has only lost its disk.
        seeds: Option<Seeds>,
    },
    /// The node registers with the founder.
    Join { seeds: Seeds, credential: Credential },
}

/// A new node's proof that it may join the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Credential {
    /// The founder's join token.
    Token(String),
    /// A file that will hold the founder's join token.
    TokenFile(PathBuf),
    /// The file with the secret that all nodes share.
    SecretFile(PathBuf),
}

const MAKE_SECRET: &str = "make a secret with `openssl rand -hex 32`, put it into a file on every node, and give that with \
                           --cluster-secret-file";

pub fn bootstrap_mode(settings: &NodeSettings, own_address: &str) -> Result<BootstrapMode, Failure> {
    let found = |members, seeds| BootstrapMode::Found {
        members,
        token_file: settings.token_file.clone(),
        secret_file: settings.cluster_secret_file.clone(),
        seeds,
    };
    match (settings.found, settings.cluster_of, &settings.join, &settings.token) {
        (Some(0), ..) | (_, Some(0), ..) => Err(Failure::usage(
            "a cluster of no nodes cannot be founded",
            "give --found or --cluster-of 1 or more",
        )),
        (Some(_), Some(_), ..) => Err(Failure::usage(
            "--found and --cluster-of exclude each other",
            "give --cluster-of N to all nodes, or --found N to one and --join to the others",
        )),
        (Some(_), None, Some(_), _) => Err(Failure::usage(
            "--found and --join exclude each other: a node either founds a cluster or joins one",
            "give --found N to one node, and --join ADDR --token TOKEN to the others; or --cluster-of N and --join ADDR to all",
        )),
        (Some(_), None, None, Some(_)) => Err(Failure::usage(
            "the founder makes the join token, and cannot be given one",
            "leave --token out here; give the joining nodes the token that this node writes to DIR/join-token",
        )),
        (Some(members), None, None, None) => Ok(found(members, None)),
        (None, Some(members), join, None) => {
            let seeds = match join {
                Some(join) => seeds(join)?,
                None if members == 1 => return Ok(found(1, None)),
                None => {
                    return Err(Failure::usage(
                        "--cluster-of needs --join, to know which node founds the cluster",
                        "add --join HOST:PORT with the address of that node, the same on every node",
                    ));
                }
            };
            match seeds.first() {
                None => Err(Failure::usage(
                    "--cluster-of cannot tell which node founds the cluster: --join begins with a file",
                    "put the address of the node that founds before the file",
                )),
                Some(first) if same_address(first, own_address) => {
                    credential(settings)?;
                    Ok(found(members, Some(seeds)))
                }
                Some(_) => Ok(BootstrapMode::Join {
                    credential: credential(settings)?,
                    seeds,
                }),
            }
        }
        (None, Some(_), _, Some(_)) => Err(Failure::usage(
            "--token does not work with --cluster-of: the founder makes the token when it starts",
            MAKE_SECRET,
        )),
        (None, None, Some(join), _) => Ok(BootstrapMode::Join {
            seeds: seeds(join)?,
            credential: credential(settings)?,
        }),
        (None, None, None, _) if settings.token_file.is_some() || settings.cluster_secret_file.is_some() => {
            Err(Failure::usage(
                "a token or secret is set, but neither --found, --cluster-of nor --join",
                "give --cluster-of N and --join to all nodes, or --found N to one and --join to the others",
            ))
        }
        (None, None, None, _) => Ok(BootstrapMode::Alone),
    }
}

fn seeds(join: &str) -> Result<Seeds, Failure> {
    Seeds::parse(join, NODE_PORT).map_err(|why| {
        Failure::usage(
            format!("--join: {why}"),
            "write for example a.example.org:9002,b.example.org or @/etc/holdfast/seeds",
        )
    })
}

fn credential(settings: &NodeSettings) -> Result<Credential, Failure> {
    let given = [
        settings.token.clone().map(Credential::Token),
        settings.token_file.clone().map(Credential::TokenFile),
        settings.cluster_secret_file.clone().map(Credential::SecretFile),
    ];
    let mut given = given.into_iter().flatten();
    match (given.next(), given.next(), settings.cluster_of) {
        (Some(credential), None, _) => Ok(credential),
        (None, _, Some(_)) => Err(Failure::usage(
            "--cluster-of needs a secret that all nodes share",
            MAKE_SECRET,
        )),
        (None, _, None) => Err(Failure::usage(
            "--join needs a join token, or a secret that all nodes share",
            "add --token from `holdfast cluster token`, or from DIR/join-token on a founder; or --token-file or --cluster-secret-file",
        )),
        (Some(_), Some(_), _) => Err(Failure::usage(
            "--token, --token-file and --cluster-secret-file exclude each other",
            "keep one of them",
        )),
    }
}

/// Refuses a node that the others could not connect to: members of a cluster that advertise
/// `0.0.0.0`, or `127.0.0.1` to other machines, would never reach each other.
pub fn check_reachable(
    bootstrap_mode: &BootstrapMode,
    node_bind: SocketAddr,
    settings: &NodeSettings,
) -> Result<(), Failure> {
    let several = !matches!(
        bootstrap_mode,
        BootstrapMode::Alone | BootstrapMode::Found { members: 1, .. }
    );
    // Nodes that start with the same settings cannot each be given an address. They use their host
    // names.
    let has_name = settings.advertise.is_some() || settings.node_advertise.is_some() || settings.cluster_of.is_some();
    let refuse = |advice: &str| {
        let what = format!("the other nodes cannot connect to {node_bind}");
        Err(Failure::usage(what, advice))
    };
    if several && node_bind.ip().is_unspecified() && !has_name {
        return refuse("add --advertise HOST, the name or address at which they reach this node");
    }
    // Tests the first seed for loopback only if it is given as an address, because a file of seeds is not read yet.
    let joins_elsewhere = matches!(bootstrap_mode, BootstrapMode::Join { seeds, .. } if seeds.first().is_some_and(|first| !is_loopback(first)));
    if joins_elsewhere && node_bind.ip().is_loopback() {
        return refuse(if has_name {
            "add --bind 0.0.0.0 or --bind ::"
        } else {
            "add --bind :: and --advertise HOST, the name or address at which they reach this node"
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::resolve;

    fn text(text: &str) -> Option<String> {
        Some(text.to_owned())
    }

    fn seeds(text: &str) -> Seeds {
        Seeds::parse(text, NODE_PORT).expect("seeds")
    }

    fn of(settings: NodeSettings) -> BootstrapMode {
        resolve(settings).expect("valid").bootstrap
    }

    /// The same settings as on four other nodes, and the host name of this one.
    fn alike(host: &str) -> NodeSettings {
        NodeSettings {
            cluster_of: Some(5),
            join: text("holdfast-0.holdfast, holdfast-1.holdfast"),
            cluster_secret_file: Some("/run/secret".into()),
            bind: Some("0.0.0.0".parse().expect("an address")),
            advertise: text(host),
            ..NodeSettings::default()
        }
    }

    #[test]
    fn founding_and_joining_are_told_apart() {
        let found = of(NodeSettings {
            found: Some(3),
            token_file: Some("t".into()),
            ..NodeSettings::default()
        });
        let expected = BootstrapMode::Found {
            members: 3,
            token_file: Some("t".into()),
            secret_file: None,
            seeds: None,
        };
        assert_eq!(found, expected);
        let join = of(NodeSettings {
            join: text("127.0.0.1:1"),
            token: text("t"),
            ..NodeSettings::default()
        });
        let (seeds, credential) = (seeds("127.0.0.1:1"), Credential::Token("t".to_owned()));
        assert_eq!(join, BootstrapMode::Join { seeds, credential });
    }

    /// With the shortest command, several machines registered as 127.0.0.1:9002. The founder
    /// refused the second, because its address was taken.
    #[test]
    fn a_node_on_loopback_cannot_join_another_machine() {
        let joins = |join: &str, bind: Option<&str>, advertise: Option<&str>| {
            resolve(NodeSettings {
                join: text(join),
                token: text("t"),
                bind: bind.map(|ip| ip.parse().expect("an address")),
                advertise: advertise.map(str::to_owned),
                ..NodeSettings::default()
            })
        };
        let shortest = joins("a.example", None, None).expect_err("others cannot connect");
        assert!(
            shortest.advice.contains("--bind") && shortest.advice.contains("--advertise"),
            "{shortest}"
        );
        let named = joins("a.example", None, Some("b.example")).expect_err("it listens on loopback");
        assert!(named.advice.contains("--bind"), "{named}");
        for (join, bind, advertise) in [
            ("a.example", Some("::"), Some("b.example")),
            ("a.example", Some("192.0.2.7"), None),
            ("localhost", None, None),
            ("[::1]:9002", None, None),
            ("@/etc/seeds", None, None),
        ] {
            assert!(joins(join, bind, advertise).is_ok(), "{join} {bind:?} {advertise:?}");
        }
    }

    #[test]
    fn of_nodes_with_the_same_settings_the_first_seed_founds() {
        let founder = BootstrapMode::Found {
            members: 5,
            token_file: None,
            secret_file: Some("/run/secret".into()),
            seeds: Some(seeds("holdfast-0.holdfast,holdfast-1.holdfast")),
        };
        assert_eq!(of(alike("holdfast-0.holdfast")), founder);
        assert_eq!(of(alike("HOLDFAST-0.holdfast.")), founder);
        for other in ["holdfast-1.holdfast", "holdfast-4.holdfast", "holdfast-0"] {
            let joins = BootstrapMode::Join {
                seeds: seeds("holdfast-0.holdfast,holdfast-1.holdfast"),
                credential: Credential::SecretFile("/run/secret".into()),
            };
            assert_eq!(of(alike(other)), joins, "{other}");
        }
        let by_hostname = NodeSettings {
            advertise: None,
            ..alike("")
        };
        assert!(resolve(by_hostname).is_ok(), "the host name is enough");
    }

    #[test]
    fn contradictory_bootstrap_settings_are_refused() {
        let wrong: [fn(&mut NodeSettings); 10] = [
            |node| node.found = Some(5),
            |node| node.cluster_of = Some(0),
            |node| node.join = None,
            |node| node.join = text("@/etc/seeds"),
            |node| node.join = text("http://a"),
            |node| node.cluster_secret_file = None,
            |node| node.token_file = Some("t".into()),
            |node| node.token = text("hf1-00"),
            |node| (node.bind, node.advertise) = (None, None),
            |node| (node.cluster_of, node.join) = (None, None),
        ];
        for spoil in wrong {
            let mut settings = alike("holdfast-1.holdfast");
            spoil(&mut settings);
            let failure = resolve(settings.clone()).expect_err(&format!("{settings:?}"));
            assert_eq!(failure.exit, holdfast_terminal::failure::Exit::Usage);
        }
    }
}
