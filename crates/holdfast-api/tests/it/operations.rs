//! The rules of uploads and copies, without a protocol.

use bytes::Bytes;
use futures_util::{Stream, stream};
use holdfast_core::types::bucket::AttributeStore;
use holdfast_core::types::ids::{ObjectKey, PartId, UploadId};
use holdfast_core::wire::request::{Upload, UploadPart, UploadStep, WantedBodies};
use holdfast_objects::access::{self, Caller, OpenBucket, WantedAction};
use holdfast_objects::backend::{Backend, BackendConfig};
use holdfast_objects::buckets::ownership::set_object_ownership;
use holdfast_objects::error::OperationError as E;
use holdfast_objects::features;
use holdfast_objects::operations::ingest::IncomingBody;
use holdfast_objects::operations::{self, ObjectRef};
use holdfast_objects::server::{MemoryNode, Operator, Server};
use holdfast_s3::model::acl::{ObjectOwnership, RequestedAcl};
use holdfast_s3::model::checksum::Algorithm::{Crc32, Sha1};
use holdfast_s3::model::checksum::UploadChecksum;
use holdfast_s3::model::multipart::{CompletedPart, UploadCompletion, UploadName};
use holdfast_s3::operation::listings::{PageQuery, UploadsQuery};
use holdfast_s3::operation::objects::{CopyChanges, CopyFrom};

async fn start() -> (Backend, OpenBucket) {
    let (backend, bucket, _) = start_as_operator().await;
    (backend, bucket)
}

async fn start_as_operator() -> (Backend, OpenBucket, Operator) {
    let node = MemoryNode::start("key", "secret");
    let operator = Operator::of_owner(node.client());
    let backend = features::new_backend(node, &BackendConfig::default());
    let created = backend
        .client_for(operator)
        .create_bucket("things", Default::default())
        .await;
    (
        backend,
        OpenBucket::for_operator(operator, created.unwrap().bucket),
        operator,
    )
}

fn body(text: &'static str) -> IncomingBody<impl Stream<Item = Result<Bytes, E>>> {
    IncomingBody::new(stream::iter([Ok(text.into())]), None, Default::default())
}

