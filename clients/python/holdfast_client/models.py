# Generated from the OpenAPI document by clients/python/generate.py. Do not edit.
"""The JSON of requests and answers. A newer server may add fields and words, and an older one may lack fields."""

from typing import Any, Literal, NotRequired, TypeAlias, TypedDict, Union


Success: TypeAlias = Literal["success"]


class AcceptedClock(TypedDict):
    """The cluster trusts its clock"""
    status: Success
    time: str


class AccessStep(TypedDict):
    """What one policy or rule says about a request"""
    decides: bool
    note: NotRequired[str]
    outcome: Literal["allows", "denies", "silent"]
    source: str
    statement: NotRequired[str]


class AccessExplanation(TypedDict):
    """Whether a request would be allowed, and why"""
    allowed: bool
    status: Success
    steps: list[AccessStep]
    summary: str
    what_to_do: NotRequired[str]


class AccessQuestion(TypedDict):
    """A request that shall be judged, but not carried out"""
    access_key_id: NotRequired[str | None]
    action: str
    address: NotRequired[str | None]
    bucket: NotRequired[str | None]
    key: NotRequired[str | None]
    tls: NotRequired[bool]
    version: NotRequired[str | None]


class AuditRecord(TypedDict):
    """Who did what, to which key, and when"""
    address: NotRequired[str | None]
    bucket: NotRequired[str | None]
    bucket_id: NotRequired[str | None]
    bytes_in: NotRequired[int | None]
    bytes_out: NotRequired[int | None]
    claimed_key: NotRequired[str | None]
    copy_source: NotRequired[str | None]
    detail: NotRequired[str | None]
    error: NotRequired[str | None]
    front_end: str
    key: NotRequired[str | None]
    node: NotRequired[str | None]
    operation: str
    principal: NotRequired[str | None]
    request_id: NotRequired[str | None]
    roles: NotRequired[list[str] | None]
    session: NotRequired[str | None]
    size: NotRequired[int | None]
    status: int
    subject: NotRequired[str | None]
    time: str
    user: NotRequired[str | None]
    version: NotRequired[str | None]


class AuditPage(TypedDict):
    """A page of audit records"""
    enabled: bool
    has_gaps: bool
    next: NotRequired[str | None]
    records: list[AuditRecord]
    status: Success


class AuditOptions(TypedDict):
    """What the audit log records, and where it goes. Without a target, only the cluster keeps it"""
    bucket: NotRequired[str | None]
    keep_days: NotRequired[int | None]
    prefix: NotRequired[str | None]
    reads: NotRequired[bool | None]
    webhook: NotRequired[str | None]


class AuditStatus(TypedDict):
    """The state of the audit log"""
    enabled: bool
    options: AuditOptions
    problems: list[str]
    since: NotRequired[str | None]
    status: Success
    waiting_since: NotRequired[str | None]


class AuthorityCertificate(TypedDict):
    """What clients of nodes with `--tls-auto` must trust"""
    certificate: str
    status: Success


class BackupBucket(TypedDict):
    """A bucket as a backup finds it"""
    bytes: int
    definition: dict[str, Any]
    gap: NotRequired[str | None]
    name: str
    versions: int


class BackupSettings(TypedDict):
    """All that a backup keeps besides objects. It has secrets"""
    access: dict[str, Any]
    buckets: list[BackupBucket]
    cluster_id: str
    gaps: NotRequired[list[str]]
    now_ms: int
    status: Success
    encryption_key_fingerprints: NotRequired[dict[str, str]]


class BackupReport(TypedDict):
    """A backup that has ended, as its maker reports it"""
    age_s_max: NotRequired[int | None]
    archive: str
    began_ms: int
    bytes: int
    is_whole: bool
    versions: int


class BackupStatus(TypedDict):
    """What the cluster knows of its backups"""
    last: NotRequired[BackupReport | None]
    last_whole: NotRequired[BackupReport | None]
    status: Success


class Problem(TypedDict):
    """What happened, what to do about it, and whether state changed"""
    down: NotRequired[list[str]]
    error: str
    message: str
    state_changed: NotRequired[bool | None]
    status: Literal["failure"]
    what_to_do: str


class BatchFailure(TypedDict):
    """An object of a batch that failed"""
    index: int
    key: str
    problem: Problem


class BatchOutcome(TypedDict):
    """What became of the objects of a batch"""
    bucket: str
    done: int
    failures: list[BatchFailure]
    status: Success


class UploadBegun(TypedDict):
    """A new upload"""
    bucket: str
    key: str
    part_bytes_min: int
    parts_max: int
    status: Success
    upload: str


class Life(TypedDict):
    """Highest tick known of one incarnation of a disk"""
    actor: str
    life: str
    tick: str


class Node(TypedDict):
    """A member of the cluster"""
    id: str
    name: str


class Clock(TypedDict):
    """The version vector that a replica has for a key"""
    clock: list[Life]
    node: Node


Hinted = TypedDict("Hinted", {"at": Node, "for": Node})


class Written(TypedDict):
    """Everything known about a write"""
    bucket: str
    clocks: list[Clock]
    context: str
    dot: str
    down: list[Node]
    etag: str
    hinted: list[Hinted]
    key: str
    modified: str
    node: Node
    pending: list[Node]
    preference_list: list[Node]
    replicas_written: list[Node]
    siblings: int
    status: Success
    version_id: NotRequired[str]
    in_one_zone: NotRequired[bool]


BegunOrWritten: TypeAlias = Union[UploadBegun, Written]


class EventBacklog(TypedDict):
    """The events of one bucket that are late for one webhook"""
    bucket: str
    full: bool
    waiting: int
    waiting_since: str
    webhook: str


class BucketConfiguration(TypedDict):
    """One configuration of a bucket"""
    backlog: NotRequired[list[EventBacklog]]
    configuration: NotRequired[dict[str, Any]]
    public: bool
    status: Success
    url: NotRequired[str]
    warnings: NotRequired[list[str]]


class BucketDefaults(TypedDict):
    """The cluster's defaults for buckets that have no setting of their own"""
    admin_apis: bool
    cors_origins: list[str]
    drop_leading_slashes: bool
    ignore_acl_headers: bool
    ignore_read_events: bool
    object_ownership: Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]
    status: Success
    unsigned_writes_follow_policy: bool


class BucketDeleted(TypedDict):
    """A deleted bucket"""
    deleted: str
    node: Node
    status: Success


RetentionMode: TypeAlias = Literal["governance", "compliance"]


class DefaultRetention(TypedDict):
    """The retention that new versions get. It has either `days` or `years`"""
    days: NotRequired[int | None]
    mode: RetentionMode
    years: NotRequired[int | None]


VersioningState: TypeAlias = Literal["off", "enabled", "suspended"]


Conflict: TypeAlias = Literal["newest", "siblings"]


BucketMode: TypeAlias = Literal["available", "strict"]


class BucketInfo(TypedDict):
    """A bucket, its settings and its size"""
    object_ownership: Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]
    public_acl: bool
    unsigned_writes: bool
    user: NotRequired[str]
    writers_replace_all: bool
    default_retention: NotRequired[DefaultRetention]
    object_lock: bool
    versioning: VersioningState
    conflict: Conflict
    created: str
    erasure: NotRequired[str | None]
    id: str
    importing: NotRequired[bool]
    mode: BucketMode
    n: int
    name: str
    owner: str
    public: bool
    r: int
    replica: NotRequired[bool]
    restoring: NotRequired[bool]
    settings_version: int
    shards: int
    sloppy: bool
    w: int
    bytes: int
    objects: int
    open_upload_bytes: NotRequired[int | None]
    open_uploads: NotRequired[int | None]
    status: Success


class BucketMade(TypedDict):
    """A bucket that exists after this request"""
    object_ownership: Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]
    public_acl: bool
    unsigned_writes: bool
    user: NotRequired[str]
    writers_replace_all: bool
    default_retention: NotRequired[DefaultRetention]
    object_lock: bool
    versioning: VersioningState
    conflict: Conflict
    created: str
    erasure: NotRequired[str | None]
    id: str
    importing: NotRequired[bool]
    mode: BucketMode
    n: int
    name: str
    owner: str
    public: bool
    r: int
    replica: NotRequired[bool]
    restoring: NotRequired[bool]
    settings_version: int
    shards: int
    sloppy: bool
    w: int
    created_now: bool
    node: Node
    status: Success
    warning: NotRequired[str | None]


