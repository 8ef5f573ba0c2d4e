//! Keeps the pool of connections to each remote.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_node::cluster::remotes::RemoteAddress;
use holdfast_remote::http_client::HttpError;
use holdfast_remote::{RemoteConnection, open_connection};
use parking_lot::RwLock;

#[derive(Default)]
pub(crate) struct RemoteClients(RwLock<HashMap<String, (RemoteAddress, Arc<RemoteConnection>)>>);

impl RemoteClients {
    /// The connection pool for the named remote. The pool is replaced when the remote's address has changed.
    pub(crate) fn get(&self, name: &str, address: &RemoteAddress) -> Result<Arc<RemoteConnection>, HttpError> {
        if let Some((_, connection)) = self.0.read().get(name).filter(|(known, _)| known == address) {
            return Ok(Arc::clone(connection));
        }
        let connection = open_connection(&address.url, address.ca.as_deref(), &address.options)?;
        self.0
            .write()
            .insert(name.to_owned(), (address.clone(), Arc::clone(&connection)));
        Ok(connection)
    }
}
