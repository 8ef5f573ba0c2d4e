//! Keeps the pool of connections to each remote.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_node::cluster::remotes::RemoteAddress;
use holdfast_remote::RemoteConnection;
use parking_lot::RwLock;

use crate::server::http_client::{self, HttpError};

#[derive(Default)]
pub(crate) struct RemoteClients(RwLock<HashMap<String, (RemoteAddress, Arc<RemoteConnection>)>>);

impl RemoteClients {
    /// The pool for the remote of this name. It is replaced when the address has changed.
    pub(crate) fn get(&self, name: &str, address: &RemoteAddress) -> Result<Arc<RemoteConnection>, HttpError> {
        if let Some((_, connection)) = self.0.read().get(name).filter(|(known, _)| known == address) {
            return Ok(Arc::clone(connection));
        }
        let connection = Self::build(address)?;
        self.0
            .write()
            .insert(name.to_owned(), (address.clone(), Arc::clone(&connection)));
        Ok(connection)
    }

    pub(crate) fn build(address: &RemoteAddress) -> Result<Arc<RemoteConnection>, HttpError> {
        let RemoteAddress { url, ca, options, .. } = address;
        let needs_tls = options.proxy.iter().chain([url]).any(|url| url.starts_with("https:"));
        let builder = http_client::builder(ca.as_deref(), needs_tls)?;
        RemoteConnection::new(builder, url, options.clone()).map_err(HttpError::Failed)
    }
}