class BucketPolicy(TypedDict):
    """The policy of a bucket"""
    policy: NotRequired[str]
    public: bool
    status: Success
    warnings: NotRequired[list[str]]


class Bucket(TypedDict):
    """A bucket and its settings"""
    object_ownership: Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]
    public_acl: bool
    unsigned_writes: bool
    user: NotRequired[str]
    writers_replace_all: bool
    default_retention: NotRequired[DefaultRetention]
    object_lock: bool
    versioning: VersioningState
    conflict: Conflict
    created: str
    erasure: NotRequired[str | None]
    id: str
    importing: NotRequired[bool]
    mode: BucketMode
    n: int
    name: str
    owner: str
    public: bool
    r: int
    replica: NotRequired[bool]
    restoring: NotRequired[bool]
    settings_version: int
    shards: int
    sloppy: bool
    w: int


class DeclaredQuorums(TypedDict):
    """The quorums with which a bucket was created"""
    n: int
    r: int
    w: int


class Buckets(TypedDict):
    """All buckets"""
    buckets: list[Bucket]
    following_default: NotRequired[dict[str, DeclaredQuorums]]
    status: Success


class ChangeApplied(TypedDict):
    """The layout that the members have chosen"""
    epoch: int
    stamp: str
    status: Success


class ChangeImport(TypedDict):
    """Changes how an import goes on. Absent fields keep their values"""
    allow_deletions: NotRequired[bool]
    leave_out: NotRequired[list[str]]
    paused: NotRequired[bool | None]
    verify: NotRequired[bool]


class MemberReplacement(TypedDict):
    """A spare takes the place of a member, which is drained unless it is also in `remove`"""
    new: str
    old: str


class MemberUpdate(TypedDict):
    """Another zone or capacity for a member, or whether it is a witness"""
    capacity_bytes: NotRequired[int | None]
    member: str
    witness: NotRequired[bool | None]
    zone: NotRequired[str | None]


class ChangeRequest(TypedDict):
    """A change of the layout. Members are given by name or id. Except in `replace`, `host:NAME` stands for the members of a host. All
    parts are made at once
    """
    accept_single_copies: NotRequired[list[str]]
    add: NotRequired[list[str]]
    based_on: NotRequired[str | None]
    cancel: NotRequired[bool]
    copies: NotRequired[dict[str, int]]
    default_erasure: NotRequired[str | None]
    drain: NotRequired[list[str]]
    erasure: NotRequired[dict[str, str]]
    force: NotRequired[bool]
    give_up: NotRequired[bool]
    ignore_space: NotRequired[bool]
    move_bytes_per_s: NotRequired[int | None]
    remove: NotRequired[list[str]]
    replace: NotRequired[list[MemberReplacement]]
    replace_after_s: NotRequired[int | None]
    second_zone: NotRequired[str | None]
    set: NotRequired[list[MemberUpdate]]
    uplink_bytes_per_s: NotRequired[int | None]


class FailureTolerance(TypedDict):
    """How many more nodes, hosts or zones (as alternatives) may fail while all buckets still serve requests"""
    hosts: int
    nodes: int
    zones: int


class PreviewedBucket(TypedDict):
    """A bucket for which the change sets another number of copies"""
    added_bytes: NotRequired[int | None]
    copies: int
    copies_before: int
    freed_bytes: NotRequired[int | None]
    name: str
    r: int
    tolerates_afterwards: NotRequired[FailureTolerance | None]
    w: int


class ByteBounds(TypedDict):
    """Bounds of a bucket's disk space. Small objects are not erasure coded, and their share of the bytes is unknown"""
    max: int
    min: int


class ConvertedBucket(TypedDict):
    """A bucket that gets another erasure code"""
    disk_bytes: NotRequired[ByteBounds | None]
    disk_bytes_before: NotRequired[ByteBounds | None]
    erasure: str
    erasure_before: str
    name: str


class ErasurePreview(TypedDict):
    """What a change of erasure codes would do. Bytes and times are estimates, without the buckets that cannot be counted"""
    buckets: list[ConvertedBucket]
    changes_nothing: bool
    default_erasure: str
    duration_s: NotRequired[int | None]
    extra_bytes: int
    moved_bytes: int


class PreviewedMember(TypedDict):
    """A member after the change"""
    capacity_bytes: int
    edited: bool
    fits: bool
    free_bytes: NotRequired[int | None]
    host: str
    id: str
    name: str
    receives_bytes: int
    role: str
    sends_bytes: int
    share: float
    share_before: float
    witness: NotRequired[bool]
    zone: str


PlannedMove = TypedDict("PlannedMove", {"bytes": int, "from": str, "partitions": int, "to": str})


class ChangePreview(TypedDict):
    """What a layout change would do. Bytes and times are estimates"""
    balance: float
    buckets: list[PreviewedBucket]
    bytes: int
    duration_s: NotRequired[int | None]
    erasure: NotRequired[ErasurePreview | None]
    members: list[PreviewedMember]
    members_are_disks: bool
    moves: list[PlannedMove]
    partitions_at_risk: list[int]
    partitions_outdated: list[int]
    partitions_without_copy: list[int]
    summary: list[str]
    tolerates_afterwards: NotRequired[FailureTolerance | None]
    tolerates_meanwhile: NotRequired[FailureTolerance | None]
    warnings: list[str]


class ChangePreviewed(TypedDict):
    """A layout change that would be accepted now, with its preview"""
    change: ChangeRequest
    preview: ChangePreview
    status: Success


class ChosenPart(TypedDict):
    """A part, as in the response to its upload"""
    etag: str
    number: int


class Chosen(TypedDict):
    """The parts to join. Default: all uploaded parts"""
    parts: NotRequired[list[ChosenPart]]


ChunkState: TypeAlias = Literal["present", "lost", "unknown"]


class Chunk(TypedDict):
    """A chunk of a body"""
    bytes: int
    erasure: NotRequired[str | None]
    fragments: NotRequired[list[Node | None] | None]
    homes: NotRequired[list[Node] | None]
    number: int
    part: int
    partition: NotRequired[int | None]
    position: str
    state: ChunkState


class Chunks(TypedDict):
    """The chunks of an object's body"""
    bucket: str
    chunks: list[Chunk]
    chunks_in_all: int
    dot: str
    form: Literal["empty", "beside its record", "chunks"]
    key: str
    next: NotRequired[int | None]
    parts: int
    size: int
    status: Success


class CopiedSettings(TypedDict):
    """What a copy of settings has changed, or would change"""
    changes: list[str]
    conflicts: list[str]
    status: Success
    warnings: list[str]


class CopySettings(TypedDict):
    """Gives a replica the settings of its origin. It may have secrets"""
    definition: dict[str, Any]
    dry_run: NotRequired[bool]
    keys: dict[str, Any]
    origin_id: str


class DeletedNames(TypedDict):
    """The names and ids that were deleted, and have not been used again"""
    groups: list[str]
    keys: list[str]
    policies: list[str]
    status: Success
    users: list[str]


class BatchDeletion(TypedDict):
    """An object to delete"""
    key: str
    version_id: NotRequired[str | None]


class DeletionBatch(TypedDict):
    """Objects or versions to delete"""
    objects: list[BatchDeletion]


class DemoteBucket(TypedDict):
    """Makes a bucket a replica of another one"""
    origin_bucket: str
    origin_id: str


class EncryptionKeyList(TypedDict):
    """The named keys. No request returns a key itself"""
    encrypted_buckets: list[str]
    master_key: str
    names: list[str]
    status: Success


