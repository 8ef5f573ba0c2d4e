//! The routes for imports from other S3 stores. A method that changes an import answers with that one.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::imports::{ChangeImport, FinishImport, ImportKeys, ImportList, ImportedKeys, StartImport};

impl RestClient {
    pub async fn imports(&self) -> Result<RestAnswer<ImportList>, Error> {
        self.ask(Call::new(Method::GET, &["imports"])).await
    }

    /// Creates a bucket with the versioning and object lock of its source, and no other configuration.
    pub async fn start_import(&self, bucket: &str, start: &StartImport) -> Result<RestAnswer<ImportList>, Error> {
        self.ask(Call::new(Method::PUT, &["imports", bucket]).json(start)).await
    }

    pub async fn change_import(&self, bucket: &str, change: &ChangeImport) -> Result<RestAnswer<ImportList>, Error> {
        self.ask(Call::new(Method::PATCH, &["imports", bucket]).json(change))
            .await
    }

    /// Copies keys now. It takes as long as their copies: see [`RestClient::without_timeout`].
    pub async fn import_keys(&self, bucket: &str, keys: &ImportKeys) -> Result<RestAnswer<ImportedKeys>, Error> {
        self.ask(Call::new(Method::POST, &["imports", bucket, "keys"]).json(keys))
            .await
    }

    /// Detaches a bucket from its source for good.
    pub async fn finish_import(&self, bucket: &str, finish: &FinishImport) -> Result<RestAnswer<ImportList>, Error> {
        self.ask(Call::new(Method::POST, &["imports", bucket, "finish"]).json(finish))
            .await
    }
}
