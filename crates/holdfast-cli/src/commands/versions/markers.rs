//! Counts delete markers for `bucket info` and `user set`. Nodes keep no such count, so this lists the first versions.

use std::fmt;

use holdfast_client::rest::{KeySelection, RestClient};
use holdfast_client::types::buckets::BucketJson;
use holdfast_client::types::versions::VersioningState;
use serde_json::Value;

use crate::commands::versions::selection::VersionPages;

/// The most listing pages read to count delete markers, so that the count is quick however large the buckets are.
const PAGES_MAX: usize = 10;

pub struct ListedMarkers {
    count: usize,
    is_complete: bool,
}

impl ListedMarkers {
    /// Counts the buckets' delete markers. `None` if none is versioned. A failed listing leaves the count incomplete.
    pub async fn of(rest: &RestClient, mut buckets: Vec<&BucketJson>) -> Option<Self> {
        buckets.retain(|bucket| {
            matches!(
                bucket.versions.versioning,
                VersioningState::Enabled | VersioningState::Suspended
            )
        });
        let (mut count, mut complete, mut turns) = (0, 0, 0..PAGES_MAX);
        for bucket in &buckets {
            let mut pages = VersionPages::new(rest, &bucket.name, KeySelection::Prefix(""));
            while turns.next().is_some()
                && let Ok(Some(page)) = pages.next().await
            {
                count += page.versions.iter().filter(|version| version.delete_marker).count();
                if page.next.is_none() {
                    complete += 1;
                    break;
                }
            }
        }
        let is_complete = complete == buckets.len();
        (!buckets.is_empty()).then_some(Self { count, is_complete })
    }

    pub fn add_to(markers: Option<&Self>, mut json: Value) -> Value {
        if let Some(markers) = markers {
            json["delete_markers"] = markers.count.into();
            json["delete_markers_complete"] = markers.is_complete.into();
        }
        json
    }
}

impl fmt::Display for ListedMarkers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_complete {
            return write!(f, "{}", self.count);
        }
        write!(f, "{} or more; `holdfast du --versions` counts all", self.count)
    }
}
