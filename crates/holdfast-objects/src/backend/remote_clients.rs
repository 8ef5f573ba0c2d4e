//! Keeps one HTTP client, and so one pool of connections, for each remote.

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
pub(crate) struct RemoteClients(RwLock<HashMap<String, (RemoteAddress, Client)>>);

impl RemoteClients {
    /// The client for the remote of this name. It is replaced when the address has changed.
    pub(crate) fn get(&self, name: &str, address: &RemoteAddress) -> Result<Client, HttpError> {
        if let Some((_, client)) = self.0.read().get(name).filter(|(known, _)| known == address) {
            return Ok(client.clone());
        }
        let client = Self::build(address)?;
        self.0
            .write()
            .insert(name.to_owned(), (address.clone(), client.clone()));
        Ok(client)
    }

    pub(crate) fn build(address: &RemoteAddress) -> Result<Client, HttpError> {
        let builder = http_client::builder(address.ca.as_deref(), address.url.starts_with("https:"))?;
        // An object with a `Content-Encoding` must arrive as it is stored.
        let builder = builder.no_gzip().no_brotli().no_zstd().no_deflate().http1_only();
        let builder = builder.connect_timeout(CONNECT_TIMEOUT).read_timeout(READ_TIMEOUT);
        builder.build().map_err(HttpError::Failed)
    }
}
