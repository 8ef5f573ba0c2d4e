"""Carries IP packets between the TUN devices of sites, as slowly as their links would. Not every kernel has netem.

A packet waits for its sender's uplink, travels for the delay of the pair, and waits for its receiver's downlink. Each link drops
what would wait longer than `QUEUE_S`. The kernel hands over many TCP segments as one packet, which lets Python carry a gigabit.
Such a packet is charged with the headers of all its segments, and arrives or is dropped as a whole.

The arguments are the descriptors of the devices. Each line of input is the new `Links` as JSON, and is answered with the bytes
that have arrived so far, by sender and receiver. The relay ends with its input, so it cannot outlive its owner.
"""

import heapq
import json
import os
import select
import struct
import sys
import time
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count

QUEUE_S = 0.1
# Each packet begins with a `struct virtio_net_hdr`, whose third field of two bytes is the size of a segment.
IP_AT, SEGMENT_SIZE = 10, struct.Struct("=4xH")
# The third byte of an IPv4 address is the number of its site.
RECEIVER_AT = IP_AT + 18
PACKET_BYTES_MAX = IP_AT + 65536
TCP, UDP, SYN, ACK = 6, 17, 0x02, 0x10
# A busy sender must not hold up the packets that are due.
READS_AT_ONCE = 16


@dataclass
class Links:
    """All that can change while the relay runs. Tables are indexed by sender and receiver."""

    up_mbit: list[float]
    down_mbit: list[float]
    delay_ms: list[list[float]]
    is_cut: list[list[bool]]
    is_behind_nat: list[bool]


@dataclass
class Queue:
    free_at: float = 0

    def leaves_at(self, now: float, size: int, mbit: float) -> float | None:
        """When a packet will have passed the link, or None if it is dropped."""
        if self.free_at - now > QUEUE_S:
            return None
        self.free_at = max(now, self.free_at) + size * 8e-6 / mbit
        return self.free_at


@dataclass(slots=True)
class Packet:
    data: bytes
    sender: int
    receiver: int
    wire_bytes: int
    has_passed_downlink: bool = False


def transport_at(data: bytes) -> int:
    return IP_AT + (data[IP_AT] & 15) * 4


def wire_bytes(data: bytes) -> int:
    (segment_bytes,) = SEGMENT_SIZE.unpack_from(data)
    if not segment_bytes:
        return len(data) - IP_AT
    tcp_at = transport_at(data)
    payload_at = tcp_at + (data[tcp_at + 12] >> 4) * 4
    payload_bytes = len(data) - payload_at
    return payload_bytes + -(-payload_bytes // int(segment_bytes)) * (payload_at - IP_AT)


@dataclass
class Relay:
    devices: list[int]
    links: Links
    travelling: list[tuple[float, int, Packet]] = field(default_factory=list)
    # Each is a sender, a receiver and their ports. A NAT lets the answers to these in.
    udp_flows: set[tuple[int, int, bytes]] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.uplinks, self.downlinks = [Queue() for _ in self.devices], [Queue() for _ in self.devices]
        self.arrived = [[0] * len(self.devices) for _ in self.devices]
        self.numbers = count()

    def passes_nat(self, data: bytes, sender: int, receiver: int) -> bool:
        protocol, at, is_behind_nat = data[IP_AT + 9], transport_at(data), self.links.is_behind_nat
        if protocol == UDP and is_behind_nat[sender]:
            self.udp_flows.add((sender, receiver, data[at : at + 4]))
        if not is_behind_nat[receiver]:
            return True
        if protocol == UDP:
            return (receiver, sender, data[at + 2 : at + 4] + data[at : at + 2]) in self.udp_flows
        return protocol != TCP or data[at + 13] & (SYN | ACK) != SYN

    def take(self, sender: int) -> None:
        data = os.read(self.devices[sender], PACKET_BYTES_MAX)
        if data[IP_AT] >> 4 != 4 or (receiver := data[RECEIVER_AT]) >= len(self.devices):
            return
        if self.links.is_cut[sender][receiver] or not self.passes_nat(data, sender, receiver):
            return
        packet = Packet(data, sender, receiver, wire_bytes(data))
        if left := self.uplinks[sender].leaves_at(time.monotonic(), packet.wire_bytes, self.links.up_mbit[sender]):
            heapq.heappush(self.travelling, (left + self.links.delay_ms[sender][receiver] / 1000, next(self.numbers), packet))

    def advance(self) -> None:
        now = time.monotonic()
        while self.travelling and self.travelling[0][0] <= now:
            due, number, packet = heapq.heappop(self.travelling)
            if self.links.is_cut[packet.sender][packet.receiver]:
                continue
            if packet.has_passed_downlink:
                os.write(self.devices[packet.receiver], packet.data)
                self.arrived[packet.sender][packet.receiver] += packet.wire_bytes
            # The link counts from when the packet was due, so a relay that wakes late does not lower its rate.
            elif left := self.downlinks[packet.receiver].leaves_at(due, packet.wire_bytes, self.links.down_mbit[packet.receiver]):
                packet.has_passed_downlink = True
                heapq.heappush(self.travelling, (left, number, packet))

    def run(self) -> None:
        print(json.dumps(self.arrived), flush=True)
        while True:
            wait_s = max(0, self.travelling[0][0] - time.monotonic()) if self.travelling else None
            # Unlike poll and epoll, select can wait for less than a millisecond.
            ready = select.select([0, *self.devices], [], [], wait_s)[0]
            for sender, device in enumerate(self.devices):
                if device in ready:
                    with suppress(BlockingIOError):
                        for _ in range(READS_AT_ONCE):
                            self.take(sender)
            self.advance()
            if 0 in ready:
                if not (line := sys.stdin.readline()):
                    return
                self.links = Links(**json.loads(line))
                print(json.dumps(self.arrived), flush=True)


if __name__ == "__main__":
    Relay([int(word) for word in sys.argv[1:]], Links(**json.loads(sys.stdin.readline()))).run()
