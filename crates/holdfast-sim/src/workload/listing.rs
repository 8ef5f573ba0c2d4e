//! Listings of objects or of open uploads, page by page, each through any node.

use holdfast_core::types::ids::{ObjectKey, UploadId};
use holdfast_core::wire::request::{Answer, List, Listed, Request, Upload, UploadStep};

use super::TaskContext;
use super::buckets::TestBucket;
use super::operation::{OperationResult, PlannedRequest};
use crate::coverage::Situation;
use crate::rng::Rng;

pub(super) struct Listing {
    target: TestBucket,
    list: List,
    of_uploads: bool,
    uploads_after: (String, Option<UploadId>),
    pages_left: u64,
}

impl Listing {
    pub(super) fn new(rng: &mut Rng, target: TestBucket) -> Self {
        let prefix = *rng.pick(&["", "", "", "a", "a/", "a/b", "b/", "k0", "z/z", "ü", "none"]);
        let delimiter = *rng.pick(&["", "", "/", "/", "0", "z/"]);
        let after = if rng.per_mille(150) {
            rng.pick(&target.keys).clone()
        } else {
            String::new()
        };
        let list = List {
            settings: target.settings,
            prefix: prefix.to_owned(),
            delimiter: delimiter.to_owned(),
            after,
            count_max: rng.spread(1, 60) as u32,
            what: Listed::Objects,
            scope: Default::default(),
        };
        Self {
            target,
            list,
            of_uploads: rng.per_mille(150),
            uploads_after: (String::new(), None),
            pages_left: rng.between(1, 12),
        }
    }

    /// Lists one folder from its beginning, mostly with its subfolders as common prefixes.
    pub(super) fn of_folder(rng: &mut Rng, target: TestBucket, folder: &str) -> Self {
        let mut listing = Self::in_full(rng, target);
        folder.clone_into(&mut listing.list.prefix);
        listing.list.delimiter = if rng.per_mille(800) { "/" } else { "" }.to_owned();
        listing
    }

    /// Lists the first keys of a folder. Only so short a page skips a run of a few dozen deleted keys (rule X3).
    pub(super) fn of_first_keys(rng: &mut Rng, target: TestBucket, folder: &str) -> Self {
        let mut listing = Self::of_folder(rng, target, folder);
        listing.list.count_max = rng.between(1, 2) as u32;
        listing
    }

    pub(super) fn of_all_uploads(rng: &mut Rng, target: TestBucket) -> Self {
        let mut listing = Self::new(rng, target);
        listing.list.prefix.clear();
        listing.of_uploads = true;
        listing
    }

    /// Lists everything.
    pub(super) fn in_full(rng: &mut Rng, target: TestBucket) -> Self {
        let mut listing = Self::new(rng, target);
        // The registry also has the buckets of other clients, so only its access keys are listed.
        listing.list.prefix = if listing.target.is_system { "k/" } else { "" }.to_owned();
        listing.list.after.clear();
        listing.of_uploads = false;
        listing.pages_left = u64::MAX;
        listing
    }

    pub(super) fn next(
        &mut self,
        cx: &mut TaskContext<'_>,
        outcome: Option<OperationResult>,
    ) -> Option<PlannedRequest> {
        match outcome {
            None => {}
            Some(OperationResult::Answered {
                answer: Answer::Page(page),
                ..
            }) => {
                self.list.after = page.next?;
                cx.monitor.coverage.note(Situation::PageContinued);
            }
            Some(OperationResult::Answered {
                answer: Answer::Uploads(page, true),
                ..
            }) => {
                let last = page.last()?;
                self.uploads_after = (last.key.clone(), Some(last.id));
            }
            Some(_) => return None,
        }
        self.pages_left = self.pages_left.checked_sub(1)?;
        if self.of_uploads {
            let list = UploadStep::List {
                prefix: self.list.prefix.clone(),
                after: self.uploads_after.clone(),
                count_max: self.list.count_max,
            };
            let upload = Upload {
                settings: self.target.settings,
                key: ObjectKey {
                    bucket: self.target.settings.id,
                    key: String::new(),
                },
                step: list,
            };
            return Some(PlannedRequest::read(cx, Request::Upload(upload)));
        }
        Some(PlannedRequest::read(cx, Request::List(self.list.clone())))
    }
}
