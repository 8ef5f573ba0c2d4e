"""`--witness`: a server with three disks, a server with one, and a witness (rules W1 to W5).

A round takes one machine. It cuts both its links, then the link between the other two, and then destroys and replaces the machine.
So three rounds cut every link alone and in each pair. Before that, each round kills one server and pauses the other, in turn.

**Invariant**: a round waits for a green status only at its end. The machine is destroyed as soon as the last cut ends, because the
cluster promises to survive the loss of one host at any moment.
"""

import shutil
import time
from contextlib import suppress
from itertools import count

from fixtures.pieces import pieces_in

from gauntlet.clients import PART_BYTES_MIN, SIZES, Client
from gauntlet.nemesis import OUTAGE_S, Nemesis, both_ways
from gauntlet.oracle import Violation
from gauntlet.s3 import Store, Unknown
from gauntlet.sites import patiently, wait_for

# The first server has a majority of the members, which must not make it a majority of the voters (rule W4).
FOUNDERS_DISKS = (3, 1, 1)
SERVER_OUTAGES = ("kill_node", "pause_node")
FAULTS = (*SERVER_OUTAGES, "cut_node", "cut_pair", "destroy_node")
# The requests that meet the beginning of a fault may fail, but no later ones.
SERVES_WITHIN_S = 45


class ChunkWriter(Client):
    """Its bodies are too large for a row, so they need the witness whenever a server is out of reach."""

    body_bytes = max(SIZES)

    def body(self):
        return self.random.randbytes(self.body_bytes)


class WitnessNemesis(Nemesis):
    def __init__(self, oracle, *arguments):
        super().__init__(*arguments)
        self.oracle, self.numbers = oracle, count()
        self.turns = self.random.sample(self.cluster.servers, len(self.cluster.servers))

    def play_round(self):
        victim, *others = self.turns
        self.interrupt_servers()
        with self.outage("cut_node", victim):
            self.require_service(others)
            with suppress(Unknown):
                self.writer([victim]).put()
                raise Violation(f"{victim.host} has acknowledged a write, although it reaches no other machine")
        with self.cut(both_ways(*(server.slot for server in others))):
            self.tally.fault("cut_pair", " and ".join(server.host for server in others))
            self.require_service(self.turns)
        self.destroy(victim)
        self.require_service(others)
        self.turns = [*others, self.replace(victim)]
        self.cluster.settle()

    def interrupt_servers(self):
        """The second server goes as soon as the first is back, which must then get the large object that it has missed from the witness."""
        servers = self.random.sample([server for server in self.turns if not server.is_witness], len(SERVER_OUTAGES))
        writers = []
        for kind, server in zip(SERVER_OUTAGES, servers, strict=True):
            others = [other for other in self.turns if other is not server]
            with self.outage(kind, server):
                for writer in writers:
                    writer.store = self.store_of([servers[0]])
                    patiently("a get of what a server has missed", writer.get, SERVES_WITHIN_S)
                writers.append(self.writer(others))
                # Such a body has two chunks.
                writers[-1].body_bytes = PART_BYTES_MIN
                patiently(f"a large put without {server.host}", writers[-1].put, SERVES_WITHIN_S)
                self.require_service(others)
            patiently(f"a put through the returned {server.host}", self.writer([server]).put, SERVES_WITHIN_S)

    def finish_turns(self):
        """Also a short run destroys each founder."""
        while not self.tally.violations and self.tally.faults["destroy_node"] < len(self.turns):
            self.play_round()

    def store_of(self, servers):
        return Store(self.tally, lambda: [server for server in self.cluster.shuffled() if server in servers])

    def writer(self, servers):
        return ChunkWriter(f"turn{next(self.numbers)}", self.random.random(), self.store_of(servers), self.oracle, ["plain"])

    def require_service(self, servers):
        """Each of these machines takes a write and returns it, and a race through them has a winner."""
        for server in servers:
            writer = self.writer([server])
            for request in (writer.put, writer.get):
                patiently(f"a {request.__name__} through {server.host}", request, SERVES_WITHIN_S)
        patiently("the winner of a race", self.writer(servers).race, SERVES_WITHIN_S)
        time.sleep(self.random.uniform(*OUTAGE_S))

    def destroy(self, server):
        server.power_off()
        self.cluster.servers.remove(server)
        for disk in server.disks:
            shutil.rmtree(disk)
        self.tally.fault("destroy_node", server.host)

    def replace(self, lost):
        """Follows docs/operate/witness.md. The new machine has another name and another address."""
        slot = min(set(self.slots) - {server.slot for server in self.turns})
        server = self.new_server(slot, disk_count=len(lost.disks), is_witness=lost.is_witness)
        self.join(server)
        self.cluster.servers.append(server)

        def unready():
            return [found for one in self.cluster.servers if not (found := one.status()["diagnosis"] or {}).get("recoverable")]

        wait_for("the status to advise `holdfast recover`", unready)
        self.cluster.attempt("recover", "--yes", "--no-wait")
        self.tally.say(f"{server.host} replaces {lost.host}")
        return server


def await_rest(cluster):
    [witness] = [server for server in cluster.servers if server.is_witness]
    wait_for("the witness to hold no chunk", lambda: sorted({piece.key for piece in pieces_in(witness.root)}))
