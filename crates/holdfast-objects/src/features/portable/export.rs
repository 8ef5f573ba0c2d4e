//! Lists the versions of a bucket or of one key in portable form. `export_bodies.rs` streams their bodies.
//!
//! **Invariant**: a page holds every write that was acknowledged before it was read, or it names a gap (rule M11).

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::{KEY_BYTES_MAX, NodeId};
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::error::ErrorCode::InvalidArgument;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::portable::{PortableVersion, StreamEnd, VersionFrame};

use super::describe::{describe, erased_stamps, exported_siblings, gap_in_words};
pub(crate) use super::export_bodies::bodies;
pub use super::export_bodies::read_wanted;
use super::receive_checks::check_address;
use crate::access::OpenBucket;
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::backend::records::side_records::{KeyEntries, SideIndex};
use crate::error::BackendResult;
use crate::storage::listing::{
    SINGLE_KEY_ENTRIES, VersionPage, VersionPosition, VersionQuery, parse_rank, whole_page_of_versions,
};

/// How many keys of an exported page have their side records read concurrently.
const KEYS_AT_ONCE: usize = 32;

/// The reason why a page of an export may omit acknowledged writes.
#[derive(PartialEq, Eq, Debug)]
pub enum PageGap {
    /// Members that may hold acknowledged writes have not answered. The text names them.
    Silent(String),
    /// The machine has started with only half of its disks, which cannot tell whether they are outdated (rule T5).
    RestartedHalf,
}

impl PageGap {
    pub(super) fn of_silent(backend: &Backend, silent: &[NodeId]) -> Option<Self> {
        gap_in_words(backend, silent).map(Self::Silent)
    }

    fn into_words(self) -> String {
        match self {
            Self::Silent(words) => words,
            Self::RestartedHalf => "half of the disks are missing since the start, and may have later writes".into(),
        }
    }
}

/// A page of an export, by key and then newest first. Hidden siblings follow their null version on the same page.
#[derive(Default, Debug)]
pub struct ExportedPage {
    pub versions: Vec<PortableVersion>,
    /// The `after` parameter that requests the next page, or `None` on the last page.
    pub next: Option<String>,
    pub gaps: Vec<PageGap>,
    /// The dots of the versions that the deletion of their encryption key may have erased: [`StreamEnd::erased`].
    pub erased: Vec<String>,
}

impl ExportedPage {
    /// Converts the page into the frames of a listing.
    pub fn into_frames(self) -> impl Iterator<Item = VersionFrame> + Send {
        let Self {
            versions,
            next,
            gaps,
            erased,
        } = self;
        let gaps = gaps.into_iter().map(PageGap::into_words).collect();
        let versions = versions
            .into_iter()
            .map(|version| VersionFrame::Version(Box::new(version)));
        versions.chain([VersionFrame::End(StreamEnd {
            next,
            gaps,
            erased,
            ..StreamEnd::default()
        })])
    }
}

/// A page of the versions whose keys have this prefix. An empty `after` begins the listing.
pub async fn page(backend: &Backend, bucket: &OpenBucket, prefix: &str, after: &str) -> BackendResult<ExportedPage> {
    limited_page(backend, bucket, prefix, after, PAGE_ENTRIES_MAX).await
}

/// Like [`page`], but with few entries, for callers that want only the first key with the prefix.
pub(crate) async fn short_page(
    backend: &Backend,
    bucket: &Bucket,
    prefix: &str,
    after: &str,
) -> BackendResult<ExportedPage> {
    check_address(prefix, "null", "")?;
    limited_page(backend, bucket, prefix, after, SINGLE_KEY_ENTRIES).await
}

async fn limited_page(
    backend: &Backend,
    bucket: &Bucket,
    prefix: &str,
    after: &str,
    count_max: u32,
) -> BackendResult<ExportedPage> {
    let query = VersionQuery {
        prefix,
        delimiter: "",
        after: parse_position(after)?,
        count_max,
    };
    let (page, silent) = whole_page_of_versions(&backend.client, bucket, query).await?;
    let mut page = exported(backend, bucket, page, &silent).await?;
    if backend.server.view().half.is_some_and(|half| half.may_be_outdated()) {
        page.gaps.push(PageGap::RestartedHalf);
    }
    Ok(page)
}

