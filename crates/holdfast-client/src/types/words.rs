//! The values that the OpenAPI document lists for fields whose Rust type is a string. These fields are not enums, so
//! that a client can show the values of a later release.

use holdfast_s3::model::acl::ObjectOwnership;
use utoipa::openapi::schema::{Object, ObjectBuilder, Type};

use super::identity::{ALLOWS, DENIES, DISABLED, ENABLED, SHARED, SILENT, TENANT};

/// The OpenAPI schema of a string whose possible values are `words`.
pub fn one_of<'a>(words: impl IntoIterator<Item = &'a str>) -> Object {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .enum_values(Some(words))
        .build()
}

pub fn object_ownerships() -> Object {
    one_of(ObjectOwnership::NAMED.map(ObjectOwnership::name))
}

pub fn failure() -> Object {
    one_of(["failure"])
}

pub fn server_roles() -> Object {
    one_of(["node", "gateway"])
}

pub fn levels() -> Object {
    one_of(["good", "watch", "alarm"])
}

pub fn finding_kinds() -> Object {
    one_of([
        "data_loss",
        "chunk_short",
        "unavailable",
        "witness_full",
        "master_key_missing",
        "certificate_expired",
        "master_key_file_changed",
        "vault_key_rejected",
        "checksums_differ",
        "master_key_forgotten",
        "deletion_refused",
        "node_runs_twice",
        "node_unreachable",
        "node_down",
        "disk_failed",
        "disk_stalled",
        "disk_full",
        "change_stuck",
        "second_copy_missing",
        "unsalvaged",
        "refilling",
        "empty_slots",
        "clock_off",
        "clock_jumped",
        "expiry_paused",
        "vault_refused",
        "vault_sealed",
        "vault_unreachable",
        "event_queue_full",
        "maintenance",
        "changing",
        "witness_low",
        "copies_missing",
        "fragments_missing",
        "catching_up",
        "writes_waiting",
        "strays_stay",
        "coding_mismatch",
        "events_waiting",
        "audit_failing",
        "audit_dropped",
        "log_dropped",
        "replication_behind",
        "policy_unenforced",
        "session_policy_unenforced",
        "key_outside_vault",
        "import_stalled",
        "import_outdated",
        "restore_unfinished",
        "backup_old",
        "past_key_expiring",
        "disk_low",
        "disk_size_unknown",
        "garbage_backlog",
        "certificate_expiring",
        "plain_http",
        "unsafe_no_sync",
        "versions_differ",
        "repairing",
        "single_copy",
        "shared_drive",
        "disk_moved",
        "witness_shares_host",
        "witness_stands_in",
        "converting",
        "strays",
        "disk_unused",
        "space_held",
        "all_nodes_needed",
        "fewer_nodes_than_copies",
    ])
}

pub fn idle_causes() -> Object {
    one_of([
        "failed",
        "hung",
        "full",
        "not_mounted",
        "refused",
        "retired",
        "removed",
        "waiting",
    ])
}

pub fn member_states() -> Object {
    one_of(["up", "suspect", "unheard", "down", "stopped"])
}

pub fn soundnesses() -> Object {
    one_of(["sound", "unvouched", "filling"])
}

pub fn repair_stages() -> Object {
    one_of([
        "starting", "counting", "records", "chunks", "members", "healing", "objects", "over",
    ])
}

pub fn comparison_states() -> Object {
    one_of(["waiting", "comparing", "compared", "down", "incomplete"])
}

pub fn key_states() -> Object {
    one_of(["enabled", "disabled", "deleted"])
}

pub fn version_kinds() -> Object {
    one_of(["value", "deleted"])
}

pub fn identity_states() -> Object {
    one_of([ENABLED, DISABLED])
}

pub fn user_kinds() -> Object {
    one_of([TENANT, SHARED])
}

pub fn dialects() -> Object {
    one_of(["aws", "minio"])
}

pub fn step_outcomes() -> Object {
    one_of([ALLOWS, DENIES, SILENT])
}
