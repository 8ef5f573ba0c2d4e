"""The outages of the run for availability. One or two overlap, and the next begin without waiting for a green status.

The `world` records which nodes and links work at each moment, and so decides which writes may fail (P2). It learns of an outage
before that begins, and of its end only afterwards.

**Invariants**: two working nodes that reach each other are always left. A clock jumps alone, because clocks choose between the
concurrent writes of two sides. Bits flip on only one node, so the other copies stay intact.
"""

import time
from contextlib import ExitStack, contextmanager, nullcontext
from functools import partial
from operator import itemgetter

from faults.world import World

from gauntlet.nemesis import Nemesis

# The number of cards that each kind has in the deck.
CARDS = {
    **{"partition": 5, "cut_node": 3, "cut_link": 2, "cut_pair": 2, "lose_packets": 1},
    **{"pause_node": 3, "kill_node": 5, "fill_disk": 2, "shift_clock": 2},
}
# These outages impair a node. The world uses these names for its states.
IMPAIRMENTS = {"kill_node": "killed", "pause_node": "paused", "fill_disk": "full"}
# These pairs never overlap on one node, and neither do two outages of one kind.
COLLISIONS = [{"pause_node", "kill_node"}, {"pause_node", "fill_disk"}]
SECOND_OUTAGE_SHARE, FLIP_SHARE = 0.6, 0.3
CALM_S = (0.5, 2, 4, 12)
# A restarted node on the small side of a partition never becomes ready, but must serve after this time.
START_S_MAX = 6
# A node polls its free space once a second.
ROOM_NOTICED_S = 3


class PartitionNemesis(Nemesis):
    def __init__(self, seed, cluster):
        super().__init__(seed, cluster, None, None)
        self.world, self.servers = World(), cluster.servers
        self.rotting = self.random.choice(self.servers)
        self.with_clocks = [server for server in self.servers if server.clock]
        # When each (server, outage) has ended, for as long as the node cannot be counted on yet.
        self.recovering, self.powered_off = {}, set()
        # Given the small side of a partition, this returns a context manager that lasts as long as the partition.
        self.during_partition = lambda side: nullcontext()

    def play_round(self):
        draw = self.random
        first, end_s = self.deal(), draw.uniform(4, 16)
        plan = [(0, end_s, *first)]
        if first[0] != "shift_clock" and draw.random() < SECOND_OUTAGE_SHARE:
            begin_s = draw.uniform(1, end_s / 2 + 1)
            plan.append((begin_s, begin_s + draw.uniform(4, 14), *self.deal(first)))
        if draw.random() < FLIP_SHARE:
            plan.append((1, 1, "flip_bits", self.rotting))
        self.play(plan)
        self.watch(draw.choice(CALM_S))

    def play_smoke(self):
        """Plays the most telling outages within 38 s. Returns the names of those during which writes must have been acknowledged."""
        one, other, killed = self.random.sample(self.servers, 3)
        plan = [(3, 13, "partition", one, other), (6, 12, "kill_node", killed)]
        plan += [(16, 23, "pause_node", self.random.choice(self.servers)), (25, 32, "fill_disk", self.random.choice(self.servers))]
        self.play([*plan, (8, 8, "flip_bits", self.rotting), *((34, 38, "shift_clock", server) for server in self.with_clocks[:1])])
        return [name_of(*outage) for _, _, *outage in plan]

    def deal(self, first=None):
        """Returns the kind and the victims of an outage, which may overlap the given first one."""

        def victims(kind):
            if kind == "shift_clock":
                return [] if first else self.with_clocks
            collides = first and (kind == first[0] or {kind, first[0]} in COLLISIONS)
            return [server for server in self.servers if not (collides and server in first)]

        if not any(map(victims, self.outages)):
            deck = [kind for kind, cards in CARDS.items() for _ in range(cards) if kind != "shift_clock" or self.with_clocks]
            self.outages += self.random.sample(deck, len(deck))
        kind = next(filter(victims, self.outages))
        self.outages.remove(kind)
        return kind, *self.random.sample(victims(kind), 2 if kind == "partition" else 1)

    def play(self, plan):
        """Each entry has the seconds at which an outage begins and ends, its kind, and its victims."""
        began, steps = time.monotonic(), []
        for begin_s, end_s, *outage in plan:
            stack = ExitStack()
            steps += [(begin_s, partial(stack.enter_context, self.outage(*outage))), (end_s, stack.close)]
        for at_s, step in sorted(steps, key=itemgetter(0)):
            self.watch(began + at_s - time.monotonic())
            step()

    @contextmanager
    def outage(self, kind, server, *others):
        name = name_of(kind, server, *others)
        self.tally.fault(kind, name.removeprefix(f"{kind} "))
        self.world.fault(name, True)
        if kind in IMPAIRMENTS:
            self.recovering.pop((server, kind), None)
            self.world.mark(server.slot, IMPAIRMENTS[kind])
        with getattr(self, kind)(server, *others), self.during_partition([server, *others]) if kind == "partition" else nullcontext():
            yield
        if kind in IMPAIRMENTS:
            self.recovering[server, kind] = time.monotonic()
        if kind == "fill_disk":
            self.world.fault(f"{name} until a moment ago", True)
        self.world.fault(name, False)
        self.tally.record(f"== {name} has ended")

    @contextmanager
    def kill_node(self, server):
        self.check_processes()
        self.powered_off.add(server)
        with super().kill_node(server):
            yield
        self.powered_off.remove(server)

    @contextmanager
    def cut(self, links, packet_filter="cut"):
        """A lossy link counts as cut, because nothing promises how fast it is."""
        self.world.set_cut(links, True)
        with super().cut(links, packet_filter):
            yield
        self.world.set_cut(set(links) - {rule[:2] for rule in self.cut_links}, False)

    def check_processes(self):
        for server in self.servers:
            if server not in self.powered_off and server.launcher.poll() is not None:
                self.tally.violation(f"{server.host} has ended by itself with {server.launcher.returncode}:\n{server.logged()[-1500:]}")
                self.world.mark(server.slot, "killed")
                server.power_on()
                self.recovering[server, "kill_node"] = time.monotonic()

    def has_recovered(self, server, kind, waited_s):
        if kind == "kill_node":
            return waited_s > START_S_MAX or server.is_ready()
        return kind == "pause_node" or waited_s > ROOM_NOTICED_S

    def watch(self, seconds):
        """Sleeps. Meanwhile it notices processes that have ended, and tells the world of nodes that serve again."""
        deadline = time.monotonic() + seconds
        while True:
            self.check_processes()
            for (server, kind), since in list(self.recovering.items()):
                if self.has_recovered(server, kind, time.monotonic() - since):
                    del self.recovering[server, kind]
                    self.world.clear(server.slot, IMPAIRMENTS[kind])
                    self.world.fault(f"{name_of(kind, server)} until a moment ago", False)
            if time.monotonic() >= deadline:
                return
            time.sleep(0.05)

    def await_recovery(self):
        while self.recovering:
            self.watch(0.05)


def name_of(kind, *victims):
    return " ".join([kind, *(server.host for server in victims)])
