//! The users, groups, policies and keys that the cluster has or had before an import.

use std::collections::BTreeMap;

use holdfast_client::rest::RestClient;
use holdfast_client::types::cluster::MemberJson;
use holdfast_client::types::identity::{DeletedNames, GroupJson, PolicyJson, UserDetails};
use holdfast_terminal::failure::Failure;
use holdfast_types::levels::LEVEL_OF_0_4;

#[derive(Default)]
pub(super) struct IdentityInventory {
    /// Whether a member runs a release without shared users. In that case only `keys` and `users` are filled.
    pub awaits_upgrade: bool,
    /// The display name of each access key, by its id.
    pub keys: BTreeMap<String, String>,
    pub users: BTreeMap<String, UserDetails>,
    pub groups: BTreeMap<String, GroupJson>,
    pub policies: BTreeMap<String, PolicyJson>,
    pub deleted: DeletedNames,
    /// Whether an OpenID Connect provider maps its tokens' groups to policy names, so that any policy may be in use.
    pub tokens_name_policies: bool,
}

impl IdentityInventory {
    pub async fn read(rest: &RestClient) -> Result<Self, Failure> {
        let members = rest.cluster().await?.into_typed().members;
        let is_old = |member: &MemberJson| {
            member
                .facts
                .as_ref()
                .is_some_and(|facts| facts.format_level < LEVEL_OF_0_4)
        };
        let keys = rest.keys().await?.into_typed().keys;
        let users = rest.users_in_detail().await?.into_typed().users;
        let mut inventory = Self {
            awaits_upgrade: members.iter().any(is_old),
            keys: keys.into_iter().map(|key| (key.access_key_id, key.name)).collect(),
            users: users.into_iter().map(|user| (user.name.clone(), user)).collect(),
            ..Self::default()
        };
        if !inventory.awaits_upgrade {
            let groups = rest.groups().await?.into_typed().groups;
            inventory.groups = groups.into_iter().map(|group| (group.name.clone(), group)).collect();
            let policies = rest.policies().await?.into_typed().policies;
            inventory.policies = policies.into_iter().map(|it| (it.name.clone(), it)).collect();
            inventory.deleted = rest.deleted_names().await?.into_typed();
            let providers = rest.providers_in_detail().await?.into_typed().providers;
            inventory.tokens_name_policies = providers.values().any(|provider| provider.groups_name_policies);
        }
        Ok(inventory)
    }
}
