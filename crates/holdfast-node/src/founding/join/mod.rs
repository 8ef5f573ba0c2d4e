//! The joining node: registers with the founder or with any member, and waits until it can start. It
//! opens a `connection` to one of its `seeds`, and authenticates with its `credential`.
//!
//! The node's key is durable before the founder first hears of it, and its identity is durable
//! before `join` returns. If the node is killed in between, it comes back as the same node. It
//! waits for the founder and for files without a limit, because the operator may start other nodes
//! much later. It logs which addresses it tried and why each attempt failed, when that changes and
//! every half minute.

pub(super) mod connection;
pub(super) mod credential;
pub(super) mod seeds;

use super::message::{ANSWER_BYTES_MAX, FoundedReply, JoinMessage, receive};
use super::registered_with::RegisteredWith;
use super::registration::NodeDescription;
use super::{FoundedMember, FoundingError, SettingsError};
use crate::founding::join::connection::{
    JoinRequest, RegisterError, RegisteredConnection, authenticate, register, unexpected,
};
use crate::founding::join::credential::CredentialSource;
use crate::founding::join::seeds::{SeedAddress, Seeds};
use crate::identity::files::{self, PUBLIC, SECRET};
use crate::identity::{IdentityError, MEMBERS_FILE, NodeIdentity, PRIVATE_KEY_TAG, from_pem, keyring, to_pem};
use crate::tls::authority::{fingerprint, generate_key, public_key};
use holdfast_core::types::ids::ClusterId;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// The file in the data directory that holds the node's key until it has an identity.
pub const JOINING_KEY_FILE: &str = "identity.joining";

/// The timeout of one attempt to register: connection, TLS, proofs, registration and the founder's sync.
const REGISTER_WITHIN: Duration = Duration::from_secs(10);
/// If an address has not answered after this long, the next one is tried at the same time.
const NEXT_AFTER: Duration = Duration::from_millis(300);
const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// The longest pause between attempts to join. It is short, so that nodes join soon after the founder starts.
const BACKOFF_MAX: Duration = Duration::from_secs(3);
/// How often a joining node logs again what it is waiting for.
const LOG_EVERY: Duration = Duration::from_secs(30);

/// Settings of a joining node.
#[derive(Clone, Debug)]
pub struct JoinConfig {
    /// The node's data directory. Must exist.
    pub data: PathBuf,
    /// Where to look for the founder.
    pub seeds: Seeds,
    /// The founder's token, or the secret that all nodes were given.
    pub credential: CredentialSource,
    /// This node's description. Its node port should be open, as members dial it as soon as the cluster is founded.
    pub description: NodeDescription,
    /// The address that the node port listens on, by which the node recognises itself among the seeds.
    pub node_bind: SocketAddr,
}

/// Registers this node and waits until the cluster is founded. The identity is durable when this
/// returns.
pub async fn join(config: JoinConfig) -> Result<FoundedMember, FoundingError> {
    config.description.check()?;
    if NodeIdentity::load(&config.data)?.is_some() {
        let problem = "this node is already a member of a cluster";
        return Err(SettingsError::new(problem, "start it without --join").into());
    }
    if holdfast_store::store_exists(&config.data.join("store")) {
        // A node with an old store may not join, because its rows could bring back deleted objects (rule G4).
        let problem = "the data directory has a store but no identity, and a node joins only empty";
        return Err(SettingsError::new(problem, "restore `identity` from a backup, or move `store` away").into());
    }
    let key_path = config.data.join(JOINING_KEY_FILE);
    let key = load_or_make_key(&key_path)?;
    let public_key = public_key(&key)?;
    let mut wait_log = WaitLog::default();
    let mut backoff = BACKOFF_MIN;
    let (founded, with) = loop {
        let why = match config.credential.read() {
            Err(error) => error.to_string(),
            Ok(credential) => {
                let joining = JoinRequest {
                    description: config.description.clone(),
                    node_bind: config.node_bind,
                    credential,
                    key: key.clone(),
                    public_key: public_key.clone(),
                };
                match attempt(&config, joining).await {
                    Ok(founded) => break founded,
                    Err(RegisterError::Denied(error) | RegisterError::Fatal(error)) => return Err(error),
                    Err(RegisterError::Retry(why)) => why,
                }
            }
        };
        wait_log.log(&config.seeds, why);
        sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    };
    let identity = NodeIdentity {
        cluster: founded.cluster,
        node: founded.node,
        name: config.description.name,
        authority: founded.authority,
        authority_key: Some(founded.authority_key),
        certificate: founded.certificate,
        key,
        secret: founded.secret,
        layout: founded.payload,
    };
    let mut further = vec![
        (RegisteredWith::FILE, with.encode(), PUBLIC),
        (keyring::FILE, founded.keys, SECRET),
        (MEMBERS_FILE, founded.member_list, PUBLIC),
    ];
    further.retain(|(_, bytes, _)| !bytes.is_empty());
    identity.create(&config.data, &further)?;
    files::remove_file(&key_path).map_err(|error| IdentityError::io(&key_path, &error))?;
    info!(
        cluster = %identity.cluster, node = %identity.node, registered_with = %with,
        "this node is a member of the founded cluster"
    );
    Ok(FoundedMember {
        identity,
        members: founded.members,
    })
}

