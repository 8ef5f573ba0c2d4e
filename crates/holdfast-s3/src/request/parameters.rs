//! The parameters that S3 defines for its operations, by AWS's model of S3.

use crate::encoding::name_list::lists;

/// S3's sub-resources: the query parameters that select an operation.
pub(crate) const SUB_RESOURCES: &str = "abac accelerate acl analytics annotation attributes cors \
    default-storage-class delete encryption intelligent-tiering inventory legal-hold lifecycle location logging \
    metadataAnnotationTable metadataConfiguration metadataInventoryTable metadataJournalTable metadataTable metrics \
    notification object-lock ownershipControls part policy policyStatus publicAccessBlock renameObject replication \
    requestPayment restore retention select session tagging torrent uploads versioning versions website";
/// The query parameters that S3 defines, apart from the sub-resources.
pub(crate) const PARAMETERS: &str = "annotation-prefix annotationName bucket-region continuation-token delimiter \
    encoding-type fetch-owner id key-marker list-type marker max-annotation-results max-buckets \
    max-directory-buckets max-keys max-parts max-uploads part-number-marker partNumber prefix response-* \
    select-type start-after upload-id-marker uploadId version-id-marker versionId";

/// Whether this parameter means something to some operation of S3.
#[must_use]
pub fn defines_parameter(name: &str) -> bool {
    lists(PARAMETERS, name, "") || lists(SUB_RESOURCES, name, "")
}
