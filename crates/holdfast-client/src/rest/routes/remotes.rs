//! The routes for remotes, which are other S3 stores.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::imports::{RemoteJson, RemoteKey, RemoteList};
use crate::types::remotes::{ListedRemotes, RemoteDefinition, RemoteWithKey};

impl RestClient {
    pub async fn remotes(&self) -> Result<RestAnswer<RemoteList>, Error> {
        self.ask(Call::new(Method::GET, &["remotes"])).await
    }

    /// Adds or replaces a remote. The node does not try its key.
    pub async fn set_remote(&self, name: &str, remote: &RemoteJson) -> Result<RestAnswer<RemoteList>, Error> {
        self.ask(Call::new(Method::PUT, &["remotes", name]).json(remote)).await
    }

    pub async fn delete_remote(&self, name: &str) -> Result<RestAnswer<RemoteList>, Error> {
        self.ask(Call::new(Method::DELETE, &["remotes", name])).await
    }

    /// A remote with its secret.
    pub async fn remote_key(&self, name: &str) -> Result<RestAnswer<RemoteKey>, Error> {
        self.ask(Call::new(Method::GET, &["remotes", name, "key"])).await
    }

    /// Like [`Self::remotes`], with their options.
    pub async fn list_remotes(&self) -> Result<RestAnswer<ListedRemotes>, Error> {
        self.ask(Call::new(Method::GET, &["remotes"])).await
    }

    /// Like [`Self::set_remote`], with options.
    pub async fn define_remote(
        &self,
        name: &str,
        remote: &RemoteDefinition,
    ) -> Result<RestAnswer<ListedRemotes>, Error> {
        self.ask(Call::new(Method::PUT, &["remotes", name]).json(remote)).await
    }

    /// Like [`Self::remote_key`], with its options.
    pub async fn remote_definition(&self, name: &str) -> Result<RestAnswer<RemoteWithKey>, Error> {
        self.ask(Call::new(Method::GET, &["remotes", name, "key"])).await
    }
}
