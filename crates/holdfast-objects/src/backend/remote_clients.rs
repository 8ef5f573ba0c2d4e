//! Keeps the HTTP clients, and so the pools of connections, of each remote: one for reads, and one for writes.

use std::collections::HashMap;
use std::time::Duration;

use holdfast_node::cluster::remotes::RemoteAddress;
use parking_lot::RwLock;
use reqwest::Client;

use crate::http_client::{self, HttpError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of each read from the socket. A request has no total timeout, because a body may have any size.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct RemoteClients {
    readers: RwLock<HashMap<String, (RemoteAddress, Client)>>,
    writers: RwLock<HashMap<String, (RemoteAddress, Client)>>,
}

impl RemoteClients {
    /// The client for the remote of this name. It is replaced when the address has changed.
    pub(crate) fn get(&self, name: &str, address: &RemoteAddress) -> Result<Client, HttpError> {
        self.cached(name, address, false)
    }

    /// This client has no read timeout, because that would also end a long upload. Its caller must watch for a stall.
    pub(crate) fn for_writes(&self, name: &str, address: &RemoteAddress) -> Result<Client, HttpError> {
        self.cached(name, address, true)
    }

    fn cached(&self, name: &str, address: &RemoteAddress, writes: bool) -> Result<Client, HttpError> {
        let clients = if writes { &self.writers } else { &self.readers };
        if let Some((_, client)) = clients.read().get(name).filter(|(known, _)| known == address) {
            return Ok(client.clone());
        }
        let client = Self::build(address, writes)?;
        clients
            .write()
            .insert(name.to_owned(), (address.clone(), client.clone()));
        Ok(client)
    }

    pub(crate) fn build(address: &RemoteAddress, writes: bool) -> Result<Client, HttpError> {
        let builder = http_client::builder(address.ca.as_deref(), address.url.starts_with("https:"))?;
        // An object with a `Content-Encoding` must arrive as it is stored.
        let builder = builder.no_gzip().no_brotli().no_zstd().no_deflate().http1_only();
        let builder = builder.connect_timeout(CONNECT_TIMEOUT);
        let builder = if writes {
            builder
        } else {
            builder.read_timeout(READ_TIMEOUT)
        };
        builder.build().map_err(HttpError::Failed)
    }
}
