//! The routes for users, groups and named policies, and those for roles and providers with all their fields.

use reqwest::Method;
use serde_json::json;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::access::{KeyCreated, NewKey};
use crate::types::identity::{
    AccessExplanation, AccessQuestion, DeletedNames, GroupChange, GroupList, NewGroup, NewPolicy, NewUser, PolicyList,
    ProviderDetails, ProviderDetailsList, RoleDefinition, RoleDetailsList, UserChange, UserDetailsList,
};

const ONCE: &[(&str, &str)] = &[("once", "true")];

impl RestClient {
    /// Lists the named policies, including the built-in ones.
    pub async fn policies(&self) -> Result<RestAnswer<PolicyList>, Error> {
        self.ask(Call::new(Method::GET, &["policies"])).await
    }

    pub async fn policy(&self, name: &str) -> Result<RestAnswer<PolicyList>, Error> {
        self.ask(Call::new(Method::GET, &["policies", name])).await
    }

    /// Creates or replaces a named policy.
    pub async fn set_policy(&self, name: &str, policy: &NewPolicy) -> Result<RestAnswer<PolicyList>, Error> {
        self.ask(Call::new(Method::PUT, &["policies", name]).json(policy)).await
    }

    /// Deletes a named policy that no user, group or role has.
    pub async fn delete_policy(&self, name: &str) -> Result<RestAnswer<PolicyList>, Error> {
        self.ask(Call::new(Method::DELETE, &["policies", name])).await
    }

    pub async fn groups(&self) -> Result<RestAnswer<GroupList>, Error> {
        self.ask(Call::new(Method::GET, &["groups"])).await
    }

    pub async fn group(&self, name: &str) -> Result<RestAnswer<GroupList>, Error> {
        self.ask(Call::new(Method::GET, &["groups", name])).await
    }

    /// Creates a group. Fails with the code `group_exists` if the name is taken.
    pub async fn create_group(&self, name: &str, group: &NewGroup) -> Result<RestAnswer<GroupList>, Error> {
        self.ask(Call::new(Method::PUT, &["groups", name]).json(group)).await
    }

    /// Changes a group's state and policies. [`RestClient::change_user`] changes its members.
    pub async fn change_group(&self, name: &str, change: &GroupChange) -> Result<RestAnswer<GroupList>, Error> {
        self.ask(Call::new(Method::PATCH, &["groups", name]).json(change)).await
    }

    /// Deletes a group that has no members.
    pub async fn delete_group(&self, name: &str) -> Result<RestAnswer<GroupList>, Error> {
        self.ask(Call::new(Method::DELETE, &["groups", name])).await
    }

    /// Like [`RestClient::users`], with kinds, states, policies and groups.
    pub async fn users_in_detail(&self) -> Result<RestAnswer<UserDetailsList>, Error> {
        self.ask(Call::new(Method::GET, &["users"])).await
    }

    /// Like [`RestClient::user`], with its kind, state, policies and groups.
    pub async fn user_in_detail(&self, name: &str) -> Result<RestAnswer<UserDetailsList>, Error> {
        self.ask(Call::new(Method::GET, &["users", name])).await
    }

    /// Creates a user. Fails with the code `user_exists` if the name is taken.
    pub async fn create_user(&self, name: &str, user: &NewUser) -> Result<RestAnswer<UserDetailsList>, Error> {
        self.ask(Call::new(Method::PUT, &["users", name]).json(user)).await
    }

    pub async fn change_user(&self, name: &str, change: &UserChange) -> Result<RestAnswer<UserDetailsList>, Error> {
        self.ask(Call::new(Method::PATCH, &["users", name]).json(change)).await
    }

    /// Deletes a user that owns no bucket, with its keys and its quota.
    pub async fn delete_user(&self, name: &str) -> Result<RestAnswer<UserDetailsList>, Error> {
        self.ask(Call::new(Method::DELETE, &["users", name])).await
    }

    /// Lists the deleted names and ids, which the methods ending in `_once` refuse to use again.
    pub async fn deleted_names(&self) -> Result<RestAnswer<DeletedNames>, Error> {
        self.ask(Call::new(Method::GET, &["deleted-names"])).await
    }

    /// Creates a named policy. Fails with the code `policy_exists` if the cluster has or had a policy of this name.
    pub async fn create_policy_once(&self, name: &str, policy: &NewPolicy) -> Result<RestAnswer<PolicyList>, Error> {
        self.ask(Call::new(Method::PUT, &["policies", name]).query(ONCE).json(policy))
            .await
    }

