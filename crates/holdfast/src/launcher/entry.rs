//! Decides how the empty directories of a machine get into a cluster (rules L7, K1).
//!
//! **Invariant:** a machine founds a cluster only at its start, and only if none of its directories holds a member.

use holdfast_node::founding::Seeds;
use holdfast_terminal::failure::Failure;

use crate::config::{BootstrapMode, Credential, NODE_PORT, ServerConfig, name_with_suffix};
use crate::launcher::channel::{EntryMode, Invitation};

/// How each directory of a new machine enters the cluster. With `None`, it waits for the founder's invitation.
///
/// `begun` is the directory that holds an interrupted founding.
pub fn first_entries(
    mode: &BootstrapMode,
    count: usize,
    begun: Option<usize>,
) -> Result<Vec<Option<EntryMode>>, Failure> {
    let own = u32::try_from(count).unwrap_or(u32::MAX);
    let members = match *mode {
        BootstrapMode::Join { .. } => return Ok(vec![Some(EntryMode::Join); count]),
        // `--found 1` is how settings for one directory say "this machine alone".
        BootstrapMode::Alone | BootstrapMode::Found { members: 1, .. } => own,
        BootstrapMode::Found { members, .. } if members >= own => members,
        BootstrapMode::Found { members, .. } => {
            return Err(Failure::usage(
                format!("the cluster is to have {members} members, and this machine alone has {own} disks"),
                "each disk is a member: give --cluster-of or --found the number of disks of all machines",
            ));
        }
    };
    let entry = |index| (index == begun.unwrap_or(0)).then_some(EntryMode::Found { members });
    Ok((0..count).map(entry).collect())
}

/// Builds the configuration of the worker at `index` from the machine's, and from how the worker enters the cluster.
pub fn worker_config(machine: &ServerConfig, index: usize, entry: &EntryMode) -> Result<ServerConfig, Failure> {
    let seeds = |text: &str| Seeds::parse(text, NODE_PORT).map_err(|why| Failure::usage(why.to_string(), why.advice()));
    let mut config = machine.for_disk(index);
    match entry {
        EntryMode::Member | EntryMode::Join => {}
        EntryMode::Found { members: count } => match &mut config.bootstrap {
            BootstrapMode::Found { members, .. } => *members = *count,
            alone => {
                *alone = BootstrapMode::Found {
                    members: *count,
                    token_file: None,
                    secret_file: None,
                    seeds: None,
                };
            }
        },
        EntryMode::Register(invitation) | EntryMode::Spare(invitation) => {
            config.name = free_name(&config.name, invitation);
            // A new disk adopts the inviter's host. A container may get a new host name at each start while its members
            // keep theirs, and a disk with the new name would count as a second machine (rule K6).
            config.host.clone_from(&invitation.host);
            config.zone.clone_from(&invitation.zone);
            config.bootstrap = BootstrapMode::Join {
                seeds: seeds(&invitation.address)?,
                credential: Credential::Token(invitation.token.clone()),
            };
        }
    }
    // Makes the other local workers seeds, so that members find each other if a reordered `--data` moves their ports.
    let siblings = (0..machine.directories.len()).filter(|other| *other != index);
    let siblings = siblings.map(|other| machine.for_disk(other).node_advertise);
    let all: Vec<String> = siblings.chain(machine.seeds.iter().map(Seeds::to_string)).collect();
    config.seeds = Some(seeds(&all.join(","))?);
    Ok(config)
}

/// Appends a number to `wanted` if a member has that name, because it failed at this position or has moved to another.
/// A member that has moved is up, so admission would refuse its name instead of numbering it.
fn free_name(wanted: &str, invitation: &Invitation) -> String {
    let (mut name, mut number) = (wanted.to_owned(), 1);
    while invitation.names.contains(&name) {
        number += 1;
        name = name_with_suffix(wanted, &format!("-{number}"));
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::resolve;

    fn machine(lines: &str) -> ServerConfig {
        let settings = toml::from_str(&format!("data = '/mnt/d{{1..3}}'\nname = 'a'\n{lines}"));
        resolve(settings.expect("settings")).expect("valid")
    }

    #[test]
    fn one_directory_founds_for_all_disks_and_an_interrupted_founder_goes_on() {
        let entries = |lines, begun| first_entries(&machine(lines).bootstrap, 3, begun);
        let found = |members| Some(EntryMode::Found { members });
        assert_eq!(entries("", None), Ok(vec![found(3), None, None]));
        assert_eq!(entries("found = 1", Some(2)), Ok(vec![None, None, found(3)]));
        assert_eq!(entries("found = 9", None), Ok(vec![found(9), None, None]));
        assert!(entries("found = 2", None).is_err());
        let joining = entries("join = 'localhost:1'\ntoken = 't'", None);
        assert_eq!(joining, Ok(vec![Some(EntryMode::Join); 3]));
    }

    #[test]
    fn a_numbered_name_stays_within_the_limit() {
        let longest = "n".repeat(64);
        let invitation = Invitation {
            address: String::new(),
            token: String::new(),
            host: String::new(),
            zone: String::new(),
            names: vec![longest.clone()],
            takes_disks: true,
        };
        assert_eq!(free_name(&longest, &invitation), format!("{}-2", &longest[..62]));
    }

    #[test]
    fn a_spare_takes_a_free_name_and_knows_its_siblings() {
        let entry = EntryMode::Spare(Invitation {
            address: "127.0.0.1:9002".to_owned(),
            token: "t".to_owned(),
            host: "former-host".to_owned(),
            zone: "former-zone".to_owned(),
            names: ["a-d2", "a-d2-2"].map(str::to_owned).into(),
            takes_disks: true,
        });
        let config = worker_config(&machine(""), 1, &entry).expect("valid");
        assert_eq!(config.name, "a-d2-3");
        assert_eq!((&*config.host, &*config.zone), ("former-host", "former-zone"));
        assert!(matches!(config.bootstrap, BootstrapMode::Join { .. }));
        assert_eq!(
            config.seeds,
            Seeds::parse("127.0.0.1:9002,127.0.0.1:9006", NODE_PORT).ok()
        );
    }
}
