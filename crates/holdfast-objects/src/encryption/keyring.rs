//! The encryption keys that the cluster keeps, as settings of the registry.
//!
//! One setting holds all cluster keys, wrapped by the master key. A replacement of the master key wraps them again and
//! adds one for new objects, so it is a single write and touches no object. A named key is a random salt, which makes a
//! key only together with a cluster key.
//!
//! **Invariant**: the number of a cluster key is never used again. A key that was given up keeps its place.
//!
//! **Weak**: unless a file or Vault gives the master key, it lies on the same disks as the objects.

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::{ReadFault, WriteFault};
use holdfast_node::cluster::{BestMasterKeyPlace, CLUSTER_KEYS, ClusterClient, FROM_FILE, MasterKeyPlace, NAMED_KEYS};
use holdfast_node::random::random_bytes;
use holdfast_s3::encoding::binary::hex;
use holdfast_s3::error::ErrorCode::{InvalidBucketState, InvalidRequest, KmsNotFound, ServiceUnavailable};
use holdfast_s3::error::S3Error;
use holdfast_s3::model::encryption::{KMS_KEY_DEFAULT, key_name};
use holdfast_s3::sts::is_name;
use parking_lot::Mutex;
use tracing::warn;

use super::key_report::{MasterKeyReport, MasterKeyState};
use super::master_key::NewMasterKey;
use super::vault::{VaultKeys, VaultSettings, vault_label};
use super::{MasterKey, SecretKey};
use crate::error::{BackendResult, OperationError};
use crate::server::Operator;

/// The name of the master key in the list of the cluster's secrets.
pub(crate) const MASTER_KEY: &str = "master-key";
/// Most cluster keys, of which each replacement of the master key adds one. More would not fit into one setting.
const CLUSTER_KEYS_MAX: usize = 700;
/// The placeholder for a cluster key whose master key was lost.
pub(super) const GIVEN_UP: SecretKey = [0; 32];
/// Begins the salt of a named key that refuses unsigned reads. Keys of release 0.2.0 lack it.
pub(crate) const SIGNED_ONLY: &str = "signed ";
/// The setting that exists if the default named key `aws/s3` refuses unsigned reads. That key has no row of its own.
pub(crate) const DEFAULT_KEY_SIGNED_ONLY: &str = "encryption/default-key-signed-only";

pub struct EncryptionKeys {
    pub(super) client: ClusterClient,
    master_file: Option<PathBuf>,
    /// A master key from the server's environment. It counts like a last line of the file.
    master_text: Option<String>,
    pub(super) vault: Option<VaultKeys>,
    known: Mutex<KnownKeys>,
    /// Caches which buckets with object lock have pinned which named keys. A pin lasts as long as its bucket.
    pinned: Mutex<HashSet<(BucketId, String)>>,
    last_report: Mutex<Option<MasterKeyReport>>,
    /// Whether most other nodes lack the master key too, as far as this node has asked them.
    pub is_missed_widely: AtomicBool,
    has_warned_of_unsigned: AtomicBool,
}

#[derive(Default)]
struct KnownKeys {
    /// The setting of the cluster keys as last read. A gateway has no copy of the registry to find it in.
    last_read: Option<Arc<str>>,
    /// The setting from which `keys` were last unwrapped. They stay usable if the master key's file is deleted.
    unwrapped: Arc<str>,
    keys: Vec<SecretKey>,
}

impl EncryptionKeys {
    pub fn new(client: ClusterClient, master_file: Option<PathBuf>) -> Self {
        Self {
            client,
            master_file,
            master_text: None,
            vault: None,
            known: Mutex::default(),
            pinned: Mutex::default(),
            last_report: Mutex::default(),
            is_missed_widely: AtomicBool::new(false),
            has_warned_of_unsigned: AtomicBool::new(false),
        }
    }

    pub(crate) fn with_master_key(self, master_text: Option<String>) -> Self {
        Self { master_text, ..self }
    }

    pub(crate) fn with_vault(self, settings: Option<VaultSettings>) -> Self {
        let vault = settings.map(VaultKeys::new);
        Self { vault, ..self }
    }

    /// Whether this server gets a master key from outside the cluster.
    pub(crate) const fn is_given_master_key(&self) -> bool {
        self.has_file() || self.has_vault() || self.master_text.is_some()
    }

