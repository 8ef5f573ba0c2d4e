//! Lists the keys, the versions and the open uploads of a bucket. It checks no rights, so other crates list
//! through `operations`.

use futures_core::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::evidence::Confirmed;
use holdfast_core::types::bucket::{Bucket, BucketSettings};
use holdfast_core::types::content::SiblingKind;
use holdfast_core::types::dot_text::{dot_text, parse_dot};
use holdfast_core::types::ids::{ActorId, Dot, NodeId, ObjectKey, Tick, UploadId, VersionId};
use holdfast_core::types::record::Record;
use holdfast_core::types::version::VersionRank;
use holdfast_core::wire::format::content::ContentView;
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::request::{
    Get, GetOutcome, List, ListOutcome, Listed, PageEntry, ReadFault, UploadInfo, WantedBodies,
};
use holdfast_node::cluster::ClusterClient;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::versions::VersionName;

use crate::error::BackendResult;
use crate::names::versions::stored_name;

/// The newest sibling of a listed key.
pub struct ListedObject<'a> {
    pub key: &'a str,
    pub modified_ms: u64,
    pub content: ContentView<'a>,
}

pub fn visible_in(page: &ListOutcome) -> impl Iterator<Item = ListedObject<'_>> {
    page.entries.iter().filter_map(|entry| {
        let PageEntry::Object { key, record } = entry else {
            return None;
        };
        let sibling = record.visible()?;
        Some(ListedObject {
            key,
            modified_ms: sibling.modified_ms(),
            content: sibling.content,
        })
    })
}

/// Lists one full page of the keys with a prefix.
pub(crate) async fn page_of_keys(
    client: &ClusterClient,
    bucket: &Bucket,
    prefix: &str,
    after: &str,
) -> Result<ListOutcome, ReadFault> {
    client.list(key_listing(bucket, prefix, after)).await
}

/// Like [`page_of_keys`], for a job that destroys data by what the page shows or lacks (rule J1).
pub(crate) async fn confirmed_page_of_keys(
    client: &ClusterClient,
    bucket: &Bucket,
    prefix: &str,
    after: &str,
) -> Result<Confirmed<ListOutcome>, ReadFault> {
    let settings = bucket.settings.for_evidence();
    let list = List {
        settings,
        ..key_listing(bucket, prefix, after)
    };
    Confirmed::page(&settings, client.whole_list(list).await?)
}

pub(crate) fn key_listing(bucket: &Bucket, prefix: &str, after: &str) -> List {
    List {
        settings: bucket.settings,
        prefix: prefix.to_owned(),
        delimiter: String::new(),
        after: after.to_owned(),
        count_max: PAGE_ENTRIES_MAX,
        what: Listed::Objects,
        scope: Default::default(),
    }
}

/// The page size for listing the versions of one key. It is small, because most keys have few versions, and the rest of
/// the page is wasted on other keys.
pub(crate) const SINGLE_KEY_ENTRIES: u32 = 64;

/// A rank above those of all versions, from which a listing starts at a key's newest version.
pub(crate) const TOP_RANK: VersionRank = VersionRank {
    dot: Dot {
        actor: ActorId(u64::MAX),
        life: Tick(u64::MAX),
        tick: Tick(u64::MAX),
    },
    version: VersionId(u128::MAX),
};

/// Where a listing of versions continues. The default is the beginning.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct VersionPosition {
    pub key: String,
    /// The listing continues with the key's versions older than this one. `None`: it continues with the next key.
    pub below: Option<VersionRank>,
}

impl VersionPosition {
    /// The position before the newest version of a key.
    pub(crate) fn top_of(key: &str) -> Self {
        Self {
            key: key.to_owned(),
            below: Some(TOP_RANK),
        }
    }

    /// The version id marker for S3 clients: the last listed id, followed by its dot. The dot lets the listing resume
    /// at the right place even if the client has removed that version.
    pub fn version_marker(&self) -> Option<String> {
        let VersionRank { dot, version } = self.below?;
        Some(format!("{version}.{}", dot_text(dot)))
    }
}

/// Parses a version id marker from [`VersionPosition::version_marker`].
pub(crate) fn parse_rank(marker: &str) -> Option<VersionRank> {
    let (version, dot) = marker.split_once('.')?;
    Some(VersionRank {
        dot: parse_dot(dot)?,
        version: VersionId::parse(version)?,
    })
}

#[derive(Clone, Debug)]
pub struct VersionQuery<'a> {
    pub prefix: &'a str,
    pub delimiter: &'a str,
    pub after: VersionPosition,
    /// Most versions, delete markers and common prefixes on the page together. A page has at most 1,000.
    pub count_max: u32,
}

