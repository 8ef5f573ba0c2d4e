"""The faults. Each round begins one *change* of disks, members or codes, plays *outages* while it runs, and waits for a green status.

Both are dealt from shuffled decks, so every kind comes up before any is repeated. The seed alone decides kinds, targets and durations.

**Invariants**: only one machine loses disks between two green statuses (P1, K6), and at most two machines are impaired at once.
A damaged file counts as the loss of its disk.

`OUTAGES` leaves out partitions, clock jumps, full disks and flipped bits. After those, a read may be outdated, or damage may stay
unnoticed until the next loss. `partitions.py` plays them, for clients that allow that.
"""

import os
import random
import shutil
import signal
import time
from collections import Counter
from contextlib import ExitStack, contextmanager, suppress
from itertools import product

from damage import files
from fixtures.pieces import pieces_in

from gauntlet.sites import FOUNDERS, wait_for

DAMAGES = ("damage_journal", "damage_table", "damage_segment")
CHANGES = ("add_node", "wipe_node", "drain_node", "add_disk", "wipe_disk", "swap_disk", "drain_disk", "convert", *DAMAGES)
NODE_OUTAGES = ("kill_node", "pause_node", "cut_node")
OUTAGES = (*NODE_OUTAGES, "kill_disk", "pause_disk", "cut_link", "cut_pair", "lose_packets", "kill_replica")
LOSSES = ("wipe_node", "wipe_disk", "swap_disk", *DAMAGES)
DRAINS = ("drain_node", "drain_disk")
CODES, MEMBERS_MIN = ("2+2", "3+2", "off"), 5
# The shortest outage ends before gossip declares a member down, and the longest after it.
OUTAGE_S = (2, 8)
# Clocks may differ by a minute.
CLOCK_SHIFTS_S = (*range(-45, -4), *range(5, 46))
# A full disk is below the server's reserve, but still has room for its journal.
FULL_DISK_FREE_BYTES = 64 << 20
FLIPPED_PIECES = 8
AT_ONCE = ("--yes", "--no-wait")


def signal_all(pids, number):
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def both_ways(one, other):
    return [(one, other), (other, one)]


