//! The routes for imports from other S3 stores. A method that changes an import returns a list with only that import.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::imports::{ChangeImport, FinishImport, ImportKeys, ImportList, ImportedKeys, StartImport};

impl RestClient {
    pub async fn imports(&self) -> Result<RestAnswer<ImportList>, Error> {
        self.ask(Call::new(Method::GET, &["imports"])).await
    }

    /// Starts an import. It creates the bucket with the versioning and object lock of its source, and no other
    /// configuration.
    pub async fn start_import(&self, bucket: &str, start: &StartImport) -> Result<RestAnswer<ImportList>, Error> {
        self.ask(Call::new(Method::PUT, &["imports", bucket]).json(start)).await
    }

    pub async fn change_import(&self, bucket: &str, change: &ChangeImport) -> Result<RestAnswer<ImportList>, Error> {
        self.ask(Call::new(Method::PATCH, &["imports", bucket]).json(change))
            .await
    }

    /// Imports the given keys immediately. The request lasts as long as the copying: see
    /// [`RestClient::without_timeout`].
    pub async fn import_keys(&self, bucket: &str, keys: &ImportKeys) -> Result<RestAnswer<ImportedKeys>, Error> {
        self.ask(Call::new(Method::POST, &["imports", bucket, "keys"]).json(keys))
            .await
    }

    /// Finishes an import, which detaches the bucket from its source for good.
    pub async fn finish_import(&self, bucket: &str, finish: &FinishImport) -> Result<RestAnswer<ImportList>, Error> {
        self.ask(Call::new(Method::POST, &["imports", bucket, "finish"]).json(finish))
            .await
    }
}