    /// Like [`RestClient::create_group`], but the name of a deleted group is refused, too.
    pub async fn create_group_once(&self, name: &str, group: &NewGroup) -> Result<RestAnswer<GroupList>, Error> {
        self.ask(Call::new(Method::PUT, &["groups", name]).query(ONCE).json(group))
            .await
    }

    /// Like [`RestClient::create_user`], but the name of a deleted user is refused, too.
    pub async fn create_user_once(&self, name: &str, user: &NewUser) -> Result<RestAnswer<UserDetailsList>, Error> {
        self.ask(Call::new(Method::PUT, &["users", name]).query(ONCE).json(user))
            .await
    }

    /// Like [`RestClient::create_key`], but the key may take the id of a deleted one.
    pub async fn create_key_reusing_id(&self, new: &NewKey) -> Result<RestAnswer<KeyCreated>, Error> {
        self.ask(Call::new(Method::POST, &["keys"]).query(&[("reuse", "true")]).json(new))
            .await
    }

    /// Like [`RestClient::create_key`], but the name of a deleted user is refused, too.
    pub async fn create_key_once(&self, new: &NewKey) -> Result<RestAnswer<KeyCreated>, Error> {
        self.ask(Call::new(Method::POST, &["keys"]).query(ONCE).json(new)).await
    }

    /// Like [`RestClient::create_key_once`], for a key whose policy is in MinIO's dialect.
    pub async fn create_minio_key_once(&self, new: &NewKey) -> Result<RestAnswer<KeyCreated>, Error> {
        let query = &[("once", "true"), ("minio_dialect", "true")];
        self.ask(Call::new(Method::POST, &["keys"]).query(query).json(new))
            .await
    }

    /// Like [`RestClient::create_key_once`], with the description that `mc admin` shows, which release 0.4.0 ignores.
    /// `is_minio_dialect` says whether the key's policy is in MinIO's dialect.
    pub async fn import_minio_key(
        &self,
        new: &NewKey,
        is_minio_dialect: bool,
        description: &str,
    ) -> Result<RestAnswer<KeyCreated>, Error> {
        let dialect = if is_minio_dialect { "true" } else { "false" };
        let query = &[
            ("once", "true"),
            ("minio_dialect", dialect),
            ("description", description),
        ];
        self.ask(Call::new(Method::POST, &["keys"]).query(query).json(new))
            .await
    }

    /// Like [`RestClient::roles`], with their named policies.
    pub async fn roles_in_detail(&self) -> Result<RestAnswer<RoleDetailsList>, Error> {
        self.ask(Call::new(Method::GET, &["roles"])).await
    }

    /// Creates or replaces a role. Unlike [`RestClient::set_role`], it also replaces the role's named policies.
    pub async fn define_role(&self, name: &str, role: &RoleDefinition) -> Result<RestAnswer<RoleDetailsList>, Error> {
        let path = ["roles", name];
        match self.ask(Call::new(Method::PUT, &path).json(role)).await {
            // Older servers refuse an empty `policies` list, so it is sent only in a retry, after the server has asked
            // for it.
            Err(error) if error.has_code("role_has_policies") => {
                let mut body = json!(role);
                body["policies"] = json!([]);
                self.ask(Call::new(Method::PUT, &path).json(&body)).await
            }
            answer => answer,
        }
    }

    /// Like [`RestClient::providers`], with `groups_name_policies`.
    pub async fn providers_in_detail(&self) -> Result<RestAnswer<ProviderDetailsList>, Error> {
        self.ask(Call::new(Method::GET, &["oidc"])).await
    }

    /// Like [`RestClient::set_provider`], with `groups_name_policies`.
    pub async fn define_provider(
        &self,
        name: &str,
        provider: &ProviderDetails,
    ) -> Result<RestAnswer<ProviderDetailsList>, Error> {
        self.ask(Call::new(Method::PUT, &["oidc", name]).json(provider)).await
    }

    /// Asks whether a request would be allowed, and which statement decides that.
    pub async fn explain(&self, question: &AccessQuestion) -> Result<RestAnswer<AccessExplanation>, Error> {
        self.ask(Call::new(Method::POST, &["explain"]).json(question).repeatable())
            .await
    }
}
