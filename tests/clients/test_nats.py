"""Events to NATS, against Debian's nats-server. `drop_in/test_nats_variables.py` has MinIO's variables."""

import json
import select
import signal
import socket
import ssl
import subprocess
from contextlib import closing

import pytest
from clients.receiver import Receiver
from fixtures.cluster import until
from fixtures.nats import SUBJECT, NKey, Relay, operator_mode

pytestmark = pytest.mark.cluster(nodes=1)
SECRET = "kelp-and-urchins"
DAMAGED_SEED = "SU" + "A" * 56
NATS_RULE = {"QueueConfigurations": [{"QueueArn": "arn:minio:sqs::one:nats", "Events": ["s3:ObjectCreated:*"]}]}


def with_broker(test):
    return pytest.mark.soak(pytest.mark.needs("nats-server", "openssl")(test))


def secret_file(site, text):
    (site.work / "secret").touch(0o600)
    (site.work / "secret").write_text(text)
    return "--secret-file", "secret"


def notifying(site, url, *flags):
    """Sets the webhook `bus` for the new bucket `photos`, and returns the command's warnings."""
    warnings = site.holdfast("webhook", "set", "bus", url, *flags).stderr
    site.holdfast("mb", "hf://photos")
    site.holdfast("bucket", "set", "photos", "--notify", "bus")
    return warnings


def tried(site, url, *flags):
    """Why a test event fails, or the empty string."""
    site.holdfast("webhook", "set", "tried", url, *flags)
    return site.holdfast("webhook", "test", "tried", check=False).stderr


def listed(site):
    return next(one for one in site.rest("GET", "/v1/webhooks")["webhooks"] if one["name"] == "bus")


def put(site, prefix, number):
    s3, keys = site.s3(), [f"{prefix}{index:03}" for index in range(number)]
    for key in keys:
        s3.put_object(Bucket="photos", Key=key)
    return keys


def wait_until_delivered(site):
    until(lambda: listed(site)["waiting"] == 0, 120)


def test_bad_settings_are_refused_by_their_cause_and_no_secret_is_shown(site):
    at = "127.0.0.1:1"
    for url, more, cause in (
        (f"nats://{at}", {}, "needs a subject"),
        (f"nats://{at}/a.*", {}, "wildcards"),
        (f"nats://{at}/a%0D%0APUB%20b", {}, "without spaces"),
        ("nats://127.0.0.1:port/a", {}, "HOST:PORT"),
        (f"nats://{at},/a", {}, "HOST:PORT"),
        (f"nats://{at},nats://{at}/a", {}, "scheme only once"),
        (f"nats://{at}/a?jetstream=no", {}, "=on or =off"),
        (f"nats://{SECRET}@{at}/a", {}, "user without a password"),
        (f"nats://ann:1/{SECRET}@{at}/a", {}, "%2F"),
        (f"nats://ann:{SECRET}@{at}/a", {"token": SECRET}, "second secret"),
        (f"nats://{at}/a", {"token": DAMAGED_SEED}, "seed is damaged"),
        (f"nats://{at}/a", {"token": f"-----BEGIN CERTIFICATE-----\n{SECRET}"}, "client certificates are not supported"),
        (f"tls://{at}/a", {"ca": "none"}, "no certificate in PEM"),
        (f"kafka://{at}/a", {}, "nats://"),
    ):
        with site.request("PUT", "/v1/webhooks/bus", json.dumps({"url": url, **more}).encode()) as answer:
            text = answer.read().decode()
        assert answer.status == 400 and cause in text and SECRET not in text and DAMAGED_SEED not in text, (url, text)
    answer = site.rest("PUT", "/v1/webhooks/bus", {"url": f"nats://ann:{SECRET}@{at}/a?jetstream=off"})
    assert answer["webhooks"][0]["origin"] == f"nats://{at}/a?jetstream=off" and "keeps nothing" in answer["warnings"][0]
    assert SECRET not in json.dumps([answer, listed(site)]) + site.holdfast("export").stdout


