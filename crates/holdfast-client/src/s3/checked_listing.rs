//! A listing for which the cluster also makes the HEAD of each object, so that `sync` needs no request for each file.
//!
//! **Invariant**: an entry counts as checked only if it names the check. Other stores and earlier releases ignore the
//! request's header, and a slow cluster leaves entries out, so the caller must be ready to send the HEAD itself.

use holdfast_s3::encoding::xml::Element;
use holdfast_s3::model::evidence::CHECK_HEADER;

use crate::error::Error;
use crate::s3::buckets::list_request;
use crate::s3::{ListPage, S3Client};
use crate::uri::HfUri;

/// The element of a checked entry that has the object's CRC64-NVME.
pub const CRC_ELEMENT: &str = "x-holdfast-crc64nvme";

/// What the cluster checks for each object of a listing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListingCheck {
    /// A HEAD with checksums succeeds, and has the listed ETag and size.
    Head,
    /// The object passes [`Self::Head`], and its chunks exist.
    Data,
}

impl ListingCheck {
    /// The value of the request's header, which each entry that has passed repeats.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Head => "head",
            Self::Data => "data",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        [Self::Head, Self::Data].into_iter().find(|check| check.name() == name)
    }

    fn result_in(self, entry: &Element) -> Option<CheckedObject> {
        let headers = entry.child("UserMetadata")?;
        (headers.child_text(CHECK_HEADER)? == self.name()).then(|| CheckedObject {
            mtime: headers
                .child_text("X-Amz-Meta-Mtime")
                .map(|text| text.trim().to_owned()),
            crc: headers.child_text(CRC_ELEMENT).map(str::to_owned),
        })
    }
}

/// The headers of an object that has passed a [`ListingCheck`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckedObject {
    /// The value of `x-amz-meta-mtime`.
    pub mtime: Option<String>,
    /// The stored CRC64-NVME of the whole body, in Base64.
    pub crc: Option<String>,
}

impl S3Client {
    /// Like [`Self::list_objects`] without a delimiter. The second result has an item for each entry of the page.
    #[doc(hidden)]
    pub async fn list_checked(
        &self,
        uri: &HfUri,
        after: Option<&str>,
        check: Option<ListingCheck>,
    ) -> Result<(ListPage, Vec<Option<CheckedObject>>), Error> {
        let mut call = list_request(uri, "", after);
        call.headers
            .extend(check.map(|check| (CHECK_HEADER, check.name().to_owned())));
        let (page, listing) = self.fetch_page(call, uri, after).await?;
        let entries = listing.children.iter().filter(|child| child.name == "Contents");
        let mut checked: Vec<_> = entries.map(|entry| check?.result_in(entry)).collect();
        checked.resize(page.entries.len(), None);
        Ok((page, checked))
    }
}