class Nemesis:
    def __init__(self, seed, cluster, replica, new_server):
        self.cluster, self.replica, self.new_server = cluster, replica, new_server
        self.random, self.tally, self.hosts = random.Random(seed), cluster.tally, cluster.servers[0].hosts
        self.changes, self.outages, self.code = [], [], CODES[0]
        # For each (sender, receiver, filter), the number of outages that currently drop its packets.
        self.cut_links = Counter()
        self.slots = range(replica.servers[0].slot if replica else len(cluster.servers))

    def upgrade(self, binary):
        """Upgrades one machine after the other, and plays faults while the releases are mixed.

        Unlike in docs/operate/upgrade.md, each machine changes its program while it has debts, and the first one is killed.
        """
        servers = self.random.sample(self.cluster.servers, len(self.cluster.servers))
        for server, following in zip(servers, [*servers[1:], servers[0]], strict=True):
            with self.outage_with_debts(following, holder=server):
                self.tally.fault("upgrade", server.host)
                server.power_off() if server is servers[0] else server.stop()
                server.binary = binary
                self.cluster.store.early_ticks_until = time.monotonic() + 20
                self.cluster.store.is_upgraded = server is servers[-1]
                server.power_on()
            if server is not servers[-1]:
                # Here the last release delivers to the new one. Above it is the other way round.
                with self.outage_with_debts(server, holder=following):
                    time.sleep(self.random.uniform(*OUTAGE_S))
                self.play_mixed_round()

    @contextmanager
    def outage_with_debts(self, server, holder):
        """Impairs a machine, and enters once the holder has each kind of debt. It leaves when the status is green again."""
        with self.outage(self.random.choice(NODE_OUTAGES), server):
            wait_for(f"hints and strays for {server.host}", lambda: [kind for kind, count in self.debts(holder).items() if not count])
            self.tally.say(f"outstanding: {self.debts(holder)}")
            yield
        self.cluster.settle()

    def debts(self, holder):
        """Counts the hints and the strays that a machine has yet to deliver."""
        debts = holder.owed()
        # On one of three machines, an only disk is a home of every partition. So it never stands in for another.
        if len(holder.disks) == 1:
            del debts["hints"]
        return debts

    def play_mixed_round(self):
        """Its change keeps the set of machines, because each of them is still to be upgraded or impaired."""
        self.play_change(self.random.choice([kind for kind in CHANGES if kind not in ("add_node", "drain_node") and self.targets(kind)]))

    def play_round(self):
        self.changes = self.changes or self.random.sample(CHANGES, len(CHANGES))
        change = next((kind for kind in self.changes if self.targets(kind)), "add_disk")
        self.changes = [kind for kind in self.changes if kind != change]
        self.play_change(change)

    def play_change(self, change):
        target = self.random.choice(self.targets(change))
        with getattr(self, change)(target):
            self.tally.fault(change, self.cluster.servers[-1].host if change == "add_node" else getattr(target, "host", target))
            with ExitStack() as outages:
                for kind, server in self.outages_during(change, target):
                    outages.enter_context(self.outage(kind, server))
                    time.sleep(self.random.uniform(*OUTAGE_S))
        self.cluster.settle()

    def outages_during(self, change, target):
        """Yields two outages. A draining or refilling machine is impaired already, so it gets one of them."""
        others = [server for server in self.cluster.servers if server is not target]
        if change in DRAINS:
            # A drain can end within seconds, so its machine comes first.
            yield self.random.choice(NODE_OUTAGES), target
            yield self.deal_outage(others)
        elif change in LOSSES:
            yield self.deal_outage(others)
            yield self.random.choice(NODE_OUTAGES), target
        else:
            yield self.deal_outage(self.cluster.servers)
            yield self.deal_outage(self.cluster.servers)

    def targets(self, change):
        servers, surplus = self.cluster.servers, self.cluster.disk_count() - MEMBERS_MIN
        several = [server for server in servers if len(server.disks) > 1]
        match change:
            case "add_node":
                return [min(set(self.slots) - {server.slot for server in servers})]
            case "wipe_node":
                # With three hosts or more and a majority of the disks elsewhere, no code here puts three fragments on one host (E2).
                return [server for server in several if 2 * len(server.disks) < self.cluster.disk_count()]
            case "drain_node":
                return [server for server in servers if len(server.disks) <= surplus and len(servers) > FOUNDERS]
            case "add_disk":
                return [min(servers, key=lambda server: len(server.disks))]
            case "drain_disk":
                return [max(several, key=lambda server: len(server.disks))] if surplus and several else []
            case "convert":
                return [code for code in CODES if code != self.code]
        return several

    def deal_outage(self, servers):
        def victims(kind):
            if kind == "kill_replica":
                return [server for server in self.replica.servers if not server.is_away]
            # The launcher retires a disk at its third failure.
            has_workers = [server for server in servers if len(server.disks) > 1 and server.killed_workers < 2]
            return [server for server in (has_workers if kind.endswith("_disk") else servers) if not server.is_away]

        if not any(map(victims, self.outages)):
            self.outages += self.random.sample(OUTAGES, len(OUTAGES))
        kind = next(filter(victims, self.outages))
        self.outages.remove(kind)
        return kind, self.random.choice(victims(kind))

    @contextmanager
    def outage(self, kind, server):
        with getattr(self, kind)(server):
            server.is_away = True
            self.tally.fault(kind, server.host)
            yield
        server.is_away = False
        self.tally.record(f"== {kind} of {server.host} has ended")

    @contextmanager
    def kill_node(self, server):
        server.power_off()
        yield
        server.power_on()

    kill_replica = kill_node

    @contextmanager
    def kill_disk(self, server):
        """The launcher restarts the worker."""
        os.kill(self.worker(server), signal.SIGKILL)
        server.killed_workers += 1
        yield

    def worker(self, server):
        disk = self.random.choice(server.disks)
        wait_for(f"the worker of {disk}", lambda: disk not in server.workers())
        return server.workers()[disk]

    def pause_node(self, server):
        return self.paused([server.launcher.pid, *server.children()])

    def pause_disk(self, server):
        return self.paused([self.worker(server)])

    @contextmanager
    def paused(self, pids):
        signal_all(pids, signal.SIGSTOP)
        yield
        signal_all(pids, signal.SIGCONT)

    def partition(self, *side):
        """Separates these machines from all others."""
        inside = [server.slot for server in side]
        return self.cut([link for one in inside for other in self.slots if other not in inside for link in both_ways(one, other)])

    cut_node = partition

    def link_to(self, server):
        return self.random.choice([other.slot for other in self.cluster.servers if other is not server]), server.slot

    def cut_link(self, server):
        """Drops the packets from one other machine to this one. All other links keep working."""
        return self.cut([self.link_to(server)])

    def cut_pair(self, server):
        """Two machines cannot reach each other, while all others reach both."""
        return self.cut(both_ways(*self.link_to(server)))

    def lose_packets(self, server):
        """Drops a fifth of the packets between two machines."""
        return self.cut(both_ways(*self.link_to(server)), "lossy")

    @contextmanager
    def cut(self, links, packet_filter="cut"):
        rules = [(*link, packet_filter) for link in links]
        for rule in rules:
            if not self.cut_links[rule]:
                self.hosts.drop(*rule)
        self.cut_links.update(rules)
        yield
        self.cut_links -= Counter(rules)
        for rule in rules:
            if not self.cut_links[rule]:
                self.hosts.pass_again(*rule)

    @contextmanager
    def shift_clock(self, server):
        server.clock.set(f"{self.random.choice(CLOCK_SHIFTS_S):+d}")
        yield
        server.clock.set("+0")

    def fill_disk(self, server):
        return server.device.nearly_full(FULL_DISK_FREE_BYTES)

    @contextmanager
    def flip_bits(self, server):
        """Damages the bodies of some chunks, whether the machine runs or not."""
        # The number of pieces depends on the clients, and must not change the later draws.
        draw = random.Random(self.random.random())
        pieces = [piece for piece in pieces_in(server.root) if 0 < piece.body_bytes <= piece.segment.stat().st_size - piece.body_at]
        for piece in draw.sample(pieces, min(FLIPPED_PIECES, len(pieces))):
            piece.flip_a_bit(draw.random())
            self.tally.record(f"a bit of {piece.key} is flipped in {piece.segment}")
            self.tally.count(self.tally.faults, "flipped_bit")
        yield

    @contextmanager
    def add_node(self, slot):
        server = self.new_server(slot)
        self.join(server)
        self.add(server)
        self.cluster.servers.append(server)
        yield

    def join(self, server):
        server.day_s = self.cluster.servers[0].day_s
        seeds = ",".join(other.node_address for other in self.cluster.servers)
        server.flags = [f"--join={seeds}", f"--token={self.cluster.command('cluster', 'token').stdout.strip()}"]
        server.power_on()

    @contextmanager
    def add_disk(self, server):
        server.stop()
        server.mount_disk()
        server.power_on()
        self.add(server)
        yield

    def add(self, server):
        self.cluster.command("cluster", "add", self.cluster.member(server, server.disks[-1])["name"], *AT_ONCE)

    def wipe_disk(self, server):
        return self.wiped(server, [self.random.choice(server.disks)])

    def wipe_node(self, server):
        """The repair completes the stripes of earlier rounds. Newer writes must survive the loss of a host by rules E3 and K6."""
        self.cluster.command("repair")
        return self.wiped(server, server.disks)

    @contextmanager
    def wiped(self, server, disks):
        """The members lose their stores, and keep their identities."""
        server.power_off()
        for disk in disks:
            shutil.rmtree(disk / "store")
        server.power_on("--disk-lost=fill")
        # An outage restarts the machine without that flag, which a member without a store would refuse.
        wait_for("the new stores", lambda: [disk for disk in disks if not (disk / "store/FORMAT").exists()])
        yield

    def damage_journal(self, server):
        return self.damaged(server, product(["journal"], ["flipped-bit", "shortened", "removed"]))

    def damage_table(self, server):
        """Damages a table, or one of the two files that say which tables a keyspace has."""
        lists = product(["keyspace-version", "keyspace-current"], ["flipped-bit", "shortened"])
        return self.damaged(server, [*lists, *product(["table"], ["shortened", "removed"])])

    def damage_segment(self, server):
        return self.damaged(server, product(["sealed-segment", "open-segment"], ["shortened", "removed"]))

    @contextmanager
    def damaged(self, server, kinds_and_faults):
        """Damages one file of one disk while its machine is stopped or killed. The member must heal without a flag or a command."""
        choices, seed = list(product(server.disks, kinds_and_faults)), self.random.getrandbits(32)
        self.random.shuffle(choices)
        end = self.random.choice([server.stop, server.power_off])
        end()
        for disk, (kind, fault) in choices:
            # A young disk has no table and no sealed segment.
            with suppress(files.NotApplicable):
                self.tally.say(f"after {end.__name__}, {server.host}/{disk.name} has {files.damage(disk, kind, fault, seed)}")
                break
        else:
            raise files.NotApplicable(f"{server.host} has no file for any of {choices}")
        server.power_on()
        yield

    @contextmanager
    def swap_disk(self, server):
        """An empty disk joins as a new member, and replaces the lost one without an operator."""
        disk = self.random.choice(server.disks)
        server.power_off()
        shutil.rmtree(disk)
        disk.mkdir()
        server.power_on()
        yield

    @contextmanager
    def drain_node(self, server):
        with self.draining(server, server.disks):
            yield
        self.cluster.servers.remove(server)

    @contextmanager
    def drain_disk(self, server):
        disk = self.random.choice(server.disks)
        with self.draining(server, [disk]):
            yield
        server.disks.remove(disk)
        server.power_on()

    @contextmanager
    def draining(self, server, disks):
        names = {self.cluster.member(server, disk)["name"] for disk in disks}
        self.cluster.command("cluster", "drain", *names, *AT_ONCE)
        yield
        other = next(other for other in self.cluster.servers if other is not server)
        wait_for("the end of the drain", lambda: names & {member["name"] for member in other.get("/v1/layout/status")["members"]})
        server.power_off()

    @contextmanager
    def convert(self, code):
        """The bucket `plain` never has the code of the others, so two conversions run at once."""
        self.code = code
        self.cluster.command("cluster", "erasure", code, *AT_ONCE)
        self.cluster.command("bucket", "set", "plain", "--erasure", CODES[(CODES.index(code) + 2) % len(CODES)], *AT_ONCE)
        yield
