"""`--witness`: a server with three disks, a server with one, and a witness (rules W1 to W5).

A round takes one machine. It cuts both its links, then the link between the other two, and then destroys and replaces the machine.
So three rounds cut every link alone and in each pair.

**Invariant**: a round waits for a green status only at its end. The machine is destroyed as soon as the last cut ends, because the
cluster promises to survive the loss of one host at any moment.
"""

import shutil
import time
from contextlib import suppress
from itertools import count

from fixtures.pieces import pieces_in

from gauntlet.clients import SIZES, Client
from gauntlet.nemesis import OUTAGE_S, Nemesis, both_ways
from gauntlet.oracle import Violation
from gauntlet.s3 import Store, Unknown
from gauntlet.sites import patiently, wait_for

# The first server has a majority of the members, which must not make it a majority of the voters (rule W4).
FOUNDERS_DISKS = (3, 1, 1)
FAULTS = ("cut_node", "cut_pair", "destroy_node")
# The requests that meet the beginning of a fault may fail, but no later ones.
SERVES_WITHIN_S = 45


class ChunkWriter(Client):
    """Its bodies are too large for a row, so they need the witness whenever a server is out of reach."""

    def body(self):
        return self.random.randbytes(max(SIZES))


class WitnessNemesis(Nemesis):
    def __init__(self, oracle, *arguments):
        super().__init__(*arguments)
        self.oracle, self.numbers = oracle, count()
        self.turns = self.random.sample(self.cluster.servers, len(self.cluster.servers))

    def play_round(self):
        victim, *others = self.turns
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

    def finish_turns(self):
        """Also a short run destroys each founder."""
        while not self.tally.violations and self.tally.faults["destroy_node"] < len(self.turns):
            self.play_round()

    def writer(self, servers):
        store = Store(self.tally, lambda: [server for server in self.cluster.shuffled() if server in servers])
        return ChunkWriter(f"turn{next(self.numbers)}", self.random.random(), store, self.oracle, ["plain"])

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
