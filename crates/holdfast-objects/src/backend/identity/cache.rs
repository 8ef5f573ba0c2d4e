//! Caches the rights of users, so that a request costs one lookup however many groups and policies its user has.
//!
//! **Invariant**: nothing here is staler than the registry's lease allows (rules B4, B7). A resolved user is used only
//! while the lease lasts and no row has changed since. Otherwise each of its rows is looked up again, and parsed again
//! only if its text differs.
//!
//! **Weak**: when the rows in use exceed [`BYTES_MAX`], all are dropped and parsed anew. Without the lease of the
//! registry, every request looks up each row of its user.

use std::any::Any;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use holdfast_core::types::bucket::AccessKey;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::ClusterClient;
use parking_lot::RwLock;

use super::resolution::{NamedPolicy, ParsedRow, References, ResolvedUser, RightsOfKey, UserRights};
use super::rows::{GROUP_PREFIX, POLICY_PREFIX, Row, StoredGroup, StoredPolicy, StoredUser, USER_PREFIX};

/// The memory limit of the identity cache: enough for the maximum number of users, unless many have inline policies.
const BYTES_MAX: usize = 256 << 20;
/// Estimates of memory: for an entry of either table, for a byte of a row once it is parsed, and for a user's reference
/// to a policy.
const ENTRY_BYTES: usize = 512;
const PARSED_BYTES_PER_BYTE: usize = 8;
const REFERENCE_BYTES: usize = 48;

#[derive(Default)]
pub(crate) struct IdentityCache(RwLock<Kept>);

#[derive(Default)]
struct Kept {
    /// The resolved users by name, each with the version of the registry from which it was resolved.
    users: HashMap<Arc<str>, (u64, ResolvedUser)>,
    /// The parsed rows of users, groups and policies, by the name of their setting. All resolved users share them.
    rows: HashMap<String, KeptRow>,
    /// The cache's estimated memory. A replaced row still counts, because resolved users may still hold its policies.
    bytes: usize,
}

struct KeptRow {
    value: Option<Arc<str>>,
    /// The parsed row, as a `Parsed<T>` whose `T` follows from the prefix of the setting.
    parsed: Box<dyn Any + Send + Sync>,
}

/// The result of parsing a row. Failures are cached, too, so that an unreadable row is parsed and logged only once.
type Parsed<T> = Result<Row<Arc<T>>, ReadFault>;

impl IdentityCache {
    /// The rights of this key's user, or why the key is locked out.
    pub(crate) async fn rights_of(&self, client: &ClusterClient, key: &AccessKey) -> Result<RightsOfKey, ReadFault> {
        let Some(name) = &key.user else { return Ok(Ok(None)) };
        // Read the registry's version before the rows, so that a change in between invalidates the cached result.
        let version = client.leased_version();
        if let Some(rights) = version.and_then(|version| self.known_rights(name, version, key)) {
            return Ok(rights);
        }
        let mut reader = RowReader::new(self, client);
        // The box keeps the lookups of the user's rows from enlarging the future of every request.
        let user = Box::pin(reader.resolve(name)).await?;
        let rights = user.rights_of_key(key);
        if let Some(version) = version.filter(|_| reader.is_covered) {
            self.0.write().keep_user(name, version, user);
        }
        Ok(rights)
    }

    /// Resolves a user's rights, without caching the result. `None` if the user has no row, or is locked out.
    pub(crate) async fn rights_of_user(
        &self,
        client: &ClusterClient,
        name: &str,
    ) -> Result<Option<Arc<UserRights>>, ReadFault> {
        let user = RowReader::new(self, client).resolve(name).await?;
        Ok(user.rights.ok().flatten())
    }

    /// Looks up the stored or built-in policy of this name.
    pub(crate) async fn policy(
        &self,
        client: &ClusterClient,
        name: &str,
    ) -> Result<Option<Arc<NamedPolicy>>, ReadFault> {
        RowReader::new(self, client).policy(name).await
    }

    fn known_rights(&self, name: &str, version: u64, key: &AccessKey) -> Option<RightsOfKey> {
        let kept = self.0.read();
        let (resolved_at, user) = kept.users.get(name)?;
        (*resolved_at == version).then(|| user.rights_of_key(key))
    }

    fn parsed<T: Send + Sync + 'static>(
        &self,
        setting: String,
        value: Option<Arc<str>>,
        parse: impl FnOnce(Option<&str>) -> Parsed<T>,
    ) -> Parsed<T> {
        let known = self.0.read().row(&setting, value.as_ref());
        known.unwrap_or_else(|| {
            let parsed = parse(value.as_deref());
            let row = KeptRow {
                value,
                parsed: Box::new(parsed.clone()),
            };
            self.0.write().keep_row(setting, row);
            parsed
        })
    }
}

impl Kept {
    fn row<T: 'static>(&self, setting: &str, value: Option<&Arc<str>>) -> Option<Parsed<T>> {
        let row = self.rows.get(setting)?;
        let is_same = match (&row.value, value) {
            (Some(kept), Some(value)) => Arc::ptr_eq(kept, value) || kept == value,
            (kept, value) => kept.is_none() && value.is_none(),
        };
        row.parsed.downcast_ref::<Parsed<T>>().filter(|_| is_same).cloned()
    }

    fn keep_row(&mut self, setting: String, row: KeptRow) {
        self.make_room(ENTRY_BYTES + row.value.as_deref().map_or(0, str::len) * PARSED_BYTES_PER_BYTE);
        self.rows.insert(setting, row);
    }

    fn keep_user(&mut self, name: &Arc<str>, version: u64, user: ResolvedUser) {
        let bytes_of = |user: &ResolvedUser| ENTRY_BYTES + user.policy_count() * REFERENCE_BYTES;
        self.bytes -= self.users.remove(name).map_or(0, |(_, replaced)| bytes_of(&replaced));
        self.make_room(bytes_of(&user));
        self.users.insert(name.clone(), (version, user));
    }

    fn make_room(&mut self, bytes: usize) {
        if self.bytes + bytes > BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += bytes;
    }
}