/// A page of the versions of one key. An empty `after` begins with the newest.
pub(crate) async fn page_of_key(
    backend: &Backend,
    bucket: &Bucket,
    key: &str,
    after: &str,
) -> BackendResult<ExportedPage> {
    check_address(key, "null", "")?;
    if !bucket.settings.versioning.has_versions() {
        let (got, gap) = RecordRef::new(backend, bucket, key)
            .read_whole(WantedBodies::None)
            .await?;
        let records = vec![(key.to_owned(), got.record)];
        return Ok(ExportedPage {
            erased: erased_stamps(backend, &records).await,
            versions: describe_all(backend, bucket, records).await?,
            next: None,
            gaps: Vec::from_iter(PageGap::of_silent(backend, &gap.silent)),
        });
    }
    let (after, count_max) = match after {
        "" => (VersionPosition::top_of(key), SINGLE_KEY_ENTRIES),
        after => (parse_position(after)?, PAGE_ENTRIES_MAX),
    };
    let query = VersionQuery {
        prefix: key,
        delimiter: "",
        after,
        count_max,
    };
    let (page, silent) = whole_page_of_versions(&backend.client, bucket, query).await?;
    exported(backend, bucket, page.of_key(key), &silent).await
}

async fn exported(
    backend: &Backend,
    bucket: &Bucket,
    page: VersionPage,
    silent: &[NodeId],
) -> BackendResult<ExportedPage> {
    let records = Vec::from_iter(page.records().map(|(key, record)| (key.to_owned(), record)));
    Ok(ExportedPage {
        erased: erased_stamps(backend, &records).await,
        versions: describe_all(backend, bucket, records).await?,
        next: page.next.as_ref().map(position_text),
        gaps: Vec::from_iter(PageGap::of_silent(backend, silent)),
    })
}

/// The versions in these records, each followed by its hidden siblings.
pub(crate) async fn describe_all(
    backend: &Backend,
    bucket: &Bucket,
    records: Vec<(String, Record)>,
) -> BackendResult<Vec<PortableVersion>> {
    let null_versions = records.iter().filter(|(_, record)| record.version().is_null());
    let index = &SideIndex::read(backend, bucket, null_versions.count()).await?;
    describe_with(backend, bucket, records, index).await
}

pub(super) async fn describe_with(
    backend: &Backend,
    bucket: &Bucket,
    records: Vec<(String, Record)>,
    index: &SideIndex,
) -> BackendResult<Vec<PortableVersion>> {
    let of_record = |(key, record): (String, Record)| async move {
        let source = RecordRef::new(backend, bucket, &key);
        let side_entries = if record.version().is_null() {
            index.side_entries_of(source).await?
        } else {
            KeyEntries::default()
        };
        let mut versions = Vec::with_capacity(1);
        for sibling in Vec::from_iter(exported_siblings(&record)) {
            versions.push(describe(source, &side_entries, &record, sibling).await?);
        }
        BackendResult::Ok(versions)
    };
    let described = stream::iter(records).map(of_record).buffered(KEYS_AT_ONCE);
    described.boxed().try_concat().await
}

/// Encodes a listing position as `rank/key`. The rank comes first, because only the key can contain a slash.
pub(super) fn position_text(position: &VersionPosition) -> String {
    format!("{}/{}", position.version_marker().unwrap_or_default(), position.key)
}

/// The `after` parameter for the page that follows all versions of `key`.
pub(crate) fn position_after(key: &str) -> String {
    position_text(&VersionPosition {
        key: key.to_owned(),
        below: None,
    })
}

pub(super) fn parse_position(after: &str) -> BackendResult<VersionPosition> {
    if after.is_empty() {
        return Ok(VersionPosition::default());
    }
    let parse = || {
        let (rank, key) = after.split_once('/').filter(|(_, key)| key.len() <= KEY_BYTES_MAX)?;
        let below = if rank.is_empty() { None } else { Some(parse_rank(rank)?) };
        let key = key.to_owned();
        Some(VersionPosition { key, below })
    };
    let invalid = "The parameter after must be empty, or the position that the previous page has returned.";
    parse().ok_or_else(|| InvalidArgument.because(invalid).into())
}
