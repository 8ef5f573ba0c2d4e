//! What a gateway may read of the registry, and what it may write there. Nodes decide that.
//!
//! **Invariants.** No secret of an access key and no value of a setting under `secret/` goes to a
//! gateway. A gateway changes no such setting. A row that this version cannot decode passes in
//! neither direction.

use holdfast_core::registry::RegistryEntry;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{BucketId, SYSTEM_BUCKET};
use holdfast_core::types::reserved::NODES_NOTES_PREFIX;
use holdfast_core::wire::format::rows::{EntryRow, decode_entry_row, encode_entry_with};
use holdfast_core::wire::request::{Answer, PageEntry, Put, PutValue, Request};
use holdfast_s3::configuration::replication::REPLICATION;

use crate::cluster::remotes::SOURCE_KIND;
use crate::cluster::secret_fingerprint;

const SECRET_ROWS: &str = "s/secret/";
/// A gateway reads this setting as a fingerprint, and so notices when the root key is replaced.
const ROOT_KEY_ROW: &str = "s/secret/root-key";
/// Prefixes of registry rows that only nodes write, lest a gateway set a secret, undo a revocation or move a remote.
const NODES_ROWS: [&str; 5] = [
    SECRET_ROWS,
    "s/token-key",
    "s/signed-out/",
    "s/remote/",
    "s/replication/",
];

pub(crate) fn concerns_registry(request: &Request) -> bool {
    named_buckets(request).any(|id| id == SYSTEM_BUCKET)
}

/// The bucket ids in a request. Its settings and its key each name a bucket, and either name counts.
fn named_buckets(request: &Request) -> impl Iterator<Item = BucketId> {
    let (settings, key) = match request {
        Request::Put(put) => (&put.settings, Some(&put.key)),
        Request::Get(get) | Request::WholeGet(get) => (&get.settings, Some(&get.key)),
        Request::Upload(upload) => (&upload.settings, Some(&upload.key)),
        Request::WriteChunk(write) => (&write.settings, Some(&write.owner)),
        Request::ReadChunk(read) => (&read.settings, None),
        Request::List(list) | Request::WholeList(list) => (&list.settings, None),
        Request::Count(settings) => (settings, None),
    };
    key.map(|key| key.bucket).into_iter().chain([settings.id])
}

pub(crate) fn may_read(row_key: &str) -> bool {
    !row_key.starts_with(SECRET_ROWS) || row_key == ROOT_KEY_ROW
}

/// The answer to a read of the registry, as a gateway may see it.
pub(crate) fn without_secrets(mut answer: Answer) -> Option<Answer> {
    match &mut answer {
        Answer::Got(got) => {
            for (_, body) in &mut got.bodies {
                let mut row = decode_entry_row(&*body).ok()?;
                let is_secret = row.entry.row_key().starts_with(SECRET_ROWS);
                match &mut row.entry {
                    RegistryEntry::Setting(setting) if is_secret => {
                        setting.value = setting.value.as_deref().map(|value| secret_fingerprint(value).into());
                    }
                    RegistryEntry::Key(key) => key.secret = secret_fingerprint(&key.secret),
                    _ => continue,
                }
                *body = encode_entry_with(&row.entry, &row.extensions).into();
            }
        }
        // Secret rows are hidden from listings too, because a row's ETag is a hash of its value.
        Answer::Page(page) => page
            .entries
            .retain(|entry| !matches!(entry, PageEntry::Object { key, .. } if !may_read(key))),
        _ => {}
    }
    Some(answer)
}

