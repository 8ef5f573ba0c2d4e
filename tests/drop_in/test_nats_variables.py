"""MinIO's variables for NATS, on both servers."""

import json

import pytest
from clients.receiver import Receiver
from fixtures.cluster import until
from fixtures.nats import SUBJECT, NKey
from script_host import ROOT_KEY, SERVER, on_both, on_holdfast
from test_takeover import IMPORTING, holdfast, plain_volume, refused_start

pytestmark = [pytest.mark.soak, pytest.mark.needs("nats-server", "openssl")]
PASSWORD = "kelp/and@urchins"


def variables(broker, suffix="", **more):
    values = {"ENABLE": "on", "ADDRESS": broker.address, "SUBJECT": SUBJECT} | more
    return {f"MINIO_NOTIFY_NATS_{key}{suffix}": value for key, value in values.items() if value}


@on_both
def test_a_stream_and_a_webhook_of_one_id_get_minios_message(host, new_broker, request):
    broker = new_broker(f'authorization {{ user: "a@b", password: "{PASSWORD}" }}', {"user": "a@b", "pass": PASSWORD})
    broker.add_stream()
    receiver = Receiver()
    request.addfinalizer(receiver.stop)
    given = variables(broker, "_one", USERNAME="a@b", PASSWORD=PASSWORD, JETSTREAM="on")
    given |= {"MINIO_NOTIFY_WEBHOOK_ENABLE_one": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_one": receiver.url}
    with host.serving(SERVER, ROOT_KEY | given) as store, broker.client(SUBJECT) as subscriber:
        host.initialise("""
            mc mb store/scans; mc admin info --json store > info.json
            for kind in nats webhook; do mc event add store/scans arn:minio:sqs::one:$kind --event put; done""")
        arns = json.loads((host.directory / "info.json").read_text())["info"]["sqsARN"]
        assert sorted(arns) == ["arn:minio:sqs::one:nats", "arn:minio:sqs::one:webhook"]
        store.s3().put_object(Bucket="scans", Key="a b", Body=b"kelp", ContentType="text/plain")
        message = subscriber.receive()
        until(receiver.events)
    (record,) = message.pop("Records")
    assert message == {"EventName": "s3:ObjectCreated:Put", "Key": "scans/a b"} and record["eventName"] == "s3:ObjectCreated:Put"
    assert [record["s3"]["object"][field] for field in ("key", "size", "contentType")] == ["a+b", 4, "text/plain"]
    assert PASSWORD not in host.log.read_text() and "keeps nothing" not in host.log.read_text()


@on_holdfast
def test_the_default_target_is_plain_and_ends_with_its_switch(host, new_broker, work):
    key = NKey(work, "U")
    (work / "user.nk").write_text(key.seed)
    broker = new_broker(f"authorization {{ users: [{{nkey: {key.public}}}] }}", has_jetstream=False)
    with host.serving(SERVER, ROOT_KEY | variables(broker, NKEY_SEED="user.nk", QUEUE_DIR="/queue", TLS_SKIP_VERIFY="on")):
        host.initialise("mc mb store/scans; mc event add store/scans arn:minio:sqs::_:nats --event put")
        assert "confirmed" in holdfast(host, "webhook", "test", "_.nats")
    assert "keeps nothing" in host.log.read_text() and "has no effect" not in host.log.read_text()
    with host.serving(SERVER, ROOT_KEY | variables(broker, ENABLE="off")):
        assert "_.nats" not in holdfast(host, "webhook", "list")


@on_both
def test_a_seed_file_may_have_the_public_key_too(host, new_broker, work):
    """`nk -gen user -pubout` writes such a file. MinIO started with it, and Holdfast did not."""
    key = NKey(work, "U")
    (work / "user.nk").write_text(f"{key.seed}\n{key.public}\n")
    broker = new_broker(f"no_auth_user: test, authorization {{ users: [{{nkey: {key.public}}}, {{user: test, password: a}}] }}")
    with host.serving(SERVER, ROOT_KEY | variables(broker, NKEY_SEED="user.nk")) as store, broker.client(SUBJECT) as subscriber:
        host.initialise("mc mb store/scans; mc event add store/scans arn:minio:sqs::_:nats --event put")
        store.s3().put_object(Bucket="scans", Key="a")
        assert subscriber.receive()["Key"] == "scans/a"


@on_holdfast
def test_a_refusal_names_its_variable(host, new_broker):
    broker = new_broker()
    for more, named in (
        ({"SUBJECT": ""}, "SUBJECT_a is not set"),
        ({"ADDRESS": broker.url}, "ADDRESS_a must be HOST:PORT"),
        ({"ENABLE": "onn"}, "ENABLE_a is neither on nor off"),
        ({"JETSTREAM": "onn"}, "JETSTREAM_a is neither on nor off"),
        ({"USERNAME": "ann"}, "PASSWORD_a is not set"),
        ({"USERNAME": "ann", "PASSWORD": PASSWORD, "TOKEN": PASSWORD}, "TOKEN_a are both set"),
        ({"NKEY_SEED": PASSWORD}, "NKEY_SEED_a: it names no readable file"),
        ({"CERT_AUTHORITY": "missing.pem"}, "CERT_AUTHORITY_a: missing.pem"),
        ({"STREAMING": "on"}, "STREAMING_a"),
        ({"CLIENT_CERT": "a.pem"}, "CLIENT_CERT_a"),
        ({"TLS": "on", "TLS_SKIP_VERIFY": "on"}, "TLS_SKIP_VERIFY_a"),
    ):
        log = refused_start(host, ROOT_KEY | variables(broker, "_a", **more))
        assert f"MINIO_NOTIFY_NATS_{named}" in log and PASSWORD not in log, log


@on_holdfast
def test_a_stored_target_comes_along_with_the_volume(host, new_broker):
    broker = new_broker()
    broker.add_stream()
    stored = {"enable": "on", "address": broker.address, "subject": SUBJECT, "jetstream": "on", "streaming": "off", "tls": "off"}
    config = {"notify_nats": {"one": [{"key": key, "value": value} for key, value in stored.items()]}}
    plain_volume(host, {"app/a": "one", ".minio.sys/config/config.json": json.dumps(config)})
    with host.serving(SERVER, IMPORTING):
        holdfast(host, "webhook", "test", "one.nats")
    assert len(broker.stored()) == 1