#[tokio::test]
async fn a_completion_must_tell_the_truth() {
    let (backend, bucket) = start().await;
    let object = ObjectRef::new(&backend, &bucket, "k");
    let checksum = UploadChecksum::from_names(Some("CRC32"), Some("FULL_OBJECT")).unwrap();
    let upload = object.create_upload("me".into(), Vec::new(), checksum).await.unwrap();
    object.put_part(upload, 2, body("abc")).await.unwrap();
    let etag = object.put_part(upload, 1, body("abc")).await.unwrap().etag;
    let part = |number| CompletedPart {
        number,
        etag: etag.clone(),
        checksums: vec![Crc32.of(b"abc")],
    };
    let complete = async |change: &dyn Fn(&mut UploadCompletion)| {
        let mut claims = UploadCompletion::default();
        claims.parts.push(part(1));
        change(&mut claims);
        object.complete_upload(UploadId(upload.id), &claims).await
    };
    type Change<'a> = &'a dyn Fn(&mut UploadCompletion);
    let wrong: [(Change<'_>, E); 8] = [
        (&|c| c.parts.push(part(1)), E::PartOrder),
        (&|c| c.parts.push(part(2)), E::PartTooSmall { number: 1, size: 3 }),
        (&|c| c.parts.push(part(3)), E::InvalidPart { number: 3 }),
        (&|c| c.parts[0].etag.clear(), E::InvalidPart { number: 1 }),
        (
            &|c| c.parts[0].checksums.push(Sha1.of(b"abc")),
            E::InvalidPart { number: 1 },
        ),
        (&|c| c.size = Some(4), E::WrongObjectSize { size: 3 }),
        (&|c| c.checksum = Some(Sha1.of(b"abc")), E::OtherAlgorithm(Sha1)),
        (&|c| c.checksum = Some(Crc32.of(b"x")), E::WrongObjectChecksum(Crc32)),
    ];
    for (change, error) in wrong {
        assert_eq!(complete(change).await, Err(error));
    }
    for _attempt in 0..2 {
        assert_eq!(complete(&|_| {}).await.unwrap().checksum, Some(Crc32.of(b"abc")));
    }
}

#[tokio::test]
async fn uploads_and_their_groups_are_listed_once_for_any_page_size() {
    let (backend, bucket) = start().await;
    for key in ["a", "a", "b/1", "b/2", "b/\u{10FFFF}x", "c", "d/", "d/1"] {
        ObjectRef::new(&backend, &bucket, key)
            .create_upload("me".into(), Vec::new(), None)
            .await
            .unwrap();
    }
    for count_max in 1..7 {
        let (mut listed, mut pages, mut next) = (Vec::new(), 0, Some(Default::default()));
        while let Some((after, after_upload)) = next {
            let page = PageQuery {
                prefix: String::new(),
                delimiter: "/".into(),
                after,
                count_max,
                is_url_encoded: false,
            };
            let page = operations::list_uploads(&backend, &bucket, &UploadsQuery { page, after_upload })
                .await
                .unwrap();
            let last = page.uploads.last().filter(|info| page.next.as_ref() == Some(&info.key));
            next = page.next.map(|key| {
                (
                    key,
                    last.map(|info| UploadName {
                        id: info.id.0,
                        checksum: None,
                    }),
                )
            });
            listed.extend(page.uploads.into_iter().map(|info| info.key).chain(page.prefixes));
            pages += 1;
        }
        listed.sort();
        assert_eq!(
            (listed.join(" ").as_str(), pages),
            ("a a b/ c d/", 5_u32.div_ceil(count_max))
        );
    }
}

#[tokio::test]
async fn a_trailing_checksum_is_verified_and_a_copy_keeps_it() {
    let (backend, bucket, operator) = start_as_operator().await;
    let (object, other) = (
        ObjectRef::new(&backend, &bucket, "k"),
        ObjectRef::new(&backend, &bucket, "l"),
    );
    let options = || object.write_options("me", "put", None);
    for (text, is_stored) in [("abc", true), ("abd", false)] {
        let mut body = body(text);
        body.declared.algorithm = Some(Sha1);
        body.trailing_checksum = |_| Some(Sha1.of(b"abc").value);
        assert_eq!(object.put(body, Vec::new(), options()).await.is_ok(), is_stored);
    }
    let source = CopyFrom {
        encryption: None,
        expected_owner: None,
        is_unchanged_target: false,
        bucket: "things".into(),
        key: "k".into(),
        preconditions: Default::default(),
        version: None,
    };
    let changes = CopyChanges {
        replaces_tags: false,
        headers: Vec::new(),
        replaces_headers: false,
        algorithm: None,
    };
    let caller = Caller::impersonated(operator, "key", false);
    let copy = other
        .copy(&caller, WantedAction::put(other.key()), &source, changes, options())
        .await;
    assert_eq!(copy.unwrap().checksum, Some(Sha1.of(b"abc")));
}

/// Only the rows of the parts are written, because a completion reads none of their bytes.
#[tokio::test]
async fn an_object_may_be_larger_than_5_tib() {
    let (backend, bucket, operator) = start_as_operator().await;
    let object = ObjectRef::new(&backend, &bucket, "k");
    let upload = object.create_upload("me".into(), Vec::new(), None).await.unwrap();
    let first = object.put_part(upload, 1, body("abc")).await.unwrap();
    let (id, settings, mut completion) = (UploadId(upload.id), bucket.settings, UploadCompletion::default());
    for number in 2..1102 {
        let part = UploadPart {
            number,
            part: PartId(number.into()),
            size: 5 << 30,
            ..first.clone()
        };
        let key = ObjectKey {
            bucket: settings.id,
            key: "k".into(),
        };
        let step = UploadStep::PutPart { id, part };
        backend
            .client_for(operator)
            .change_upload(Upload { settings, key, step })
            .await
            .unwrap();
        completion.parts.push(CompletedPart {
            number,
            etag: first.etag.clone(),
            checksums: Vec::new(),
        });
    }
    object.complete_upload(id, &completion).await.unwrap();
    assert_eq!(
        object.get(WantedBodies::None).await.unwrap().sibling.content.size,
        5500 << 30
    );
}

#[tokio::test]
async fn an_acl_ends_with_its_version() {
    let (backend, bucket, operator) = start_as_operator().await;
    set_object_ownership(&backend, &bucket, ObjectOwnership::ObjectWriter, false)
        .await
        .unwrap();
    let stranger = Caller::default();
    let opened = access::open_object(&backend, &stranger, "things", WantedAction::get("k"))
        .await
        .unwrap();
    let with_acls = backend.client_for(operator).bucket("things").await.unwrap().unwrap();
    let with_acls = OpenBucket::for_operator(operator, with_acls);
    let object = ObjectRef::new(&backend, &with_acls, "k");
    let options = || object.write_options("me", "put", None);
    let mut headers = http::HeaderMap::new();
    headers.insert("x-amz-acl", http::HeaderValue::from_static("public-read"));
    let public = RequestedAcl::from_headers(&headers).unwrap().unwrap();
    for _ in 0..2 {
        object.put(body("abc"), Vec::new(), options()).await.unwrap();
        assert!(matches!(
            ObjectRef::of(&opened).get(WantedBodies::None).await,
            Err(E::Denied(_))
        ));
        object.set_acl(&Caller::default(), &public).await.unwrap();
        ObjectRef::of(&opened).get(WantedBodies::None).await.unwrap();
    }
    // A new bucket has nothing to migrate, and no request needs the bucket of the side records.
    assert_eq!(bucket.versions.attributes, AttributeStore::Moved { since_ms: 0 });
    assert_eq!(backend.client_for(operator).bucket("_beside").await.unwrap(), None);
}
