"""The clusters on which sequences run.

A shape with further parts, such as a key service, subclasses `World`, and names its own steps in `verbs`.
"""

from dataclasses import dataclass, field

from explorer import sites
from explorer.vault import VERBS, VaultWorld
from explorer.world import World

# How often each step is drawn where it is possible. `faults.py` carries them out.
DISK_FAULTS = {"snapshot": 6, "restore": 4, "rot-record": 1, "rot-body": 7, "rot-piece": 2, "flip-journal": 4, "zero-journal": 2}
MEMBER_FAULTS = {"stop": 4, "start": 3, "lose": 5, "wipe": 4, "swap": 1}
CHANGES = {"grow": 1, "drain": 5, "copies": 1}


@dataclass(frozen=True)
class Shape:
    # The machines. That of the name `w` is a witness.
    hosts: str
    disk_count: int = 1
    # How often the shape is drawn.
    weight: int = 1
    verbs: dict = field(default_factory=lambda: DISK_FAULTS | MEMBER_FAULTS | CHANGES)
    world: type = World

    def members(self):
        if self.disk_count == 1:
            return list(self.hosts)
        return [f"{host}-d{number + 1}" for host in self.hosts for number in range(self.disk_count)]


SHAPES = {
    # A founder without seeds would found a second cluster on an empty disk.
    "one-node": Shape("a", weight=2, verbs=DISK_FAULTS | MEMBER_FAULTS | CHANGES | {"grow": 3, "snapshot": 3, "swap": 0}),
    # A code of 4+2 needs all six disks, so none can be drained.
    "six-disks": Shape("a", 6, weight=2, verbs=DISK_FAULTS | MEMBER_FAULTS | {"grow": 1}),
    "three-nodes": Shape("abc", weight=10),
    "witness": Shape("abw", weight=4),
    "vault": Shape("abc", weight=1, verbs=VERBS, world=VaultWorld),
    "sites": Shape("abc", weight=3, verbs=sites.VERBS | {"stop": 1, "lose": 2}, world=sites.SitesWorld),
    "witness-sites": Shape("abw", weight=2, verbs=sites.VERBS | {"stop": 1, "lose": 2}, world=sites.SitesWorld),
    "hosts": Shape("abc", 2, weight=2, verbs=sites.VERBS | {"move-disk": 8}, world=sites.SitesWorld),
}
