"""Events and audit records wait no longer than they must, and no change of a webhook discards them unasked."""

import json
from contextlib import suppress

import pytest
from clients.receiver import Receiver
from clients.test_nats import listed, notifying, put, tried, wait_until_delivered, with_broker
from fixtures.cluster import reserved_ports, until
from fixtures.nats import SUBJECT

pytestmark = pytest.mark.cluster(nodes=1)
KEYS = [f"gone-{number:03}-{'x' * 100}" for number in range(300)]


def url_of(*brokers):
    return f"nats://{','.join(broker.address for broker in brokers)}/{SUBJECT}"


@with_broker
def test_a_server_that_is_cut_off_from_its_cluster_is_passed_over(site, new_broker):
    """It answered "no responders" and kept its connection, so the other servers were never tried."""
    with reserved_ports() as port:
        routes = ", ".join(f"nats://127.0.0.1:{port + number}" for number in range(3))
        cluster = "server_name: s{0}, cluster {{ name: c, listen: 127.0.0.1:{1}, routes: [{2}] }}"
        first, second, third = (new_broker(cluster.format(number, port + number, routes)) for number in range(3))

        def has_stream():
            with suppress(AssertionError, TimeoutError):
                second.add_stream(num_replicas=3)
                return True

        until(lambda: any("new metadata leader" in (one.directory / "log").read_text() for one in (first, second, third)))
        until(has_stream)
        first.kill()
        first.edit(routes, f"nats://127.0.0.1:{port + 4}")
        first.edit(f"listen: 127.0.0.1:{port},", f"listen: 127.0.0.1:{port + 3},")
        first.start()
        until(lambda: tried(site, second.url) == "")
        why = tried(site, first.url)
        assert "has no leader" in why and "jetstream=off" not in why
        notifying(site, url_of(first, second, third))
        site.holdfast("webhook", "test", "bus")
        written = put(site, "k", 3)
        wait_until_delivered(site)
        assert third.keys() == written


@with_broker
def test_each_failure_that_may_be_one_servers_moves_on_to_the_next(site, new_broker):
    sound, full = new_broker(), new_broker()
    sound.add_stream()
    full.add_stream(max_bytes=1, discard="new")
    mute = new_broker("no_auth_user: a, authorization { users: [{user: a, password: a, permissions: {publish: other}}] }")
    failing = [new_broker(has_jetstream=False), new_broker("max_payload: 100"), full, mute]
    why = tried(site, url_of(*failing))
    assert all(f"at {broker.address}, " in why for broker in failing), why
    assert tried(site, url_of(*failing, sound)) == "" and len(sound.stored()) == 1


@with_broker
def test_a_raised_max_payload_is_learnt(site, new_broker):
    """A reload sends no INFO, so events stayed stuck on the connection's old limit while `webhook test` succeeded."""
    broker = new_broker("max_payload: 512")
    broker.add_stream()
    notifying(site, broker.url)
    written = put(site, "k", 3)
    until(lambda: "max_payload is 512" in (listed(site)["failure"] or ""))
    broker.edit("max_payload: 512", "max_payload: 1MB")
    broker.reload()
    written += put(site, "new", 3)
    until(lambda: listed(site)["waiting"] == 0)
    assert broker.keys() == written


