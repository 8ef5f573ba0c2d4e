//! Random values of everything that has a format, within the limits of `wire::limit`.

use bytes::Bytes;
use holdfast_core::registry::{RegistryEntry, StoredSetting};
use holdfast_core::types::bucket::{
    AccessKey, Bucket, BucketAccess, BucketOwnership, BucketSettings, BucketState, Conflict, KeyIdentity, KeyState,
};
use holdfast_core::types::content::{BodyForm, Content, Manifest, ManifestPart, Revision, SiblingKind, StoredBody};
use holdfast_core::types::context::Context;
use holdfast_core::types::fingerprint::Digest;
use holdfast_core::types::ids::{
    ActorId, BucketId, ChunkId, ClusterId, Dot, NodeId, ObjectKey, PartId, Partition, RequestId, Tick, UploadId,
};
use holdfast_core::types::import::ImportState;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::wire::format::record::RowLocal;
use holdfast_core::wire::format::rows::{EntryRow, PartRow, UploadRow};
use holdfast_core::wire::message::{MessageHeader, OpId};
use holdfast_core::wire::request::{ObjectCount, UploadInfo, UploadPart, UploadState};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::{BoxedStrategy, Just, Strategy, any, prop_oneof};
use proptest::sample::select;

/// Numbers of every length, with the limits of varints.
pub fn number() -> BoxedStrategy<u64> {
    prop_oneof![
        Just(0),
        Just(u64::MAX),
        (0_u32..64, any::<u64>()).prop_map(|(shift, value)| value >> shift),
        (0_u32..63).prop_map(|shift| (1 << shift) - 1),
        (0_u32..64).prop_map(|shift| 1 << shift),
    ]
    .boxed()
}

pub fn text() -> BoxedStrategy<String> {
    prop_oneof![Just(String::new()), ".{0,12}", "[a-z/]{1,40}", "\\PC{120,150}"].boxed()
}

pub fn bytes() -> BoxedStrategy<Bytes> {
    vec(any::<u8>(), 0..200).prop_map(Bytes::from).boxed()
}

pub fn row_key() -> BoxedStrategy<Vec<u8>> {
    vec(any::<u8>(), 0..60).boxed()
}

pub fn headers() -> BoxedStrategy<Vec<(String, String)>> {
    vec((text(), text()), 0..4).boxed()
}

pub fn dot() -> BoxedStrategy<Dot> {
    // Mostly few actors and lives, so that dots have something in common.
    let near = (0_u64..4, 0_u64..3, 0_u64..50);
    let far = (any::<u64>(), any::<u64>(), any::<u64>());
    prop_oneof![4 => near, 1 => far]
        .prop_map(|(actor, life, tick)| Dot {
            actor: ActorId(actor),
            life: Tick(life),
            tick: Tick(tick),
        })
        .boxed()
}

pub fn context() -> BoxedStrategy<Context> {
    vec(dot(), 0..6)
        .prop_map(|dots| {
            let mut context = Context::new();
            for dot in dots {
                context.add(dot);
            }
            context
        })
        .boxed()
}

fn body_form() -> BoxedStrategy<BodyForm> {
    let inline = (any::<u32>(), any::<[u8; 16]>()).prop_map(|(length, digest)| BodyForm::Inline { length, digest });
    let manifest = (any::<u32>(), any::<[u8; 16]>(), any::<u32>(), number()).prop_map(
        |(length, digest, parts, commit_deadline_ms)| BodyForm::Manifest {
            length,
            digest,
            parts,
            commit_deadline_ms,
        },
    );
    prop_oneof![Just(BodyForm::Empty), inline, manifest].boxed()
}

fn content() -> BoxedStrategy<Content> {
    let kind = prop_oneof![Just(SiblingKind::Value), Just(SiblingKind::Deleted)];
    let revised = (any::<u32>(), 0_u8..64, any::<bool>()).prop_map(|(number, headers, is_found)| Revision {
        number,
        headers,
        is_found,
    });
    let revision = prop_oneof![3 => Just(Revision::default()), 1 => revised];
    (kind, number(), text(), headers(), body_form(), revision)
        .prop_map(|(kind, size, etag, headers, body, revision)| Content {
            kind,
            size,
            etag,
            headers,
            body,
            revision,
        })
        .boxed()
}

fn sibling() -> BoxedStrategy<Sibling> {
    (dot(), any::<u128>(), content())
        .prop_map(|(dot, request, content)| Sibling {
            dot,
            request: RequestId(request),
            content,
        })
        .boxed()
}

