//! Injects a copy that only one home has, of an object that the source has deleted. Verification must find it (rule M4).
//!
//! Random faults rarely produce this state, because anti-entropy spreads the copy as soon as a node returns.

use holdfast_core::types::content::{Content, SiblingKind};
use holdfast_core::types::ids::{ActorId, RequestId, VersionId};
use holdfast_core::types::import::{imported_dot, tick_of_date};
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::wire::request::WantedBodies;
use holdfast_objects::access::OpenBucket;
use holdfast_objects::operations::ObjectRef;

use super::bucket_import::BucketImport;
use super::oracle::require;
use crate::foreign_store::etag_of;
use crate::objects::{bucket, operator};

const KEY: &str = "stray";

impl BucketImport {
    pub(super) async fn inject_stray_copy(&self) {
        let name = self.name;
        let found = self.site.call(self.site.random_node(), move |backend| async move {
            bucket(&backend, name).await
        });
        let Ok(Ok(bucket)) = found.await else { return };
        let copy = Sibling {
            dot: imported_dot(ActorId(1), tick_of_date(self.sim.now_us())),
            request: RequestId(1),
            content: Content {
                kind: SiblingKind::Value,
                etag: etag_of(&[]),
                ..Content::deletion()
            },
        };
        if self
            .site
            .write_to_last_home(&bucket.settings, KEY, Record::of_version(VersionId::NULL, copy))
        {
            self.trace(KEY, "a copy reaches only the last home");
            self.sim.cover("injected a copy into one home");
        }
    }

    pub(super) async fn check_stray_copy(&self) {
        let name = self.name;
        let read = self.site.retry("read all homes", move |backend| async move {
            let mut bucket = bucket(&backend, name).await?.into_row().as_ref().clone();
            bucket.settings = bucket.settings.on_all_homes();
            let bucket = OpenBucket::for_operator(operator(), bucket.into());
            ObjectRef::new(&backend, &bucket, KEY)
                .record(None, WantedBodies::None)
                .await
        });
        let is_gone = read.await.record.visible().is_none();
        self.check(KEY, |_| {
            require(is_gone, "ImportComplete", || {
                "a copy on one home has survived the verification".into()
            })
        });
    }
}