    pub const fn has_vault(&self) -> bool {
        self.vault.is_some()
    }

    pub const fn has_file(&self) -> bool {
        self.master_file.is_some()
    }

    /// See [`ClusterClient::judge_first_master_key_by`].
    pub fn judge_first_key_by(&self, best_place: BestMasterKeyPlace) {
        self.client.judge_first_master_key_by(best_place);
    }

    /// The cluster key for new objects, and its number. The first call in a cluster creates that key.
    pub(crate) async fn newest(&self) -> BackendResult<(usize, SecretKey)> {
        let stored = match self.client.setting(CLUSTER_KEYS).await? {
            Some(stored) => stored,
            // The box keeps this rarely used future from enlarging the future of every put.
            None => Box::pin(self.add_first_key()).await?,
        };
        let newest = self.pick(stored, |keys| keys.iter().copied().enumerate().next_back());
        Ok(newest.await?.ok_or(ReadFault::Damaged)?)
    }

    async fn add_first_key(&self) -> BackendResult<Arc<str>> {
        let master = match &self.vault {
            None => return self.add_first_key_without_vault().await,
            Some(vault) => vault.first_key().await?,
        };
        Ok(self.add_key(None, &master, false).await?.0)
    }

    /// Refuses if a node would protect the key better (rule U7).
    async fn add_first_key_without_vault(&self) -> BackendResult<Arc<str>> {
        let unlike = "This server lacks the nodes' --master-key-vault or --master-key-file, so it may not create the \
                      cluster's master key. The operator must give it the same settings.";
        let master = NewMasterKey::first_of(self.given_keys()?);
        if !self
            .client
            .accepts_first_master_key(MasterKeyPlace::of_setting(&master.label))
            .await
        {
            return Err(ServiceUnavailable.because(unlike).into());
        }
        match self.add_key(None, &master, false).await {
            // Nodes refuse a gateway's key by this fault.
            Err(OperationError::Write(error)) if error.fault == WriteFault::NeedsUpgrade => {
                Err(ServiceUnavailable.because(unlike).into())
            }
            added => Ok(added?.0),
        }
    }

    pub(crate) async fn numbered(&self, number: usize) -> BackendResult<SecretKey> {
        let find = |stored: Option<Arc<str>>| async move {
            match stored {
                Some(stored) => self.pick(stored, move |keys| keys.get(number).copied()).await,
                None => Ok(None),
            }
        };
        let key = match find(self.client.setting(CLUSTER_KEYS).await?).await? {
            Some(key) => key,
            // Ask a majority for a missing cluster key, because another server may have learnt of it a moment sooner.
            None => {
                let confirmed = self.client.confirmed_setting(CLUSTER_KEYS).await?;
                find(confirmed).await?.ok_or(ReadFault::Damaged)?
            }
        };
        if key == GIVEN_UP {
            let lost = "This was encrypted under a master key that was lost and given up, so it can never be read. \
                        Write it again from a backup, or delete it.";
            return Err(KmsNotFound.because(lost).into());
        }
        Ok(key)
    }

    /// Rewraps the cluster keys with the file's first master key, or without a file with a new random one. `checked` is
    /// the fingerprint that the members have confirmed. `gives_up` drops keys that cannot be unwrapped.
    pub(crate) async fn replace_master_key(&self, checked: Option<&str>, gives_up: bool) -> BackendResult<()> {
        let given = self.given_keys()?;
        if given.first().map(MasterKey::fingerprint).as_deref() != checked {
            let changed = "This server's --master-key-file has changed during the replacement. Try again.";
            return Err(ServiceUnavailable.because(changed).into());
        }
        self.rewrap(&NewMasterKey::first_of(given), gives_up).await
    }

    pub(super) async fn rewrap(&self, master: &NewMasterKey, gives_up: bool) -> BackendResult<()> {
        let mut before = self.client.confirmed_setting(CLUSTER_KEYS).await?;
        let mut gives_up = gives_up;
        while let (stored, false) = self.add_key(before, master, gives_up).await? {
            // A concurrent change of the cluster keys has won. Retry, but do not give up its keys: they are not lost.
            (before, gives_up) = (Some(stored), false);
        }
        Ok(self.client.note_replaced(MASTER_KEY).await?)
    }