pub fn record() -> BoxedStrategy<Record> {
    (context(), vec(sibling(), 0..4))
        .prop_map(|(context, siblings)| Record::from_parts(context, siblings))
        .boxed()
}

pub fn local() -> BoxedStrategy<RowLocal> {
    (any::<u64>(), any::<u64>())
        .prop_map(|(life, life_boot)| RowLocal {
            life: Tick(life),
            life_boot,
        })
        .boxed()
}

fn manifest_part() -> BoxedStrategy<ManifestPart> {
    (any::<u128>(), any::<u16>(), number(), any::<u32>(), headers())
        .prop_map(|(id, number, size, chunk_bytes, checksums)| ManifestPart {
            id: PartId(id),
            number,
            size,
            chunk_bytes,
            checksums,
        })
        .boxed()
}

pub fn manifest() -> BoxedStrategy<Manifest> {
    vec(manifest_part(), 0..6).prop_map(|parts| Manifest { parts }).boxed()
}

pub fn stored_body() -> BoxedStrategy<StoredBody> {
    let chunked = (manifest(), number()).prop_map(|(manifest, commit_deadline_ms)| StoredBody::Chunked {
        manifest,
        commit_deadline_ms,
    });
    prop_oneof![bytes().prop_map(StoredBody::Inline), chunked].boxed()
}

pub fn upload_info() -> BoxedStrategy<UploadInfo> {
    let state = prop_oneof![
        Just(UploadState::Open),
        Just(UploadState::Aborted),
        Just(UploadState::Completed)
    ];
    (any::<u128>(), text(), state, headers(), text(), number(), number())
        .prop_map(
            |(id, key, state, headers, initiator, created_ms, commit_deadline_ms)| UploadInfo {
                id: UploadId(id),
                key,
                state,
                headers,
                initiator,
                created_ms,
                commit_deadline_ms,
            },
        )
        .boxed()
}

pub fn upload() -> BoxedStrategy<UploadRow> {
    upload_info().prop_map(|info| UploadRow { info }).boxed()
}

pub fn upload_part() -> BoxedStrategy<UploadPart> {
    let lengths = (any::<u16>(), number(), any::<u32>(), number());
    (any::<u128>(), lengths, text(), headers())
        .prop_map(
            |(part, (number, size, chunk_bytes, modified_ms), etag, checksums)| UploadPart {
                number,
                part: PartId(part),
                size,
                chunk_bytes,
                etag,
                checksums,
                modified_ms,
            },
        )
        .boxed()
}

pub fn part() -> BoxedStrategy<PartRow> {
    (any::<u64>(), any::<u64>(), upload_part())
        .prop_map(|(tick, actor, part)| PartRow {
            stamp: (Tick(tick), ActorId(actor)),
            part,
        })
        .boxed()
}

pub fn settings() -> BoxedStrategy<BucketSettings> {
    let import = select(&[
        ImportState::Never,
        ImportState::Running,
        ImportState::Finished,
        ImportState::Restoring,
        ImportState::Replica,
        ImportState::Promoted,
    ]);
    (
        any::<u64>(),
        number(),
        any::<u16>(),
        any::<[u8; 3]>(),
        any::<bool>(),
        import,
    )
        .prop_map(|(id, version, shards, [n, r, w], sloppy, import)| BucketSettings {
            id: BucketId(id),
            version,
            shards,
            n,
            r,
            w,
            sloppy,
            strict: false,
            versioning: Default::default(),
            import,
        })
        .boxed()
}

fn shared_text() -> BoxedStrategy<Option<std::sync::Arc<str>>> {
    proptest::option::of(text().prop_map(std::sync::Arc::from)).boxed()
}

fn access() -> BoxedStrategy<BucketAccess> {
    let ownership = (shared_text(), any::<Option<u8>>(), shared_text())
        .prop_map(|(user, of_objects, acl)| BucketOwnership { user, of_objects, acl });
    (shared_text(), any::<Option<u8>>(), ownership, 0..3_u8)
        .prop_map(|(policy, public_access_block, ownership, features)| BucketAccess {
            policy,
            public_access_block,
            ownership,
            features,
        })
        .boxed()
}

fn bucket() -> BoxedStrategy<RegistryEntry> {
    let conflict = prop_oneof![Just(Conflict::Newest), Just(Conflict::Siblings)];
    let state = prop_oneof![Just(BucketState::Live), Just(BucketState::Deleted)];
    (
        text(),
        settings(),
        text(),
        number(),
        conflict,
        state,
        any::<u32>(),
        access(),
    )
        .prop_map(
            |(name, settings, owner, created_ms, conflict, state, deletions, access)| {
                RegistryEntry::Bucket(Bucket {
                    name,
                    settings,
                    owner,
                    created_ms,
                    conflict,
                    state,
                    deletions,
                    access,
                    versions: Default::default(),
                })
            },
        )
        .boxed()
}

