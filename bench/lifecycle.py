"""Measures lifecycle passes over many keys: two in which nothing is due, and one that deletes all.

One client puts and gets 4 KiB in another bucket: before the passes, and during the first minute of the first and the last. Needs boto3.
"""

import argparse
import re
import subprocess
import time
import urllib.request

from features import cpu_s
from healing import Cluster, until
from members import BUCKET, p99_ms

NODES = 3
# Objects expire when they are an hour old at the earliest, which is 25 s of such a day.
DAY_S = 600


def counted(cluster: Cluster, name: str) -> int:
    pages = "".join(urllib.request.urlopen(f"{rest}/metrics", timeout=10).read().decode() for rest in cluster.rest)
    return sum(map(int, re.findall(rf"^holdfast_lifecycle_{name}_total (\d+)", pages, re.MULTILINE)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default="target/release/holdfast")
    parser.add_argument("--bench", default="target/release/holdfast-bench")
    for name, default in {"keys": 1_000_000, "port-base": 17500}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    cluster = Cluster(options.binary, options.port_base, NODES, ["--set", f"unsafe_lifecycle_day_s={DAY_S}"])
    try:
        s3, pids = cluster.client(0), [str(cluster.pid(node)) for node in range(NODES)]
        s3.create_bucket(Bucket=BUCKET)
        load = [options.bench, *(f"--endpoint={url}" for url in cluster.s3), "--bucket=aging", f"--keys={options.keys}", "--step=load", "--idle-after=0"]
        subprocess.run(load, env=cluster.environment, check=True, stdout=subprocess.DEVNULL)
        # The stores compact for a while after the load.
        time.sleep(30)
        began = time.monotonic()
        print("before: put and get p99 {:.1f} and {:.1f} ms".format(*p99_ms(s3, lambda: time.monotonic() > began + 20)), flush=True)
        for name, expiration, has_client in (("examined", {"Days": 9999}, True), ("examined", {"Days": 9998}, False), ("expired", {"Date": "2020-01-01"}, True)):
            first = counted(cluster, name)
            rule = {"Status": "Enabled", "Filter": {}, "Expiration": expiration}
            s3.put_bucket_lifecycle_configuration(Bucket="aging", LifecycleConfiguration={"Rules": [rule]})
            while counted(cluster, name) == first:
                time.sleep(0.2)
            began = looked = time.monotonic()

            def is_over() -> bool:
                nonlocal looked
                if time.monotonic() < looked + 1:
                    return False
                looked = time.monotonic()
                return looked > began + 60 or counted(cluster, name) - first >= options.keys

            if has_client:
                print("while keys are {}: put and get p99 {:.1f} and {:.1f} ms".format(name, *p99_ms(s3, is_over)), flush=True)
            # The CPU is that of the rest of the pass, in which the client is silent.
            left, before = options.keys - (counted(cluster, name) - first), cpu_s(pids)
            until(lambda: time.sleep(1) or counted(cluster, name) - first >= options.keys, 3 * 3600)
            cost = f", {(cpu_s(pids) - before) / left * 1e6:.0f} µs of CPU for each" if left > 0 else ""
            print(f"{options.keys} keys {name} in {time.monotonic() - began:.0f} s{cost}", flush=True)
        assert cluster.ask(0, "/v1/buckets/aging")["objects"] == 0
    finally:
        cluster.end()


if __name__ == "__main__":
    main()
