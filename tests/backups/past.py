"""What the tests of keys that see the past share."""

import json
import time
from datetime import UTC, datetime

from fixtures.contents import set_versioning

BUCKET = "backups"
# A key's time must be a 288th of a day ago, which is then 7 ms instead of five minutes.
DAY_S = 2
SHORT_DAYS = [f"unsafe_lifecycle_day_s={DAY_S}"]


def moment():
    """A time that lies strictly between the writes before and after this call."""
    time.sleep(0.01)
    now = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    time.sleep(0.01)
    return now


def versioned_bucket(site):
    s3 = site.s3()
    s3.create_bucket(Bucket=BUCKET)
    set_versioning(s3, BUCKET, "Enabled")
    return s3


def key_at(site, at):
    return site.result("key", "create", "drill", "--bucket", BUCKET, "--at", at)


def request_at(at, **more):
    """The body of a REST request for a key that has a view, and no policy."""
    return {"name": "drill", "boundary": json.dumps({"SeesThePast": {"Bucket": BUCKET, "At": at} | more})}


def environment_of(key):
    return {"AWS_ACCESS_KEY_ID": key["access_key_id"], "AWS_SECRET_ACCESS_KEY": key["secret_access_key"]}
