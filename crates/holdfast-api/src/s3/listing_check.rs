//! An extension of `ListObjects`: with the header `x-holdfast-check`, the server makes the HEAD of each listed object,
//! and adds to its entry what `holdfast sync` compares. A request for each file would take most of the client's CPU.
//!
//! **Invariant**: each object is authorized and read as for `HeadObject`, so the listing reveals nothing that a HEAD
//! would not. An object that fails the check for any reason keeps a plain entry, and the client's own HEAD tells why.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use holdfast_client::checksum::CRC_HEADER;
use holdfast_client::s3::{CRC_ELEMENT, ListingCheck};
use holdfast_client::transfer::mtime;
use holdfast_core::wire::request::WantedBodies;
use holdfast_objects::access::{OpenBucket, WantedAction};
use holdfast_s3::model::evidence::CHECK_HEADER;
use holdfast_s3::response::listings::ObjectSummary;
use tokio::sync::Mutex;

use super::data_check::{PRESENT, data_state};
use super::dispatch::Call;

/// Objects of one page whose records are read at a time.
const CHECKS_AT_ONCE: usize = 8;
/// The time for the checks of one page. The remaining entries stay unchecked, so that slow checks fail no listing.
const PAGE_CHECKED_WITHIN: Duration = Duration::from_secs(5);

impl Call {
    /// The check that the listing asks for. During an import there is none, because it would ask the source for each key.
    pub(super) fn listing_check(&self, bucket: &OpenBucket) -> Option<ListingCheck> {
        let name = self.request.head.headers.get(CHECK_HEADER)?.to_str().ok()?;
        ListingCheck::parse(name).filter(|_| !bucket.settings.is_importing() && !self.is_check_added_to_url())
    }

    /// Whether the request is a presigned URL that does not sign the check's header. Its signer has allowed only a listing.
    fn is_check_added_to_url(&self) -> bool {
        let has = |name| self.request.parameter(name).is_some();
        let signed = self.request.parameter("X-Amz-SignedHeaders").unwrap_or_default();
        has("Signature") || has("X-Amz-Signature") && !signed.split(';').any(|name| name == CHECK_HEADER)
    }

    pub(super) async fn check_entries(&self, check: ListingCheck, entries: &mut [ObjectSummary<'_>]) {
        (self.caller.source).audit(|record| record.detail = format!("with the check {}", check.name()));
        // A tenant's limit on costly requests assumes that each request probes the chunks of one object at a time.
        let probing = &Mutex::new(());
        let mut checks = Vec::new();
        for entry in entries {
            checks.push(async move {
                entry.details.headers = Box::pin(self.checked_headers(check, entry, probing)).await;
                // Yields, because reads of cached rows never wait, and a whole page of them would delay other requests.
                tokio::task::yield_now().await;
            });
        }
        let all = stream::iter(checks).buffer_unordered(CHECKS_AT_ONCE).count();
        let _ = tokio::time::timeout(PAGE_CHECKED_WITHIN, all).await;
    }

    async fn checked_headers(
        &self,
        check: ListingCheck,
        entry: &ObjectSummary<'_>,
        probing: &Mutex<()>,
    ) -> Option<Vec<(String, String)>> {
        let wanted = WantedAction {
            headers: Some(&self.request.head.headers),
            ..WantedAction::on_object("GetObject", entry.key)
        };
        let opened = self.open(wanted).await.ok()?;
        let object = self.object(&opened);
        let found = object.unlock(object.get(WantedBodies::None).await.ok()?).await.ok()?;
        let content = &found.sibling.content;
        let is_listed = content.etag == entry.etag && content.size == entry.size;
        let _probing = probing.lock().await;
        if !is_listed || (check == ListingCheck::Data && data_state(object, &found).await != PRESENT) {
            return None;
        }
        let mut headers = vec![(CHECK_HEADER.to_owned(), check.name().to_owned())];
        for (name, value) in &content.headers {
            match name.as_str() {
                "content-type" | mtime::HEADER => headers.push((name.clone(), value.clone())),
                CRC_HEADER => headers.push((CRC_ELEMENT.to_owned(), value.clone())),
                _ => {}
            }
        }
        Some(headers)
    }
}
