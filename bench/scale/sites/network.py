"""A network namespace for each site, and the relay between them. Within a site there is only loopback.

The namespaces have no names, unlike those of tests/faults: they exist while a descriptor or a process holds them. So any number
of networks can exist at once, a run that is killed leaves nothing behind, and the machine's own network never changes.
"""

import ctypes
import fcntl
import json
import os
import shutil
import struct
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict
from itertools import combinations

from scale.figures import Skipped
from scale.sites import relay

TOOLS = ("ip", "nsenter", "setpriv")
SUBNET, DEVICE = "10.214", "wan"
# From <sched.h> and <linux/if_tun.h>. Python has `os.unshare` and `os.setns` only from 3.12 on.
CLONE_NEWNET = 0x40000000
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x1, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 0x1, 0x2
LIBC = ctypes.CDLL(None, use_errno=True)
OWN_NAMESPACE = "/proc/thread-self/ns/net"
# The segments of one packet are dropped together, so they may fill only a small part of the queue.
PACKET_S_MAX, MTU, SEGMENTS_MAX = 0.003, 1500, 44


def checked(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@contextmanager
def returning() -> Iterator[None]:
    """Takes this thread back to its present namespace after the block."""
    with open(OWN_NAMESPACE, "rb") as home:
        try:
            yield
        finally:
            checked(LIBC.setns(home.fileno(), CLONE_NEWNET))


def require() -> None:
    """Raises Skipped unless this machine can have sites."""
    if os.geteuid() != 0:
        raise Skipped("network namespaces need root")
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        raise Skipped(f"these programs are missing: {' '.join(missing)}")
    try:
        with returning(), open("/dev/net/tun", "rb"):
            checked(LIBC.unshare(CLONE_NEWNET))
    except OSError as error:
        raise Skipped(f"network namespaces with TUN devices cannot be made here: {error}") from None


class Network(ExitStack):
    """Sites are numbered from 0. All links start equal, and any thread may change them at any time."""

    def __init__(self, site_count: int = 3, mbit: float = 1000, round_trip_ms: float = 0) -> None:
        super().__init__()
        self.sites = range(site_count)
        self.pairs = list(combinations(self.sites, 2))
        delays, cuts = [[round_trip_ms / 2] * site_count for _ in self.sites], [[False] * site_count for _ in self.sites]
        self.links = relay.Links([mbit] * site_count, [mbit] * site_count, delays, cuts, [False] * site_count)
        self.namespaces: list[int] = []
        self.lock = threading.Lock()
        try:
            devices = [self.add_site(site) for site in self.sites]
            command = [sys.executable, "-IB", relay.__file__, *map(str, devices)]
            started = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, pass_fds=devices)
            self.relay = self.enter_context(started)
            self.limit_packets()
            self.exchange()
        except BaseException:
            self.close()
            raise

    def add_site(self, site: int) -> int:
        with returning():
            checked(LIBC.unshare(CLONE_NEWNET))
            self.namespaces.append(os.open(OWN_NAMESPACE, os.O_RDONLY))
            self.callback(os.close, self.namespaces[site])
            device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
            self.callback(os.close, device)
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
            fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
        self.ip(
            site,
            "link set lo up",
            # The device must not drop packets while the relay waits for a core.
            f"link set {DEVICE} mtu {MTU} txqueuelen 10000 up",
            f"address add {self.address(site)}/32 dev {DEVICE}",
            # The routes choose CUBIC, which most machines use, because a namespace inherits the default of this machine.
            f"route add {SUBNET}.0.0/16 dev {DEVICE} congctl cubic",
            f"route replace local {self.address(site)} dev {DEVICE} table local congctl cubic",
        )
        return device

    def ip(self, site: int, *commands: str) -> None:
        with self.inside(site):
            subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, capture_output=True, check=True)

    def address(self, site: int) -> str:
        return f"{SUBNET}.{site}.1"

    @contextmanager
    def inside(self, site: int) -> Iterator[None]:
        """The sockets, threads and processes that this thread makes in the block stay in the site."""
        with returning():
            checked(LIBC.setns(self.namespaces[site], CLONE_NEWNET))
            yield

    def wrapper(self, site: int) -> list[str]:
        """The words that become a program in the site. It is killed when the thread that has started it ends."""
        return ["setpriv", "--pdeathsig=KILL", "nsenter", f"--net=/proc/{os.getpid()}/fd/{self.namespaces[site]}"]

    def set_rate(self, site: int, up_mbit: float, down_mbit: float | None = None) -> None:
        self.links.up_mbit[site], self.links.down_mbit[site] = up_mbit, down_mbit or up_mbit
        self.limit_packets()
        self.exchange()

    def limit_packets(self) -> None:
        """A device has one limit for all receivers, so one thin downlink makes the relay's work dearer for all senders."""
        for site in self.sites:
            mbit = min([self.links.up_mbit[site], *(self.links.down_mbit[other] for other in self.sites if other != site)])
            segments = max(1, min(SEGMENTS_MAX, int(mbit * 1e6 / 8 * PACKET_S_MAX / MTU)))
            self.ip(site, f"link set {DEVICE} gso_max_segs {segments}")

    def set_round_trip(self, one: int, other: int, ms: float) -> None:
        self.links.delay_ms[one][other] = self.links.delay_ms[other][one] = ms / 2
        self.exchange()

    def cut(self, site: int, other: int | None = None, is_cut: bool = True) -> None:
        """Silences a pair, or a site towards all others. Packets that are under way are lost, too."""
        for peer in self.sites if other is None else [other]:
            self.links.is_cut[site][peer] = self.links.is_cut[peer][site] = is_cut
        self.exchange()

    def heal(self, site: int, other: int | None = None) -> None:
        self.cut(site, other, is_cut=False)

    def block_inbound(self, site: int, is_blocked: bool = True) -> None:
        """As behind NAT, the site gets no new connections, and only those datagrams that answer its own."""
        self.links.is_behind_nat[site] = is_blocked
        self.exchange()

    def crossed(self, sender: int | None = None, receiver: int | None = None) -> int:
        """The bytes that have arrived so far, with the headers of IP and TCP. None stands for all sites."""
        arrived = self.exchange()
        return sum(arrived[one][other] for one in self.sites for other in self.sites if sender in (None, one) and receiver in (None, other))

    def exchange(self) -> list[list[int]]:
        assert self.relay.stdin and self.relay.stdout
        with self.lock:
            print(json.dumps(asdict(self.links)), file=self.relay.stdin, flush=True)
            if not (answer := self.relay.stdout.readline()):
                raise RuntimeError("the relay has ended")
        return list(json.loads(answer))