class EventMissed(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    count: int
    event: Literal["missed"]
    at: NotRequired[str]
    node: Node


class EventSuspect(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["suspect"]
    member: Node
    at: NotRequired[str]
    node: Node


class EventDown(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["down"]
    member: Node
    at: NotRequired[str]
    node: Node


class EventStopped(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["stopped"]
    member: Node
    at: NotRequired[str]
    node: Node


class EventUp(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["up"]
    member: Node
    was: Literal["up", "suspect", "unheard", "down", "stopped"]
    at: NotRequired[str]
    node: Node


class EventMaintenance(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["maintenance"]
    member: Node
    on: bool
    at: NotRequired[str]
    node: Node


class EventRejoined(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["rejoined"]
    at: NotRequired[str]
    node: Node


class EventAutopilotRemoves(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["autopilot_removes"]
    member: Node
    at: NotRequired[str]
    node: Node


class EventClockOff(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    ahead_ms: int
    event: Literal["clock_off"]
    at: NotRequired[str]
    node: Node


class EventClockRight(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["clock_right"]
    at: NotRequired[str]
    node: Node


class EventOldCopyFound(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    by: Node
    event: Literal["old_copy_found"]
    at: NotRequired[str]
    node: Node


class EventFilling(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["filling"]
    at: NotRequired[str]
    node: Node


class EventFilled(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["filled"]
    at: NotRequired[str]
    node: Node


EventHintStored = TypedDict("EventHintStored", {
    "bucket": NotRequired[str | None], "key": str, "for": Node, "event": Literal["hint_stored"], "at": NotRequired[str], "node": Node,
})


EventHintDelivered = TypedDict("EventHintDelivered", {
    "bucket": NotRequired[str | None], "key": str, "for": Node, "event": Literal["hint_delivered"], "at": NotRequired[str], "node": Node,
})


class EventRepaired(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    bucket: NotRequired[str | None]
    key: str
    nodes: list[Node]
    event: Literal["repaired"]
    at: NotRequired[str]
    node: Node


class EventMended(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    bucket: NotRequired[str | None]
    key: str
    event: Literal["mended"]
    at: NotRequired[str]
    node: Node


class EventRegisterDamaged(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    bucket: NotRequired[str | None]
    key: str
    event: Literal["register_damaged"]
    at: NotRequired[str]
    node: Node


class EventCopiesLost(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    bucket: NotRequired[str | None]
    key: str
    nodes: list[Node]
    event: Literal["copies_lost"]
    at: NotRequired[str]
    node: Node


class EventPiecesDiffer(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    bucket: NotRequired[str | None]
    chunk: str
    event: Literal["pieces_differ"]
    at: NotRequired[str]
    node: Node


class EventCodingMismatch(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    bucket: NotRequired[str | None]
    chunk: str
    event: Literal["coding_mismatch"]
    at: NotRequired[str]
    node: Node


class EventChunkShort(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    bucket: NotRequired[str | None]
    key: str
    event: Literal["chunk_short"]
    at: NotRequired[str]
    node: Node


class EventRepairBegun(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    event: Literal["repair_begun"]
    at: NotRequired[str]
    node: Node


class EventRepairEnded(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    chunks_healed: int
    damaged: int
    differences: int
    event: Literal["repair_ended"]
    records_healed: int
    sent: int
    unhealed: int
    at: NotRequired[str]
    node: Node


class EventSiblingsMade(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    bucket: NotRequired[str | None]
    key: str
    count: int
    event: Literal["siblings_made"]
    at: NotRequired[str]
    node: Node


class EventSiblingsResolved(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    bucket: NotRequired[str | None]
    key: str
    event: Literal["siblings_resolved"]
    at: NotRequired[str]
    node: Node


class EventGateHeld(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    by: Node
    event: Literal["gate_held"]
    why: str
    at: NotRequired[str]
    node: Node


class EventForgotten(TypedDict):
    """Something that happened, as seen by the node that reports it"""
    bodies: int
    bytes: int
    event: Literal["forgotten"]
    at: NotRequired[str]
    node: Node


Event: TypeAlias = Union[
    EventMissed, EventSuspect, EventDown, EventStopped, EventUp, EventMaintenance, EventRejoined, EventAutopilotRemoves, EventClockOff,
    EventClockRight, EventOldCopyFound, EventFilling, EventFilled, EventHintStored, EventHintDelivered, EventRepaired, EventMended,
    EventRegisterDamaged, EventCopiesLost, EventPiecesDiffer, EventCodingMismatch, EventChunkShort, EventRepairBegun, EventRepairEnded,
    EventSiblingsMade, EventSiblingsResolved, EventGateHeld, EventForgotten,
]


class ExpirationQuery(TypedDict):
    """What to look at"""
    after: NotRequired[str | None]
    configuration: NotRequired[Any]


class ExpiringDay(TypedDict):
    """What expires at one midnight"""
    at: str
    bytes: int
    due: bool
    objects: int


class ExpiringObject(TypedDict):
    """An object that will expire"""
    at: str
    key: str
    rule: str
    size: int
    version_id: NotRequired[str | None]


class Expirations(TypedDict):
    """What expires among the keys that were looked at"""
    days: list[ExpiringDay]
    examined: int
    next: NotRequired[str | None]
    soonest: list[ExpiringObject]
    status: Success


class FinishImport(TypedDict):
    """Ends an import"""
    abandon: NotRequired[bool]
    accept_conflicts: NotRequired[bool]


class FinishRestore(TypedDict):
    """Lets clients use a restored bucket"""
    abandon: NotRequired[bool]


Form: TypeAlias = dict[str, str]


class FreeingSpace(TypedDict):
    """The node has begun to free space"""
    bytes: int
    node: Node
    status: Success
    wait_s: int
    warning: str
    held_bytes: int


class GroupChange(TypedDict):
    """What shall change in a group. The rest stays as it is"""
    attach: NotRequired[list[str]]
    detach: NotRequired[list[str]]
    inline_policies: NotRequired[dict[str, str | None]]
    policies: NotRequired[list[str] | None]
    state: NotRequired[Literal["enabled", "disabled"]]


class Group(TypedDict):
    """A group of users"""
    inline_policies: dict[str, str]
    members: list[str]
    name: str
    policies: list[str]
    state: Literal["enabled", "disabled"]


class GroupList(TypedDict):
    """All groups, or the one that was asked for"""
    groups: list[Group]
    status: Success
    warnings: list[str]


class Healthy(TypedDict):
    """The check passed"""
    status: Success


class HostRenaming(TypedDict):
    """A host's name in the cluster, and the one that it shall have"""
    new: str
    old: str


class ImportKeys(TypedDict):
    """Keys to copy now, such as those that the source's listings hide"""
    keys: list[str]


class ImportProblem(TypedDict):
    """A key that needs an operator's attention"""
    key: str
    reason: str


ImportStage: TypeAlias = Literal["paused", "copying", "following", "verifying", "verified", "still_changing", "finished"]


class ImportStatus(TypedDict):
    """The progress of one bucket's import. It is some seconds old"""
    bucket: str
    bytes_copied: int
    bytes_done: int
    bytes_per_second: int
    bytes_total: NotRequired[int | None]
    conflict_count: int
    conflicts: list[str]
    deletions_held: int
    failure: NotRequired[str | None]
    left_out_count: int
    node: NotRequired[str | None]
    passes: int
    problem_count: int
    problems: list[ImportProblem]
    remote: str
    seconds_left: NotRequired[int | None]
    source_bucket: str
    stage: ImportStage
    updated: NotRequired[str | None]
    versions_copied: int
    versions_done: int
    versions_total: NotRequired[int | None]
    versions_unlisted: int


class ImportList(TypedDict):
    """All imports, or the one that was changed"""
    imports: list[ImportStatus]
    status: Success


class ImportedKeys(TypedDict):
    """The keys that were not copied"""
    problems: list[ImportProblem]
    status: Success


class JoinInvitation(TypedDict):
    """What a new node needs to join"""
    expires: str
    join: str
    status: Success
    token: str
    tls_flags: NotRequired[str | None]


class KeyChanged(TypedDict):
    """An access key after the change"""
    access_key_id: str
    boundary: NotRequired[str]
    created: NotRequired[str]
    expires: NotRequired[str]
    name: str
    policy: NotRequired[str]
    state: Literal["enabled", "disabled", "deleted"]
    user: NotRequired[str]
    warnings: NotRequired[list[str]]
    status: Success


class KeyCreated(TypedDict):
    """An access key with its secret. The secret is never returned again"""
    access_key_id: str
    boundary: NotRequired[str]
    created: NotRequired[str]
    expires: NotRequired[str]
    name: str
    policy: NotRequired[str]
    state: Literal["enabled", "disabled", "deleted"]
    user: NotRequired[str]
    warnings: NotRequired[list[str]]
    secret_access_key: str
    status: Success


class KeyLimit(TypedDict):
    """How many access keys a user may have and still create another itself"""
    keys_max: NotRequired[int | None]


class KeyUser(TypedDict):
    """The user of an access key"""
    user: str


class Key(TypedDict):
    """An access key without its secret"""
    access_key_id: str
    boundary: NotRequired[str]
    created: NotRequired[str]
    expires: NotRequired[str]
    name: str
    policy: NotRequired[str]
    state: Literal["enabled", "disabled", "deleted"]
    user: NotRequired[str]
    warnings: NotRequired[list[str]]


class Keys(TypedDict):
    """All access keys"""
    deleted_ids: NotRequired[list[str]]
    keys: list[Key]
    status: Success


class Placed(TypedDict):
    """A member of the layout"""
    capacity_bytes: NotRequired[int | None]
    host: NotRequired[str | None]
    id: str
    name: NotRequired[str | None]
    witness: NotRequired[bool]
    zone: NotRequired[str | None]


class Layout(TypedDict):
    """The layout of the cluster"""
    epoch: int
    lists: list[list[int]]
    members: list[Placed]
    members_are_disks: bool
    partition_bits: int
    status: Success


class BucketCopies(TypedDict):
    """A bucket, its number of copies and its erasure code"""
    copies: int
    copies_before: int
    erasure: str
    erasure_before: str
    erasure_is_default: bool
    name: str


class MemberShare(TypedDict):
    """A member and its part of the data"""
    bytes_left: NotRequired[int | None]
    capacity_bytes: int
    done: NotRequired[bool | None]
    host: str
    id: str
    name: str
    rest: str
    role: str
    share: float
    share_before: float
    up: bool
    witness: NotRequired[bool]
    zone: str


class ConversionProgress(TypedDict):
    """How far a conversion is"""
    buckets: list[str]
    bytes_left: NotRequired[int | None]
    is_cancelled: bool
    left_s: NotRequired[int | None]
    partitions_done: int
    partitions_in_step: int
    partitions_total: int
    percent: int
    sentence: str
    stuck: NotRequired[str | None]


ChangePhase: TypeAlias = Literal["idle", "filling", "moving", "finishing", "converting"]


class ChangeProgress(TypedDict):
    """How far a change of the layout is"""
    conversion: NotRequired[ConversionProgress | None]
    left_s: NotRequired[int | None]
    percent: NotRequired[int | None]
    phase: ChangePhase
    sentence: str
    stuck: NotRequired[str | None]


class LayoutStatus(TypedDict):
    """The members, and how far a change is"""
    buckets: list[BucketCopies]
    default_erasure: str
    epoch: int
    members: list[MemberShare]
    members_are_disks: bool
    move_bytes_per_s: int
    progress: ChangeProgress
    replace_after_s: int
    settings: str
    stamp: str
    status: Success
    throttle_per_disk: bool
    second_zone: str
    uplink_bytes_per_s: int


class Retention(TypedDict):
    """Protects a version from removal until a time"""
    mode: RetentionMode
    until: str


class Lock(TypedDict):
    """The object lock of a version: its retention and legal hold"""
    bucket: str
    key: str
    legal_hold: bool
    retention: NotRequired[Retention]
    status: Success
    version_id: str


class LockChange(TypedDict):
    """Exactly one of `retention`, `remove_retention` and `legal_hold`"""
    confirm_compliance: NotRequired[bool]
    legal_hold: NotRequired[bool | None]
    remove_retention: NotRequired[bool]
    retention: NotRequired[Retention | None]


class LostKey(TypedDict):
    """An object whose data are lost"""
    bucket: str
    key: str
    version_id: NotRequired[str | None]


class LostPage(TypedDict):
    """A page of lost objects"""
    next: NotRequired[str | None]
    objects: list[LostKey]
    status: Success


class Maintained(TypedDict):
    """The maintenance state of a member"""
    maintenance: bool
    member: Node
    members: list[Node]
    status: Success
    warning: NotRequired[str | None]


class MaintenancePreview(TypedDict):
    """What stopping a member or a host would mean"""
    status: Success
    warning: NotRequired[str | None]


class Version(TypedDict):
    """One version of a key"""
    dot: str
    etag: str
    headers: dict[str, str]
    kind: Literal["value", "deleted"]
    modified: str
    size: int


class Known(TypedDict):
    """Everything known about a read, without the bodies"""
    bucket: str
    clocks: list[Clock]
    context: str
    delete_marker: bool
    down: list[Node]
    exists: bool
    expires: NotRequired[str]
    holders_unheard: list[Node]
    key: str
    node: Node
    preference_list: list[Node]
    siblings: int
    stand_ins: list[Node]
    status: Success
    version_id: NotRequired[str]
    versions: list[Version]


MissingKey: TypeAlias = Union[Known, Problem]


class BatchMove(TypedDict):
    """An object to move, and its new key"""
    key: str
    to_key: str


class MoveBatch(TypedDict):
    """Objects to move or rename"""
    objects: list[BatchMove]
    replace: NotRequired[bool]
    to_bucket: NotRequired[str | None]


class NamedSettings(TypedDict):
    conflict: NotRequired[Conflict | None]
    mode: NotRequired[BucketMode | None]
    n: NotRequired[int | None]
    name: str | None
    r: NotRequired[int | None]
    sloppy: NotRequired[bool | None]
    w: NotRequired[int | None]


class NewBucketDefaults(TypedDict):
    """The defaults that shall change. The others stay as they are"""
    admin_apis: NotRequired[bool | None]
    cors_origins: NotRequired[list[str] | None]
    drop_leading_slashes: NotRequired[bool | None]
    ignore_acl_headers: NotRequired[bool | None]
    ignore_read_events: NotRequired[bool | None]
    object_ownership: NotRequired[Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]]
    unsigned_writes_follow_policy: NotRequired[bool | None]


class NewBucketPolicy(TypedDict):
    """The new policy of a bucket: either `policy` or `public_prefix`"""
    confirm_public: NotRequired[bool]
    policy: NotRequired[str | None]
    public_prefix: NotRequired[str | None]


class NewConfiguration(TypedDict):
    """The new configuration of a bucket"""
    configuration: Any


class NewGroup(TypedDict):
    """The settings of a new group"""
    inline_policies: NotRequired[dict[str, str]]
    policies: NotRequired[list[str]]
    state: NotRequired[Literal["enabled", "disabled"]]


RightName: TypeAlias = Literal["read", "write", "admin", "replicate"]


class NewKey(TypedDict):
    """Settings of a new access key. Without `user`, `policy` and `rights`, it may use all buckets"""
    access_key_id: NotRequired[str | None]
    boundary: NotRequired[str | None]
    buckets: NotRequired[list[str] | None]
    disabled: NotRequired[bool]
    expires: NotRequired[str | None]
    name: NotRequired[str]
    policy: NotRequired[str | None]
    prefix: NotRequired[str | None]
    rights: NotRequired[list[RightName] | None]
    secret_access_key: NotRequired[str | None]
    until: NotRequired[str | None]
    user: NotRequired[str | None]


class NewObjectTags(TypedDict):
    """All tags that an object shall have"""
    tags: dict[str, str]


class KeyRights(TypedDict):
    """What an access key may do: either `policy` or `rights`"""
    buckets: NotRequired[list[str] | None]
    policy: NotRequired[str | None]
    prefix: NotRequired[str | None]
    rights: NotRequired[list[RightName] | None]
    until: NotRequired[str | None]


class NewPolicy(TypedDict):
    """The content of a named policy"""
    allows: KeyRights
    description: NotRequired[str | None]
    dialect: NotRequired[Literal["aws", "minio"]]


class NewRole(TypedDict):
    """The rights of a role, and the clients that may assume it"""
    allows: NotRequired[KeyRights]
    duration_s_max: NotRequired[int | None]
    policies: NotRequired[list[str] | None]
    trusts: list[str]


class NewSecret(TypedDict):
    """How to replace a secret"""
    give_up: NotRequired[bool | None]
    keep_old_s: NotRequired[int | None]
    skip_down: NotRequired[bool | None]
    value: NotRequired[str | None]


class NewUser(TypedDict):
    """The settings of a new user"""
    boundary: NotRequired[str | None]
    groups: NotRequired[list[str]]
    inline_policies: NotRequired[dict[str, str]]
    kind: NotRequired[Literal["tenant", "shared"]]
    policies: NotRequired[list[str]]
    state: NotRequired[Literal["enabled", "disabled"]]


class ObjectTags(TypedDict):
    """The tags of an object"""
    bucket: str
    key: str
    status: Success
    tags: dict[str, str]
    version_id: NotRequired[str]


class OrderPass(TypedDict):
    """Starts a replication pass now, in place of one that is under way"""
    prune_max: NotRequired[int]


class OrderedPass(TypedDict):
    """A requested replication pass. It has ended when `last_pass` has this `order` or a higher one"""
    order: int
    status: Success


class OrphanCount(TypedDict):
    """The orphans of one bucket on one node"""
    bytes: int
    id: str
    name: str
    objects: int


class OrphanCounts(TypedDict):
    """The deleted buckets of which a node holds objects"""
    buckets: list[OrphanCount]
    node: Node
    status: Success


class OrphanRemoved(TypedDict):
    """An object that is no orphan any more"""
    key: str
    locked: int
    recovered_as: list[str]
    status: Success


class BucketLoad(TypedDict):
    """The requests of a bucket in the last day"""
    bytes_in: int
    bytes_out: int
    failed: int
    name: str
    refused: int
    requests: int


class RoomForecast(TypedDict):
    """How long the free capacity lasts"""
    bytes_per_day: NotRequired[int | None]
    days_left: NotRequired[float | None]
    message: str


class BucketSize(TypedDict):
    bytes: int
    erasure: NotRequired[str | None]
    name: str
    objects: int


class LoadSeries(TypedDict):
    """The requests of all nodes and gateways. Each list has a sum for each step, and the last step is the current one"""
    begins: str
    bytes_in: list[int]
    bytes_out: list[int]
    failed: list[int]
    refused: list[int]
    requests: list[int]
    step_ms: int


class RoomLeft(TypedDict):
    """An estimate of how much more the cluster can store"""
    bytes: int
    copies: int
    limited_by: list[Node]
    message: str


class StoredTotal(TypedDict):
    """The objects of all buckets. Their copies are not counted"""
    buckets: int
    buckets_uncounted: int
    bytes: int
    objects: int


class StoredSample(TypedDict):
    at: str
    bytes: int


class Overview(TypedDict):
    """What the cluster stores, how much more fits, and its load in the last day"""
    busiest: list[BucketLoad]
    forecast: RoomForecast
    largest: list[BucketSize]
    last_day: NotRequired[LoadSeries | None]
    node: Node
    room: NotRequired[RoomLeft | None]
    status: Success
    stored: StoredTotal
    stored_history: list[StoredSample]
    warnings: list[str]


class OwnershipAnswer(TypedDict):
    """The ownership of a bucket"""
    object_ownership: Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]
    public_acl: bool
    unsigned_writes: bool
    user: NotRequired[str]
    writers_replace_all: bool
    acl: NotRequired[dict[str, list[str]]]
    public_access_block: NotRequired[list[str]]
    status: Success


class OwnershipChange(TypedDict):
    """A change of a bucket's owner or access settings. Exactly one field must be set"""
    acl: NotRequired[dict[str, list[str]] | None]
    object_ownership: NotRequired[str | None]
    public_access_block: NotRequired[list[str] | None]
    unsigned_writes: NotRequired[bool | None]
    user: NotRequired[str | None]


class Listed(TypedDict):
    """An object in a page"""
    clock: list[Life]
    dot: str
    etag: str
    key: str
    modified: str
    siblings: int
    size: int
    version_id: NotRequired[str]


class Page(TypedDict):
    """A page of keys"""
    bucket: str
    next: NotRequired[str | None]
    objects: list[Listed]
    prefixes: list[str]
    status: Success
    warnings: NotRequired[list[str]]


class PartSent(TypedDict):
    """An uploaded part"""
    etag: str
    number: int
    size: int
    status: Success


class PartTaken(TypedDict):
    """A part that was stored and added to its upload"""
    bytes: int
    checksum: str
    chosen: bool
    etag: str
    node: Node
    part: int
    status: Success


class Policy(TypedDict):
    """A named policy, and who has it"""
    built_in: bool
    description: str
    dialect: Literal["aws", "minio"]
    groups: list[str]
    makes_operator: bool
    name: str
    policy: str
    roles: list[str]
    users: list[str]
    warnings: list[str]


class PolicyList(TypedDict):
    """All named policies, or the one that was asked for"""
    policies: list[Policy]
    status: Success
    warnings: list[str]


class ProviderConfig(TypedDict):
    """An OpenID Connect provider"""
    ca: NotRequired[str | None]
    client_id: str
    client_secret: NotRequired[str | None]
    console: NotRequired[bool]
    groups_claim: NotRequired[str | None]
    groups_name_policies: NotRequired[bool]
    issuer: str
    keys: NotRequired[str | None]
    other_origins: NotRequired[list[str]]
    scopes: NotRequired[list[str]]
    trusted_clients: NotRequired[list[str]]


class ProviderList(TypedDict):
    """All OpenID Connect providers, or the one that was set, by name"""
    providers: dict[str, ProviderConfig]
    status: Success
    warnings: list[str]


class TransferNode(TypedDict):
    """A node for the transfer"""
    id: str
    name: str
    rest: str
    up: bool


class PartToRead(TypedDict):
    """A part of a body, with a grant to read it"""
    chunk_bytes: int
    crc64nvme: NotRequired[str | None]
    grant: str
    homes: list[list[int]]
    number: int
    offset: int
    size: int


class ReadPlan(TypedDict):
    """Where the body of an object is stored, with grants to read it"""
    bucket: str
    direct: bool
    dot: str
    etag: str
    expires: str
    headers: dict[str, str]
    key: str
    modified: str
    next: NotRequired[int | None]
    nodes: list[TransferNode]
    parts: list[PartToRead]
    siblings: int
    size: int
    status: Success
    version_id: NotRequired[str]


class AdviceStep(TypedDict):
    """One thing that an operator does"""
    command: NotRequired[list[str]]
    kind: NotRequired[str]
    members: NotRequired[list[str]]
    paths: NotRequired[list[str]]
    text: NotRequired[str]


class AdviceWay(TypedDict):
    """One alternative of an advice"""
    steps: NotRequired[list[AdviceStep]]


class Advice(TypedDict):
    """What to do next"""
    caution: NotRequired[str]
    ways: NotRequired[list[AdviceWay]]


FindingKind: TypeAlias = Literal[
    "data_loss", "chunk_short", "unavailable", "witness_full", "master_key_missing", "certificate_expired", "master_key_file_changed",
    "vault_key_rejected", "checksums_differ", "master_key_forgotten", "deletion_refused", "node_runs_twice", "node_unreachable",
    "node_down", "disk_failed", "disk_stalled", "disk_full", "change_stuck", "second_copy_missing", "unsalvaged", "refilling",
    "empty_slots", "clock_off", "clock_jumped", "expiry_paused", "vault_refused", "vault_sealed", "vault_unreachable", "event_queue_full",
    "maintenance", "changing", "witness_low", "copies_missing", "fragments_missing", "catching_up", "writes_waiting", "strays_stay",
    "coding_mismatch", "events_waiting", "audit_failing", "audit_dropped", "log_dropped", "replication_behind", "policy_unenforced",
    "session_policy_unenforced", "key_outside_vault", "import_stalled", "import_outdated", "restore_unfinished", "backup_old",
    "past_key_expiring", "disk_low", "disk_size_unknown", "garbage_backlog", "certificate_expiring", "plain_http", "unsafe_no_sync",
    "versions_differ", "repairing", "single_copy", "shared_drive", "disk_moved", "witness_shares_host", "witness_stands_in", "converting",
    "strays", "disk_unused", "space_held", "all_nodes_needed", "fewer_nodes_than_copies",
]


class Finding(TypedDict):
    """Something that an operator should know"""
    kind: FindingKind
    level: Literal["good", "watch", "alarm"]
    message: str
    next: NotRequired[Advice]
    what_to_do: str


class Diagnosis(TypedDict):
    """The most urgent cause among the findings, together with its consequences"""
    action: str
    has_proposal: bool
    kind: str
    level: Literal["good", "watch", "alarm"]
    next: NotRequired[Advice]
    others: list[Finding]
    problem: str
    recoverable: bool
    risk: str


class RecoveryProposal(TypedDict):
    """A step that the cluster can take now"""
    afterwards: NotRequired[Advice]
    empties_registry: NotRequired[bool]
    gives_up: bool
    id: str
    risks: list[str]
    step: str
    summary: str


class Recovery(TypedDict):
    """The state of the cluster, and the safest step from there"""
    diagnosis: NotRequired[Diagnosis | None]
    proposal: NotRequired[RecoveryProposal | None]
    status: Success


class RecoveryRequest(TypedDict):
    """Accepts a recovery proposal"""
    accept_empty_registry: NotRequired[bool]
    admit: NotRequired[bool]
    give_up: NotRequired[bool]
    id: str


class RememberArchive(TypedDict):
    """A place to which the cluster has been backed up"""
    archive: str
    dry_run: NotRequired[bool]


class RememberedArchive(TypedDict):
    """What the cluster knew of an archive"""
    status: Success
    was_known: bool


class Remote(TypedDict):
    """Another S3 store and the key to it"""
    access_key_id: str
    ca: NotRequired[str | None]
    no_tags: NotRequired[bool]
    proxy: NotRequired[str]
    region: NotRequired[str | None]
    secret_access_key: str
    session_token: NotRequired[str]
    url: str
    virtual_hosts: NotRequired[bool]


class RemoteKey(TypedDict):
    """A remote with its secret"""
    remote: Remote
    status: Success


class RemoteSummary(TypedDict):
    """A remote without its secret"""
    access_key_id: str
    ca: NotRequired[str]
    name: str
    no_tags: NotRequired[bool]
    proxy: NotRequired[str]
    region: str
    url: str
    virtual_hosts: NotRequired[bool]


class RemoteList(TypedDict):
    """All remotes, or the one that was set"""
    remotes: list[RemoteSummary]
    status: Success


class Portion(TypedDict):
    """Progress, relative to the total counted at the beginning"""
    all: int
    done: int


class Healed(TypedDict):
    """What was repaired"""
    chunks: int
    records: int
    sent: int


class Compared(TypedDict):
    """Progress of the comparison with a member"""
    member: Node
    parts: Portion
    state: Literal["waiting", "comparing", "compared", "down", "incomplete"]


class CheckedObjects(TypedDict):
    """Whether the objects of all buckets have their chunks"""
    checked: int
    lost: int
    lost_keys: list[LostKey]
    unchecked: int


RepairStage: TypeAlias = Literal["starting", "counting", "records", "chunks", "members", "healing", "objects", "over"]


class UnhealedKey(TypedDict):
    """A key that could not be repaired"""
    bucket: NotRequired[str | None]
    key: str


class Unhealed(TypedDict):
    """What could not be repaired"""
    count: int
    keys: list[UnhealedKey]


class Repair(TypedDict):
    """Progress and findings of a repair"""
    begun: str
    bytes: Portion
    chunks: Portion
    damaged: int
    differences: int
    ended: NotRequired[str | None]
    healed: Healed
    left_out: list[Node]
    members: list[Compared]
    number: int
    objects: NotRequired[CheckedObjects | None]
    percent: float
    records: Portion
    running: bool
    stage: RepairStage
    unhealed: Unhealed


class RepairBegun(TypedDict):
    """A repair that was started or joined"""
    node: Node
    repair: NotRequired[Repair | None]
    status: Success
    degraded_keys: list[UnhealedKey]
    joined: bool


class WaitingWrite(TypedDict):
    """A write that the target has not confirmed"""
    date_ms: int
    key: str
    kind: str
    version: str


class ReplicationLedger(TypedDict):
    """The writes that a bucket's replication target may lack. Only the last page has valid times and failed keys"""
    failed_keys: list[str]
    has_passed: bool
    next: NotRequired[str | None]
    rules: str
    since_ms: int
    unqueued_since_ms: NotRequired[int | None]
    waiting: list[WaitingWrite]


class ReplicationEnd(TypedDict):
    """A bucket as one end of a replication. Times are Unix milliseconds"""
    can_demote: bool
    demoted_ms: NotRequired[int | None]
    has_lock: bool
    has_versions: bool
    id: str
    is_promoted: bool
    is_replica: bool
    ledger: NotRequired[ReplicationLedger | None]
    now_ms: int
    origin_id: NotRequired[str | None]
    returned_ms: NotRequired[int | None]
    status: Success


class ReplicationPass(TypedDict):
    """One comparison of a bucket with its target. It counts versions"""
    began_ms: int
    compared: int
    ended_ms: NotRequired[int | None]
    expected: int
    failed: int
    has_gaps: bool
    order: int
    pruned: int
    sent: int
    sent_bytes: int
    surplus: int


class ReplicationProblem(TypedDict):
    """A key that cannot be sent"""
    key: str
    why: str


ReplicatedBucket = TypedDict("ReplicatedBucket", {
    "bucket": str, "failure": NotRequired[str | None], "has_more_waiting": bool, "is_paused": bool,
    "keeps_versions": NotRequired[bool | None], "lag_ms": int, "last_pass": NotRequired[ReplicationPass | None],
    "pass": NotRequired[ReplicationPass | None], "problems": list[ReplicationProblem], "remote": str, "target_bucket": str,
    "writes_waiting": int,
})


class ReplicaBucket(TypedDict):
    """A bucket that another cluster fills, and that clients only read"""
    bucket: str
    is_promoted: bool
    last_contact_ms: NotRequired[int | None]
    origin: NotRequired[str | None]


class ReplicationList(TypedDict):
    """All replicated buckets and replicas, or the one that was changed"""
    buckets: list[ReplicatedBucket]
    replicas: list[ReplicaBucket]
    status: Success


class Request(TypedDict):
    """A request that a node answered. Members are indexes into the members of `GET /v1/layout`"""
    answered: list[int]
    bucket: str
    coordinator: NotRequired[int | None]
    down: list[int]
    hinted: list[list[int]]
    homes: list[int]
    key: str
    partition: int
    took_us: int
    verb: Literal["put", "get", "delete"]
    via: NotRequired[int | None]


class RestoreAccess(TypedDict):
    """Adds the keys, users, roles and the like of a backup. What the cluster knows stays as it is"""
    access: dict[str, Any]
    dry_run: NotRequired[bool]
    only_encryption_keys: NotRequired[bool]


class RestoredAccess(TypedDict):
    """What a restore has done, or would do, besides storing objects"""
    added: list[str]
    kept: list[str]
    status: Success
    warnings: list[str]


class RestoredBucket(TypedDict):
    """A bucket that is restored"""
    inactive: list[str]
    is_continued: bool
    is_finished: bool
    status: Success
    warnings: list[str]


class ResumedExpiry(TypedDict):
    """Expiry is not paused any more"""
    status: Success
    was_paused: bool


RewindAction: TypeAlias = Literal["restore", "undelete", "delete"]


class RewindChange(TypedDict):
    """A key whose current state differs from its state at the time to which the bucket is rewound"""
    action: RewindAction
    key: str
    modified: str
    size: int
    version_id: NotRequired[str]


class RewindPlan(TypedDict):
    """A page of what a rewind would change"""
    bucket: str
    changes: list[RewindChange]
    examined: int
    kept_since: NotRequired[str]
    next: NotRequired[str | None]
    status: Success
    unknown: NotRequired[list[str]]
    warnings: NotRequired[list[str]]


class Role(TypedDict):
    """A role"""
    arn: str
    duration_s_max: int
    name: str
    policies: list[str]
    policy: str
    trusts: list[str]
    until: NotRequired[str | None]
    warnings: NotRequired[list[str]]


class RoleList(TypedDict):
    """All roles, or the one that was set"""
    roles: list[Role]
    status: Success


class SecretFingerprints(TypedDict):
    """Salted hashes of the secrets that no route returns"""
    fingerprints: dict[str, str]
    salt: str
    status: Success


class SecretSummary(TypedDict):
    """A secret without its value"""
    about: str
    name: str
    progress: NotRequired[str | None]
    replaced: NotRequired[str | None]


class SecretList(TypedDict):
    """The secrets of the cluster, and the access keys whose secret was replaced"""
    secrets: list[SecretSummary]
    status: Success


class SecretReplaced(TypedDict):
    """A secret after its replacement"""
    access_key_id: NotRequired[str | None]
    name: str
    status: Success
    value: NotRequired[str | None]
    warning: NotRequired[str | None]


class SharedLink(TypedDict):
    """A URL that reads an object"""
    bucket: str
    key: str
    signed_by: str
    status: Success
    until: str
    url: str


class Siblings(TypedDict):
    """Metadata of a key with concurrent versions, and how to resolve the conflict"""
    bucket: str
    clocks: list[Clock]
    context: str
    delete_marker: bool
    down: list[Node]
    exists: bool
    expires: NotRequired[str]
    holders_unheard: list[Node]
    key: str
    node: Node
    preference_list: list[Node]
    siblings: int
    stand_ins: list[Node]
    status: Success
    version_id: NotRequired[str]
    versions: list[Version]
    error: str
    message: str
    what_to_do: str


class StartImport(TypedDict):
    """Creates a bucket that is filled from a remote. Repeating it changes only `paused`"""
    paused: NotRequired[bool]
    remote: str
    source_bucket: NotRequired[str | None]


class StartRestore(TypedDict):
    """Creates a bucket that refuses clients until its restore is finished. Repeating it changes nothing"""
    activate: NotRequired[list[str]]
    definition: dict[str, Any]
    dry_run: NotRequired[bool]
    source: str


Owed = TypedDict("Owed", {"count": int, "for": str})


class ZoneLink(TypedDict):
    """A node's connections to the members of another zone"""
    round_trip_us: NotRequired[int | None]
    sent_bytes: int
    zone: str


class Figures(TypedDict):
    """What a node reports about itself. Rates are null if the measured time is too short"""
    bytes_in_per_s: NotRequired[float | None]
    bytes_out_per_s: NotRequired[float | None]
    clock_off_ms: NotRequired[int | None]
    disk_total_bytes: NotRequired[int | None]
    disk_used_bytes: NotRequired[int | None]
    failed_per_s: NotRequired[float | None]
    for_slow_members: int
    hints: list[Owed]
    in_flight: int
    memory_bytes: NotRequired[int | None]
    p50_ms: NotRequired[float | None]
    p99_ms: NotRequired[float | None]
    refused: int
    requests_per_s: NotRequired[float | None]
    uptime_s: int
    zones: NotRequired[list[ZoneLink]]


class Link(TypedDict):
    """A connection to another member"""
    dropped: int
    member: Node
    received_bytes: int
    round_trip_us: int
    sent_bytes: int
    up: bool


class Stats(TypedDict):
    """Load of a node"""
    average: Figures
    bytes_in: int
    bytes_out: int
    failed: int
    links: list[Link]
    node: Node
    requests: int
    status: Success


class Finger(TypedDict):
    """A finger: the first node at or after a position"""
    node: Node
    position: str
    power: int
    start: str


class Place(TypedDict):
    """A node and its position on the ring"""
    node: Node
    position: str


class Table(TypedDict):
    """The Chord routing table of a node"""
    fingers: list[Finger]
    node: Node
    position: str
    predecessor: NotRequired[Place | None]
    status: Success
    successors: list[Place]


class LoadRates(TypedDict):
    """The load of one bucket, access key, operation or object"""
    bytes_in_per_s: float
    bytes_out_per_s: float
    failed_per_s: float
    label: NotRequired[str | None]
    max_ms: NotRequired[float | None]
    mean_ms: NotRequired[float | None]
    name: str
    refused_per_s: float
    requests_per_s: float


class TopLoad(TypedDict):
    """The load of the last two seconds. Each list has the heaviest entries first"""
    buckets: list[LoadRates]
    gateway: bool
    keys: list[LoadRates]
    node: Node
    objects: list[LoadRates]
    operations: list[LoadRates]
    silent: list[Node]
    status: Success
    total: LoadRates


class Undeleted(TypedDict):
    """An object that was undeleted"""
    bucket: str
    copied: bool
    key: str
    markers_removed: int
    status: Success
    version_id: str


class UnreadablePage(TypedDict):
    """The objects of one page that cannot be read"""
    checked: int
    lost: list[LostKey]
    next: NotRequired[str | None]
    status: Success
    unavailable: list[LostKey]
    unlisted_bucket: NotRequired[str | None]


class PartHeld(TypedDict):
    """An uploaded part"""
    etag: str
    number: int
    size: int


class Upload(TypedDict):
    """An upload and its parts"""
    bucket: str
    key: str
    parts: list[PartHeld]
    state: Literal["open", "completed", "aborted"]
    status: Success
    upload: str


class UploadGivenUp(TypedDict):
    """An aborted upload"""
    state: Literal["aborted"]
    status: Success
    upload: str


class UserChange(TypedDict):
    """What shall change in a user. The rest stays as it is"""
    attach: NotRequired[list[str]]
    boundary: NotRequired[str | None]
    detach: NotRequired[list[str]]
    groups: NotRequired[list[str] | None]
    inline_policies: NotRequired[dict[str, str | None]]
    join: NotRequired[list[str]]
    leave: NotRequired[list[str]]
    policies: NotRequired[list[str] | None]
    state: NotRequired[Literal["enabled", "disabled"]]


class UserQuota(TypedDict):
    """The limits of a user over all its buckets. Absent or null: none, or for buckets the default"""
    buckets: NotRequired[int | None]
    bytes: NotRequired[int | None]
    objects: NotRequired[int | None]


class User(TypedDict):
    """A user, its rights, what it stores, and its limits"""
    boundary: NotRequired[str]
    buckets: int
    buckets_max: int
    bytes: NotRequired[int | None]
    groups: list[str]
    inline_policies: dict[str, str]
    keys_max: NotRequired[int]
    kind: Literal["tenant", "shared"]
    name: str
    objects: NotRequired[int | None]
    policies: list[str]
    quota: UserQuota
    state: Literal["enabled", "disabled"]
    warnings: list[str]


class UserList(TypedDict):
    """All users, or the one that was asked for"""
    status: Success
    users: list[User]
    warnings: list[str]


class ListedVersion(TypedDict):
    """A version or a delete marker"""
    delete_marker: bool
    etag: str
    key: str
    latest: bool
    legal_hold: NotRequired[bool]
    modified: str
    retention: NotRequired[Retention]
    size: int
    version_id: str


class VersionPage(TypedDict):
    """A page of versions: by key, and within a key the newest first"""
    bucket: str
    next: NotRequired[str | None]
    next_version: NotRequired[str | None]
    prefixes: list[str]
    status: Success
    versions: list[ListedVersion]


class VersioningAnswer(TypedDict):
    """The versioning of a bucket"""
    default_retention: NotRequired[DefaultRetention]
    object_lock: bool
    versioning: VersioningState
    keep_versions_days: NotRequired[int]
    status: Success
    warnings: NotRequired[list[str]]


class VersioningUpdate(TypedDict):
    """What to change. Absent fields stay as they are"""
    confirm_compliance: NotRequired[bool]
    default_retention: NotRequired[DefaultRetention | None]
    keep_versions_days: NotRequired[int | None]
    object_lock: NotRequired[bool | None]
    remove_default_retention: NotRequired[bool]
    versioning: NotRequired[VersioningState | None]


class KnownBackups(TypedDict):
    """The last backups, as the status of a cluster shows them"""
    last: NotRequired[BackupReport | None]
    last_whole: NotRequired[BackupReport | None]
    message: str


class Scrub(TypedDict):
    """The current scrub, or the last one"""
    bytes: int
    chunks: int
    damaged: int
    ended_ms: int
    records: int
    running: bool


class Checked(TypedDict):
    """Integrity checks of the disk of the node asked"""
    chunks_repaired: int
    copies_lost: int
    differences: int
    fingerprints_wrong: int
    read_through: bool
    records_repaired: int
    scrub: Scrub


class Forgetting(TypedDict):
    """Overwritten and deleted objects whose disk space has not been freed"""
    bodies: int
    bytes: int
    held_because: NotRequired[str | None]
    held_by: NotRequired[Node | None]


IdleDiskCause: TypeAlias = Literal["failed", "hung", "full", "not_mounted", "refused", "retired", "removed", "waiting"]


class IdleDisk(TypedDict):
    """A data directory that no member serves"""
    cause: IdleDiskCause
    error: str
    host: str
    member: NotRequired[Node | None]
    path: str
    since: NotRequired[str | None]
    what_to_do: str


Many: TypeAlias = Literal["many"]


HintedPartitions: TypeAlias = Union[list[int], Many]


class Facts(TypedDict):
    """What a member reports about itself"""
    actor: str
    boot: int
    disk_total_bytes: int
    disk_used_bytes: int
    epoch: int
    format_level: int
    hinted_partitions: HintedPartitions
    soundness: Literal["sound", "unvouched", "filling"]


class RefillProgress(TypedDict):
    """Estimated progress of a member that copies its data back"""
    left_s: NotRequired[int | None]
    percent: int


class RegisteredWith(TypedDict):
    """The member through which another one joined the cluster. The founder names itself"""
    id: str
    name: str
    address: str


class Member(TypedDict):
    """A member as seen by the node asked"""
    address: str
    capacity_bytes: int
    clock_ahead_ms: NotRequired[int | None]
    disk_full: bool
    facts: NotRequired[Facts | None]
    hints_owed: int
    host: str
    id: str
    maintenance: bool
    name: str
    path: NotRequired[str | None]
    refill: NotRequired[RefillProgress | None]
    registered_with: NotRequired[RegisteredWith | None]
    rest: str
    role: NotRequired[str | None]
    s3: str
    self: bool
    since: NotRequired[str | None]
    state: Literal["up", "suspect", "unheard", "down", "stopped"]
    up: bool
    version: NotRequired[str | None]
    witness: NotRequired[bool]
    zone: str


HealthVerdict: TypeAlias = Literal["ok", "degraded", "data_loss"]


class PendingComparison(TypedDict):
    """A comparison of two members' data that has yet to succeed"""
    data: str
    member: str
    message: str
    next_try_ms: NotRequired[int | None]
    node: str
    reason: str
    state: str


CutLink = TypedDict("CutLink", {"from": str, "is_one_way": bool, "to": str})


class Drive(TypedDict):
    """The drive beneath a data directory, as far as Linux knows it"""
    device: str
    is_remembered: bool
    model: NotRequired[str | None]
    serial: NotRequired[str | None]


class Protection(TypedDict):
    """What the cluster can still lose. In a cluster of nodes, `disks` are nodes"""
    disks: int
    durable_disks: int
    healthy_disks: int
    healthy_hosts: int
    hosts: int
    is_exceeded: bool
    notes: list[str]
    sentence: str
    weaker_buckets: list[str]
    writable_disks: int
    zones: NotRequired[int]


class View(TypedDict):
    """The cluster as seen by the node asked, with recent statistics of all members"""
    backup: NotRequired[KnownBackups | None]
    checked: Checked
    clock_off_ms: NotRequired[int | None]
    cluster: str
    down: list[Node]
    epoch: int
    findings: list[Finding]
    forgetting: Forgetting
    headline: str
    idle_disks: list[IdleDisk]
    level: Literal["good", "watch", "alarm"]
    members: list[Member]
    members_are_disks: bool
    node: Node
    partitions: int
    role: Literal["node", "gateway"]
    sentence: str
    status: Success
    tolerance: NotRequired[str | None]
    unsafe_no_sync: bool
    verdict: HealthVerdict
    comparisons: NotRequired[list[PendingComparison]]
    comparisons_unlisted: NotRequired[int]
    cuts: NotRequired[list[CutLink]]
    diagnosis: NotRequired[Diagnosis | None]
    drives: NotRequired[dict[str, Drive]]
    tips: NotRequired[list[str]]
    frees_without_all: bool
    protection: NotRequired[Protection | None]
    stats: dict[str, Figures]


class Located(TypedDict):
    """Where a key is stored"""
    bucket: str
    codes: NotRequired[list[str]]
    homes: int
    key: str
    partition: int
    position: str
    preference_list: list[Node]
    status: Success


class Way(TypedDict):
    """The result of a Chord lookup"""
    found: NotRequired[Place | None]
    location: NotRequired[Located | None]
    path: list[Place]
    position: str
    status: Success
    timeouts: int


class Webhook(TypedDict):
    """Where events are sent"""
    backlog_max: NotRequired[int | None]
    ca: NotRequired[str | None]
    token: NotRequired[str | None]
    url: str


class WebhookSummary(TypedDict):
    """A webhook without its secrets"""
    arn: str
    backlog: list[EventBacklog]
    backlog_max: int
    ca: NotRequired[str]
    failure: NotRequired[str | None]
    late: int
    more_waiting: bool
    name: str
    origin: str
    waiting: int
    waiting_since: NotRequired[str | None]


class WebhookList(TypedDict):
    """All webhooks, or the one that was set or tested"""
    status: Success
    warnings: NotRequired[list[str]]
    webhooks: list[WebhookSummary]


class PartToSend(TypedDict):
    """Which node should receive a part, with a grant to send it"""
    grant: str
    node: int
    number: int


class WritePlan(TypedDict):
    """Which nodes should receive the parts of an upload, with grants to send them"""
    bucket: str
    expires: str
    key: str
    nodes: list[TransferNode]
    parts: list[PartToSend]
    status: Success


class NewSettings(TypedDict):
    """Settings of a new bucket, from the query or a JSON body. The query wins"""
    conflict: NotRequired[Conflict | None]
    mode: NotRequired[BucketMode | None]
    n: NotRequired[int | None]
    name: NotRequired[str | None]
    r: NotRequired[int | None]
    sloppy: NotRequired[bool | None]
    w: NotRequired[int | None]


RemoveBucketConfigurationKind: TypeAlias = Literal[
    "cors", "website", "tagging", "lifecycle", "encryption", "notification", "quota", "replication", "logging", "compatibility",
]


BucketConfigurationKind: TypeAlias = Literal[
    "cors", "website", "tagging", "lifecycle", "encryption", "notification", "quota", "replication", "logging", "compatibility",
]


ReplaceBucketConfigurationKind: TypeAlias = Literal[
    "cors", "website", "tagging", "lifecycle", "encryption", "notification", "quota", "replication", "logging", "compatibility",
]


class Cluster(TypedDict):
    """The cluster as seen by the node asked"""
    backup: NotRequired[KnownBackups | None]
    checked: Checked
    clock_off_ms: NotRequired[int | None]
    cluster: str
    down: list[Node]
    epoch: int
    findings: list[Finding]
    forgetting: Forgetting
    headline: str
    idle_disks: list[IdleDisk]
    level: Literal["good", "watch", "alarm"]
    members: list[Member]
    members_are_disks: bool
    node: Node
    partitions: int
    role: Literal["node", "gateway"]
    sentence: str
    status: Success
    tolerance: NotRequired[str | None]
    unsafe_no_sync: bool
    verdict: HealthVerdict
    comparisons: NotRequired[list[PendingComparison]]
    comparisons_unlisted: NotRequired[int]
    cuts: NotRequired[list[CutLink]]
    diagnosis: NotRequired[Diagnosis | None]
    drives: NotRequired[dict[str, Drive]]
    tips: NotRequired[list[str]]
    frees_without_all: bool
    protection: NotRequired[Protection | None]


class RepairTold(TypedDict):
    """Progress of a node's repair"""
    node: Node
    repair: NotRequired[Repair | None]
    status: Success
    degraded_keys: list[UnhealedKey]
