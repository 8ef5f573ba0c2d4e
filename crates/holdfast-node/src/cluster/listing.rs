//! Lists a page by as many requests as it needs. The core ends each request early among deleted keys (rule Q4).
//!
//! **Invariant**: only [`ClusterClient::list_in_time`] returns a short page. For all other callers, a page that is not
//! full is the last one.

use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use holdfast_core::types::ids::RequestId;
use holdfast_core::types::reserved::SALVAGE_READ;
use holdfast_core::wire::request::{Answer, List, ListOutcome, ReadFault, ReadGap, Request};
use holdfast_s3::encoding::binary::{base64, from_base64};
use tokio::time::Instant;

use super::ClusterClient;
use super::requests::{NO_REQUEST_ID, truncate_search};

/// How long a listing runs before the client gets a short page with the entries found so far.
const SHORT_PAGE_AFTER: Duration = Duration::from_secs(5);
/// How long a listing runs before it returns an empty page. It is longer, as some programs mistake that for the end.
const EMPTY_PAGE_AFTER: Duration = Duration::from_secs(10);

impl ClusterClient {
    /// Lists a full page of keys, however long that takes.
    pub async fn list(&self, mut list: List) -> Result<ListOutcome, ReadFault> {
        Ok(self.join_pages(NO_REQUEST_ID, Request::List, &mut list, None).await?.0)
    }

    /// Like [`Self::list`], but asks every member that may hold a write (rule M11).
    pub async fn whole_list(&self, mut list: List) -> Result<(ListOutcome, ReadGap), ReadFault> {
        self.join_pages(NO_REQUEST_ID, Request::WholeList, &mut list, None)
            .await
    }

    /// Lists whatever the running members have, however outdated, as [`Self::salvage_get`] does for one record.
    pub async fn salvage_list(&self, mut list: List) -> Result<ListOutcome, ReadFault> {
        Ok(self
            .join_pages(SALVAGE_READ, Request::WholeList, &mut list, None)
            .await?
            .0)
    }

    /// Like [`Self::list`], but a slow page is short or even empty. Its `next` is the `after` of the following call.
    ///
    /// A position inside a group is sealed, because a policy may allow listing a folder but not its subfolders. The
    /// client could otherwise read names from it, or search for them with forged positions. A server that cannot open
    /// the seal sees an ordinary marker before the group, so it skips nothing.
    pub async fn list_in_time(&self, mut list: List) -> Result<ListOutcome, ReadFault> {
        if let Some(key) = self.open_position(&list) {
            (list.after, list.scope.resumes_group) = (key, true);
        }
        let (mut page, _) = self
            .join_pages(NO_REQUEST_ID, Request::List, &mut list, Some(Instant::now()))
            .await?;
        if page.entries.is_empty() && page.next.is_some() && list.scope.resumes_group {
            page.next = Some(self.seal_position(&list).ok_or(ReadFault::Damaged)?);
        }
        Ok(page)
    }

    /// Joins partial pages until one is full, or until a client that has waited since `waits_since` needs an answer.
    async fn join_pages(
        &self,
        id: RequestId,
        request: fn(List) -> Request,
        list: &mut List,
        waits_since: Option<Instant>,
    ) -> Result<(ListOutcome, ReadGap), ReadFault> {
        [&mut list.prefix, &mut list.delimiter, &mut list.after]
            .into_iter()
            .for_each(truncate_search);
        list.scope.allows_short_page = true;
        let (mut joined, mut gaps) = (ListOutcome::default(), ReadGap::default());
        loop {
            let request = request(list.clone());
            let is_plain = matches!(request, Request::List(_));
            let pick = |answer| match answer {
                Answer::Page(page) if is_plain => Some((page, ReadGap::default())),
                Answer::WholePage(page, gap) => Some((page, gap)),
                _ => None,
            };
            let (page, mut gap) = self.read_as(id, request, pick).await?;
            gap.silent.retain(|node| !gaps.silent.contains(node));
            gaps.silent.extend(gap.silent);
            gaps.has_known_holders |= gap.has_known_holders;
            list.count_max = list.count_max.saturating_sub(page.entries.len() as u32);
            let has_more = list.continue_after(&page);
            append_page(&mut joined, page);
            let wait_max = if joined.entries.is_empty() {
                EMPTY_PAGE_AFTER
            } else {
                SHORT_PAGE_AFTER
            };
            if !has_more || list.count_max == 0 || waits_since.is_some_and(|since| since.elapsed() >= wait_max) {
                return Ok((joined, gaps));
            }
        }
    }