/// For a node that waits to found the cluster `own`: joins another one as soon as a seed of it proves the credential.
/// A founder that has lost its disk thus finds its former cluster. Without such a seed, this never returns.
///
/// A refusal is only logged, because the operator may be founding a new cluster while nodes of the former one still run.
pub async fn join_existing(config: JoinConfig, own: ClusterId) -> Result<FoundedMember, FoundingError> {
    let at = find_other_cluster(&config, own).await;
    info!(%at, "a cluster with this secret exists already, so this node asks to join it");
    let mut wait_log = WaitLog::default();
    loop {
        match join(config.clone()).await {
            Err(refusal @ (FoundingError::Refused(_) | FoundingError::Founder(_))) => {
                let why = format!("the existing cluster does not admit this node, so its founding goes on: {refusal}");
                wait_log.log(&config.seeds, why);
            }
            outcome => return outcome,
        }
        sleep(BACKOFF_MAX).await;
    }
}

/// Polls the seed addresses until one authenticates with our join credential and belongs to a cluster other than `own`.
async fn find_other_cluster(config: &JoinConfig, own: ClusterId) -> SeedAddress {
    let own_address = &config.description.node_address;
    loop {
        sleep(BACKOFF_MAX).await;
        let Ok(credential) = config.credential.read() else {
            continue;
        };
        let mut probes = JoinSet::new();
        for at in config.seeds.addresses(own_address).await.0 {
            let (credential, node_bind) = (credential.clone(), config.node_bind);
            // A node that waits for this founding accepts no connection, so its probe runs into the timeout.
            probes.spawn(timeout(REGISTER_WITHIN, async move {
                let (_, _, seen) = authenticate(&credential, node_bind, &at).await.ok()?;
                (seen.cluster != own).then_some(at)
            }));
        }
        while let Some(probe) = probes.join_next().await {
            if let Ok(Ok(Some(at))) = probe {
                return at;
            }
        }
    }
}

fn load_or_make_key(path: &Path) -> Result<Vec<u8>, FoundingError> {
    match files::read_file(path).map_err(|error| IdentityError::io(path, &error))? {
        Some(bytes) => {
            let key = from_pem(path, PRIVATE_KEY_TAG, &bytes)?;
            // The key is parsed here, so that the error for a damaged key can name its file.
            public_key(&key).map_err(|error| IdentityError::damaged(path, error.to_string()))?;
            Ok(key)
        }
        None => {
            let key = generate_key()?;
            files::write_file(path, &to_pem(PRIVATE_KEY_TAG, &key), SECRET)
                .map_err(|error| IdentityError::io(path, &error))?;
            Ok(key)
        }
    }
}

/// Logs why the node is still waiting, without repeating itself too often.
struct WaitLog {
    since: Instant,
    logged: Option<(String, Instant)>,
}

impl Default for WaitLog {
    fn default() -> Self {
        Self {
            since: Instant::now(),
            logged: None,
        }
    }
}

impl WaitLog {
    fn log(&mut self, seeds: &Seeds, why: String) {
        let logged = self.logged.as_ref();
        if logged.is_some_and(|(logged, at)| *logged == why && at.elapsed() < LOG_EVERY) {
            return;
        }
        warn!(%seeds, waited_s = self.since.elapsed().as_secs(), "not registered yet, trying again: {why}");
        self.logged = Some((why, Instant::now()));
    }
}