impl<'a> VersionQuery<'a> {
    /// Builds a query that finds out whether any version or delete marker has this prefix.
    pub(crate) fn first_under(prefix: &'a str) -> Self {
        Self {
            prefix,
            delimiter: "",
            after: VersionPosition::default(),
            count_max: 1,
        }
    }
}

/// One page of versions and delete markers, sorted by key, and the newest of a key first.
#[derive(Default, Debug)]
pub struct VersionPage {
    pub next: Option<VersionPosition>,
    /// Whether stand-ins answered for a shard, so that writes known only to its homes may be missing (rule Q4).
    pub by_stand_ins: bool,
    entries: Vec<PageEntry>,
    /// The key whose versions this page continues, if its latest version was on an earlier page.
    continued_key: Option<String>,
}

pub struct ListedVersion<'a> {
    pub key: &'a str,
    pub version: VersionId,
    pub rank: VersionRank,
    pub is_latest: bool,
    pub is_marker: bool,
    pub modified_ms: u64,
    pub content: ContentView<'a>,
}

impl ListedVersion<'_> {
    pub fn version_name(&self) -> VersionName {
        stored_name(self.version, self.content.headers())
    }
}

impl VersionPage {
    pub fn versions(&self) -> impl Iterator<Item = ListedVersion<'_>> {
        let mut last_key = self.continued_key.as_deref();
        self.entries.iter().filter_map(move |entry| {
            let PageEntry::Object { key, record } = entry else {
                return None;
            };
            let (sibling, version) = (record.shown()?, record.version());
            Some(ListedVersion {
                key,
                version,
                rank: record.rank()?,
                is_latest: last_key.replace(key) != Some(key),
                is_marker: sibling.content.kind == SiblingKind::Marker,
                modified_ms: sibling.modified_ms(),
                content: sibling.content,
            })
        })
    }

    /// The key and the whole record of each version, with the siblings that it does not show.
    pub(crate) fn records(&self) -> impl Iterator<Item = (&str, Record)> {
        self.encoded().map(|(key, record)| (key, record.decode()))
    }

    pub(crate) fn encoded(&self) -> impl Iterator<Item = (&str, &EncodedRecord)> {
        self.entries.iter().filter_map(|entry| match entry {
            PageEntry::Object { key, record } => Some((key.as_str(), record)),
            PageEntry::CommonPrefix(_) => None,
        })
    }

    /// Drops the other keys from a page that was listed with `key` as its prefix.
    pub(crate) fn of_key(mut self, key: &str) -> Self {
        self.entries
            .retain(|entry| matches!(entry, PageEntry::Object { key: its, .. } if its == key));
        self.next = self.next.filter(|next| next.key == key && next.below.is_some());
        self
    }

    pub fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.entries.iter().filter_map(|entry| match entry {
            PageEntry::CommonPrefix(prefix) => Some(prefix.as_str()),
            PageEntry::Object { .. } => None,
        })
    }
}

/// One page of versions. In a bucket without versioning each object is a null version, and the request is one that
/// older nodes understand.
pub(crate) async fn page_of_versions(
    client: &ClusterClient,
    bucket: &Bucket,
    query: VersionQuery<'_>,
) -> Result<VersionPage, ReadFault> {
    let current = |key| client.get(head_of_current(bucket, key));
    versions_listed_by(bucket, query, |list| client.list(list), current).await
}

/// Like [`page_of_versions`], for one index shard. All versions of a key lie in the same shard.
pub(crate) async fn page_of_shard(
    client: &ClusterClient,
    bucket: &Bucket,
    shard: u16,
    query: VersionQuery<'_>,
) -> Result<VersionPage, ReadFault> {
    let send = |mut list: List| {
        list.scope.shard = Some(shard);
        client.list(list)
    };
    versions_listed_by(bucket, query, send, |key| client.get(head_of_current(bucket, key))).await
}

/// Like [`page_of_versions`], but the page has every write that was acknowledged before the call, or something newer
/// (rule M11), unless members are returned: their silence may hide one. It fails if no home of a shard answers.
pub(crate) async fn whole_page_of_versions(
    client: &ClusterClient,
    bucket: &Bucket,
    query: VersionQuery<'_>,
) -> Result<(VersionPage, Vec<NodeId>), ReadFault> {
    let mut silent = Vec::new();
    let noted = &mut silent;
    let send = |list| async move {
        let (page, gap) = client.whole_list(list).await?;
        *noted = gap.silent;
        Ok::<_, ReadFault>(page)
    };
    let current = |key| async move { Ok(client.whole_get(head_of_current(bucket, key)).await?.0) };
    let page = versions_listed_by(bucket, query, send, current).await?;
    Ok((page, silent))
}

