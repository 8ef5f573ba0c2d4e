"""Prometheus' own tool accepts the metrics and the rules, and each alert fires on a series that a node really has."""

import time

import yaml
from harness import ADMIN_TOKEN, check, finish, run, s3_client
from monitoring import PROMTOOL, RULES, assert_firing, page, roomy, scrape

PUTS = 'holdfast_requests_total{front_end="s3",operation="PutObject",status="200"}'


def found(*kinds: str) -> dict[str, str]:
    return {f'holdfast_health_finding{{kind="{kind}"}}': "1" for kind in kinds}


def idle(cause: str) -> dict[str, str]:
    return {f'holdfast_disk_idle{{host="a",path="/mnt/d3",cause="{cause}",error="I/O error"}}': "1"}


# What must differ from a healthy node for each alert, and for how many minutes.
CAUSES: dict[str, tuple[dict[str, str], int]] = {
    "HoldfastMemberDown": ({'holdfast_members{state="unheard"}': "1"}, 20),
    "HoldfastMayHaveLostWrites": ({"holdfast_copies_lost": "1"}, 20),
    "HoldfastObjectsLost": ({"holdfast_lost_objects": "1"}, 20),
    "HoldfastUnavailable": ({PUTS: "0+600", PUTS.replace("200", "503"): "0+60"}, 20),
    "HoldfastDiskFilling": ({'holdfast_disk_free_ratio{member="node-1"}': "0.09"}, 20),
    "HoldfastClockJumped": (found("clock_jumped"), 20),
    "HoldfastExpiryPaused": (found("expiry_paused"), 20),
    "HoldfastClockOff": (found("clock_off"), 20),
    "HoldfastAbstains": ({'holdfast_soundness{state="unvouched"}': "1"}, 20),
    "HoldfastOwesForADay": ({'holdfast_hints_owed_seconds{member="node-1"}': "86000+60"}, 20),
    "HoldfastSpaceHeld": ({'holdfast_gate_held{member="node-1"}': "1"}, 400),
    "HoldfastGarbageBacklog": (found("garbage_backlog"), 80),
    "HoldfastOrphans": ({"holdfast_orphans": "1"}, 20),
    "HoldfastUnsafe": ({"holdfast_unsafe_no_sync": "1"}, 20),
    "HoldfastTooFewCopies": (found("unavailable"), 20),
    "HoldfastCopiesMissing": (found("copies_missing", "refilling"), 20),
    "HoldfastFragmentsMissing": (found("fragments_missing"), 20),
    "HoldfastEmptySlots": (found("empty_slots"), 20),
    "HoldfastStraysStay": (found("strays_stay"), 400),
    "HoldfastWitnessLow": (found("witness_low"), 20),
    "HoldfastWitnessFull": (found("witness_full"), 20),
    "HoldfastWitnessSharesHost": (found("witness_shares_host"), 20),
    "HoldfastSecondCopyMissing": (found("second_copy_missing"), 20),
    "HoldfastChunkShort": (found("chunk_short"), 20),
    "HoldfastChecksumsDiffer": (found("checksums_differ"), 20),
    "HoldfastDeletionRefused": (found("deletion_refused"), 20),
    "HoldfastUnsalvaged": (found("unsalvaged"), 20),
    "HoldfastCodingMismatch": (found("coding_mismatch"), 20),
    "HoldfastNodeUnreachable": (found("node_unreachable"), 20),
    "HoldfastNodeRunsTwice": (found("node_runs_twice"), 20),
    "HoldfastDiskMoved": (found("disk_moved"), 20),
    "HoldfastChangeStuck": (found("change_stuck"), 20),
    "HoldfastDiskFailed": (idle("failed"), 20),
    "HoldfastDiskUnused": (idle("removed"), 80),
    "HoldfastDiskStalled": (found("disk_stalled"), 20),
    "HoldfastDiskFull": ({'holdfast_disk_impaired{host="a",path="/mnt/d3",cause="full"}': "1"}, 20),
    "HoldfastCertificateExpiring": (found("certificate_expiring"), 80),
    "HoldfastMasterKeyMissing": (found("master_key_missing"), 20),
    "HoldfastMasterKeyFileChanged": (found("master_key_file_changed"), 20),
    "HoldfastVaultUnavailable": (found("vault_sealed"), 20),
    "HoldfastVaultRefused": (found("vault_refused"), 20),
    "HoldfastMasterKeyForgotten": (found("master_key_forgotten"), 20),
    "HoldfastCertificateExpired": (found("certificate_expired"), 20),
    "HoldfastEventsWaiting": ({"holdfast_event_failures_total": "0+4"}, 20),
    "HoldfastEventQueueFull": (found("event_queue_full"), 20),
    "HoldfastAuditFailing": (found("audit_failing"), 20),
    "HoldfastAuditDropped": ({"holdfast_audit_dropped_total": "0+1"}, 20),
    "HoldfastLogDropped": ({"holdfast_log_dropped_total": "0+1"}, 20),
    "HoldfastReplicationBehind": (found("replication_behind"), 20),
    "HoldfastPolicyUnenforced": (found("policy_unenforced"), 20),
    "HoldfastPastKeyExpiring": (found("past_key_expiring"), 20),
    "HoldfastPlainHttp": (found("plain_http"), 20),
    "HoldfastImportStalled": (found("import_stalled"), 20),
    "HoldfastImportOutdated": (found("import_outdated"), 20),
    "HoldfastBackupOld": (found("backup_old"), 20),
    "HoldfastExpiryFailing": ({"holdfast_lifecycle_failures_total": "0+1"}, 400),
    "HoldfastVersionsDiffer": (found("versions_differ"), 1500),
}