fn access_key() -> BoxedStrategy<RegistryEntry> {
    let state = prop_oneof![
        Just(KeyState::Enabled),
        Just(KeyState::Disabled),
        Just(KeyState::Deleted)
    ];
    let limits = (
        shared_text(),
        shared_text(),
        shared_text(),
        proptest::option::of(number()),
    );
    let identity = (number(), number(), shared_text()).prop_map(|(stamp, user_stamp, details)| KeyIdentity {
        stamp,
        user_stamp,
        details,
    });
    (
        text(),
        text(),
        text(),
        number(),
        state,
        limits,
        proptest::option::of(identity),
    )
        .prop_map(
            |(id, secret, name, created_ms, state, (policy, user, boundary, expires_s), identity)| {
                RegistryEntry::Key(AccessKey {
                    id,
                    secret,
                    name,
                    created_ms,
                    state,
                    policy,
                    user,
                    boundary,
                    expires_s,
                    identity,
                })
            },
        )
        .boxed()
}

pub fn entry() -> BoxedStrategy<EntryRow> {
    let setting =
        (text(), shared_text()).prop_map(|(name, value)| RegistryEntry::Setting(StoredSetting { name, value }));
    (prop_oneof![bucket(), access_key(), setting], bytes())
        .prop_map(|(entry, extensions)| EntryRow { entry, extensions })
        .boxed()
}

pub fn count() -> BoxedStrategy<ObjectCount> {
    (any::<u64>(), any::<u64>())
        .prop_map(|(objects, bytes)| ObjectCount { objects, bytes })
        .boxed()
}

pub fn header() -> BoxedStrategy<MessageHeader> {
    let numbers = (any::<u32>(), any::<u64>(), any::<u64>(), any::<u64>(), any::<u32>());
    (any::<u128>(), any::<u128>(), numbers)
        .prop_map(
            |(cluster, request, (era, epoch, settings_version, content_ms, deadline_ms))| MessageHeader {
                cluster: ClusterId(cluster),
                era,
                epoch,
                settings_version,
                request: RequestId(request),
                content_ms,
                deadline_ms,
            },
        )
        .boxed()
}

pub fn tick() -> BoxedStrategy<Tick> {
    any::<u64>().prop_map(Tick).boxed()
}

pub fn op() -> BoxedStrategy<OpId> {
    any::<u64>().prop_map(OpId).boxed()
}

pub fn nodes() -> BoxedStrategy<Vec<NodeId>> {
    vec(any::<u64>().prop_map(NodeId), 0..4).boxed()
}

pub fn clocks() -> BoxedStrategy<Vec<(NodeId, Context)>> {
    vec((any::<u64>().prop_map(NodeId), context()), 0..4).boxed()
}

pub fn digest() -> BoxedStrategy<Digest> {
    any::<[u8; 16]>().prop_map(Digest).boxed()
}

pub fn partition() -> BoxedStrategy<Partition> {
    any::<u16>().prop_map(Partition).boxed()
}

pub fn place() -> BoxedStrategy<Place> {
    (partition(), any::<u64>(), any::<u16>(), text())
        .prop_map(|(partition, bucket, shard, key)| Place {
            partition,
            bucket: BucketId(bucket),
            shard,
            key,
            version: Default::default(),
        })
        .boxed()
}

pub fn object_key() -> BoxedStrategy<ObjectKey> {
    (any::<u64>(), text())
        .prop_map(|(bucket, key)| ObjectKey {
            bucket: BucketId(bucket),
            key,
        })
        .boxed()
}

pub fn chunk_id() -> BoxedStrategy<ChunkId> {
    (any::<u128>(), any::<u32>())
        .prop_map(|(part, index)| ChunkId {
            part: PartId(part),
            index,
        })
        .boxed()
}

pub fn bodies() -> BoxedStrategy<Vec<(Dot, Bytes)>> {
    vec((dot(), bytes()), 0..3).boxed()
}

pub fn upload_id() -> BoxedStrategy<UploadId> {
    any::<u128>().prop_map(UploadId).boxed()
}

pub fn maybe_u8() -> BoxedStrategy<Option<u8>> {
    option::of(any::<u8>()).boxed()
}
