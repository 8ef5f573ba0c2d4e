"""Makes orphans in a cluster of three: a node misses the deletion of a bucket, and takes objects while it is cut off."""

import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import nodes
import requests
from harness import ADMIN_TOKEN, REST_ENDPOINTS


def insist(node: int, method: str, path: str, body: bytes = b"") -> requests.Response:
    """Repeats a request while nodes start and find each other."""
    deadline, headers = time.monotonic() + 60, {"Authorization": f"Bearer {ADMIN_TOKEN}"}
    while time.monotonic() < deadline:
        with suppress(requests.ConnectionError):
            answer = requests.request(method, f"{REST_ENDPOINTS[node]}/v1/{path}", data=body, headers=headers, timeout=60)
            if answer.status_code != 503:
                assert answer.ok, answer.text
                return answer
        time.sleep(0.2)
    raise AssertionError(f"node {node} does not serve {method} {path}")


def make_orphans(bucket: str, objects: Mapping[str, bytes]) -> str:
    """Returns the id of the deleted bucket. All nodes are up again by then."""
    bucket_id = str(insist(2, "PUT", f"buckets/{bucket}").json()["id"])
    insist(2, "DELETE", f"buckets/{bucket}/objects/none?wait=all")
    nodes.kill(2)
    insist(0, "DELETE", f"buckets/{bucket}")
    # The command that starts a node ends only when the node reaches the others.
    with ThreadPoolExecutor() as pool, nodes.frozen(0), nodes.frozen(1):
        started = pool.submit(nodes.start, 2)
        for key, body in objects.items():
            insist(2, "PUT", f"buckets/{bucket}/objects/{key}?w=1", body)
    started.result()
    insist(0, "GET", f"orphans/{bucket_id}")
    return bucket_id