@with_broker
@pytest.mark.cluster(nodes=3)
def test_each_event_is_stored_once_although_the_broker_and_each_node_are_killed(site, new_broker):
    broker = new_broker()
    broker.add_stream()
    assert notifying(site, broker.url) == ""
    written = put(site, "before", 20)
    wait_until_delivered(site)
    # A paused broker takes bytes into its socket, so the nodes have sent what it then loses.
    broker.process.send_signal(signal.SIGSTOP)
    written += put(site, "paused", 20)
    until(lambda: listed(site)["failure"])
    broker.kill()
    written += put(site, "down", 20)
    broker.start()
    for victim in range(3):
        written += put(site, f"killed{victim}-", 20)
        site.kill(victim)
        site.wait_until_deaths_are_noticed()
        written += put(site, f"without{victim}-", 20)
        site.restart_nodes()
    wait_until_delivered(site)
    assert broker.keys() == sorted(written)
    for headers, body in broker.stored():
        (record,) = json.loads(body)["Records"]
        assert f"Nats-Msg-Id: {record['responseElements']['x-amz-id-2']}\r\n" in headers and record["eventName"] == "ObjectCreated:Put"


@with_broker
def test_the_stream_drops_the_repeats_that_lost_acknowledgements_cause(site, new_broker):
    broker = new_broker()
    broker.add_stream()
    with closing(Relay(broker, edit=lambda data: data if data.startswith((b"INFO", b"PONG")) else b"")) as relay:
        notifying(site, f"nats://{relay.address}/{SUBJECT}")
        written = put(site, "k", 5)
        until(lambda: "no stream has acknowledged" in (listed(site)["failure"] or ""))
        assert broker.keys() == written and listed(site)["waiting"] == 5
        relay.edit = lambda data: data
        wait_until_delivered(site)
        assert relay.sent.count(b"HPUB ") >= 10 and broker.keys() == written


@with_broker
def test_an_outage_and_a_missing_stream_show_in_the_status_until_they_end(site, new_broker):
    broker = new_broker()
    broker.kill()
    notifying(site, broker.url)
    written = put(site, "k", 3)
    until(lambda: listed(site)["late"] == 3 and "events_waiting" in site.findings())
    assert f"bus fails: at {broker.address}, the connection has failed: Connection refused" in site.holdfast("webhook", "list").stdout
    assert "wait for a webhook: bus" in site.holdfast("cluster", "status", "--details", check=False).stdout
    until(lambda: site.metrics()["holdfast_events_waiting"] == 3)
    broker.start()
    until(lambda: "no stream takes its subject" in listed(site)["failure"])
    broker.add_stream()
    until(lambda: "events_waiting" not in site.findings())
    wait_until_delivered(site)
    assert broker.keys() == written and site.metrics()["holdfast_events_delivered_total"] == 3


@with_broker
def test_only_a_stream_that_has_stored_a_message_confirms_it(site, new_broker):
    broker = new_broker()
    with broker.client(SUBJECT):
        assert "no stream has acknowledged" in tried(site, broker.url)
    broker.add_stream(max_msgs=1, discard="new")
    assert tried(site, broker.url) == ""
    assert "the stream refuses the message: maximum messages exceeded" in tried(site, broker.url)
    assert "max_payload is 100" in tried(site, new_broker("max_payload: 100").url)
    assert "no stream takes" in tried(site, new_broker(has_jetstream=False).url)
    with closing(Relay(broker, edit=lambda _: b"SSH-2.0-Banner\r\n")) as other:
        why = tried(site, f"nats://{other.address}/a")
        assert "does not speak NATS" in why and "Banner" not in why


@with_broker
def test_plain_nats_reaches_subscribers_and_an_idle_connection_answers_pings(site, new_broker):
    broker = new_broker('ping_interval: "1s", ping_max: 600', has_jetstream=False)
    with closing(Relay(broker)) as relay:
        assert "keeps nothing" in notifying(site, f"nats://{relay.address}/{SUBJECT}?jetstream=off")
        put(site, "unheard", 1)
        wait_until_delivered(site)
        until(lambda: relay.sent.count(b"PONG\r\n") >= 4)
        with broker.client(SUBJECT) as subscriber:
            written = put(site, "heard", 3)
            assert sorted(subscriber.receive()["Records"][0]["s3"]["object"]["key"] for _ in written) == written
        assert relay.sent.count(b"CONNECT ") == 1