/// Reads and parses the rows of users, groups and policies, from the cached registry where its lease allows.
struct RowReader<'a> {
    cache: &'a IdentityCache,
    client: &'a ClusterClient,
    /// Whether all rows came from the leased registry. Only then does its version change whenever one of them does.
    is_covered: bool,
}

impl<'a> RowReader<'a> {
    const fn new(cache: &'a IdentityCache, client: &'a ClusterClient) -> Self {
        Self {
            cache,
            client,
            is_covered: true,
        }
    }

    async fn value(&mut self, setting: &str) -> Result<Option<Arc<str>>, ReadFault> {
        if let Some(value) = self.client.leased_setting(setting) {
            return Ok(value);
        }
        self.is_covered = false;
        self.client.setting(setting).await
    }

    async fn policy(&mut self, name: &str) -> Result<Option<Arc<NamedPolicy>>, ReadFault> {
        let setting = [POLICY_PREFIX, name].concat();
        let value = self.value(&setting).await?;
        let parsed = self.cache.parsed(setting, value, |text| parse_policy(name, text));
        Ok(parsed?.live())
    }

    async fn resolve(&mut self, name: &str) -> Result<ResolvedUser, ReadFault> {
        let setting = [USER_PREFIX, name].concat();
        let value = self.value(&setting).await?;
        let user = self.cache.parsed(setting, value, parse_user)?;
        let found = match &user {
            Row::Live(user) if user.row.is_enabled => self.references(&user.row).await?,
            _ => References::default(),
        };
        Ok(ResolvedUser::new(&user, &found))
    }

    async fn references(&mut self, user: &StoredUser) -> Result<References, ReadFault> {
        let mut found = References::default();
        let mut policies: BTreeSet<String> = user.grants.policies.keys().cloned().collect();
        for name in user.groups.keys() {
            let setting = [GROUP_PREFIX, name.as_str()].concat();
            let value = self.value(&setting).await?;
            if let Row::Live(group) = self.cache.parsed(setting, value, parse_group)? {
                policies.extend(group.row.grants.policies.keys().cloned());
                found.groups.insert(name.clone(), group);
            }
        }
        for name in policies {
            if let Some(policy) = self.policy(&name).await? {
                found.policies.insert(name, policy);
            }
        }
        Ok(found)
    }
}

fn parse_live<T, P>(row: Row<T>, parse: impl FnOnce(T) -> Result<Arc<P>, ReadFault>) -> Parsed<P> {
    Ok(match row {
        Row::Unwritten => Row::Unwritten,
        Row::Deleted => Row::Deleted,
        Row::Live(row) => Row::Live(parse(row)?),
    })
}

fn parse_policy(name: &str, text: Option<&str>) -> Parsed<NamedPolicy> {
    parse_live(Row::<StoredPolicy>::decode(text)?.or_built_in(name), |row| {
        NamedPolicy::parse(name, row.stamp, &row.text, row.dialect)
    })
}

fn parse_group(text: Option<&str>) -> Parsed<ParsedRow<StoredGroup>> {
    parse_live(Row::<StoredGroup>::decode(text)?, |row| {
        ParsedRow::new(row, |row| &row.grants).map(Arc::new)
    })
}

fn parse_user(text: Option<&str>) -> Parsed<ParsedRow<StoredUser>> {
    parse_live(Row::<StoredUser>::decode(text)?, |row| {
        ParsedRow::new(row, |row| &row.grants).map(Arc::new)
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_row_is_parsed_again_only_if_its_text_differs() {
        let (cache, parses) = (IdentityCache::default(), Cell::new(0));
        let length = |value: Option<&str>| {
            let parse = |text: Option<&str>| {
                parses.set(parses.get() + 1);
                Ok(Row::Live(Arc::new(text.map_or(0, str::len))))
            };
            let parsed = cache.parsed("group/g".to_owned(), value.map(Arc::from), parse);
            (*parsed.unwrap().live().unwrap(), parses.get())
        };
        let values = [None, None, Some("a"), Some("a"), Some("bb"), None];
        assert_eq!(values.map(length), [(0, 1), (0, 1), (1, 2), (1, 2), (2, 3), (0, 4)]);
    }

    #[test]
    fn rows_stay_within_the_bound() {
        let (mut kept, value) = (Kept::default(), Arc::<str>::from("x".repeat(30_000)));
        for number in 0..5_000 {
            let (value, parsed) = (Some(value.clone()), Box::new(()));
            kept.keep_row(number.to_string(), KeptRow { value, parsed });
            assert!(kept.rows.len() * 30_000 * PARSED_BYTES_PER_BYTE <= BYTES_MAX);
        }
    }

    #[test]
    fn resolving_a_user_again_takes_no_more_room() {
        let (mut kept, name) = (Kept::default(), Arc::from("ann"));
        for version in 0..3 {
            let user = ResolvedUser::new(&Row::Unwritten, &References::default());
            kept.keep_user(&name, version, user);
            assert_eq!(kept.bytes, ENTRY_BYTES);
        }
    }
}