/// The row that this put writes, if it is one that a gateway may write.
pub(crate) fn permitted_row(put: &Put) -> Option<EntryRow> {
    let (
        SYSTEM_BUCKET,
        PutValue::Object {
            body: StoredBody::Inline(body),
            ..
        },
    ) = (put.key.bucket, &put.value)
    else {
        return None;
    };
    let row = decode_entry_row(body).ok()?;
    let is_permitted = match &row.entry {
        // A bucket with the system bucket's id is refused, or nodes would serve the registry's rows as its objects.
        RegistryEntry::Bucket(bucket) => bucket.settings.id != SYSTEM_BUCKET,
        RegistryEntry::Key(_) => true,
        RegistryEntry::Setting(_) => !is_nodes_row(&put.key.key),
    };
    // The entry's own name must match the row key, because nodes file an entry under the name inside it.
    (is_permitted && row.entry.row_key() == put.key.key).then_some(row)
}

/// Whether only nodes may write this registry row. A bucket's source and its replication rules are such rows: a
/// gateway that could change them could make nodes sign requests for any bucket of a remote.
fn is_nodes_row(row_key: &str) -> bool {
    let of_bucket = row_key.strip_prefix("s/bucket/").and_then(|rest| rest.split_once('/'));
    NODES_ROWS.iter().any(|rows| row_key.starts_with(rows))
        || (row_key.strip_prefix("s/")).is_some_and(|setting| setting.starts_with(NODES_NOTES_PREFIX))
        || of_bucket.is_some_and(|(_, kind)| [SOURCE_KIND, REPLICATION.name].contains(&kind))
}

#[cfg(test)]
mod tests {
    use holdfast_core::registry::{bucket_setting_name, setting_row_key};
    use holdfast_core::types::bucket::{AccessKey, KeyIdentity, KeyState};
    use holdfast_core::types::ids::{Dot, NodeId};
    use holdfast_core::types::record::Record;
    use holdfast_core::wire::request::GetOutcome;

    use super::*;
    use crate::cluster::remotes::{BucketSource, REMOTE_ADDRESSES, REMOTE_SECRETS, REPLICATION_ORDERS};

    fn as_read(key: &AccessKey) -> AccessKey {
        let body = encode_entry_with(&RegistryEntry::Key(key.clone()), &[]);
        let got = GetOutcome {
            record: Record::new(),
            bodies: vec![(Dot::default(), body.into())],
            coordinator: NodeId(1),
            preference_list: Vec::new(),
            clocks: Vec::new(),
            down: Vec::new(),
            stand_ins: Vec::new(),
            holders_unheard: Vec::new(),
        };
        let Some(Answer::Got(got)) = without_secrets(Answer::Got(got)) else {
            panic!("the row was withheld");
        };
        let RegistryEntry::Key(key) = decode_entry_row(&got.bodies[0].1).unwrap().entry else {
            panic!("the row is no key");
        };
        key
    }

    #[test]
    fn a_gateway_sees_all_of_a_key_but_its_secret() {
        let key = |secret: &str| AccessKey {
            id: "anns-key".into(),
            secret: secret.into(),
            name: String::new(),
            created_ms: 0,
            state: KeyState::Enabled,
            policy: None,
            user: Some("ann".into()),
            boundary: None,
            expires_s: None,
            identity: Some(KeyIdentity::default()),
        };
        assert_eq!(as_read(&key("secret")), key(&secret_fingerprint("secret")));
    }

    #[test]
    fn a_gateway_reads_remotes_without_their_secrets_and_changes_none() {
        let may_read_and_write = |name: String| {
            let row_key = setting_row_key(&name);
            (may_read(&row_key), !is_nodes_row(&row_key))
        };
        assert_eq!(may_read_and_write(format!("{REMOTE_SECRETS}old")), (false, false));
        assert_eq!(may_read_and_write(format!("{REMOTE_ADDRESSES}old")), (true, false));
        assert_eq!(
            may_read_and_write(BucketSource::setting_name(BucketId(7))),
            (true, false)
        );
        assert_eq!(may_read_and_write(format!("{REPLICATION_ORDERS}7")), (true, false));
        assert_eq!(
            may_read_and_write(bucket_setting_name(BucketId(7), REPLICATION.name)),
            (true, false)
        );
        assert_eq!(
            may_read_and_write(bucket_setting_name(BucketId(7), "cors")),
            (true, true)
        );
    }
}
