"""What browsers and Prometheus ask of a server that has taken MinIO's place."""

import secrets
from urllib.parse import urlsplit

import pytest
from application import fetch
from fixtures.stores import run
from script_host import ORIGIN, ROOT_KEY, SERVER, on_both, on_holdfast

pytestmark = pytest.mark.soak


@on_both
def test_a_page_uploads_with_credentials(host):
    """The answers had the wildcard and allowed no credentials, so browsers blocked such an upload."""
    with host.serving(f"mkdir -p data/uploads; exec {SERVER}", ROOT_KEY) as store:
        link = store.s3().generate_presigned_url("put_object", {"Bucket": "uploads", "Key": "avatar"})
        asked = fetch("OPTIONS", link, headers={"Origin": ORIGIN, "Access-Control-Request-Method": "PUT"})
        stored = fetch("PUT", link, b"picture", {"Origin": ORIGIN, "Cookie": "session=1"})
        assert stored.status == 200 and "etag" in stored.getheader("Access-Control-Expose-Headers").lower()
        for answer in (asked, stored):
            assert [answer.getheader(f"Access-Control-Allow-{name}") for name in ("Origin", "Credentials")] == [ORIGIN, "true"]
            assert "Origin" in answer.getheader("Vary")


@on_holdfast
def test_minios_addresses_lead_to_their_counterparts(host):
    """They answered with a bare 404, and a console below a path got no warning."""
    with host.serving(SERVER, ROOT_KEY | {"MINIO_BROWSER_REDIRECT_URL": f"http://127.0.0.1:{host.port + 1}/minio/ui"}):
        assert "the console does not work below the path" in host.log.read_text()
    with host.serving(SERVER, ROOT_KEY) as store:
        console = f"http://127.0.0.1:{host.port + 1}"
        assert {fetch("GET", console + path).getheader("Location") for path in ("/login", "/browser/photos")} == {"/console/"}
        for path in ("v2/metrics/cluster", "metrics/v3", "prometheus/metrics"):
            for headers in ({}, {"Authorization": "Bearer a.b.c"}):
                answer = fetch("GET", f"{store.url}/minio/{path}", headers=headers)
                assert answer.status == 404 and f"{console}/metrics".encode() in answer.body
        s3 = store.s3()
        s3.create_bucket(Bucket="minio")
        s3.put_object(Bucket="minio", Key="metrics/v3", Body=b"kelp")
        assert s3.get_object(Bucket="minio", Key="metrics/v3")["Body"].read() == b"kelp"
    assert host.log.read_text().count("asks for MinIO's metrics") == 1


@on_holdfast
@pytest.mark.parametrize("server_url", [None, "https://files.example.org"])
def test_a_link_has_the_host_at_which_its_maker_reached_the_server(host, binary, server_url):
    """Links began with the id of the container, which nothing outside resolves. Only a server on all interfaces guesses its name."""
    script = "mkdir -p data/photos; exec minio server data --address :$PORT --console-address 127.0.0.1:$CONSOLE_PORT"
    key = ("operator", secrets.token_hex(16))
    variables = dict(zip(ROOT_KEY, key, strict=True)) | ({"MINIO_SERVER_URL": server_url} if server_url else {})
    with host.serving(script, variables, key) as store:
        store.s3().put_object(Bucket="photos", Key="a", Body=b"kelp")
        for flags, name in (([], "127.0.0.1"), (["--rest-endpoint", f"http://localhost:{host.port + 1}"], "localhost")):
            variables = {"AWS_ACCESS_KEY_ID": store.access_key, "AWS_SECRET_ACCESS_KEY": store.secret_key, "HOLDFAST_ENDPOINT": store.url}
            link = run([binary, "share", "hf://photos/a", *flags], host.directory, **(variables if flags else {"HOLDFAST_DATA": "data"}))
            assert link.startswith(f"{server_url or f'http://{name}:{host.port}'}/photos/a?")
            parts = urlsplit(link.strip())
            assert fetch("GET", f"{store.url}{parts.path}?{parts.query}", headers={"Host": parts.netloc}).body == b"kelp"
        assert (f"or {store.url}" in host.log.read_text()) == (server_url is None)