@with_broker
def test_each_way_to_sign_in(site, new_broker, work):
    key, stranger = NKey(work, "U"), NKey(work, "U", 1)
    users = f'{{user: ann, password: "{SECRET}/@"}}, {{nkey: {key.public}}}, {{user: mute, password: a, permissions: {{publish: other}}}}'
    users += ", {user: deaf, password: a, permissions: {subscribe: other}}"
    broker = new_broker(f"authorization {{ users: [{users}] }}", {"user": "ann", "pass": f"{SECRET}/@"})
    broker.add_stream()
    path = f"{broker.address}/{SUBJECT}"
    assert tried(site, f"nats://ann@{path}", *secret_file(site, f"{SECRET}/@\n")) == ""
    assert tried(site, f"nats://ann:{SECRET}%2F%40@{path}") == ""
    assert tried(site, broker.url, *secret_file(site, key.seed)) == ""
    assert "Authorization Violation" in tried(site, broker.url)
    assert "Authorization Violation" in tried(site, broker.url, *secret_file(site, stranger.seed))
    why = tried(site, f"nats://ann:{SECRET}@{path}")
    assert "Authorization Violation" in why and SECRET not in why
    assert "Permissions Violation for Publish" in tried(site, f"nats://mute:a@{path}")
    assert "Permissions Violation for Publish" in tried(site, f"nats://mute:a@{path}?jetstream=off")
    assert "Permissions Violation for Subscription" in tried(site, f"nats://deaf:a@{path}")
    assert len(broker.stored()) == 3

    url = new_broker(f'authorization {{ token: "{SECRET}" }}').url + "?jetstream=off"
    assert tried(site, url, *secret_file(site, SECRET)) == ""
    assert "Authorization Violation" in tried(site, url, *secret_file(site, "wrong"))
    assert "takes no NKey" in tried(site, url, *secret_file(site, key.seed))

    config, credentials = operator_mode(work)
    url = new_broker(config, has_jetstream=False).url + "?jetstream=off"
    assert tried(site, url, *secret_file(site, credentials)) == ""
    assert tried(site, url, *secret_file(site, credentials.replace("\n", ""))) == ""
    assert "Authorization Violation" in tried(site, url, *secret_file(site, credentials.replace(key.seed, stranger.seed)))


@with_broker
def test_a_seed_is_found_in_any_text_and_is_never_sent(site, new_broker, work):
    """A seed with its public key on the next line was refused. Joined into one line, both went to the server as a token."""
    key = NKey(work, "U")
    seed, public, damaged = key.seed, key.public, key.seed[:20] + key.seed[21:]
    broker = new_broker(f"authorization {{ users: [{{nkey: {public}}}] }}", has_jetstream=False)
    with closing(Relay(broker)) as relay:
        path = f"{relay.address}/{SUBJECT}?jetstream=off"
        texts = [f"{seed}\n{public}\n", f"{public}\r\n{seed}", seed + public, public + seed, f"{seed} {public}", f"{seed}\t{public}"]
        texts += [f'# for Holdfast\nseed="{seed}"', f"{seed[:30]}\n{seed[30:]}", f"{NKey(work, 'A').seed}\n{seed}"]
        for text in texts:
            assert tried(site, f"nats://{path}", *secret_file(site, text)) == "", text
        assert b"auth_token" not in relay.sent and seed[:30].encode() not in relay.sent
        for url, token, cause in (
            (f"nats://{path}", damaged + public, "seed is damaged"),
            (f"nats://{path}", f"seed: {damaged}", "seed is damaged"),
            (f"nats://{path}", f"{NKey(work, 'O').seed} {public}", "not a user's"),
            (f"nats://ann@{path}", f"{seed} {public}", "no user or password"),
            (f"nats://ann:{seed}@{path}", None, "its URL has an NKey seed"),
            (f"nats://{seed}@{path}", SECRET, "its URL has an NKey seed"),
            (f"http://{relay.address}", seed, "HTTP would send"),
        ):
            with site.request("PUT", "/v1/webhooks/bus", json.dumps({"url": url, "token": token}).encode()) as answer:
                text = answer.read().decode()
            assert answer.status == 400 and cause in text and seed[:20] not in text, (url, text)


@with_broker
def test_tls(site, new_broker, work):
    for name in ("server", "other"):
        request = f"req -x509 -newkey ed25519 -nodes -subj /CN={name} -addext subjectAltName=IP:127.0.0.1"
        request += f" -keyout {name}.key -out {name}.pem"
        subprocess.run(["openssl", *request.split()], cwd=work, check=True, capture_output=True)
    files = f'cert_file: "{work}/server.pem", key_file: "{work}/server.key", timeout: 30'
    broker, plain, ca = new_broker(f"tls {{ {files} }}"), new_broker(), ("--receiver-ca", "server.pem")
    path = f"{SUBJECT}?jetstream=off"
    assert tried(site, f"tls://{broker.address}/{path}", *ca) == ""
    assert "certificate" in tried(site, f"tls://{broker.address}/{path}", "--receiver-ca", "other.pem")
    assert "not valid for name" in tried(site, f"tls://localhost:{broker.port}/{path}", *ca)
    # The server demands TLS, and the system does not know its CA.
    assert "certificate" in tried(site, f"nats://{broker.address}/{path}")
    demanding = new_broker(f'tls {{ {files}, verify: true, ca_file: "{work}/server.pem" }}')
    assert "wants a client certificate" in tried(site, f"tls://{demanding.address}/{path}", *ca)
    with closing(Relay(plain)) as relay:
        assert "offers no TLS" in tried(site, f"tls://ann:{SECRET}@{relay.address}/{path}")
        assert "offers no TLS" in tried(site, f"nats://ann:{SECRET}@{relay.address}/{path}", *ca)
        assert relay.sent == b""
    assert "remove handshake_first=on" in tried(site, f"tls://{plain.address}/{path}&handshake_first=on", *ca)
    # Debian's server is too old to begin with the handshake, so a relay does that.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(work / "server.pem", work / "server.key")
    plain.add_stream()
    with closing(Relay(plain, tls=context)) as relay:
        assert tried(site, f"tls://{relay.address}/{SUBJECT}?handshake_first=on", *ca) == ""
    assert len(plain.stored()) == 1


