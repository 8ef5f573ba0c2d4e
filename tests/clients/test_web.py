"""Websites and CORS through three nodes and a gateway. One node is down for the second half.

A change of a configuration takes 2 s, so changes run side by side.
"""

import json
import os
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "systems"))

import harness
import nodes
from gateway import Gateway
from harness import MIB, S3_ENDPOINTS, WORK, check, error_of, random_bytes, write_file
from s3_wire import Client, Headers, Response, Signer, etag

Json = dict[str, Any]
DOMAIN = "s3-website.localhost"
os.environ |= {"HOLDFAST_WEBSITE_DOMAINS": f"Web.Test,{DOMAIN}", "HOLDFAST_WEBSITE_HOSTS": "www.kelp.test"}
GATEWAY = Gateway(0)
os.environ["HOLDFAST_WEBSITE_HOSTS"] = "*"
ONLY_WEBSITES = Gateway(1)
URLS = [*S3_ENDPOINTS, GATEWAY.s3]
BOTO = harness.s3_client(GATEWAY.s3)
SHOP, FILM = "https://shop.kelp.test", random_bytes(2 * MIB)
INDEX = {"IndexDocument": {"Suffix": "index.html"}}
READ_BY_ALL = {"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}
CORS = [
    {
        "ID": "<shop> & co",
        "AllowedOrigins": ["https://*.kelp.test"],
        "AllowedMethods": ["GET", "PUT"],
        "AllowedHeaders": ["Content-Type", "x-amz-*"],
        "ExposeHeaders": ["ETag"],
        "MaxAgeSeconds": 60,
    },
    READ_BY_ALL,
]
FOR_ALL = {"allow-origin": "*", "allow-methods": "GET", "vary": "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"}
FOR_SHOP = FOR_ALL | {"allow-origin": SHOP, "allow-methods": "GET, PUT", "allow-credentials": "true", "expose-headers": "ETag", "max-age": "60"}
ROUTING = [
    {"Condition": {"KeyPrefixEquals": "old/"}, "Redirect": {"ReplaceKeyPrefixWith": "docs/"}},
    {"Condition": {"KeyPrefixEquals": "old"}, "Redirect": {"ReplaceKeyWith": "grün.html", "HttpRedirectCode": "307"}},
    {
        "Condition": {"KeyPrefixEquals": "app/", "HttpErrorCodeReturnedEquals": "404"},
        "Redirect": {"HostName": "app.test", "Protocol": "https", "ReplaceKeyPrefixWith": "#!/"},
    },
]
WEBSITES: dict[str, Json] = {
    "site": INDEX | {"ErrorDocument": {"Key": "error.html"}, "RoutingRules": ROUTING},
    "private": INDEX | {"ErrorDocument": {"Key": "error.html"}},
    "www.kelp.test": {"RedirectAllRequestsTo": {"HostName": "kelp.test"}},
}
POLICY = [
    {"Effect": effect, "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::site/{keys}"}
    for effect, keys in (("Allow", "*"), ("Deny", "secret/*"))
]
# A path, its status, and the page or the place of the redirect. Each page holds its own key.
VISITS = [
    ("/", 200, "index.html"),
    ("/?acl&list-type=2&response-content-type=a/b", 200, "index.html"),
    ("/docs/", 200, "docs/index.html"),
    ("/docs?a=b", 302, "/docs/?a=b"),
    ("/a%20b+%C3%BC", 302, "/a%20b%2B%C3%BC/"),
    ("//other.test", 302, "/%2Fother.test/"),
    ("/console/", 404, "error.html"),
    ("/secret/", 403, "error.html"),
    ("/secret/none", 403, "error.html"),
    ("/secret/moved", 403, "error.html"),
    ("/secret", 404, "error.html"),
    ("/" + "k" * 1024, 404, "error.html"),
    ("/moved", 301, "/docs/"),
    ("/old/a%0D%0A%3F?b", 301, f"http://site.{DOMAIN}/docs/a%0D%0A%3F?b"),
    ("/older", 307, f"http://site.{DOMAIN}/gr%C3%BCn.html"),
    ("/app/", 200, "app/index.html"),
    ("/app/cart", 301, "https://app.test/#!/cart"),
]


def side_by_side(*jobs: Callable[[], object]) -> None:
    with ThreadPoolExecutor(len(jobs)) as pool:
        list(pool.map(lambda job: job(), jobs))


def visit(url: str, path: str = "/", headers: Headers = {}, method: str = "GET", bucket: str = "site") -> Response:
    return Client(url, "").send(method, path, {"host": f"{bucket}.{DOMAIN}", "accept": "text/html", **headers})


def preflight(url: str, bucket: str = "site", origin: str = SHOP, method: str = "PUT", names: str = "") -> Response:
    headers = {"origin": origin, "access-control-request-method": method, "access-control-request-headers": names}
    return Client(url, "").send("OPTIONS", f"/{bucket}/new?uploads", {name: value for name, value in headers.items() if value})


def cors_of(response: Response) -> dict[str, str]:
    lines = response.headers.items()
    return {name.removeprefix("access-control-"): value for name, value in lines if name.startswith(("access-control-", "vary"))}


def holdfast(line: str, ok: int = 0) -> Json:
    return json.loads(harness.run(nodes.BINARY, *line.split(), "--json", ok=(ok,)) or "{}")


def assert_website(url: str) -> None:
    for path, status, shown in VISITS:
        got, head = visit(url, path), visit(url, path, method="HEAD")
        assert (got.status, got.headers.get("location", got.body.decode())) == (status, shown), (path, got)
        assert (head.status, head.headers.get("content-length", "0")) == (status, str(len(got.body))), (path, head)
        assert not got.body or got.headers["content-type"] == "text/html", path
    assert visit(url, "/film", {"range": "bytes=5-"}).expect("206").body == FILM[5:]
    assert visit(url, "/", {"range": "bytes=99-"}).headers["content-range"] == "bytes */10"
    visit(url, "/", {"if-none-match": etag(b"index.html")}).expect("304")
    visit(url, "/moved", {"if-none-match": "*"}).expect("301")
    missing = visit(url, "/none", {"range": "bytes=0-1", "if-none-match": "*"})
    assert (missing.status, missing.body, missing.headers["x-amz-error-code"]) == (404, b"error.html", "NoSuchKey")
    assert visit(url, "/index.html", method="DELETE").status == 405
    moved = visit(url, "/a%2Fb?c", {"x-forwarded-proto": "https"}, bucket="www.kelp.test").expect("301")
    assert moved.headers["location"] == "https://kelp.test/a%2Fb?c"
    assert [visit(url, path, bucket="private").status for path in ("/open", "/open/")] == [302, 200]
    for path in ("/", "/docs", "/moved", "/%3Cscript%3E"):
        denied = Client(url, "").send_signed("GET", path, {"host": f"private.{DOMAIN}"})
        assert denied.status == 403 and b"Code: AccessDenied" in denied.body and b"<script" not in denied.body, denied
    assert {visit(url, bucket=name).headers["x-amz-error-code"] for name in ("plain", "none", "_")} == {"NoSuchWebsiteConfiguration"}


def assert_cors(url: str) -> None:
    s3, shop = Client(url, "site"), {"origin": SHOP}
    allowed = preflight(url, names="content-type,X-Amz-Date").expect("200")
    assert cors_of(allowed) == FOR_SHOP | {"allow-headers": "content-type, x-amz-date"}
    assert cors_of(preflight(url, origin="null", method="GET")) == FOR_ALL
    others = [{"origin": SHOP + ".other.test"}, {"method": "DELETE"}, {"names": "content-type,range"}, {"bucket": "plain"}, {"bucket": "none"}]
    refusals = [preflight(url, **other).expect("403 AccessForbidden") for other in others]
    assert len({refusal.texts("Message")[0] for refusal in refusals}) == 1 and not any(map(cors_of, refusals))
    for wrong in ({"origin": ""}, {"method": ""}, {"names": "x-amz-a," * 101}):
        preflight(url, **wrong).expect("400 BadRequest")
    for response in (
        s3.put(b"new", shop),
        s3.ask("GET", "", shop | {"if-none-match": "*"}).expect("304"),
        s3.ask("GET", "", shop, key="none").expect("404 NoSuchKey"),
        s3.ask("GET", "", shop, key="k" * 1025).expect("400 KeyTooLongError"),
        s3.ask("GET", "torrent", shop).expect("501"),
        s3.send("PUT", "/site/key", shop).expect("403 AccessDenied"),
        s3.send_signed("GET", "/site/key", shop, signer=Signer("wrong")).expect("403 SignatureDoesNotMatch"),
        visit(url, "/", shop | {"access-control-request-method": "GET"}, "OPTIONS").expect("200"),
        *(visit(url, path, shop) for path in ("/", "/docs", "/none")),
    ):
        assert cors_of(response) == FOR_SHOP, response
    assert not cors_of(s3.ask("GET").expect("200")) and not cors_of(s3.ask("DELETE", "", shop).expect("204"))


def website_by_command() -> None:
    write_file(WORK / "pages/index.html", b"<h1>kelp</h1>")
    harness.run(nodes.BINARY, "sync", "pages", "hf://blog")
    holdfast("bucket website blog --public", ok=2)
    holdfast("bucket website blog --public --yes --index a/b", ok=2)
    assert holdfast("bucket website blog") == {"status": "success", "public": False}
    assert not holdfast("bucket website blog --error 404.html")["public"]
    made = holdfast("bucket website blog --public --yes")
    assert made["configuration"] == INDEX | {"ErrorDocument": {"Key": "404.html"}}
    page = visit(URLS[0], "/", {"host": made["url"].split("/")[2]}).expect("200")
    assert page.body == b"<h1>kelp</h1>" and page.headers["content-type"].startswith("text/html")


def cors_by_command() -> None:
    write_file(WORK / "cors.json", json.dumps([READ_BY_ALL], indent=1).replace("\n", "\r\n").encode("utf-8-sig"))
    holdfast("bucket cors blog --set cors.json")
    holdfast("bucket cors blog --origin shop.kelp.test", ok=2)
    holdfast(f"bucket cors blog --origin {SHOP}:443/ --methods get,put")
    preflight(GATEWAY.s3, "blog", names="authorization").expect("200")
    assert holdfast(f"bucket cors blog --origin {SHOP}")["configuration"]["CORSRules"][0] == READ_BY_ALL
    preflight(GATEWAY.s3, "blog").expect("403")


def redirect_by_command() -> None:
    write_file(WORK / "site.xml", Client(URLS[0], "site").ask("GET", "website", key="").body.decode().encode("utf-16"))
    assert holdfast("bucket website plain --set site.xml")["configuration"] == WEBSITES["site"]
    holdfast("bucket website plain --redirect-to https://kelp.test/")
    assert visit(GATEWAY.s3, "/a", bucket="plain").headers["location"] == "https://kelp.test/a"
    holdfast("bucket website plain --remove")
    assert visit(GATEWAY.s3, bucket="plain").status == 404


for name in (*WEBSITES, "plain", "blog"):
    BOTO.create_bucket(Bucket=name, ObjectOwnership="ObjectWriter" if name == "private" else "BucketOwnerEnforced")
for name in ("site", "private"):
    for key in ("index.html", "error.html", *(f"{folder}/index.html" for folder in ("docs", "app", "secret", "a b+ü", "/other.test"))):
        BOTO.put_object(Bucket=name, Key=key, Body=key, ContentType="text/html")
    for key in ("moved", "secret/moved"):
        BOTO.put_object(Bucket=name, Key=key, WebsiteRedirectLocation="/docs/")
BOTO.put_object(Bucket="site", Key="film", Body=FILM)
BOTO.put_object(Bucket="private", Key="open/index.html", ACL="public-read")

with check("boto3 sets configurations, and S3 and REST return them unchanged"):
    assert {(visit(url).status, preflight(url).status) for url in URLS} == {(404, 403)}
    side_by_side(
        partial(BOTO.put_bucket_policy, Bucket="site", Policy=json.dumps({"Statement": POLICY})),
        partial(BOTO.put_bucket_cors, Bucket="site", CORSConfiguration={"CORSRules": CORS}),
        *(partial(BOTO.put_bucket_website, Bucket=name, WebsiteConfiguration=site) for name, site in WEBSITES.items()),
    )
    assert BOTO.get_bucket_cors(Bucket="site")["CORSRules"] == CORS == holdfast("bucket cors site")["configuration"]["CORSRules"]
    assert all(site.items() <= BOTO.get_bucket_website(Bucket=name).items() for name, site in WEBSITES.items())

with check("a configuration that is not valid is refused"):
    unchecked = harness.s3_client(parameter_validation=False)
    for rules, code in (
        ([], "MalformedXML"),
        ([READ_BY_ALL] * 101, "MalformedXML"),
        ([{"AllowedMethods": ["GET"]}], "MalformedXML"),
        ([READ_BY_ALL | {"MaxAgeSeconds": -1}], "MalformedXML"),
        ([READ_BY_ALL | {"AllowedMethods": ["OPTIONS"]}], "InvalidRequest"),
        ([READ_BY_ALL | {"AllowedOrigins": ["*.*"]}], "InvalidRequest"),
        ([READ_BY_ALL | {"ExposeHeaders": ["a\nb"]}], "InvalidRequest"),
        ([READ_BY_ALL | {"AllowedOrigins": [SHOP] * 600}], "MaxMessageLengthExceeded"),
    ):
        assert error_of(unchecked.put_bucket_cors, Bucket="site", CORSConfiguration={"CORSRules": rules}) == (code, 400), rules[:1]
    redirects = [{}, {"Protocol": "ftp"}, {"HostName": SHOP}, {"HttpRedirectCode": "200"}, {"ReplaceKeyWith": "a", "ReplaceKeyPrefixWith": "b"}]
    for site, code in (
        ({}, "InvalidArgument"),
        (INDEX | WEBSITES["www.kelp.test"], "InvalidArgument"),
        (INDEX | {"RoutingRules": []}, "MalformedXML"),
        (INDEX | {"RoutingRules": ROUTING * 17}, "InvalidRequest"),
        *((INDEX | {"RoutingRules": [{"Redirect": redirect}]}, "InvalidRequest") for redirect in redirects),
    ):
        assert error_of(unchecked.put_bucket_website, Bucket="site", WebsiteConfiguration=site) == (code, 400), site

with check("every endpoint serves pages, redirects and errors, and nothing that a stranger may not read"):
    for url in (*URLS, ONLY_WEBSITES.s3):
        assert_website(url)

with check("every endpoint answers preflights, and adds CORS headers to successes and errors"):
    for url in URLS:
        assert_cors(url)

with check("only the operator makes a host name a website, and never on the console's port"):
    own = {"host": "WWW.kelp.test.:80"}
    assert [visit(url, "/site/index.html", own).status for url in (URLS[0], GATEWAY.s3, ONLY_WEBSITES.s3)] == [200, 301, 301]
    assert visit(GATEWAY.s3, "/", {"host": "site.web.test"}).body == b"index.html"
    assert visit(GATEWAY.rest, "/index.html").status == 404
    assert GATEWAY.api.json("GET", "/v1/buckets/www.kelp.test/configurations/website")["url"].startswith("http://www.kelp.test:")
    for domain, status in (("web.kelp.test", 0), ("kelp.test", 2)):
        harness.run(nodes.BINARY, "server", "--check", "--data=unused", "--base-domain=s3.kelp.test", f"--website-domain={domain}", ok=(status,))

nodes.kill(2)
RETURNING = URLS.pop(2)

with check("the same answers come with one node down"):
    for url in URLS:
        assert_website(url)
        assert_cors(url)

with check("the command line sets both by flags and from files, and makes nothing public without a yes"):
    side_by_side(website_by_command, cors_by_command, redirect_by_command)

with check("a removal holds everywhere at once, also on the node that returns"):
    assert {(visit(url).status, preflight(url).status) for url in URLS} == {(200, 200)}
    side_by_side(partial(BOTO.delete_bucket_cors, Bucket="site"), partial(BOTO.delete_bucket_website, Bucket="site"))
    assert {(visit(url).status, preflight(url).status) for url in URLS} == {(404, 403)}
    nodes.start(2)
    assert (visit(RETURNING).status, preflight(RETURNING).status, visit(RETURNING, bucket="blog").status) == (404, 403, 200)

with check("a new bucket inherits nothing from a deleted one of its name"):
    BOTO.delete_bucket(Bucket="www.kelp.test")
    BOTO.create_bucket(Bucket="www.kelp.test")
    assert error_of(BOTO.get_bucket_website, Bucket="www.kelp.test") == ("NoSuchWebsiteConfiguration", 404)

harness.finish()
