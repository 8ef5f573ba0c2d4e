//! The routes for access keys, users, roles, providers and secrets.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::access::{
    KeyChanged, KeyCreated, KeyLimit, KeyRights, KeyUser, Keys, NewKey, NewRole, ProviderJson, ProviderList, RoleList,
    UserList, UserQuotaJson,
};
use crate::types::secrets::{
    AuthorityCertificate, EncryptionKeyList, NewSecret, SecretFingerprints, SecretList, SecretReplaced,
};

impl RestClient {
    pub async fn keys(&self) -> Result<RestAnswer<Keys>, Error> {
        self.ask(Call::new(Method::GET, &["keys"])).await
    }

    /// Creates an access key. No later answer has its secret.
    pub async fn create_key(&self, new: &NewKey) -> Result<RestAnswer<KeyCreated>, Error> {
        self.ask(Call::new(Method::POST, &["keys"]).json(new)).await
    }

    pub async fn disable_key(&self, id: &str) -> Result<RestAnswer<KeyChanged>, Error> {
        self.ask(Call::new(Method::POST, &["keys", id, "disable"]).empty_json())
            .await
    }

    pub async fn enable_key(&self, id: &str) -> Result<RestAnswer<KeyChanged>, Error> {
        self.ask(Call::new(Method::POST, &["keys", id, "enable"]).empty_json())
            .await
    }

    pub async fn delete_key(&self, id: &str) -> Result<RestAnswer<KeyChanged>, Error> {
        self.ask(Call::new(Method::DELETE, &["keys", id])).await
    }

    /// Replaces all rights of an access key.
    pub async fn set_key_rights(&self, id: &str, rights: &KeyRights) -> Result<RestAnswer<KeyChanged>, Error> {
        self.ask(Call::new(Method::PUT, &["keys", id, "policy"]).json(rights))
            .await
    }

    /// Removes the policy of an access key, so that it has all rights.
    pub async fn delete_key_policy(&self, id: &str) -> Result<RestAnswer<KeyChanged>, Error> {
        self.ask(Call::new(Method::DELETE, &["keys", id, "policy"])).await
    }

    pub async fn set_key_user(&self, id: &str, user: &KeyUser) -> Result<RestAnswer<KeyChanged>, Error> {
        self.ask(Call::new(Method::PUT, &["keys", id, "user"]).json(user)).await
    }

    /// Detaches an access key from its user, so that the key's rights hold in all buckets.
    pub async fn delete_key_user(&self, id: &str) -> Result<RestAnswer<KeyChanged>, Error> {
        self.ask(Call::new(Method::DELETE, &["keys", id, "user"])).await
    }

    pub async fn users(&self) -> Result<RestAnswer<UserList>, Error> {
        self.ask(Call::new(Method::GET, &["users"])).await
    }

    pub async fn user(&self, name: &str) -> Result<RestAnswer<UserList>, Error> {
        self.ask(Call::new(Method::GET, &["users", name])).await
    }

    /// Replaces a user's limits on data and buckets.
    pub async fn set_user_quota(&self, name: &str, quota: &UserQuotaJson) -> Result<RestAnswer<UserList>, Error> {
        self.ask(Call::new(Method::PUT, &["users", name, "quota"]).json(quota))
            .await
    }

    /// Sets how many access keys a user may create for itself.
    pub async fn set_user_key_limit(&self, name: &str, limit: &KeyLimit) -> Result<RestAnswer<UserList>, Error> {
        self.ask(Call::new(Method::PUT, &["users", name, "key-limit"]).json(limit))
            .await
    }

    pub async fn roles(&self) -> Result<RestAnswer<RoleList>, Error> {
        self.ask(Call::new(Method::GET, &["roles"])).await
    }

    pub async fn set_role(&self, name: &str, role: &NewRole) -> Result<RestAnswer<RoleList>, Error> {
        self.ask(Call::new(Method::PUT, &["roles", name]).json(role)).await
    }

    pub async fn delete_role(&self, name: &str) -> Result<RestAnswer<RoleList>, Error> {
        self.ask(Call::new(Method::DELETE, &["roles", name])).await
    }

    /// The OpenID Connect providers that the cluster trusts.
    pub async fn providers(&self) -> Result<RestAnswer<ProviderList>, Error> {
        self.ask(Call::new(Method::GET, &["oidc"])).await
    }

    pub async fn set_provider(&self, name: &str, provider: &ProviderJson) -> Result<RestAnswer<ProviderList>, Error> {
        self.ask(Call::new(Method::PUT, &["oidc", name]).json(provider)).await
    }

    pub async fn delete_provider(&self, name: &str) -> Result<RestAnswer<ProviderList>, Error> {
        self.ask(Call::new(Method::DELETE, &["oidc", name])).await
    }

    /// The secrets of the cluster, without their values.
    pub async fn secrets(&self) -> Result<RestAnswer<SecretList>, Error> {
        self.ask(Call::new(Method::GET, &["secrets"])).await
    }

    /// The certificate of the cluster's own authority.
    pub async fn authority(&self) -> Result<RestAnswer<AuthorityCertificate>, Error> {
        self.ask(Call::new(Method::GET, &["secrets", "authority"])).await
    }

    /// The fingerprints of the cluster's secrets, with which an operator can compare secrets with the stored ones.
    pub async fn secret_fingerprints(&self) -> Result<RestAnswer<SecretFingerprints>, Error> {
        self.ask(Call::new(Method::GET, &["secrets", "fingerprints"])).await
    }

    /// Replaces a secret. `name` is one of [`RestClient::secrets`], or the id of an access key.
    pub async fn replace_secret(&self, name: &str, new: &NewSecret) -> Result<RestAnswer<SecretReplaced>, Error> {
        self.ask(Call::new(Method::POST, &["secrets", name, "replace"]).json(new))
            .await
    }

    /// Moves the master key out of Vault: the first key in the nodes' key files becomes the new master key.
    pub async fn move_master_key_to_file(&self, new: &NewSecret) -> Result<RestAnswer<SecretReplaced>, Error> {
        let call = Call::new(Method::POST, &["secrets", "master-key", "replace"]);
        self.ask(call.query(&[("to_file", "true")]).json(new)).await
    }

    pub async fn encryption_keys(&self) -> Result<RestAnswer<EncryptionKeyList>, Error> {
        self.ask(Call::new(Method::GET, &["encryption-keys"])).await
    }

    /// Creates a named key for SSE-KMS, unless it exists.
    pub async fn create_encryption_key(&self, name: &str) -> Result<RestAnswer<EncryptionKeyList>, Error> {
        self.ask(Call::new(Method::PUT, &["encryption-keys", name]).empty_json())
            .await
    }

    /// Deletes a named key. Its objects can never be read again.
    pub async fn delete_encryption_key(&self, name: &str) -> Result<RestAnswer<EncryptionKeyList>, Error> {
        self.ask(Call::new(Method::DELETE, &["encryption-keys", name])).await
    }
}
