"""Events to webhooks, in the form of "Event message structure" in S3's user guide.

HOLDFAST_OUTAGE_S says how long the receiver of the last check is down. The nodes run with short days, so that an object expires.
"""

import os
import time

import harness
import nodes
import requests
from halves import VICTIM, Half, Json, halves, holdfast, holdfast_json, refusal, rest, side_by_side, upload, wait_until
from harness import ACCESS_KEY, IS_LONG, S3_ENDPOINTS, WORK, check, error_of, md5, write_file
from receiver import Receiver

OUTAGE_S = int(os.environ.get("HOLDFAST_OUTAGE_S", 300 if IS_LONG else 6))
CREATED = "ObjectCreated:Put"


def webhook(name: str, *flags: object) -> tuple[Receiver, str]:
    receiver = Receiver()
    return receiver, holdfast("webhook", "set", name, receiver.url, *flags).strip()


def waiting(name: str) -> int:
    return next(one["waiting"] for one in holdfast_json("webhook", "list") if one["name"] == name)


def set_rules(half: Half, bucket: str, *rules: Json) -> None:
    half.s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": list(rules)})


def every_kind(half: Half) -> None:
    """each kind of write sends its event, in S3's form"""
    bucket = half.bucket("kinds")
    receiver, arn = webhook(bucket, "--bearer-file", write_file(WORK / bucket, b"a-token-for-the-receiver\n"))
    kinds = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:ObjectTagging:*", "s3:LifecycleExpiration:*"]
    set_rules(half, bucket, {"Id": "all", "QueueArn": arn, "Events": kinds})
    holdfast("bucket", "set", bucket, "--expire", "1d", "--prefix", "old")
    for key in ("a b+ü", "old", "many"):
        half.s3.put_object(Bucket=bucket, Key=key, Body=b"kelp")
    half.s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/many")
    upload(half.s3, bucket, "parts", [b"one"])
    form = half.s3.generate_presigned_post(bucket, "form")
    requests.post(form["url"], data=form["fields"], files={"file": b"x"}).raise_for_status()
    rest("PUT", f"buckets/{bucket}/objects/rest", data=b"x").raise_for_status()
    half.s3.put_object_tagging(Bucket=bucket, Key="copy", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    half.s3.delete_object_tagging(Bucket=bucket, Key="copy")
    half.s3.delete_object(Bucket=bucket, Key="a b+ü")
    half.s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "many"}]})
    assert error_of(half.s3.put_object, Bucket=bucket, Key="copy", IfNoneMatch="*")[1] == 412
    encoded = "a+b%2B%C3%BC"
    expected = {(CREATED, key) for key in (encoded, "old", "many", "rest")} | {("ObjectRemoved:Delete", key) for key in (encoded, "many")}
    expected |= {(name, "copy") for name in ("ObjectCreated:Copy", "ObjectTagging:Put", "ObjectTagging:Delete")}
    expected |= {("ObjectCreated:CompleteMultipartUpload", "parts"), ("ObjectCreated:Post", "form"), ("LifecycleExpiration:Delete", "old")}
    wait_until(lambda: receiver.events() >= expected)
    assert receiver.events() == expected and receiver.authorizations == {"Bearer a-token-for-the-receiver"}
    of_key = {one["eventName"]: one for one in receiver.records if one["s3"]["object"]["key"] == encoded}
    put, deletion = of_key[CREATED], of_key["ObjectRemoved:Delete"]
    assert (put["eventVersion"], put["eventSource"], put["awsRegion"]) == ("2.1", "aws:s3", "us-east-1")
    assert (put["userIdentity"], put["requestParameters"]) == ({"principalId": ACCESS_KEY}, {"sourceIPAddress": "127.0.0.1"})
    assert (put["s3"]["configurationId"], put["s3"]["bucket"]["arn"]) == ("all", f"arn:aws:s3:::{bucket}")
    assert (put["s3"]["object"]["size"], put["s3"]["object"]["eTag"]) == (4, md5(b"kelp"))
    assert put["s3"]["object"]["sequencer"] < deletion["s3"]["object"]["sequencer"]


def filters(half: Half) -> None:
    """a rule sends only its events for its prefix and suffix, and an event that is refused holds up no other"""
    bucket = half.bucket("filters")
    receiver, arn = webhook(bucket)
    names = [{"Name": "prefix", "Value": "in/"}, {"Name": "suffix", "Value": ".jpg"}]
    rule = {"Id": "pictures", "QueueArn": arn, "Events": [f"s3:{CREATED}"], "Filter": {"Key": {"FilterRules": names}}}
    set_rules(half, bucket, rule)
    assert half.s3.get_bucket_notification_configuration(Bucket=bucket)["QueueConfigurations"] == [rule]
    receiver.refused.add("in/bad.jpg")
    for key in ("in/bad.jpg", "in/a.png", "out/a.jpg", "in/a.jpg"):
        half.s3.put_object(Bucket=bucket, Key=key)
    half.s3.delete_object(Bucket=bucket, Key="in/a.jpg")
    wait_until(lambda: receiver.events() and waiting(bucket) == 1)
    assert receiver.events() == {(CREATED, "in/a.jpg")}
    assert "will be lost: 1" in refusal("webhook", "delete", bucket)
    half.s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={})
    half.s3.put_object(Bucket=bucket, Key="in/late.jpg")
    assert waiting(bucket) == 1
    holdfast("webhook", "delete", bucket, "--yes")


def mistakes(half: Half) -> None:
    """a bucket can name only a webhook that an operator has set, and a test tells why a receiver fails"""
    bucket = half.bucket("mistakes")
    receiver, arn = webhook(bucket)
    for rule in ({"QueueArn": "arn:aws:sqs:::absent"}, {"QueueArn": receiver.url}, {"Events": ["s3:ObjectCreated"]}):
        configuration = {"QueueConfigurations": [{"QueueArn": arn, "Events": [f"s3:{CREATED}"]} | rule]}
        assert error_of(half.s3.put_bucket_notification_configuration, Bucket=bucket, NotificationConfiguration=configuration) == ("InvalidArgument", 400)
    assert "confirmed" in holdfast("webhook", "test", bucket) and "secret" not in holdfast("webhook", "list", "--json")
    receiver.stop()
    assert "refused" in refusal("webhook", "test", bucket)
    assert "https://" in refusal("webhook", "set", "other", "example.test/events")


for each in halves():
    side_by_side(each, every_kind, filters, mistakes)

with check(f"a receiver that is down for {OUTAGE_S} s misses no event, although each node is killed meanwhile"):
    nodes.start(VICTIM)
    listener, _ = webhook("outage")
    holdfast("mb", "hf://outage")
    holdfast("bucket", "set", "outage", "--notify", "outage")
    listener.stop()
    written: set[tuple[str, str]] = set()
    for victim in range(3):
        nodes.kill(victim)
        writer, until = harness.s3_client(S3_ENDPOINTS[(victim + 1) % 3]), time.monotonic() + OUTAGE_S / 3
        while time.monotonic() < until:
            writer.put_object(Bucket="outage", Key=(key := f"k{len(written)}"))
            written.add((CREATED, key))
            time.sleep(min(0.2, OUTAGE_S / 1000))
        nodes.start(victim)
    assert waiting("outage") == min(len(written), 1000) and not listener.records
    listener.start()
    began = time.monotonic()
    wait_until(lambda: listener.events() == written, 60 + OUTAGE_S / 10)
    print(f"     {len(written)} events came in {len(listener.records)} deliveries, within {time.monotonic() - began:.0f} s")
    wait_until(lambda: waiting("outage") == 0)

harness.finish()