    /// Describes to an operator where the master key is kept.
    pub async fn place(&self) -> BackendResult<&'static str> {
        let stored = self.client.setting(CLUSTER_KEYS).await?;
        Ok(match stored.as_deref().map(MasterKeyPlace::of_setting) {
            None => "not in use yet",
            Some(MasterKeyPlace::File) => "given by --master-key-file",
            Some(MasterKeyPlace::Vault) => "wrapped by Vault",
            Some(MasterKeyPlace::Disks) => "stored on the cluster's own disks",
        })
    }

    /// Reads the wrapped cluster keys from the cluster, so that a gateway can report on its master key.
    pub async fn refresh(&self) -> BackendResult<()> {
        let stored = self.client.setting(CLUSTER_KEYS).await?;
        self.known.lock().last_read = stored;
        self.await_vault().await;
        Ok(())
    }

    /// The setting of the cluster keys, as far as this server knows it without a request.
    pub(super) fn stored(&self) -> Option<Arc<str>> {
        let in_registry = self.client.registry().setting(CLUSTER_KEYS).cloned();
        in_registry.or_else(|| self.known.lock().last_read.clone())
    }

    pub(super) fn forget_cluster_keys(&self) {
        let mut known = self.known.lock();
        (known.unwrapped, known.keys) = (Arc::default(), Vec::new());
    }

    /// Reports whether this server's master key file, as it is now, unwraps the cluster keys. They are then cached, and
    /// survive a loss of the file. Blocks if there is a file.
    pub fn report(&self) -> MasterKeyReport {
        let stored = self.stored();
        let wrapped = stored.as_ref().and_then(|stored| stored.strip_prefix(FROM_FILE));
        let opens = |master: &MasterKey| wrapped.is_some_and(|wrapped| master.opens(wrapped.trim()));
        let given = self.given_keys().ok();
        let is_file_fit = given
            .as_ref()
            .is_some_and(|given| wrapped.is_none() || given.iter().any(opens));
        let first = given.as_ref().and_then(|given| given.first());
        let state = match stored.clone().map(|stored| self.with_keys(stored, |_| ())) {
            Some(Err(_)) => MasterKeyState::Missing,
            _ if is_file_fit => MasterKeyState::Usable,
            _ => MasterKeyState::FileChanged,
        };
        let report = MasterKeyReport {
            state,
            first: first.map(MasterKey::fingerprint),
            is_new: first.is_some_and(|first| !opens(first)),
            vault: self.vault.as_ref().map(VaultKeys::report),
            place: stored.as_deref().map(MasterKeyPlace::of_setting),
        };
        self.last_report.lock().insert(report).clone()
    }

    /// The cached result of [`Self::report`], which each server polls, for callers that must not wait for the file.
    pub fn last_report(&self) -> MasterKeyReport {
        let last = self.last_report.lock().clone().filter(|_| self.has_file());
        MasterKeyReport {
            // Vault's last answer takes no read of the file, so it is never outdated.
            vault: self.vault.as_ref().map(VaultKeys::report),
            ..last.unwrap_or_else(|| self.report())
        }
    }

    /// Adds a cluster key, and wraps all with `master`. Returns the stored setting, and false if another change won.
    async fn add_key(
        &self,
        before: Option<Arc<str>>,
        master: &NewMasterKey,
        gives_up: bool,
    ) -> BackendResult<(Arc<str>, bool)> {
        let mut keys = match &before {
            None => Vec::new(),
            Some(stored) => match self.with_keys(stored.clone(), <[SecretKey]>::to_vec) {
                Err(_) if gives_up => {
                    let count = stored
                        .split_once(' ')
                        .and_then(|(_, wrapped)| MasterKey::count_wrapped(wrapped));
                    vec![GIVEN_UP; count.ok_or(ReadFault::Damaged)?]
                }
                keys => keys?,
            },
        };
        if keys.len() >= CLUSTER_KEYS_MAX {
            return Err(InvalidRequest
                .because(format!(
                    "A cluster can have {CLUSTER_KEYS_MAX} master keys in its life."
                ))
                .into());
        }
        keys.push(random_bytes());
        let new: Arc<str> = format!("{} {}", master.label, master.key.wrap(&keys)).into();
        let change = |stored: Option<&Arc<str>>| {
            if stored == before.as_ref() {
                Some(new.clone())
            } else {
                stored.cloned()
            }
        };
        // Both changes run concurrently, because each may wait for leases to expire.
        let (stored, marked) = tokio::join!(
            self.client.change_setting(CLUSTER_KEYS, change),
            self.mark_default_key(before.is_none())
        );
        marked?;
        let stored = stored?.ok_or(ReadFault::Damaged)?;
        Ok((stored.clone(), stored == new))
    }

    /// At the first use of encryption, makes `aws/s3` refuse unsigned reads, on which no client can rely yet.
    async fn mark_default_key(&self, is_first_use: bool) -> BackendResult<()> {
        if is_first_use {
            let mark = |_: Option<&Arc<str>>| Some("true".into());
            self.client.change_setting(DEFAULT_KEY_SIGNED_ONLY, mark).await?;
        }
        Ok(())
    }

    /// Like [`Self::with_keys`], but waits for a master key that Vault has not been asked for yet.
    async fn pick<T>(&self, stored: Arc<str>, pick: impl Fn(&[SecretKey]) -> T) -> BackendResult<T> {
        let Some(vault) = self.vault.as_ref().filter(|_| vault_label(&stored).is_some()) else {
            return self.with_keys(stored, pick);
        };
        if let Ok(picked) = self.with_keys(stored.clone(), &pick) {
            return Ok(picked);
        }
        Box::pin(vault.await_check(vault_label(&stored))).await;
        self.with_keys(stored, pick)
    }

    fn with_keys<T>(&self, stored: Arc<str>, pick: impl FnOnce(&[SecretKey]) -> T) -> BackendResult<T> {
        let mut known = self.known.lock();
        if known.unwrapped != stored {
            known.last_read = Some(stored.clone());
            known.keys = self.open(&stored)?;
            if MasterKeyPlace::of_setting(&stored) == MasterKeyPlace::Disks {
                warn!(
                    "the master key lies on the same disks as the encrypted objects. Give every node and gateway \
                     --master-key-file or --master-key-vault, and run `holdfast secret replace master-key`"
                );
            }
            known.unwrapped = stored;
        }
        Ok(pick(&known.keys))
    }

    fn open(&self, stored: &str) -> BackendResult<Vec<SecretKey>> {
        let (master, wrapped) = stored.split_once(' ').ok_or(ReadFault::Damaged)?;
        if let Some(label) = vault_label(stored) {
            let unset = "Vault wraps the cluster's master key. The operator must give this server --master-key-vault.";
            let vault = self.vault.as_ref().ok_or_else(|| ServiceUnavailable.because(unset))?;
            return Ok(vault.unwrapped(label)?.open(wrapped).ok_or(ReadFault::Damaged)?);
        }
        let masters = MasterKey::parse(master).map_or_else(|| self.given_keys(), |master| Ok(vec![master]))?;
        let missing = "This server lacks the cluster's master key. The operator must put it into --master-key-file, \
                       or give up a lost key by `holdfast secret give-up master-key`.";
        Ok(masters
            .iter()
            .find_map(|master| master.open(wrapped))
            .ok_or_else(|| ServiceUnavailable.because(missing))?)
    }

    /// The master keys from this server's file and environment. The file is read each time, as it may have changed.
    fn given_keys(&self) -> BackendResult<Vec<MasterKey>> {
        let unusable = "This server's --master-key-file is unreadable or holds no key. The operator must restore it.";
        let keys = self.master_file.as_deref().map_or(Ok(Vec::new()), MasterKey::read_all);
        let mut keys = keys.map_err(|_| ServiceUnavailable.because(unusable))?;
        keys.extend(self.master_text.as_deref().and_then(MasterKey::parse));
        Ok(keys)
    }

    /// Whether the named key with this id serves a request that is not signed.
    pub(crate) async fn serves_unsigned(&self, id: &str) -> BackendResult<bool> {
        let name = key_name(id);
        let is_served = if name == KMS_KEY_DEFAULT {
            self.client.setting(DEFAULT_KEY_SIGNED_ONLY).await?.is_none()
        } else {
            !self.salt(id).await?.starts_with(SIGNED_ONLY)
        };
        if is_served && !self.has_warned_of_unsigned.swap(true, Ordering::Relaxed) {
            warn!(
                key = name,
                "an unsigned request has read an object under a named key of release 0.2.0. Newer keys refuse that, \
                 as AWS does"
            );
        }
        Ok(is_served)
    }

    /// The salt of the named key with this id.
    pub(crate) async fn salt(&self, id: &str) -> BackendResult<Arc<str>> {
        let salt = match key_name(id) {
            KMS_KEY_DEFAULT => Some(KMS_KEY_DEFAULT.into()),
            name if is_name(name) => self.client.setting(&[NAMED_KEYS, name].concat()).await?,
            _ => None,
        };
        Ok(salt.ok_or_else(|| no_such_key(id))?)
    }

    /// A setting's value. Fails if this server does not yet know it as a majority does.
    async fn agreed_setting(&self, name: &str) -> Result<Option<Arc<str>>, ReadFault> {
        let confirmed = self.client.confirmed_setting(name).await?;
        let is_known = self.client.setting(name).await? == confirmed;
        is_known.then_some(confirmed).ok_or(ReadFault::Overloaded)
    }

    /// Fails unless this server knows the named key with this id, or its absence, as a majority does.
    pub(super) async fn confirm_named_key(&self, id: &str) -> Result<(), ReadFault> {
        if is_name(key_name(id)) {
            self.agreed_setting(&[NAMED_KEYS, key_name(id)].concat()).await?;
        }
        Ok(())
    }

    /// How many cluster keys a majority knows. This needs no master key.
    pub(super) async fn confirmed_key_count(&self) -> Result<usize, ReadFault> {
        let Some(stored) = self.agreed_setting(CLUSTER_KEYS).await? else {
            return Ok(0);
        };
        let wrapped = stored.split_once(' ').map(|(_, wrapped)| wrapped);
        wrapped.and_then(MasterKey::count_wrapped).ok_or(ReadFault::Damaged)
    }

    pub async fn names(&self) -> BackendResult<Vec<String>> {
        let settings = self.client.settings(NAMED_KEYS).await?;
        Ok(settings
            .into_iter()
            .map(|(name, _)| name.replacen(NAMED_KEYS, "", 1))
            .collect())
    }

    /// Creates a named key. An existing key is left unchanged.
    pub async fn create(&self, _: Operator, name: &str) -> BackendResult<()> {
        self.create_with(name, false).await
    }

    /// Like [`Self::create`], but the key may serve unsigned reads, as only a restored key of release 0.2.0 does.
    pub(crate) async fn create_with(&self, name: &str, serves_unsigned: bool) -> BackendResult<()> {
        let mark = if serves_unsigned { "" } else { SIGNED_ONLY };
        let salt: Arc<str> = [mark, &hex(&random_bytes::<32>())].concat().into();
        self.client
            .change_setting(&[NAMED_KEYS, name].concat(), |stored| {
                Some(stored.unwrap_or(&salt).clone())
            })
            .await?;
        Ok(())
    }

    /// Keeps the named key `id` from being deleted while `bucket`, which has object lock, exists (rule V8).
    pub(crate) async fn pin(&self, id: &str, bucket: BucketId) -> BackendResult<()> {
        let name = key_name(id);
        let pin = (bucket, name.to_owned());
        if name == KMS_KEY_DEFAULT || self.pinned.lock().contains(&pin) {
            return Ok(());
        }
        if !self.client.pin_setting(&[NAMED_KEYS, name].concat(), bucket).await? {
            return Err(no_such_key(id).into());
        }
        self.pinned.lock().insert(pin);
        Ok(())
    }

    /// Deletes a named key, unless an existing bucket has used it for a locked version.
    pub async fn delete(&self, _: Operator, name: &str) -> BackendResult<()> {
        let pinning = self.client.remove_unless_pinned(&[NAMED_KEYS, name].concat()).await?;
        if pinning.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = pinning.iter().map(|bucket| bucket.name.as_str()).collect();
        let message = format!(
            "The key {name} encrypts versions that were locked, and stays until these buckets are deleted: {}.",
            names.join(", ")
        );
        Err(InvalidBucketState.because(message).into())
    }
}

fn no_such_key(id: &str) -> S3Error {
    KmsNotFound.because(format!(
        "There is no key {id:.128}. See `holdfast encryption-key list`."
    ))
}
