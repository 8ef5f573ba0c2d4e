//! The handlers that list objects, versions, uploads and parts.

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::UploadId;
use holdfast_core::wire::format::content::ContentView;
use holdfast_core::wire::request::{List, Listed, PageEntry, UploadInfo};
use holdfast_node::clock::shown_date_ms;
use holdfast_objects::access::{OpenBucket, WantedAction, ownership_of};
use holdfast_objects::attributes::Attributes;
use holdfast_objects::operations::{self, ObjectRef};
use holdfast_objects::storage::listing::{VersionPosition, VersionQuery, visible_in};
use holdfast_s3::error::S3Result;
use holdfast_s3::model::checksum::{Algorithm, ChecksumType, UploadChecksum};
use holdfast_s3::model::multipart::UploadName;
use holdfast_s3::operation::listings::{ObjectsQuery, PartsQuery, UploadsQuery};
use holdfast_s3::response::S3Response;
use holdfast_s3::response::listings::{self, ListedDetails, ListingPage, ObjectSummary, UploadSummary, VersionSummary};

use super::dispatch::Call;
use super::multipart::part_result;
use super::object_details::add_abort_headers;

/// Concurrent reads of metadata and tags for one page of a listing: enough to hide the latency of other members.
const DETAIL_READS_MAX: usize = 16;

impl Call {
    fn wants_details(&self) -> bool {
        self.request.parameter("metadata") == Some("true")
    }