def test_turning_jetstream_off_asks_while_events_wait(site, work):
    """The cause of a failure advised `jetstream=off`, and following it dropped the waiting events without a word."""
    with reserved_ports() as port:
        url = f"nats://127.0.0.1:{port}/{SUBJECT}"
        plain = f"{url}?jetstream=off"
        notifying(site, url)
        for harmless in (plain, url):
            site.holdfast("webhook", "set", "bus", harmless)
        put(site, "k", 3)
        until(lambda: listed(site)["waiting"] == 3)
        refused = site.holdfast("webhook", "set", "bus", plain, check=False)
        assert refused.returncode != 0 and "will be lost" in refused.stderr and "--yes" in refused.stderr
        assert site.at_terminal("no", "webhook", "set", "bus", plain)[0] != 0
        with site.request("PUT", "/v1/webhooks/bus", json.dumps({"url": plain}).encode()) as answer:
            assert (answer.status, json.load(answer)["error"]) == (409, "backlog_at_risk")
        (work / "declared.toml").write_text(f'[webhooks.bus]\nurl = "{plain}"\n')
        assert "DELETES DATA: with jetstream=off" in site.holdfast("apply", "declared.toml", "--check", check=False).stdout
        assert listed(site)["origin"] == url
        for accepting in (("apply", "declared.toml", "--yes"), ("webhook", "set", "bus", plain, "--yes")):
            site.holdfast("webhook", "set", "bus", url)
            site.holdfast(*accepting)
            assert listed(site)["origin"] == plain
        site.holdfast("webhook", "set", "bus", plain, "--backlog-max", "50")


@pytest.mark.soak
def test_a_backlog_of_the_audit_log_is_shown_and_guarded(site):
    """`webhook list` showed nothing waiting while the audit log was stuck."""
    with reserved_ports() as port:
        url = f"nats://127.0.0.1:{port}/{SUBJECT}"
        site.holdfast("webhook", "set", "bus", url)
        site.holdfast("webhook", "set", "plain", f"{url}?jetstream=off")
        site.holdfast("audit", "enable", "--webhook", "bus")
        site.holdfast("mb", "hf://photos")
        until(lambda: "bus fails: audit records wait" in site.holdfast("webhook", "list").stdout)
        assert "will be lost" in site.holdfast("webhook", "set", "bus", f"{url}?jetstream=off", check=False).stderr
        assert "would not keep them" in site.holdfast("audit", "enable", "--webhook", "plain", check=False).stderr


def delete_audited(site, url, keys):
    site.holdfast("webhook", "set", "bus", url)
    site.holdfast("audit", "enable", "--webhook", "bus")
    site.s3().create_bucket(Bucket="photos")
    site.s3().delete_objects(Bucket="photos", Delete={"Objects": [{"Key": key} for key in keys]})


def deleted_in(records):
    return sorted(record["key"] for record in list(records) if record.get("key", "").startswith("gone-"))


@with_broker
@pytest.mark.parametrize(
    ("config", "stream"),
    [
        ("max_payload: 32KB", {}),
        ("", {"max_msg_size": 32 << 10}),
        ("no_auth_user: a, accounts { A { jetstream: enabled, users: [{user: a, password: a}], limits: {max_payload: 32KB} } }", {}),
    ],
    ids=["server", "stream", "account"],
)
def test_an_audit_batch_above_a_limit_of_nats_arrives_in_parts(site, new_broker, config, stream):
    """The batch of one request that deleted 300 keys held back all later records."""
    broker = new_broker(config)
    broker.add_stream(**stream)
    delete_audited(site, broker.url, KEYS)
    until(lambda: deleted_in(json.loads(line) for _, body in broker.stored() for line in body.splitlines()) == KEYS)
    until(lambda: site.rest("GET", "/v1/audit").get("waiting_since") is None)
    assert "audit_failing" not in site.findings()


@pytest.mark.soak
def test_an_audit_record_that_gets_413_even_alone_holds_up_no_other(site, request):
    receiver, long = Receiver(), f"gone-150-{'y' * 1000}"
    request.addfinalizer(receiver.stop)
    receiver.bytes_max = 1200
    delete_audited(site, receiver.url, sorted([*KEYS, long]))
    until(lambda: deleted_in(receiver.audit_records) == KEYS)
    until(lambda: "single records are too large" in site.findings().get("audit_failing", {}).get("message", ""))
    site.s3().create_bucket(Bucket="later")
    until(lambda: any(record.get("bucket") == "later" for record in list(receiver.audit_records)))
    receiver.bytes_max = 1 << 20
    until(lambda: "audit_failing" not in site.findings(), 120)
    assert deleted_in(receiver.audit_records) == sorted([*KEYS, long])
