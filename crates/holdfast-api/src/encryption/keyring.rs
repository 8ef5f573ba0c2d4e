//! The keys that the cluster keeps, as settings of the registry.
//!
//! One setting holds all cluster keys, wrapped by the master key. A replacement of the master key
//! wraps them again and adds one for new objects, so it is a single write and touches no object.
//! A named key is a random salt, which makes a key only together with a cluster key.
//!
//! **Invariant**: no cluster key is ever removed from the setting.
//!
//! **Weak**: unless a file gives the master key, it lies on the same disks as the objects.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use holdfast_core::request::ReadFault;
use holdfast_node::client::ClusterClient;
use holdfast_node::random::random_bytes;
use holdfast_s3::checksum::hex;
use holdfast_s3::encryption::{KMS_KEY_DEFAULT, key_name};
use holdfast_s3::error::ErrorCode::{InvalidRequest, KmsNotFound, ServiceUnavailable};
use holdfast_s3::sts::is_name;
use tracing::warn;

use super::{MasterKey, SecretKey};
use crate::operations::BackendResult;

/// The name of the master key among the secrets.
pub(crate) const MASTER_KEY: &str = "master-key";
const CLUSTER_KEYS: &str = "encryption/cluster-keys";
const NAMED_KEYS: &str = "encryption/key/";
/// Stands in place of a master key that a file gives.
const FROM_FILE: &str = "file";
/// So many fit a setting.
const CLUSTER_KEYS_MAX: usize = 700;

pub(crate) struct Keyring {
    client: ClusterClient,
    master_file: Option<PathBuf>,
    /// The setting as it was last unwrapped, and its keys.
    opened: Mutex<(Arc<str>, Vec<SecretKey>)>,
}

impl Keyring {
    pub(crate) fn new(client: ClusterClient, master_file: Option<PathBuf>) -> Self {
        Self {
            client,
            master_file,
            opened: Mutex::default(),
        }
    }

    /// The cluster key for new objects, and its number. The first call in a cluster makes it.
    pub(crate) async fn newest(&self) -> BackendResult<(usize, SecretKey)> {
        let stored = match self.client.setting(CLUSTER_KEYS).await? {
            Some(stored) => stored,
            None => self.add_key(None).await?.0,
        };
        let newest = self.with_keys(stored, |keys| keys.iter().copied().enumerate().next_back())?;
        Ok(newest.ok_or(ReadFault::Damaged)?)
    }

    pub(crate) async fn numbered(&self, number: usize) -> BackendResult<SecretKey> {
        let find = |stored: Option<_>| {
            stored.map_or(Ok(None), |stored| {
                self.with_keys(stored, |keys| keys.get(number).copied())
            })
        };
        match find(self.client.setting(CLUSTER_KEYS).await?)? {
            Some(key) => Ok(key),
            // Another server may have learnt of a new key a moment sooner.
            None => Ok(find(self.client.confirmed_setting(CLUSTER_KEYS).await?)?.ok_or(ReadFault::Damaged)?),
        }
    }

    /// Wraps the cluster keys by the first key of the file, or without a file by a new random one.
    pub(crate) async fn replace_master_key(&self) -> BackendResult<()> {
        while !self
            .add_key(self.client.confirmed_setting(CLUSTER_KEYS).await?)
            .await?
            .1
        {}
        Ok(self.client.note_replaced(MASTER_KEY).await?)
    }

