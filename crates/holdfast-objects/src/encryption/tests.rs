//! What becomes of the cluster keys when their master key is changed, deleted or lost.

use std::path::PathBuf;

use holdfast_node::cluster::CLUSTER_KEYS;
use holdfast_s3::error::ErrorCode::{self, KmsNotFound, ServiceUnavailable};

use super::key_report::MasterKeyState::{FileChanged, Missing, Usable};
use super::keyring::EncryptionKeys;
use crate::error::{BackendResult, OperationError};
use crate::server::{MemoryNode, Operator, Server};

/// A node and its key file.
struct Machine(MemoryNode, PathBuf);

impl Machine {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("holdfast-master-key-{name}-{}", std::process::id()));
        Self(MemoryNode::start("key", "secret"), path)
    }

    /// Each character becomes a key of that hex digit.
    fn write(&self, digits: &str) {
        let lines = digits.chars().map(|digit| digit.to_string().repeat(64) + "\r\n");
        std::fs::write(&self.1, lines.collect::<String>()).unwrap();
    }

    fn restart(&self) -> EncryptionKeys {
        EncryptionKeys::new(self.0.client().clone(), Some(self.1.clone()))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.1);
    }
}

async fn replace(keyring: &EncryptionKeys, gives_up: bool) -> BackendResult<()> {
    let checked = keyring.report().first;
    keyring.replace_master_key(checked.as_deref(), gives_up).await
}

fn code<T>(result: BackendResult<T>) -> Option<ErrorCode> {
    match result {
        Err(OperationError::Invalid(error)) => Some(error.code),
        _ => None,
    }
}

/// A node served from memory after its file was deleted, but refused to wrap those keys by a new one.
#[tokio::test(start_paused = true)]
async fn keys_in_memory_survive_the_loss_of_their_file() {
    let machine = Machine::new("deleted");
    machine.write("1");
    let (_, key) = machine.restart().newest().await.unwrap();
    // This server has never served an encrypted request.
    let idle = machine.restart();
    for (file, state, is_new) in [
        ("1", Usable, false),
        ("21", Usable, true),
        ("", FileChanged, false),
        ("2", FileChanged, true),
    ] {
        machine.write(file);
        assert_eq!((idle.report().state, idle.report().is_new), (state, is_new), "{file}");
    }
    assert_eq!(
        code(idle.replace_master_key(Some("another"), false).await),
        Some(ServiceUnavailable)
    );
    replace(&idle, false).await.unwrap();
    assert_eq!(idle.report().state, Usable);
    assert_eq!(machine.restart().numbered(0).await, Ok(key));
}

#[tokio::test(start_paused = true)]
async fn a_key_that_was_given_up_keeps_its_number() {
    let machine = Machine::new("lost");
    machine.write("1");
    machine.restart().newest().await.unwrap();
    replace(&machine.restart(), false).await.unwrap();
    machine.write("2");
    let keyring = machine.restart();
    assert_eq!(keyring.report().state, Missing);
    assert_eq!(code(keyring.numbered(0).await), Some(ServiceUnavailable));
    assert_eq!(code(replace(&keyring, false).await), Some(ServiceUnavailable));
    replace(&keyring, true).await.unwrap();
    let (number, key) = keyring.newest().await.unwrap();
    assert_eq!((number, keyring.report().state), (2, Usable));
    // Giving up again must not cost the new key.
    replace(&keyring, true).await.unwrap();
    assert_eq!(keyring.numbered(2).await, Ok(key));
    for lost in 0..2 {
        assert_eq!(code(keyring.numbered(lost).await), Some(KmsNotFound));
    }
    for number in [1, 3] {
        let headers = [(
            holdfast_core::types::sealed::SEALED_HEADER.to_owned(),
            format!("1 {number} 5a17"),
        )];
        assert_eq!(keyring.has_lost_key(&headers).await, Ok(true));
    }
    let object = holdfast_core::types::ids::ObjectKey {
        bucket: holdfast_core::types::ids::BucketId(1),
        key: "key".to_owned(),
    };
    let encryption = holdfast_s3::model::encryption::Encryption::ClusterKey;
    let usable = super::object_key::BodyKey::new(&keyring, &encryption, &object).await;
    assert_eq!(keyring.has_lost_key(&usable.unwrap().headers).await, Ok(false));
    assert_eq!(keyring.has_lost_key(&[]).await, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn only_keys_of_the_last_release_serve_unsigned_reads() {
    for was_in_use in [true, false] {
        let node = MemoryNode::start("key", "secret");
        let keyring = EncryptionKeys::new(node.client().clone(), None);
        if was_in_use {
            for (name, value) in [
                (CLUSTER_KEYS, super::golden::CLUSTER_KEYS),
                ("encryption/key/k", "5a17"),
            ] {
                let stored = node.client().change_setting(name, |_| Some(value.into()));
                stored.await.unwrap();
            }
        }
        keyring.newest().await.unwrap();
        keyring.create(Operator::CHECKED, "k").await.unwrap();
        keyring.create(Operator::CHECKED, "new").await.unwrap();
        for (id, is_served) in [("alias/aws/s3", was_in_use), ("k", was_in_use), ("new", false)] {
            assert_eq!(keyring.serves_unsigned(id).await, Ok(is_served), "{id}");
        }
    }
}