/// One attempt with all seeds, from looking for the founder to the founding, if the connection
/// lasts that long.
async fn attempt(
    config: &JoinConfig,
    joining: JoinRequest,
) -> Result<(Box<FoundedReply>, RegisteredWith), RegisterError> {
    let (addresses, mut problems) = config.seeds.addresses(&config.description.node_address).await;
    let joining = Arc::new(joining);
    let registered = match register_anywhere(&joining, addresses).await {
        Ok(registered) => registered,
        Err(failed) => {
            let (mut denied, mut reasons) = (Vec::new(), Vec::new());
            for (address, attempt) in failed {
                reasons.push(format!("{address}: {attempt}"));
                match attempt {
                    RegisterError::Fatal(error) => return Err(RegisterError::Fatal(error)),
                    RegisterError::Denied(error) => denied.push(error),
                    RegisterError::Retry(_) => {}
                }
            }
            // A token given directly cannot change. Once every address has refused it, there is
            // nothing to wait for.
            let all_denied = problems.is_empty() && denied.len() == reasons.len();
            if let (true, false, Some(error)) = (all_denied, config.credential.may_change(), denied.pop()) {
                return Err(RegisterError::Denied(error));
            }
            reasons.append(&mut problems);
            return Err(RegisterError::Retry(reasons.join("; ")));
        }
    };
    let with = RegisteredWith {
        address: registered.at.seed.clone(),
        founder: registered.founder,
        name: registered.founder_name.clone(),
    };
    info!(
        node = %registered.node, with = %with, at = %registered.at.address, registered = registered.registered,
        expected = registered.expected, "registered; this node starts once all expected nodes are"
    );
    let at = registered.at.clone();
    let founded = wait_for_founding(registered, &joining)
        .await
        .map_err(|attempt| match attempt {
            RegisterError::Retry(why) => RegisterError::Retry(format!("{at}: registered, but {why}")),
            other => other,
        })?;
    Ok((founded, with))
}

/// Tries the addresses in order, and starts the next attempt in parallel when one is slow. The first
/// registration wins.
async fn register_anywhere(
    joining: &Arc<JoinRequest>,
    addresses: Vec<SeedAddress>,
) -> Result<RegisteredConnection, Vec<(SeedAddress, RegisterError)>> {
    let mut tries = JoinSet::new();
    let mut left = addresses.into_iter();
    let mut failed = Vec::new();
    loop {
        if let Some(address) = left.next() {
            let joining = joining.clone();
            tries.spawn(async move {
                let registering = timeout(REGISTER_WITHIN, register(&joining, address.clone())).await;
                let late = || RegisterError::Retry(format!("no answer within {} s", REGISTER_WITHIN.as_secs()));
                (address, registering.unwrap_or_else(|_| Err(late())))
            });
        }
        // The first success returns and drops the `JoinSet`, which aborts the attempts that are still running.
        match timeout(NEXT_AFTER, tries.join_next()).await {
            Ok(Some(Ok((_, Ok(registered))))) => return Ok(registered),
            Ok(Some(Ok((address, Err(attempt))))) => failed.push((address, attempt)),
            Ok(None) if left.len() == 0 => return Err(failed),
            Ok(Some(Err(_)) | None) | Err(_) => {}
        }
    }
}

async fn wait_for_founding(
    mut registered: RegisteredConnection,
    joining: &JoinRequest,
) -> Result<Box<FoundedReply>, RegisterError> {
    let answer = receive(&mut registered.reader, ANSWER_BYTES_MAX).await;
    let answer = answer.map_err(|error| RegisterError::Retry(format!("the connection ended: {error}")))?;
    // The writer had to stay open until here, or the founder would conclude that the connection had ended.
    drop(registered.writer);
    let JoinMessage::Founded(founded) = answer else {
        return Err(unexpected(answer));
    };
    // The founder is trusted, but its answer is checked, so that a mistake cannot become this node's identity.
    let is_listed = founded
        .members
        .iter()
        .any(|member| member.id == founded.node && member.public_key == joining.public_key);
    if founded.cluster != registered.cluster || fingerprint(&founded.authority) != registered.authority || !is_listed {
        return Err(RegisterError::Fatal(FoundingError::Founder(
            "the founder's answer names another node or another cluster".into(),
        )));
    }
    Ok(founded)
}
