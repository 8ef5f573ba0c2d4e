"""Gateways verify signatures without secrets, renew their certificates, and end with their token.

The scripts `s3_forms` and `s3_checksums` send forms and signed chunks through a gateway.
"""

import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlencode

sys.path.append(str(Path(__file__).resolve().parents[1] / "systems"))

import boto3
import harness
import nodes
from botocore.config import Config
from gateway import Gateway
from harness import KIB, REST_ENDPOINTS, S3_ENDPOINTS, WORK, check, run
from rest import Rest
from s3_wire import Client, Signer, sha256

BUCKET, PATH = "secrets", "/secrets/key"
DAY_S = 24 * 3600
MISMATCH = "403 SignatureDoesNotMatch"
NODE = Rest(REST_ENDPOINTS[0])


def token_of(node: int) -> str:
    return Path(f"{nodes.DATA}/node-{node}/data/gateway-token").read_text()


def start(number: int, *flags: str) -> Gateway:
    file = WORK / f"token-{number}"
    file.write_text(token_of(0))
    return Gateway(number, file, flags)


def wait_for(what: str, is_true: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 30
    while not is_true():
        assert time.monotonic() < deadline, f"in vain: {what}"
        time.sleep(0.1)


def get(url: str, signer: Signer | None = None) -> str:
    return Client(url, BUCKET).send_signed("GET", PATH, signer=signer).outcome


def presigned_get(client: Client, signer: Signer) -> str:
    fields = {"Algorithm": "AWS4-HMAC-SHA256", "Credential": f"{signer.key_id}/{signer.scope}", "Date": signer.date}
    fields |= {"Expires": str(7 * DAY_S), "SignedHeaders": "host"}
    query = urlencode({f"X-Amz-{name}": value for name, value in fields.items()})
    request = f"GET\n{PATH}\n{query}\nhost:{client.host}\n\nhost\nUNSIGNED-PAYLOAD"
    signature = signer.sign("\n".join([fields["Algorithm"], signer.date, signer.scope, sha256(request.encode())]))
    return client.send("GET", f"{PATH}?{query}&X-Amz-Signature={signature}").outcome


def boto3_get(version: str, region: str, secret: str) -> str:
    session = boto3.Session(KEY_ID, secret, region_name=region)
    signing = session.client("s3", endpoint_url=s3.url, config=Config(signature_version=version))
    url = signing.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": "key"})
    return s3.send("GET", url.removeprefix(s3.url)).outcome


def load(key: str, size: int, stop: threading.Event) -> None:
    """This client never tries a request twice."""
    client = Client(renewing.s3, BUCKET)
    while not stop.wait(0.01):
        body = time.time_ns().to_bytes(8) + bytes(size)
        client.put(body, key=key)
        assert client.read(key) == body


renewing, forgotten = start(0, "--certificate-s", "10"), start(1)
s3 = Client(forgotten.s3, BUCKET)
s3.ask("PUT", key="").expect("200")
s3.put(b"text")
made = NODE.json("POST", "/v1/keys", b"{}")
KEY_ID, SECRET = made["access_key_id"], made["secret_access_key"]

with check("presigned URLs of each day of a week, of any region and of SigV2 are verified"):
    for secret, outcome in ((SECRET, "200"), ("wrong", MISMATCH)):
        for age_s in (-600, *range(0, 7 * DAY_S, DAY_S), 7 * DAY_S - 60):
            assert presigned_get(s3, Signer(secret, age_s, KEY_ID)) == outcome, age_s
        for version, region in (("s3v4", "auto"), ("s3v4", "eu-west-3"), ("s3", "us-east-1")):
            assert boto3_get(version, region, secret) == outcome, (version, region)

with check("SigV2 is verified whichever node is frozen"):
    for node in range(len(S3_ENDPOINTS)):
        with nodes.frozen(node):
            assert boto3_get("s3", "us-east-1", "wrong") == MISMATCH

with check("no request fails while certificates are renewed and the token changes as planned"), ThreadPoolExecutor() as pool:
    stop = threading.Event()
    writers = [pool.submit(load, f"load/{size}", size, stop) for size in (KIB, 400 * KIB)]
    try:
        run(nodes.BINARY, "secret", "replace", "gateway-token", "--keep-old", "12s")
        assert get(forgotten.s3) == "200"
        renewing.token_file.write_text(token_of(1))
        wait_for("the old token ends", lambda: not forgotten.is_ready())
    finally:
        stop.set()
    for writer in writers:
        writer.result()
    assert renewing.log.read_text().count("admitted as a gateway") >= 3

with check("a gateway that was cut off says why, and serves again once its file has the new token"):
    wait_for("a warning", lambda: "was replaced" in forgotten.log.read_text())
    forgotten.token_file.write_text("\ufeff" + token_of(2).strip() + "\r\n")
    wait_for("it serves", lambda: get(forgotten.s3) == "200")

with check("a replacement cuts gateways off before it answers, also at a node that was frozen"):
    with nodes.frozen(2):
        wait_for("the node counts as down", lambda: not all(member["up"] for member in NODE.json("GET", "/v1/cluster")["members"]))
        token = NODE.json("POST", "/v1/secrets/gateway-token/replace")["value"]
    s3.ask("PUT", body=b"too late").expect("503")
    assert Client(S3_ENDPOINTS[2], BUCKET).read() == b"text"
    wait_for("all nodes have the token", lambda: {token_of(node).strip() for node in range(3)} == {token})
    forgotten.token_file.write_text(token)
    wait_for("it serves", lambda: get(forgotten.s3) == "200")

with check("a day key ends with its secret"):
    for key_id, old in ((KEY_ID, SECRET), (harness.ACCESS_KEY, harness.SECRET_KEY)):
        assert get(s3.url, Signer(old, key_id=key_id)) == "200"
        new = NODE.json("POST", f"/v1/secrets/{key_id}/replace")["value"]
        assert [get(s3.url, Signer(secret, key_id=key_id)) for secret in (old, new)] == [MISMATCH, "200"]

with check("no other secret can be kept, and none for more than a week"):
    NODE.json("POST", "/v1/secrets/root-key/replace", b'{"keep_old_s": 1}', expect=400)
    NODE.json("POST", "/v1/secrets/gateway-token/replace", b'{"keep_old_s": 604801}', expect=400)

harness.finish()
