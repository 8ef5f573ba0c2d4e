"""Machines in network namespaces of their own, whose links are cut, and which are cloned, moved, or given another's disk (rules F6, F7).

The operator has a namespace too, and reaches every machine. After the first disturbance of a healthy cluster, every machine must name it.
"""

import random
import subprocess
import time
from contextlib import ExitStack, suppress
from functools import partial
from http.client import HTTPException

from damage import files
from fixtures.machine import Machine
from scale.sites.network import Network, require

from explorer import hands
from explorer.oracle import FALSE_VERDICT, Violation
from explorer.world import NEW_HOSTS, World, host_of, waited

VERBS = {"cut": 5, "cut-one-way": 3, "isolate": 2, "clone": 3, "move": 2, "fall-back": 3}
# A link is down after 9 s at most, and a cut after 10 s more.
NOTICED_S, NAMED_WITHIN_S = 20, 60
# Each of up to five steps may need one further site.
STEPS_MAX = 5


def kind_of(status):
    return (status["diagnosis"] or {}).get("kind")


class SitesWorld(World):
    def __init__(self, shape, binary, home, port_base, log):
        require()
        self.exits = ExitStack()
        self.network = self.exits.enter_context(Network(1 + len(shape.hosts) + len(NEW_HOSTS) + STEPS_MAX))
        operator, *self.free_sites = self.network.sites
        self.exits.enter_context(self.network.inside(operator))
        # The site of each machine, the cut directions between machines, the running clones, and the machine of each moved disk.
        self.sites, self.cuts, self.clones, self.moved = {}, set(), [], {}
        self.firewalls = self.exits.enter_context(ExitStack())
        super().__init__(shape, binary, home, port_base, log)
        faults = {"cut": self.cut, "cut-one-way": self.cut_one_way, "isolate": self.isolate, "clone": self.clone}
        faults |= {"move": self.move, "fall-back": self.fall_back, "move-disk": self.move_disk}
        # Only scripted stories have these.
        faults |= {f"cut-{protocol}": partial(self.cut_protocol, protocol) for protocol in ("udp", "tcp")}
        self.own_faults = {verb: lambda run, _step, fault=fault: self.strike(run, fault) for verb, fault in faults.items()}
        self.own_hands = {
            "check_network": lambda *_: (lambda: self.set_cuts(set())) if self.cuts else None,
            "stop_twin": lambda *_: self.stop_clones if self.clones else None,
            "move_disk": lambda *_: (lambda: self.set_moved({})) if self.moved else None,
            "bring_back": self.bring_back_with_line,
        }

    def machine_at(self, host, site):
        work = self.home / f"site-{site}" / "work"
        work.mkdir(parents=True)
        return Machine(self.binary, work, host, self.port_base, self.network.address(site), self.network.wrapper(site))

    def new_machine(self, host):
        self.sites[host] = self.free_sites.pop(0)
        return self.machine_at(host, self.sites[host])

    def members_of(self, host):
        return [member for member in self.paths if self.moved.get(member, host_of(member)) == host]

    def close(self):
        for machine, _ in self.clones:
            machine.power_off()
        super().close()
        self.exits.close()

    def strike(self, run, fault):
        """A fault gets two running machines, and returns what each machine's status must come to show."""
        hosts, draw = self.running(), random.Random(f"{run.story.seed} {next(self.numbers)}")
        if len(hosts) < 2:
            return
        was_healthy = not (self.cuts or self.clones or self.moved or self.stopped or self.gone)
        one, other = draw.sample(hosts, 2)
        self.log(f"strikes {one}, beside {other}")
        is_named = fault(one, other)
        if not was_healthy:
            time.sleep(NOTICED_S)
            return
        for host in hosts:
            self.await_status(host, is_named)

    def await_status(self, host, is_named):
        status = {}

        def is_shown():
            with suppress(OSError, HTTPException):
                status.update(self.machines[host].status())
                return is_named(host, status)
            return False

        if not waited(is_shown, NAMED_WITHIN_S):
            raise Violation(FALSE_VERDICT, f"{host} says: {status.get('sentence')} {status.get('tolerance')} {status.get('diagnosis')}")
        self.log(f"{host} says: {' | '.join((status['diagnosis'] or {}).get(line, '') for line in ('problem', 'risk', 'action'))}")

    def set_cuts(self, cuts):
        self.cuts = cuts
        self.firewalls.close()
        cut_sites = {(self.sites[one], self.sites[other]) for one, other in cuts}
        self.network.links.is_cut = [[(one, other) in cut_sites for other in self.network.sites] for one in self.network.sites]
        self.network.exchange()

    def is_cut_named(self, host, status):
        """Stopping the third machine would fail every request."""
        [third] = set(self.machines).difference(*self.cuts)
        warning = self.machines[host].get(f"/v1/cluster/members/host:{third}/maintenance")["warning"]
        is_careful = warning and status["protection"]["disks"] == 0
        return kind_of(status) == "node_unreachable" and status["cuts"] and not status["diagnosis"]["has_proposal"] and is_careful

    def cut(self, one, other):
        self.set_cuts(self.cuts | {(one, other), (other, one)})
        return lambda host, status: self.is_cut_named(host, status) and not any(cut["is_one_way"] for cut in status["cuts"])

    def cut_one_way(self, one, other):
        """Nothing of `one` arrives at `other`, which therefore cannot tell that the other direction works."""
        self.set_cuts(self.cuts | {(one, other)})
        return lambda host, status: self.is_cut_named(host, status) and (host == other or all(cut["is_one_way"] for cut in status["cuts"]))

    def cut_protocol(self, protocol, one, other):
        """A firewall blocks only the datagrams, or only the connections, between two machines."""
        self.cuts = {(one, other), (other, one)}
        for sender, receiver in self.cuts:
            ip, address = [*self.network.wrapper(self.sites[sender]), "ip", "rule"], self.network.address(self.sites[receiver])
            rule = ["to", address, "ipproto", protocol, "blackhole"]
            subprocess.run([*ip, "add", *rule], check=True)
            self.firewalls.callback(subprocess.run, [*ip, "del", *rule], check=True)
        return self.is_cut_named

    def isolate(self, one, _other):
        self.set_cuts(self.cuts | {ends for other in self.machines if other != one for ends in ((one, other), (other, one))})

        def is_named(host, status):
            first_step = status["diagnosis"] and status["diagnosis"]["next"]["ways"][0]["steps"][0]["kind"]
            return kind_of(status) == "node_down" and (first_step == "check_network") == (host == one)

        return is_named

    def bring_back_with_line(self, run, step):
        """An operator who goes to a machine that seems dead finds that its line is."""
        named, start = set(map(host_of, hands.members_in(self, step))), hands.bring_back(run, step)
        return start and (lambda: (self.set_cuts({ends for ends in self.cuts if not named.intersection(ends)}), start()))

    def copy_of(self, host):
        """Stops a machine, and returns one at a new address, and copies of the directories."""
        self.shut_down(host)
        copies = [self.new_path(f"clone-{member}") for member in self.members_of(host)]
        for member, copy in zip(self.members_of(host), copies, strict=True):
            files.copy_tree(self.paths[member], copy)
        return self.machine_at(host, self.free_sites.pop()), copies

    def clone(self, one, _other):
        machine, copies = self.copy_of(one)
        self.launch(one)
        self.wait_until_ready()
        machine.launch(copies, *self.flags(one))
        self.clones.append((machine, copies))
        addresses = (machine.address, self.machines[one].address)
        return lambda _, status: kind_of(status) == "node_runs_twice" and all(at in status["diagnosis"]["problem"] for at in addresses)

    def stop_clones(self):
        while self.clones:
            machine, copies = self.clones.pop()
            machine.power_off()
            self.shelf += copies

    def is_up_at(self, moved):
        def is_named(_host, status):
            own = [member for member in status["members"] if member["host"] == moved]
            is_there = all(member["address"].startswith(f"{self.machines[moved].address}:") for member in own)
            return is_there and all(member["up"] for member in status["members"])

        return is_named

    def move(self, one, _other):
        self.shut_down(one)
        self.machines[one] = self.new_machine(one)
        self.set_cuts(self.cuts)
        self.launch(one)
        return self.is_up_at(one)

    def fall_back(self, one, other):
        """A copy runs at a new address until another machine has heard of that. Then the original starts again."""
        machine, copies = self.copy_of(one)
        machine.launch(copies, *self.flags(one))
        waited(lambda: f" {machine.address}:" in self.machines[other].logged().replace('"', " ").replace("=", " "), NOTICED_S)
        machine.power_off()
        self.shelf += copies
        self.launch(one)
        return self.is_up_at(one)

    def set_moved(self, moved):
        changed = {member for member in self.paths if moved.get(member) != self.moved.get(member)}
        hosts = {places.get(member, host_of(member)) for member in changed for places in (moved, self.moved)}
        with self.switched_off(hosts):
            self.moved = moved
        self.wait_until_ready()

    def move_disk(self, one, other):
        if len(self.members_of(one)) > 1:
            disk = self.members_of(one)[-1]
            self.set_moved({member: host for member, host in (self.moved | {disk: other}).items() if host != host_of(member)})
        return lambda _, status: kind_of(status) == "disk_moved" and status["protection"]["hosts"] == 0