s3 = s3_client()
s3.create_bucket(Bucket="counted")
s3.put_object(Bucket="counted", Key="a", Body=b"x" * 5000)
# A node that has just started may not have heard of the others, and a count asks only one copy.
deadline = time.monotonic() + 30
SETTLED = {'holdfast_members{state="up"}': "3", 'holdfast_bucket_objects{bucket="counted"}': "1"}
while not SETTLED.items() <= (healthy := roomy(scrape(ADMIN_TOKEN))).items():
    assert time.monotonic() < deadline, healthy
    time.sleep(0.1)

with check("promtool accepts the metrics and the rules"):
    run(PROMTOOL, "check", "metrics", stdin=page(ADMIN_TOKEN).encode())
    run(PROMTOOL, "check", "rules", "--lint-fatal", RULES)

with check("the metrics have the version, the process, the traffic and the disks"):
    assert [name for name in healthy if name.startswith("holdfast_build_info{version=")]
    assert 0 < float(healthy["process_open_fds"]) < float(healthy["process_max_fds"])
    assert float(healthy["process_cpu_seconds_total"]) > 0 and float(healthy["process_resident_memory_bytes"]) > 1e6
    assert abs(float(healthy["process_start_time_seconds"]) - time.time()) < 900
    assert int(scrape()["holdfast_received_bytes_total"]) >= 5000 and int(scrape()["holdfast_sent_bytes_total"]) > 0
    assert 0 < int(healthy['holdfast_disk_free_bytes{member="node-0"}']) < int(healthy['holdfast_disk_size_bytes{member="node-0"}'])

with check("rounds are counted on the node that runs them"):
    for number in range(40):
        s3.put_object(Bucket="counted", Key=f"lock-{number}", Body=b"", IfNoneMatch="*")
    assert int(scrape()["holdfast_rounds_chosen_total"]) > int(healthy["holdfast_rounds_chosen_total"])

with check("the metrics show the core's lock, the cache and the waits for the disk"):
    now = scrape()
    assert float(now["holdfast_core_lock_held_seconds_total"]) > float(healthy["holdfast_core_lock_held_seconds_total"]) > 0
    # The size is this script's setting in scripts.toml.
    assert int(now["holdfast_store_cache_used_bytes"]) <= int(now["holdfast_store_cache_size_bytes"]) == 24 << 20
    reference = (RULES.parents[1] / "docs/reference/metrics.md").read_text()
    for name in ("loads_from_disk_total", "loads_waiting", "longest_load_wait_seconds", "blocking_reads_total", "write_stalls_total"):
        assert f"holdfast_store_{name}" in now and f"`holdfast_store_{name}`" in reference, name

with check("buckets are counted, but only for a reader with credentials"):
    assert healthy['holdfast_bucket_bytes{bucket="counted"}'] == "5000"
    assert 'bucket="' not in page() + page("a wrong token")

with check("no alert fires for a healthy cluster, or for maintenance"):
    assert_firing(healthy, set(), minutes=1500)
    assert_firing(healthy | found("maintenance", "copies_missing", "fragments_missing"), set())

with check("maintenance does not hide the fragments that a failure has taken"):
    assert_firing(healthy | found("maintenance", "disk_failed", "fragments_missing"), {"HoldfastFragmentsMissing"})

with check("a cluster that does not answer raises an alert, but one node or another program does not"):
    down = {'up{job="holdfast",instance="a"}': "0"}
    assert_firing(down | {'holdfast_build_info{job="other-cluster"}': "1"}, {"HoldfastUnreachable"})
    assert_firing({'up{job="storage/holdfast"}': "0"}, {"HoldfastUnreachable"})
    assert_firing(down | {'holdfast_build_info{job="holdfast",instance="b"}': "1", 'up{job="postgres"}': "0"}, set())

# The name of this series has the program's version.
CAUSES["HoldfastUnreachable"] = ({name: "1 stale" for name in healthy if name.startswith("holdfast_build_info")}, 20)
for rule in yaml.safe_load(RULES.read_text())["groups"][0]["rules"]:
    with check(f"{rule['alert']} fires, and says what to do"):
        changed, minutes = CAUSES[rule["alert"]]
        # Only a disk in trouble has series with a path.
        assert {name.replace("503", "200") for name in changed if "path=" not in name} <= scrape().keys(), "no node has this series"
        assert_firing(healthy | changed, {rule["alert"]}, minutes)
        assert rule["annotations"].keys() == {"summary", "do"} and rule["labels"]["severity"] in ("warning", "critical")
        assert f"`{rule['alert']}`" in (RULES.parents[1] / "docs/operate/runbook.md").read_text()

finish()
