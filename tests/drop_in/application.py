"""What the application of a set-up does with its store."""

import http.client
import ssl
from contextlib import closing
from urllib.parse import urlsplit

# Every set-up starts twice on the same data, because its scripts run again at each start.
STARTS = (1, 2)


def fetch(method, url, body=None, headers=None, ca_file=None):
    """Sends a request without a signature, and returns the answer with its `body`."""
    parts = urlsplit(url)
    if ca_file:
        connection = http.client.HTTPSConnection(parts.netloc, timeout=30, context=ssl.create_default_context(cafile=ca_file))
    else:
        connection = http.client.HTTPConnection(parts.netloc, timeout=30)
    with closing(connection):
        connection.request(method, f"{parts.path}?{parts.query}".removesuffix("?"), body, headers or {})
        answer = connection.getresponse()
        answer.body = answer.read()
        return answer


def preflight(url, origin):
    headers = {"Origin": origin, "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "content-type"}
    return fetch("OPTIONS", url, headers=headers).getheader("Access-Control-Allow-Origin")


def bucket_names(s3):
    return sorted(bucket["Name"] for bucket in s3.list_buckets()["Buckets"])


def assert_keeps_objects(s3, bucket, start, size=100, **arguments):
    """Stores an object for this start, and reads those of all starts so far."""
    bodies = {f"kept/{number}": bytes([number]) * size for number in range(1, start + 1)}
    s3.put_object(Bucket=bucket, Key=f"kept/{start}", Body=bodies[f"kept/{start}"], **arguments)
    keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket, Prefix="kept/")["Contents"]]
    assert keys == list(bodies)
    assert all(s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body for key, body in bodies.items())