@with_broker
def test_only_the_listed_servers_are_used_and_each_of_them(site, new_broker):
    first, second = new_broker(), new_broker()
    for broker in (first, second):
        broker.add_stream()
    with socket.create_server(("127.0.0.1", 0)) as advertised:
        news = b'INFO {"connect_urls":["127.0.0.1:%d"],' % advertised.getsockname()[1]
        with closing(Relay(first, edit=lambda data: data.replace(b"INFO {", news))) as relay:
            notifying(site, f"nats://{relay.address},{second.address}/{SUBJECT}")
            before = put(site, "before", 3)
            wait_until_delivered(site)
            assert first.keys() == before
            first.kill()
            after = put(site, "after", 3)
            wait_until_delivered(site)
        assert second.keys() == after and select.select([advertised], [], [], 0)[0] == []


@with_broker
def test_a_declared_target_comes_back_from_a_backup(site, new_site, new_broker, work):
    config, credentials = operator_mode(work)
    url = new_broker(config, has_jetstream=False).url + "?jetstream=off"
    secret_file(site, credentials)
    (work / "declared.toml").write_text(f'[webhooks.bus]\nurl = "{url}"\ntoken_file = "secret"\n[buckets.photos]\nnotify = "bus"\n')
    applied = site.holdfast("apply", "declared.toml", "--yes")
    assert "keeps nothing" in applied.stdout + applied.stderr and "SEED" not in applied.stdout + applied.stderr
    site.holdfast("apply", "declared.toml", "--check")
    site.holdfast("webhook", "test", "bus")
    (work / "wrong.toml").write_text('[webhooks.bus]\nurl = "nats://127.0.0.1:1"\ntoken = false\n')
    assert "needs a subject" in site.holdfast("apply", "wrong.toml", "--yes", check=False).stderr
    archive, other = ("archive", "--key-file", "backup-key"), new_site()
    site.holdfast("backup", "key", "backup-key")
    site.holdfast("backup", "create", *archive)
    other.holdfast("restore", *archive, "--yes")
    other.holdfast("webhook", "test", "bus")


@with_broker
def test_the_audit_log_goes_to_a_stream(site, new_broker):
    broker = new_broker()
    broker.add_stream()
    site.holdfast("webhook", "set", "bus", broker.url)
    site.holdfast("audit", "enable", "--webhook", "bus")
    site.holdfast("mb", "hf://audited")
    until(lambda: any("audited" in body and "application/x-ndjson" in headers for headers, body in broker.stored()))


@with_broker
def test_an_arn_of_nats_keeps_its_former_webhook_until_its_own_exists(site, new_broker, request):
    """Release 0.4.0 took every such ARN for the webhook `nats`, and its import advised to add that one."""
    receiver, broker, s3 = Receiver(), new_broker(), site.s3()
    request.addfinalizer(receiver.stop)
    broker.add_stream()
    s3.create_bucket(Bucket="photos")
    with pytest.raises(s3.exceptions.ClientError, match=r"no webhook one\.nats"):
        s3.put_bucket_notification_configuration(Bucket="photos", NotificationConfiguration=NATS_RULE)
    site.holdfast("webhook", "set", "nats", receiver.url)
    s3.put_bucket_notification_configuration(Bucket="photos", NotificationConfiguration=NATS_RULE)
    (before,) = put(site, "before", 1)
    until(receiver.events)
    site.holdfast("webhook", "set", "one.nats", broker.url)
    after = put(site, "after", 1)
    until(broker.keys)
    assert broker.keys() == after and receiver.events() == {("ObjectCreated:Put", before)}
