"""An OpenID Connect provider on loopback, which signs whatever a test asks for."""

import base64
import hashlib
import hmac
import json
import secrets
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlencode

from Crypto.Hash import SHA256, SHA384, SHA512
from Crypto.PublicKey import ECC, RSA
from Crypto.Signature import DSS, eddsa, pkcs1_15, pss

CLIENT_ID, CLIENT_SECRET = "holdfast", "a secret: 100%+"
RSA_KEY, ED_KEY = RSA.generate(2048), ECC.generate(curve="Ed25519")
EC_KEYS = {bits: ECC.generate(curve=f"P-{bits}") for bits in (256, 384)}
HASHES = {"256": SHA256, "384": SHA384, "512": SHA512}
Claims = dict[str, object]
Reply = tuple[int, dict[str, str], object]


def b64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def ec_jwk(bits: int) -> dict[str, str]:
    x, y = (b64(int(number).to_bytes(bits // 8)) for number in EC_KEYS[bits].pointQ.xy)
    return {"kty": "EC", "crv": f"P-{bits}", "x": x, "y": y}


# Each key has its algorithm as its id.
KEYS = {
    **{f"{kind}{bits}": {"kty": "RSA", "n": b64(RSA_KEY.n.to_bytes(256)), "e": "AQAB"} for kind in ("RS", "PS") for bits in HASHES},
    **{f"ES{bits}": ec_jwk(bits) for bits in EC_KEYS},
    "EdDSA": {"kty": "OKP", "crv": "Ed25519", "x": b64(ED_KEY.public_key().export_key(format="raw"))},
    "HS256": {"kty": "oct", "k": b64(b"published")},
}


def signature(algorithm: str, data: bytes) -> bytes:
    kind, bits = algorithm[:2], algorithm[2:]
    if kind in ("RS", "PS"):
        return (pkcs1_15 if kind == "RS" else pss).new(RSA_KEY).sign(HASHES[bits].new(data))
    if kind == "ES":
        return DSS.new(EC_KEYS[int(bits)], "fips-186-3").sign(HASHES[bits].new(data))
    if algorithm == "EdDSA":
        return eddsa.new(ED_KEY, "rfc8032").sign(data)
    return hmac.digest(b"published", data, "sha256") if algorithm == "HS256" else b""


def private_tls() -> ssl.SSLContext:
    """A certificate for loopback, whose authority is in provider-ca.pem."""
    # Only a script can import the harness, and pytest functions use this module, too.
    from harness import WORK, run

    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    run(*f"{request} -subj /CN=authority -keyout provider-ca.key -out provider-ca.pem".split())
    leaf = "-CA provider-ca.pem -CAkey provider-ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    run(*f"{request} -subj /CN=provider -keyout provider.key -out provider.pem {leaf}".split())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(WORK / "provider.pem", WORK / "provider.key")
    return context


class Provider(ThreadingHTTPServer):
    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        # For a browser, localhost is another site than the console at 127.0.0.1.
        self.issuer = f"{'https://127.0.0.1' if tls else 'http://localhost'}:{self.server_port}"
        self.published = ["RS256", "HS256"]
        self.asked: list[str] = []
        # Claims of the person at the sign-in page, changes to the discovery document, and whole replies.
        self.person: Claims = {}
        self.metadata: Claims = {}
        self.replies: dict[str, Reply] = {}
        self.codes: dict[str, dict[str, str]] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def token(self, claims: Claims = {}, alg: str = "RS256", **header: object) -> str:
        """A claim that is None is left out."""
        claims = {"iss": self.issuer, "aud": CLIENT_ID, "sub": "ada", "iat": int(time.time()), "exp": int(time.time()) + 600, "groups": ["readers"], **claims}
        parts = [{"alg": alg, "kid": alg, **header}, {name: value for name, value in claims.items() if value is not None}]
        signed = ".".join(b64(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{b64(signature(alg, signed.encode()))}"

    def reply(self, path: str, given: dict[str, str], authorization: str) -> Reply:
        self.asked.append(path)
        if path in self.replies:
            return self.replies[path]
        if path == "/jwks_uri":
            return 200, {}, {"keys": [{"kty": "unknown"}, *({**KEYS[name], "kid": name} for name in self.published)]}
        if path == "/authorization_endpoint":
            self.codes[code := secrets.token_urlsafe()] = given
            back = f"{given['redirect_uri']}?{urlencode({'code': code, 'state': given['state']})}"
            return 200, {"refresh": f"0; url={back}"}, "Welcome"
        if path == "/token_endpoint":
            begun = self.codes.pop(given["code"], {})
            client = [unquote(part) for part in base64.b64decode(authorization.removeprefix("Basic ")).decode().split(":")]
            challenge = b64(hashlib.sha256(given["code_verifier"].encode()).digest())
            if [*client, challenge, given["redirect_uri"]] != [CLIENT_ID, CLIENT_SECRET, begun.get("code_challenge"), begun.get("redirect_uri")]:
                return 400, {}, {"error": "invalid_grant"}
            return 200, {}, {"id_token": self.token({"nonce": begun["nonce"], **self.person})}
        endpoints = {name: f"{self.issuer}/{name}" for name in ("jwks_uri", "authorization_endpoint", "token_endpoint")}
        return 200, {}, {"issuer": self.issuer, **endpoints, **self.metadata}


class Handler(BaseHTTPRequestHandler):
    server: Provider

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        given = dict(parse_qsl(query or self.rfile.read(int(self.headers.get("content-length", 0))).decode()))
        status, headers, document = self.server.reply(path, given, self.headers.get("authorization", ""))
        body = json.dumps(document).encode()
        self.send_response(status)
        for name, value in {**headers, "content-length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

    def log_message(self, format: str, *args: object) -> None:
        pass
