"""The run with `--sites`: three zones of two machines, joined by the relay of bench/scale/sites. The replica has a fourth site.

Each site is a switch and a router in a namespace of that network. The clients have a fast link to every switch, as if they stood beside
the machine that they ask. Machines keep their own namespaces, so that all other faults work as they do without sites.
"""

import argparse
import os
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import cycle
from pathlib import Path
from typing import Any, NamedTuple

from faults.hosts import Hosts, Impossible, sh
from scale.figures import Skipped
from scale.sites import network

from gauntlet.clients import Client
from gauntlet.conditions import require
from gauntlet.nemesis import OUTAGE_S, Nemesis
from gauntlet.oracle import Oracle
from gauntlet.s3 import TIMEOUT_S, Store, Unknown
from gauntlet.sites import Server

ZONES, MACHINES_PER_ZONE = 3, 2
# Some faults need a machine of several disks. Only one in each zone has two, because twelve members would overload two cores.
FOUNDERS_DISKS = (2, 2, 2, 1, 1, 1)
# One slot stays free for the machine that joins.
OFFSITE = len(FOUNDERS_DISKS) + 1
SITE_OUTAGES = ("cut_site", "kill_site")


class Link(NamedTuple):
    mbit: float
    # The round trip between two sites is the sum of theirs.
    round_trip_ms: float


def links(text: str) -> list[Link]:
    found = [Link(*map(float, link.split(":"))) for link in text.split(",")]
    if len(found) != ZONES or not all(link.mbit > 0 and link.round_trip_ms >= 0 for link in found):
        raise argparse.ArgumentTypeError(f"give {ZONES} links as MBIT:MS, with rates above 0, such as 100:10,50:20,20:40")
    return found


def require_relay() -> None:
    try:
        network.require()
    except Skipped as reason:
        raise Impossible(str(reason)) from None


def site_of(slot: int) -> int:
    return ZONES if slot == OFFSITE else slot % ZONES


class SiteHosts(Hosts):
    def __init__(self, links: list[Link]) -> None:
        super().__init__()
        self.links, self.cleanup = [*links, links[0]], ExitStack()
        self.made["namespaces"] = [self.namespace(slot) for slot in range(OFFSITE + 1)]

    def address(self, node: int) -> str:
        return f"{network.SUBNET}.{site_of(node)}.{10 + node}"

    def up(self) -> None:
        self.save()
        self.network = wan = self.cleanup.enter_context(network.Network(len(self.links)))
        for one, other in wan.pairs:
            wan.set_round_trip(one, other, self.links[one].round_trip_ms + self.links[other].round_trip_ms)
        for site, link in enumerate(self.links):
            wan.set_rate(site, link.mbit)
            router, port = f"/proc/{os.getpid()}/fd/{wan.namespaces[site]}", f"site{site}"
            sh("ip", "link", "add", port, "up", "type", "veth", "peer", "name", "clients", "netns", router)
            sh("ip", "address", "add", f"{network.SUBNET}.{site}.2/24", "dev", port)
            wan.ip(site, "link add lan up type bridge", f"address add {wan.address(site)}/24 dev lan", "link set clients master lan up")
            with wan.inside(site):
                Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        for slot in range(OFFSITE + 1):
            name, site = self.namespace(slot), site_of(slot)
            sh("ip", "netns", "add", name)
            wan.ip(site, f"link add port{slot} up master lan type veth peer name eth0 netns {name}")
            route = f"route add default via {wan.address(site)} congctl cubic"
            for command in ("link set lo up", "link set eth0 up", f"address add {self.address(slot)}/24 dev eth0", route):
                sh("ip", "-n", name, *command.split())
            self.nft(slot, "add table inet faults { set cut { type ipv4_addr; }; set lossy { type ipv4_addr; }; }")
            self.nft(slot, "add chain inet faults arriving { type filter hook input priority 0; }")
            self.nft(slot, "add rule inet faults arriving ip saddr @cut drop")
            self.nft(slot, "add rule inet faults arriving ip saddr @lossy numgen random mod 100 < 20 drop")

    def down(self) -> None:
        self.cleanup.close()
        super().down()


class SiteNemesis(Nemesis):
    """A site has the two machines that may be impaired at once, so it fails alone, between two green statuses."""

    def __init__(self, oracle: Oracle, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.oracle, self.site_outages = oracle, cycle(SITE_OUTAGES)

    def machines(self, site: int) -> list[Server]:
        return [server for server in self.cluster.servers if site_of(server.slot) == site]

    def wait_for_second_zone(self) -> None:
        zones = {(member["host"], member["zone"]) for member in self.cluster.servers[0].status()["members"]}
        require(zones == {(server.host, server.zone) for server in self.cluster.servers}, f"the zones are {zones}")
        self.cluster.command("cluster", "tune", "--second-zone=wait", "--yes")
        self.tally.say("writes wait for a second zone")
        self.cluster.settle()

    def debts(self, holder: Server) -> dict[str, int]:
        """Stand-ins are chosen in their home's zone first (rule Z2), so the debts of all machines count."""
        owed = [server.owed() for server in self.cluster.servers if not server.is_away]
        return {kind: sum(one[kind] for one in owed) for kind in holder.owed()}

    def targets(self, change: str) -> list[Any]:
        found: list[Any] = super().targets(change)
        if change == "drain_node":
            return [server for server in found if len(self.machines(site_of(server.slot))) > MACHINES_PER_ZONE]
        return found

    def play_round(self) -> None:
        kind = next(self.site_outages)
        site = self.random.choice([site for site in range(ZONES) if len(self.machines(site)) == MACHINES_PER_ZONE])
        for server in self.machines(site):
            server.is_away = True
        with getattr(self, kind)(site):
            self.tally.fault(kind, f"site{site}")
            time.sleep(self.random.uniform(*OUTAGE_S))
        for server in self.machines(site):
            server.is_away = False
        self.tally.record(f"== {kind} of site{site} has ended")
        self.cluster.settle()
        super().play_round()

    @contextmanager
    def kill_site(self, site: int) -> Iterator[None]:
        with ExitStack() as outages:
            for server in self.machines(site):
                outages.enter_context(self.kill_node(server))
            yield

    @contextmanager
    def cut_site(self, site: int) -> Iterator[None]:
        """The site takes plain writes that the others cannot see yet (docs/operate/sites.md), and the oracle allows no outdated read.

        So the clients leave it first, and their requests there end. It gets puts of new keys instead, which only the final checks read.
        """
        store, inside = self.cluster.store, self.machines(site)
        everywhere = store.machines
        store.machines = lambda: [server for server in everywhere() if server not in inside]
        time.sleep(TIMEOUT_S)
        self.hosts.network.cut(site)
        yield
        for server in inside:
            self.put_through(server)
        self.hosts.network.heal(site)
        store.machines = everywhere

    def put_through(self, server: Server) -> None:
        name = f"cut{self.tally.faults['cut_site']}-{server.host}"
        try:
            Client(name, self.random.random(), Store(self.tally, lambda: [server]), self.oracle, ["plain"]).put()
            self.tally.count(self.tally.acknowledged, "put_in_cut_site")
        except Unknown:
            self.tally.count(self.tally.unknown, "put_in_cut_site")