    /// The cipher for listing positions. With GCM-SIV, a fixed nonce reveals only that two are equal (RFC 8452).
    fn position_cipher(&self, list: &List) -> Option<(LessSafeKey, Nonce, Aad<[u8; 8]>)> {
        let key = blake3::derive_key("holdfast listing position v1", &self.inner.context_key);
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM_SIV, &key).ok()?);
        Some((
            key,
            Nonce::assume_unique_for_key([0; NONCE_LEN]),
            Aad::from(list.settings.id.0.to_be_bytes()),
        ))
    }

    fn seal_position(&self, list: &List) -> Option<String> {
        let ((key, nonce, bucket), mut bytes) = (self.position_cipher(list)?, list.after.clone().into_bytes());
        key.seal_in_place_append_tag(nonce, bucket, &mut bytes).ok()?;
        Some(list.marker_before_group(&list.after)? + &base64(&bytes))
    }

    fn open_position(&self, list: &List) -> Option<String> {
        let mut bytes = from_base64(list.after.rsplit_once(char::MAX)?.1)?;
        let (key, nonce, bucket) = self.position_cipher(list)?;
        String::from_utf8(key.open_in_place(nonce, bucket, &mut bytes).ok()?.to_vec()).ok()
    }
}

/// Appends a partial page. A page with entries ends at its last entry, as clients of `ListObjects` continue there.
fn append_page(joined: &mut ListOutcome, page: ListOutcome) {
    joined.by_stand_ins |= page.by_stand_ins;
    if joined.entries.is_empty() {
        (joined.entries, joined.next) = (page.entries, page.next);
    } else if !page.entries.is_empty() || page.next.is_none() {
        joined.entries.extend(page.entries);
        joined.next = page.next;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_core::registry::{Registry, system_settings};
    use holdfast_core::types::ids::NodeId;
    use holdfast_core::wire::request::{ListScope, Listed, PageEntry};

    use super::*;
    use crate::cluster::{ClusterClientConfig, ClusterSize, RequestHandler, RootKey};

    /// Has the folders `a/` and `b/`. The latter begins with deleted keys, of which each request passes one.
    struct SlowBucket;

    #[async_trait::async_trait]
    impl RequestHandler for SlowBucket {
        async fn handle(&self, _: RequestId, _: u32, what: Request) -> Option<Answer> {
            let (Request::List(list) | Request::WholeList(list)) = what else {
                return None;
            };
            tokio::time::sleep(Duration::from_secs(3)).await;
            let passed = list
                .after
                .strip_prefix("b/hidden-")
                .map_or(0, |number| number.parse().unwrap());
            let (folder, next) = match passed {
                0 if list.after.is_empty() => (Some("a/"), Some("a/".to_owned())),
                1.. if !list.scope.resumes_group => (None, None),
                9 => (Some("b/"), None),
                _ => (None, Some(format!("b/hidden-{}", passed + 1))),
            };
            let entries = Vec::from_iter(folder.map(|name| PageEntry::CommonPrefix(name.into())));
            let gap = ReadGap {
                silent: Vec::from_iter((passed == 4).then_some(NodeId(7))),
                has_known_holders: false,
            };
            Some(Answer::WholePage(
                ListOutcome {
                    entries,
                    next,
                    by_stand_ins: false,
                },
                gap,
            ))
        }

        fn registry(&self) -> Arc<Registry> {
            Arc::default()
        }

        async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
            Err(ReadFault::Overloaded)
        }
    }

    fn client() -> ClusterClient {
        let config = ClusterClientConfig {
            root: RootKey {
                id: "ROOT".into(),
                secret: "secret".into(),
            },
            context_key: [0; 32],
            body_bytes_max: 0,
            commit_within_ms: 0,
        };
        ClusterClient::new(Arc::new(SlowBucket), config)
    }

    fn folders_after(after: &str) -> List {
        List {
            settings: system_settings(1),
            prefix: String::new(),
            delimiter: "/".into(),
            after: after.into(),
            count_max: 10,
            what: Listed::Objects,
            scope: ListScope::default(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn jobs_get_a_full_page_with_the_gaps_of_all_its_parts() {
        let (page, gap) = client().whole_list(folders_after("")).await.unwrap();
        assert_eq!((page.entries.len(), page.next, gap.silent), (2, None, vec![NodeId(7)]));
    }

    #[tokio::test(start_paused = true)]
    async fn clients_resume_inside_a_folder_only_by_a_sealed_position() {
        let (mut next, mut sizes) = (Some(String::new()), Vec::new());
        while let Some(after) = next.filter(|_| sizes.len() < 10) {
            assert!(after.as_str() < "b/" && !after.contains("hidden"), "{after}");
            let page = client().list_in_time(folders_after(&after)).await.unwrap();
            sizes.push(page.entries.len());
            next = page.next;
        }
        assert_eq!(sizes, [1, 0, 0, 1]);
        let forged = format!("b.{}{}", char::MAX, base64(b"b/hidden-9 and room for a tag"));
        assert_eq!(client().open_position(&folders_after(&forged)), None);
    }
}
