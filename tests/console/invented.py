"""Clusters that nobody here can start: 3 or 100 nodes, or hosts full of disks, as a node of such a cluster would tell it."""

import json
import random

STATS = {"failed_per_s": 0, "bytes_in_per_s": 1, "bytes_out_per_s": 1, "p50_ms": 2, "p99_ms": 9, "in_flight": 1, "for_slow_members": 0,
         "refused": 0, "memory_bytes": 5e7, "disk_used_bytes": 1e9, "disk_total_bytes": 1e12, "clock_off_ms": None, "uptime_s": 100}
DISK_ERROR = "Input/output error (os error 5) in <img src=x>"


def diagnosis(problem):
    return {"problem": problem, "risk": "Nothing is lost.", "action": "Bring it back.", "recoverable": False, "others": []}


def serve(page, count):
    """Has a page see a cluster of so many nodes: the second is down, two hold writes for it."""
    chooser = random.Random(count)
    zones = 5 if count > 10 else 3
    members = [{"id": f"{number:016x}", "name": f"node-{number}", "zone": f"zone-{number % zones + 1}", "capacity_bytes": 1 << 40}
               for number in range(count)]
    lists = [chooser.sample(range(count), min(4, count)) for _ in range(1024)]
    down, holders = members[1]["id"], {2, 5 % count}

    def told(number, member):
        return dict(member, self=number == 0, up=number != 1, state="down" if number == 1 else "up", since="2026-01-01T00:00:00.000Z",
                    maintenance=False, hints_owed=0, facts=None, clock_ahead_ms=0, s3="", rest="", address="")

    view = {
        "status": "success", "role": "node", "level": "watch", "partitions": len(lists), "epoch": 1, "checked": {"scrub": {}},
        "headline": f"1 of {count} nodes is down.",
        "diagnosis": diagnosis("node-1 is down for 4 min."),
        "findings": [{"message": message, "what_to_do": "start the nodes that are down"} for message in (
            "node-1 is down for 4 min.", "Some objects have 2 copies instead of 3 until it is back.",
            "1,624 writes wait for node-1 on node-2 and node-5.")],
        "node": {"id": members[0]["id"], "name": "node-0"},
        "members": [told(number, member) for number, member in enumerate(members)],
        "stats": {member["id"]: dict(STATS, requests_per_s=40, hints=[{"for": down, "count": 812}] if number in holders else [])
                  for number, member in enumerate(members) if number != 1},
    }
    requests = [{"verb": chooser.choice(["put", "get"]), "bucket": "shop", "key": f"orders/{number}.json", "partition": number,
                 "via": number % count, "coordinator": lists[number][0], "homes": lists[number][:3], "answered": lists[number][:2],
                 "down": [], "hinted": [], "took_us": 2100} for number in range(10)]
    route(page, {"members": members, "lists": lists}, view=view, requests=requests)


def serve_disks(page, hosts):
    """Has a page see so many hosts of 12 disks. The third disk of the second host has failed."""
    chooser = random.Random(hosts)
    members = [{"id": f"{host * 12 + disk:016x}", "name": f"store-{host + 1}-d{disk + 1}", "host": f"store-{host + 1}", "zone": "default",
                "path": f"/mnt/d{disk + 1}", "capacity_bytes": 16 << 40} for host in range(hosts) for disk in range(12)]
    lists = [[host * 12 + chooser.randrange(12) for host in chooser.sample(range(hosts), 4)] for _ in range(4096)]
    failed = members[14]
    idle = {"host": failed["host"], "path": failed["path"], "member": failed, "cause": "failed", "error": DISK_ERROR, "since": None,
            "what_to_do": "mount an empty disk at that path"}
    view = {
        "status": "success", "role": "node", "level": "watch", "epoch": 1, "members_are_disks": True, "node": members[0],
        "headline": f"1 of {len(members)} disks is down.", "findings": [], "idle_disks": [idle],
        "tolerance": "Can lose 1 disk.", "diagnosis": diagnosis(f"{failed['name']} has failed: {DISK_ERROR}"),
        "protection": {
            "sentence": "Can lose 1 disk.", "notes": [],
            "disks": 1, "writable_disks": 1, "hosts": 0, "healthy_disks": 2, "healthy_hosts": 1,
        },
        "drives": {member["id"]: {"device": f"/dev/sd{'abcdefghijkl'[number % 12]}", "model": "ST16000NM001G", "serial": f"ZL2K{number:04}",
                                  "is_remembered": member is failed} for number, member in enumerate(members)},
        "members": [dict(member, up=member is not failed, state="down" if member is failed else "up", role="serving", maintenance=False)
                    for member in members],
        "stats": {member["id"]: dict(STATS, requests_per_s=40, disk_total_bytes=16 << 40, disk_used_bytes=chooser.uniform(6, 7) * 2**40)
                  for member in members if member is not failed},
    }
    route(page, {"members": members, "lists": lists, "members_are_disks": True}, view=view)


def route(page, layout, **events):
    stream = "".join(f"event: {kind}\ndata: {json.dumps(data)}\n\n" for kind, data in events.items())
    layout = {"epoch": 1, "partition_bits": len(layout["lists"]).bit_length() - 1, **layout}
    page.route("**/v1/layout", lambda route: route.fulfill(json=layout))
    page.route("**/v1/cluster/stream", lambda route: route.fulfill(body=stream, content_type="text/event-stream"))