    /// Adds metadata and tags to a listing's entries, as MinIO does. `contents` are the entries' own, in their order.
    async fn add_details(
        &self,
        bucket: &OpenBucket,
        entries: &mut [ObjectSummary<'_>],
        contents: Vec<ContentView<'_>>,
    ) -> S3Result<()> {
        let mut reads = Vec::new();
        for (entry, content) in entries.iter_mut().zip(contents) {
            if entry.version.as_ref().is_some_and(|version| version.is_marker) {
                continue;
            }
            reads.push(async move {
                let name = entry.version.as_ref().map(|version| &version.name);
                let object = ObjectRef::new(&self.app.backend, bucket, entry.key).named(name);
                entry.details = Box::pin(object.listed_details(&self.caller, &content)).await?;
                // Yields, as most entries need no read, and authorizing a whole page would delay other requests.
                tokio::task::yield_now().await;
                S3Result::Ok(())
            });
        }
        stream::iter(reads)
            .buffer_unordered(DETAIL_READS_MAX)
            .try_collect()
            .await
    }

    async fn open_listing(&self) -> S3Result<OpenBucket> {
        let listing = Some(self.request.listing_scope());
        self.open_bucket(WantedAction {
            listing,
            ..self.wanted()
        })
        .await
    }

    pub(super) async fn list_objects(&self, query: ObjectsQuery) -> S3Result<S3Response> {
        let (bucket, query) = (&self.open_listing().await?, &query);
        if let Some(marker) = query.version_marker() {
            return self.list_versions(bucket, query, marker).await;
        }
        let list = List {
            what: Listed::Objects,
            settings: bucket.settings,
            prefix: query.page.prefix.clone(),
            delimiter: query.page.delimiter.clone(),
            after: query.page.after.clone(),
            count_max: query.page.count_max,
            scope: Default::default(),
        };
        let found = operations::list(&self.app.backend, bucket, list).await?;
        let mut page = ListingPage {
            entries: Vec::with_capacity(found.entries.len()),
            prefixes: Vec::new(),
            next: found.next.as_deref(),
        };
        for entry in &found.entries {
            match entry {
                PageEntry::CommonPrefix(prefix) => page.prefixes.push(prefix),
                PageEntry::Object { key, record } => {
                    let sibling = record.visible();
                    page.entries
                        .extend(sibling.map(|it| object_summary(bucket, key, &it.content, it.modified_ms())));
                }
            }
        }
        if self.wants_details() {
            let contents = visible_in(&found).map(|listed| listed.content).collect();
            self.add_details(bucket, &mut page.entries, contents).await?;
        } else if let Some(check) = self.listing_check(bucket) {
            self.check_entries(check, &mut page.entries).await;
        }
        Ok(listings::objects(
            &self.app.owner_of(bucket),
            &bucket.name,
            query,
            &page,
            None,
        ))
    }

    async fn list_versions(&self, bucket: &OpenBucket, query: &ObjectsQuery, marker: &str) -> S3Result<S3Response> {
        let (backend, asked) = (&self.app.backend, &query.page);
        // Ignores the version marker without versioning: the key is the position, and earlier releases took any text.
        let has_versions = bucket.settings.versioning.has_versions();
        let marker = Some(marker).filter(|marker| has_versions && !marker.is_empty());
        let wanted = VersionQuery {
            prefix: &asked.prefix,
            delimiter: &asked.delimiter,
            after: operations::version_position(backend, bucket, &asked.after, marker).await?,
            count_max: asked.count_max,
        };
        let found = operations::list_versions_in_time(backend, bucket, wanted).await?;
        let entries = found.versions().map(|listed| ObjectSummary {
            version: Some(VersionSummary {
                name: listed.version_name(),
                is_latest: listed.is_latest,
                is_marker: listed.is_marker,
            }),
            ..object_summary(bucket, listed.key, &listed.content, listed.modified_ms)
        });
        let mut page = ListingPage {
            entries: entries.collect(),
            prefixes: found.prefixes().collect(),
            next: found.next.as_ref().map(|next| next.key.as_str()),
        };
        if self.wants_details() {
            let contents = found.versions().map(|listed| listed.content).collect();
            self.add_details(bucket, &mut page.entries, contents).await?;
        }
        let next_version = found.next.as_ref().and_then(VersionPosition::version_marker);
        // Without versioning each key has only its null version, so the version id marker is simply `null`.
        let next_version = next_version.map(|marker| if has_versions { marker } else { "null".to_owned() });
        let owner = self.app.owner_of(bucket);
        Ok(listings::objects(
            &owner,
            &bucket.name,
            query,
            &page,
            next_version.as_deref(),
        ))
    }

    pub(super) async fn list_uploads(&self, query: UploadsQuery) -> S3Result<S3Response> {
        let (bucket, query) = (&self.open_listing().await?, &query);
        let found = operations::list_uploads(&self.app.backend, bucket, query).await?;
        let page = ListingPage {
            entries: found.uploads.iter().map(|upload| summary(bucket, upload)).collect(),
            prefixes: found.prefixes.iter().map(String::as_str).collect(),
            next: found.next.as_deref(),
        };
        Ok(listings::uploads(
            &self.app.owner_of(bucket),
            &bucket.name,
            query,
            &page,
        ))
    }

    pub(super) async fn list_parts(&self, upload: UploadName, query: PartsQuery) -> S3Result<S3Response> {
        let opened = self.open_upload(upload, self.wanted()).await?;
        let object = self.object(&opened);
        let page = object
            .list_parts(UploadId(upload.id), query.after, query.count_max)
            .await?;
        let parts = page.parts.iter().map(|part| (part.number, part_result(part)));
        let response = listings::parts(
            &self.app.owner_of(object.bucket()),
            &object.bucket().name,
            &summary(object.bucket(), &page.upload),
            query,
            parts,
            page.next,
        );
        Ok(add_abort_headers(object, page.upload.created_ms, response).await)
    }
}

fn object_summary<'a>(bucket: &Bucket, key: &'a str, content: &ContentView<'a>, modified_ms: u64) -> ObjectSummary<'a> {
    let checksum = |(name, value)| Some((Algorithm::from_header(name)?, ChecksumType::of(value)));
    let has_acls = ownership_of(&bucket.access).has_acls();
    ObjectSummary {
        key,
        etag: content.etag,
        owner: has_acls.then(|| Attributes::listed(content).owner()).flatten(),
        size: content.size,
        modified_ms: shown_date_ms(modified_ms),
        checksum: content.headers().find_map(checksum),
        version: None,
        details: ListedDetails::default(),
    }
}

fn summary<'a>(bucket: &Bucket, upload: &'a UploadInfo) -> UploadSummary<'a> {
    let has_acls = ownership_of(&bucket.access).has_acls();
    UploadSummary {
        key: &upload.key,
        name: UploadName {
            id: upload.id.0,
            checksum: UploadChecksum::stored(&upload.headers),
        },
        initiator: &upload.initiator,
        owner: Attributes::new(&upload.headers).owner().filter(|_| has_acls),
        created_ms: shown_date_ms(upload.created_ms),
    }
}
