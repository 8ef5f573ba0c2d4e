//! The names, limits and fixed sentences of a server that commands rely on.
//!
//! **Invariant**: each item agrees with the server's item of the same name. `holdfast/src/server_code.rs` tests that.

use holdfast_core::types::bucket::is_valid_key_id;
use holdfast_core::types::ids::{ActorId, Dot, Tick};
use holdfast_core::types::paxos::ROUND_ACTOR;
use holdfast_s3::model::names::ANONYMOUS_ID;

// The secrets of a cluster, by their names in REST.
pub const ROOT_KEY: &str = "root-key";
pub const ADMIN_TOKEN: &str = "admin-token";
pub const GATEWAY_TOKEN: &str = "gateway-token";
pub const CLUSTER_SECRET: &str = "cluster-secret";
pub const CERTIFICATES: &str = "certificates";

/// A bucket with object lock has at least this many copies (rule V8).
pub const LOCKED_COPIES_MIN: u8 = 3;

// How long the cluster keeps the records of its audit log.
pub const KEEP_DAYS_DEFAULT: u32 = 30;
pub const KEEP_DAYS_MAX: u32 = 3_650;

// The status of a replication has no codes, because its released Rust type cannot grow. So these sentences serve as
// codes, and no release may reword them.
pub const PROMOTED: &str =
    "the replica has been promoted, and takes nothing more; move the clients to it, and turn the replication off";
pub const FAILING_BACK: &str =
    "a failback keeps the bucket read-only; if `holdfast replication failback` has stopped, run it again";
pub const DIFFERENCES: [&str; 4] = [
    "it is gone here, but the target still serves it; copy it back, or run `holdfast replication prune`",
    "a delete marker hides it at the target; write the key again, or run `holdfast replication prune`",
    "another version is current at the target; write the key again, or run `holdfast replication prune`",
    "the target shows a weaker lock than the one here; lock it there, or replicate to a Holdfast replica",
];

/// What people read in place of [`PROMOTED`]. A failback needs the queue, which turning the replication off would delete.
pub const PROMOTED_ADVICE: &str = "the replica has been promoted, and takes nothing more; move the clients to it, or run `holdfast replication failback`";

/// Whether a problem of a replication is a difference, and not a failure to send.
pub fn is_difference(why: &str) -> bool {
    DIFFERENCES.contains(&why)
}

/// Commands take `NAME:BUCKET/KEY`, so a name must not look like an option or a path.
pub fn is_remote_name(name: &str) -> bool {
    name.len() <= 64
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// Says what is wrong with an id and a secret that an operator has chosen, in any cluster.
pub fn check_chosen_key(id: &str, secret: &str) -> Result<(), &'static str> {
    if !is_valid_key_id(id) {
        return Err("an id has 3 to 128 letters, digits and characters of -_.@+");
    }
    let is_temporary = id.starts_with("ASIA") && id.len() == 20;
    if ["admin", "anonymous", ANONYMOUS_ID].contains(&id) || is_temporary {
        return Err("the id is reserved for the admin token, unsigned requests or temporary keys");
    }
    if !(8..=512).contains(&secret.len()) || secret.contains(char::is_control) {
        return Err("a secret has 8 to 512 bytes and no control characters");
    }
    Ok(())
}

/// Reads the name of a sibling: three numbers in hex, joined by hyphens. The first is `round` for a conditional write.
pub fn parse_dot(text: &str) -> Option<Dot> {
    let (actor, rest) = text.split_once('-')?;
    let mut fields = rest.split('-').map(|field| u64::from_str_radix(field, 16).ok());
    let dot = Dot {
        actor: match actor {
            "round" => ROUND_ACTOR,
            hex => ActorId(u64::from_str_radix(hex, 16).ok()?),
        },
        life: Tick(fields.next()??),
        tick: Tick(fields.next()??),
    };
    fields.next().is_none().then_some(dot)
}
