"""Temporary keys, roles and OpenID Connect, through three nodes and a gateway. One node dies half-way.

A change of rights takes 2 s, so changes run side by side.
"""

import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from functools import cache, partial
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

sys.path.append(str(Path(__file__).resolve().parents[1] / "systems"))

import boto3
import harness
import nodes
from botocore.config import Config
from doors import ALLOWED, BODY, DENIED, ROOT, S3, Door, Grants, Grpc, Key, Rest, Target
from gateway import Gateway
from harness import KIB, MIB, REST_ENDPOINTS, S3_ENDPOINTS, WORK, check, error_of, run
from minio import Minio
from minio.credentials import AssumeRoleProvider, WebIdentityProvider
from oidc_provider import CLIENT_ID, KEYS, Provider, private_tls
from s3_wire import Client, Response
from urllib3 import PoolManager

GATEWAY = Gateway(0)
S3_URLS, REST_URLS = [*S3_ENDPOINTS[:2], GATEWAY.s3], [*REST_ENDPOINTS[:2], GATEWAY.rest]
CORP, PRIVATE, OTHER = Provider(), Provider(private_tls()), Provider()
NO_ROLE = "arn:xxx:xxx:xxx:xxxx"
KEPT, NEW = Target("photos", "kept"), Target("photos", "new")
READ = json.dumps({"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}})
ALL = json.dumps({"Statement": {"Sid": "x" * 1900, "Effect": "Allow", "Action": "*", "Resource": "*"}}, indent=99)
REFUSED = ("AccessDenied", 403)


def holdfast(*lines: str) -> list[str]:
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(lambda line: run(nodes.BINARY, *line.split()), lines))


def create_key(flags: str = "") -> Key:
    key = json.loads(holdfast(f"key create parent --json {flags}")[0])
    return Key(key["access_key_id"], key["secret_access_key"])


@cache
def client(key: Key, service: str = "sts", url: str = GATEWAY.s3, version: str | None = None) -> Any:
    config = Config(retries={"total_max_attempts": 1}, parameter_validation=False, signature_version=version)
    secrets = {"aws_access_key_id": key.id, "aws_secret_access_key": key.secret, "aws_session_token": key.token}
    return boto3.client(service, endpoint_url=url, config=config, **secrets)


def key_in(answer: Any) -> Key:
    return Key(*(answer["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")))


def arn(role: str) -> str:
    return f"arn:aws:iam::123456789012:role/{role}" if role else NO_ROLE


def assume(parent: Key, role: str = "", **more: object) -> Key:
    return key_in(client(parent).assume_role(RoleArn=arn(role), RoleSessionName="job", **more))


def web(token: str, role: str = "", **more: object) -> Key:
    return key_in(client(ROOT, url=S3_URLS[1]).assume_role_with_web_identity(RoleArn=arn(role), WebIdentityToken=token, **more))


def forged(alg: str) -> str:
    return CORP.token({"sub": "eve"}, alg).rsplit(".", 1)[0] + "." + CORP.token({}, alg).rsplit(".", 1)[1]


def fetch(url: str) -> Response:
    return Client(url, "").send("GET", f"{urlsplit(url).path}?{urlsplit(url).query}")


def rights(key: Key) -> str:
    """Which of get and put the key may do. All doors must agree."""
    doors: list[Door] = [kind(url, key) for kind, urls in ((S3, S3_URLS), (Rest, REST_URLS), (Grpc, REST_URLS[1:])) for url in urls]
    doors.append(Grants(REST_URLS[0], key))
    allowed = []
    for right, at in (("get", KEPT), ("put", NEW)):
        wanted = [f"{right}{way}" for way in ("", " presigned", " form", " link")]
        answers = {(door, name): deed() for door in doors for name, deed in door.deeds(at).items() if name in wanted}
        # gRPC has a status of its own for a key that has ended.
        verdicts = {answer.verdict.replace("UNAUTHENTICATED", DENIED) for answer in answers.values()}
        assert verdicts in ({ALLOWED}, {DENIED}), answers
        allowed += [right] if ALLOWED in verdicts else []
    return " ".join(allowed)


def derived(key: Key) -> Callable[[], list[bool]]:
    """Makes a grant, a link and a presigned URL. The result says which of them still work."""
    door = Grants(REST_URLS[0], key)
    plan, link = door.send("GET", "/v1/buckets/photos/transfers/kept"), door.json("POST", "/v1/buckets/photos/share/kept")
    url = client(key, "s3", version="s3").generate_presigned_url("get_object", {"Bucket": "photos", "Key": "kept"})
    assert "AWSAccessKeyId" in url

    def working() -> list[bool]:
        return [Grants(REST_URLS[1]).use(plan, "GET", b"").verdict == ALLOWED, fetch(link["url"]).status == 200, fetch(url).status == 200]

    assert all(working())
    return working


for bucket in ("photos", "others"):
    client(ROOT, "s3").create_bucket(Bucket=bucket)
client(ROOT, "s3").put_object(Bucket="photos", Key="kept", Body=bytes(40 * KIB))
READER, STRANGER = create_key("--rights read"), create_key("--rights read --bucket others")
NARROWED, DISABLED, ENDING = create_key(), create_key(), create_key()

with check("a temporary key has the rights of its parent at every door, and a session policy only narrows them"):
    assert rights(key_in(client(ROOT, url=S3_ENDPOINTS[2]).get_session_token())) == "get put"
    assert rights(assume(ROOT, "invented", Policy=READ)) == "get"
    assert rights(assume(READER, Policy=ALL)) == "get"
    assert "others" not in str(S3(S3_URLS[0], assume(READER, Policy=READ)).send("GET", "/").body)
    brief = assume(ROOT, DurationSeconds=8)
    brief_ends, of_brief = time.time() + 8, derived(brief)
    assert datetime.fromisoformat(Rest(REST_URLS[0], brief).json("POST", "/v1/buckets/photos/share/kept")["until"]).timestamp() <= brief_ends

with check("not even the root key's manages anything or gets another one"):
    key = assume(ROOT)
    for route in ("GET keys", "POST keys", "GET roles", "PUT roles/a", "DELETE roles/a", "GET oidc", "PUT oidc/a", "DELETE oidc/a", "POST secrets/root-key/replace"):
        assert Rest(REST_URLS[0], key).ask(*route.replace(" ", " /v1/").split(" ", 1)).verdict == DENIED, route
    assert error_of(client(key).get_session_token) == error_of(partial(assume, key)) == REFUSED

with check("a token is worth nothing with another key or secret, and bad requests are refused by name"):
    key, other = assume(READER), assume(ROOT)
    for wrong, code in [
        (key._replace(token=other.token), "InvalidToken"),
        (key._replace(token=f"{key.token}AAAA"), "InvalidToken"),
        (other._replace(secret=key.secret), "SignatureDoesNotMatch"),
        (key._replace(token=None), "InvalidAccessKeyId"),
        (ROOT._replace(token="left over"), ALLOWED),
    ]:
        assert S3(S3_URLS[0], wrong).ask("GET", "/photos/kept").verdict == code
    assert error_of(client(ROOT._replace(secret="wrong")).get_session_token) == ("SignatureDoesNotMatch", 403)
    assert error_of(client(Key("unknown", "wrong")).get_caller_identity) == ("InvalidClientTokenId", 403)
    for form, outcome in [
        ("", "403 MissingAuthenticationToken"),
        ("Policy=", "400 MalformedPolicyDocument"),
        (urlencode({"Policy": ALL.replace("x", "xx")}), "400 PackedPolicyTooLarge"),
        ("PolicyArns.member.1.arn=a", "501 NotImplemented"),
        ("DurationSeconds=604801", "400 ValidationError"),
        ("RoleArn=arn:aws:iam:::roles/typo", "400 ValidationError"),
        ("Action=GetSessionToken", "400 ValidationError"),
        ("ExternalId=" + "x" * 64 * KIB, "400 ValidationError"),
    ]:
        Client(S3_URLS[0], "").send("POST", "/", {}, f"Action=AssumeRole&{form}".encode()).expect(outcome)
    stripping = client(ROOT, url=S3_URLS[0])
    stripping.meta.events.register("before-send", lambda request, **_: setattr(request, "body", request.body.replace("=900", "=999")))
    assert error_of(stripping.get_session_token, DurationSeconds=900) == ("SignatureDoesNotMatch", 403)

with check("a provider is read only at its own origin, within bounds, and with a certificate that is trusted"):

    def refusal(provider: Provider) -> str:
        body = json.dumps({"issuer": provider.issuer, "client_id": CLIENT_ID}).encode()
        return Rest(REST_URLS[0]).ask("PUT", "/v1/oidc/wrong", body).message

    assert "UnknownIssuer" in refusal(PRIVATE)
    for OTHER.metadata, why in [({"issuer": CORP.issuer}, "its issuer is"), ({"jwks_uri": f"{CORP.issuer}/jwks_uri"}, "--other-origin"), ({"a": "x" * 256 * KIB}, "256 KiB")]:
        assert why in refusal(OTHER), why
    OTHER.metadata, OTHER.replies = {}, {"/jwks_uri": (302, {"location": f"{CORP.issuer}/jwks_uri"}, {})}
    assert "302" in refusal(OTHER) and not CORP.asked

OTHER.metadata = {"jwks_uri": f"{CORP.issuer}/jwks_uri"}
SET_PRIVATE = f"oidc set private --issuer {PRIVATE.issuer} --client-id {CLIENT_ID} --provider-ca provider-ca.pem --groups-claim realm.roles"
SET_WRITERS = "role set writers --bucket photos --rights write --max-duration 20m --trust subject:corp:repo:a/b"
holdfast(
    SET_PRIVATE,
    f"oidc set corp --issuer {CORP.issuer} --client-id {CLIENT_ID}",
    f"oidc set other --issuer {OTHER.issuer} --client-id {CLIENT_ID} --other-origin {CORP.issuer}",
)
MEMBER = create_key("--user ada")
TRUSTED = " ".join(f"--trust key:{key.id}" for key in (STRANGER, DISABLED, ENDING))
holdfast(
    f"role set readers --bucket photos --rights read --trust group:corp:readers --trust group:private:staff --trust user:ada {TRUSTED}",
    f"{SET_WRITERS} --trust group:corp:writers",
    "role set over --rights admin --for 2s --trust group:corp:readers",
    *(f"role set {name} --rights read,write {TRUSTED}" for name in ("narrowed", "deleted")),
)
# The role `over` must have expired, however quickly the commands have returned.
time.sleep(2)

with check("a role gives its rights to those that it trusts, and to nobody else"):
    assert rights(assume(STRANGER, "readers")) == rights(assume(DISABLED, "readers")) == rights(assume(MEMBER, "readers")) == "get"
    assert client(assume(STRANGER, "readers")).get_caller_identity()["Arn"].endswith(":assumed-role/readers/job")
    for role in ("writers", "read", "invented"):
        assert error_of(partial(assume, STRANGER, role)) == REFUSED
    assert rights(web(CORP.token())) == "get"
    both = CORP.token({"groups": ["readers", "writers"], "aud": ["else", CLIENT_ID]})
    assert [rights(web(both)), rights(web(both, "writers")), rights(web(both, Policy=READ))] == ["get put", "put", "get"]
    answer = client(ROOT).assume_role_with_web_identity(WebIdentityToken=CORP.token({"sub": "repo:a/b", "groups": None}))
    assert 1100 < answer["Credentials"]["Expiration"].timestamp() - time.time() <= 1200
    for token, role in [(CORP.token(), "writers"), (CORP.token({"groups": ["staff"]}), ""), (OTHER.token(), "")]:
        assert error_of(partial(web, token, role)) == REFUSED

with check("only a valid token of the provider is taken, and wrong ones cause no flood of fetches"):
    began, fetches, elsewhere = time.time(), CORP.asked.count("/jwks_uri"), len(OTHER.asked)
    wrong_claims: list[dict[str, object]] = [{name: None} for name in ("iss", "aud", "sub", "exp")]
    wrong_claims += [{"iss": f"{CORP.issuer}/"}, {"aud": "else"}, {"nbf": int(began) + 300}, {"exp": "never"}, {"nbf": "soon"}, {"sub": "a\nb"}, {"sub": "x" * 256}]
    tokens = [*map(CORP.token, wrong_claims), *(CORP.token(alg=alg) for alg in ("none", "HS256", "ES256")), "a.b.c", CORP.token(crit=["new"])]
    tokens += [CORP.token(alg="HS256", kid="RS256"), forged("RS256")]
    tokens += [CORP.token(kid=str(number), jku=f"{OTHER.issuer}/jwks_uri") for number in range(20)]
    for token in tokens:
        assert error_of(partial(web, token)) == ("InvalidIdentityToken", 400), token
    assert error_of(partial(web, CORP.token({"exp": int(began) - 40}))) == ("ExpiredTokenException", 400)
    assert CORP.asked.count("/jwks_uri") - fetches <= 1 + (time.time() - began) / 5 and len(OTHER.asked) == elsewhere

nodes.kill(2)

with check("the aws cli, boto3, minio-py and holdfast get and use temporary keys"):
    (WORK / "token").write_text(f"{CORP.token()}\n")
    (WORK / "profiles").write_text(
        f"[profile base]\naws_access_key_id = {STRANGER.id}\naws_secret_access_key = {STRANGER.secret}\n"
        f"[profile role]\nsource_profile = base\nrole_arn = {arn('readers')}\n"
        f"[profile web]\nweb_identity_token_file = {WORK / 'token'}\nrole_arn = {arn('readers')}\n"
    )
    there = {"AWS_CONFIG_FILE": WORK / "profiles", "AWS_ENDPOINT_URL": S3_URLS[0], "AWS_ENDPOINT_URL_STS": S3_URLS[1]}
    assert "kept" in run(sys.executable, *"-m awscli --profile role s3 ls s3://photos".split(), **there)
    program = "import boto3; print(boto3.Session(profile_name='web').client('sts').get_caller_identity())"
    for key in (MEMBER, assume(MEMBER)):
        assert b":user/ada<" in fetch(client(key).generate_presigned_url("get_caller_identity", HttpMethod="GET")).body
    assert "corp:ada" in run(sys.executable, "-c", program, **there)
    pool = PoolManager(retries=False)
    for source in (
        AssumeRoleProvider(sts_endpoint=GATEWAY.s3, access_key=READER.id, secret_key=READER.secret, http_client=pool),
        WebIdentityProvider(jwt_provider_func=lambda: {"id_token": CORP.token(), "expires_in": "86400"}, sts_endpoint=GATEWAY.s3, http_client=pool),
    ):
        minio = Minio(endpoint=urlsplit(S3_URLS[0]).netloc, credentials=source, secure=False, http_client=pool)
        assert minio.stat_object(bucket_name="photos", object_name="kept").size == 40 * KIB
    variables = dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"), assume(STRANGER, "narrowed")), HOLDFAST_ADMIN_TOKEN="")
    (WORK / "up").write_bytes(harness.random_bytes(20 * MIB))
    run(nodes.BINARY, "cp", "up", "hf://photos/large", **variables)
    run(nodes.BINARY, "cp", "hf://photos/large", "down", **variables)
    assert (WORK / "down").read_bytes() == (WORK / "up").read_bytes()
    assert fetch(run(nodes.BINARY, "share", "hf://photos/new", **variables).strip()).body == BODY

with check("a change of the parent, role, mapping or provider holds at once, also for grants and links"):
    narrowed = [assume(NARROWED), assume(STRANGER, "narrowed"), web(CORP.token({"groups": ["readers", "writers"]}))]
    ended = [assume(STRANGER, "deleted"), web(PRIVATE.token({"realm": {"roles": ["staff"]}})), assume(DISABLED), assume(DISABLED, "readers"), assume(ENDING, "readers")]
    of_ended = [derived(key) for key in ended]
    assert {rights(key) for key in narrowed} == {"get put"}
    holdfast(
        f"key rights {NARROWED.id} --rights read",
        f"role set narrowed --rights read {TRUSTED}",
        SET_WRITERS,
        "role delete deleted",
        "oidc delete private",
        f"key disable {DISABLED.id}",
        f"key rights {ENDING.id} --rights admin --for 2s",
    )
    assert not any(any(working()) for working in of_ended)
    assert {rights(key) for key in narrowed} == {"get"} and {rights(key) for key in ended} == {""}

with check("what was taken does not return with its name, and a bucket's Deny of one of two roles holds"):
    holdfast(SET_PRIVATE, f"role set deleted --rights read {TRUSTED}", f"{SET_WRITERS} --trust group:corp:writers")
    assert [rights(key) for key in (*ended[:2], narrowed[2])] == ["", "", "get"]
    deny = {"Effect": "Deny", "Principal": {"AWS": arn("writers")}, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}
    client(ROOT, "s3").put_bucket_policy(Bucket="photos", Policy=json.dumps({"Statement": deny}))
    assert rights(web(CORP.token({"groups": ["readers", "writers"]}))) == "put"

with check("a provider's new keys of every kind are found, and its old one is then refused"):
    CORP.published = [alg for alg in KEYS if alg not in CORP.published]
    for alg in CORP.published:
        web(CORP.token(alg=alg))
        assert error_of(partial(web, forged(alg))) == ("InvalidIdentityToken", 400)
    assert error_of(partial(web, CORP.token())) == ("InvalidIdentityToken", 400)

with check("a temporary key expires with all that it has made, and a new token key ends all others"):
    assert time.time() > brief_ends and not any(of_brief())
    assert error_of(client(brief, "s3").list_buckets) == ("ExpiredToken", 400)
    assert Rest(REST_URLS[0], brief).ask("GET", "/v1/buckets").verdict == DENIED
    Rest(REST_URLS[0]).json("POST", "/v1/secrets/token-key/replace")
    assert {S3(url, narrowed[2]).ask("GET", "/photos/kept").verdict for url in S3_URLS} == {"InvalidToken"}

harness.finish()