    /// Where the master key is, for people.
    pub(crate) async fn place(&self) -> BackendResult<&'static str> {
        Ok(match self.client.setting(CLUSTER_KEYS).await? {
            None => "not in use yet",
            Some(stored) if stored.starts_with(FROM_FILE) => "given by --master-key-file",
            Some(_) => "stored on the cluster's own disks",
        })
    }

    /// Returns the setting afterwards, and false if another change came first.
    async fn add_key(&self, before: Option<Arc<str>>) -> BackendResult<(Arc<str>, bool)> {
        let mut keys = before.as_ref().map_or(Ok(Vec::new()), |stored| self.open(stored))?;
        if keys.len() >= CLUSTER_KEYS_MAX {
            return Err(InvalidRequest
                .because(format!(
                    "A cluster can have {CLUSTER_KEYS_MAX} master keys in its life."
                ))
                .into());
        }
        keys.push(random_bytes());
        let drawn = MasterKey(random_bytes());
        let new: Arc<str> = match self.given_keys()?.first() {
            Some(master) => format!("{FROM_FILE} {}", master.wrap(&keys)).into(),
            None => format!("{} {}", hex(&drawn.0), drawn.wrap(&keys)).into(),
        };
        let change = |stored: Option<&Arc<str>>| {
            if stored == before.as_ref() {
                Some(new.clone())
            } else {
                stored.cloned()
            }
        };
        let stored = self
            .client
            .change_setting(CLUSTER_KEYS, change)
            .await?
            .ok_or(ReadFault::Damaged)?;
        Ok((stored.clone(), stored == new))
    }

    fn with_keys<T>(&self, stored: Arc<str>, pick: impl FnOnce(&[SecretKey]) -> T) -> BackendResult<T> {
        let mut opened = self.opened.lock().unwrap_or_else(PoisonError::into_inner);
        if opened.0 != stored {
            *opened = (stored.clone(), self.open(&stored)?);
            if !stored.starts_with(FROM_FILE) {
                warn!(
                    "the master key lies on the same disks as the encrypted objects. Give every node and gateway \
                     --master-key-file, and run `holdfast secret replace master-key`"
                );
            }
        }
        Ok(pick(&opened.1))
    }

    fn open(&self, stored: &str) -> BackendResult<Vec<SecretKey>> {
        let (master, wrapped) = stored.split_once(' ').ok_or(ReadFault::Damaged)?;
        let masters = MasterKey::parse(master).map_or_else(|| self.given_keys(), |master| Ok(vec![master]))?;
        let missing = "This server lacks the cluster's master key. The operator must put it into --master-key-file.";
        Ok(masters
            .iter()
            .find_map(|master| master.open(wrapped))
            .ok_or_else(|| ServiceUnavailable.because(missing))?)
    }

    /// The file is read each time, so that an operator can change it while the server runs.
    fn given_keys(&self) -> BackendResult<Vec<MasterKey>> {
        let unusable = "This server's --master-key-file is unreadable or holds no key. The operator must restore it.";
        let keys = self.master_file.as_deref().map_or(Ok(Vec::new()), MasterKey::read_all);
        Ok(keys.map_err(|_| ServiceUnavailable.because(unusable))?)
    }

    /// The salt of the named key with this id.
    pub(crate) async fn salt(&self, id: &str) -> BackendResult<Arc<str>> {
        let salt = match key_name(id) {
            KMS_KEY_DEFAULT => Some(KMS_KEY_DEFAULT.into()),
            name if is_name(name) => self.client.setting(&[NAMED_KEYS, name].concat()).await?,
            _ => None,
        };
        let missing = || {
            KmsNotFound.because(format!(
                "There is no key {id:.128}. See `holdfast encryption-key list`."
            ))
        };
        Ok(salt.ok_or_else(missing)?)
    }

    pub(crate) async fn names(&self) -> BackendResult<Vec<String>> {
        let settings = self.client.settings(NAMED_KEYS).await?;
        Ok(settings
            .into_iter()
            .map(|(name, _)| name.replacen(NAMED_KEYS, "", 1))
            .collect())
    }

    /// A key that exists stays as it is.
    pub(crate) async fn create(&self, name: &str) -> BackendResult<()> {
        let salt: Arc<str> = hex(&random_bytes::<32>()).into();
        self.client
            .change_setting(&[NAMED_KEYS, name].concat(), |stored| {
                Some(stored.unwrap_or(&salt).clone())
            })
            .await?;
        Ok(())
    }

    pub(crate) async fn delete(&self, name: &str) -> BackendResult<()> {
        self.client
            .change_setting(&[NAMED_KEYS, name].concat(), |_| None)
            .await?;
        Ok(())
    }
}