/// Like [`page_of_versions`], from whatever the running members have. Only backups may use that (rule M11).
pub(crate) async fn salvaged_page_of_versions(
    client: &ClusterClient,
    bucket: &Bucket,
    query: VersionQuery<'_>,
) -> Result<VersionPage, ReadFault> {
    let current = |key| client.salvage_get(head_of_current(bucket, key));
    versions_listed_by(bucket, query, |list| client.salvage_list(list), current).await
}

/// Like [`page_of_versions`], for a job that destroys data by what the page shows or lacks (rule J1).
pub(crate) async fn confirmed_page_of_versions(
    client: &ClusterClient,
    bucket: &Bucket,
    query: VersionQuery<'_>,
) -> Result<VersionPage, ReadFault> {
    let settings = bucket.settings.for_evidence();
    let send = |list| async move {
        let answer = client.whole_list(List { settings, ..list }).await?;
        Ok(ListOutcome::clone(&*Confirmed::page(&settings, answer)?))
    };
    versions_listed_by(bucket, query, send, |key| client.get(head_of_current(bucket, key))).await
}

const fn head_of_current(bucket: &Bucket, key: String) -> Get {
    Get {
        settings: bucket.settings,
        key: ObjectKey {
            bucket: bucket.settings.id,
            key,
        },
        version: None,
        r: None,
        bodies: WantedBodies::None,
    }
}

/// Like [`page_of_versions`]. `send` lists a page, and `current` reads the current version of a key.
pub(crate) async fn versions_listed_by<E, L, G>(
    bucket: &Bucket,
    query: VersionQuery<'_>,
    send: impl FnOnce(List) -> L,
    current: impl FnOnce(String) -> G,
) -> Result<VersionPage, E>
where
    L: Future<Output = Result<ListOutcome, E>>,
    G: Future<Output = Result<GetOutcome, E>>,
{
    if query.count_max == 0 {
        return Ok(VersionPage::default());
    }
    let (after, has_versions) = (query.after, bucket.settings.versioning.has_versions());
    let below = after.below.filter(|_| has_versions);
    let list = List {
        settings: bucket.settings,
        prefix: query.prefix.to_owned(),
        delimiter: query.delimiter.to_owned(),
        after: after.key.clone(),
        count_max: query.count_max.min(PAGE_ENTRIES_MAX),
        what: if has_versions {
            Listed::Versions { below }
        } else {
            Listed::Objects
        },
        scope: Default::default(),
    };
    let page = send(list).await?;
    let next = page.next.map(|next| VersionPosition {
        below: match page.entries.last() {
            Some(PageEntry::Object { key, record }) if *key == next => record.rank(),
            None if after.key == next => below,
            _ => None,
        },
        key: next,
    });
    let continued_key = match page.entries.first() {
        Some(PageEntry::Object { key, record }) if below.is_some_and(|rank| rank != TOP_RANK) && *key == after.key => {
            // Check whether the page's first version is now current, because the client may have removed the key's
            // versions on earlier pages.
            let current = current(key.clone()).await?.record.rank();
            (current.map(|rank| rank.version) != Some(record.version())).then_some(after.key)
        }
        _ => None,
    };
    Ok(VersionPage {
        next,
        by_stand_ins: page.by_stand_ins,
        entries: page.entries,
        continued_key,
    })
}

/// The key and the id of an upload, after which a listing continues. The default is the beginning.
pub(crate) type UploadPosition = (String, Option<UploadId>);

/// A page of open uploads, and where the next one begins.
pub(crate) async fn page_of_uploads(
    client: &ClusterClient,
    settings: BucketSettings,
    after: UploadPosition,
) -> BackendResult<(Vec<UploadInfo>, Option<UploadPosition>)> {
    let (uploads, more) = client
        .list_uploads(settings, String::new(), after, PAGE_ENTRIES_MAX)
        .await?;
    let next = uploads
        .last()
        .filter(|_| more)
        .map(|last| (last.key.clone(), Some(last.id)));
    Ok((uploads, next))
}

/// All open uploads of a bucket.
pub(crate) fn open_uploads<'a>(client: &'a ClusterClient, bucket: &Bucket) -> BoxStream<'a, BackendResult<UploadInfo>> {
    let settings = bucket.settings;
    let pages = stream::try_unfold(Some(UploadPosition::default()), move |after| async move {
        let Some(after) = after else {
            return BackendResult::Ok(None);
        };
        let (uploads, next) = page_of_uploads(client, settings, after).await?;
        Ok(Some((stream::iter(uploads).map(Ok), next)))
    });
    pages.try_flatten().boxed()
}
