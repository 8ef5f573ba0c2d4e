"""The links between sites do what they are told. Otherwise the scenarios would measure the relay."""

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from scale.figures import Skipped
from scale.sites.network import Network, require

pytestmark = [pytest.mark.soak, pytest.mark.alone]


@pytest.fixture
def network():
    try:
        require()
    except Skipped as reason:
        pytest.skip(str(reason))
    with Network() as made:
        yield made


@contextmanager
def connected(network, client, server):
    with network.inside(server):
        listener = socket.create_server((network.address(server), 0))
    with listener, network.inside(client), socket.create_connection(listener.getsockname(), timeout=1) as near:
        with listener.accept()[0] as far:
            near.settimeout(30)
            far.settimeout(30)
            yield near, far


def connects(network, client, server):
    try:
        with connected(network, client, server):
            return True
    except TimeoutError:
        return False


def transfer_s(near, far, size):
    began, buffer = time.monotonic(), bytearray(2**20)
    with ThreadPoolExecutor(1) as sender:
        sender.submit(near.sendall, bytes(size))
        while size:
            size -= far.recv_into(buffer)
    return time.monotonic() - began


@pytest.mark.parametrize(("up_mbit", "down_mbit"), [(5, 1000), (1000, 20), (1000, 1000)])
def test_the_thinner_link_sets_the_rate_and_headers_are_counted(network, up_mbit, down_mbit):
    mbit = min(up_mbit, down_mbit)
    size = mbit * 250_000
    network.set_round_trip(0, 1, 10)
    with connected(network, 0, 1) as (near, far):
        network.set_rate(0, up_mbit)
        network.set_rate(1, down_mbit)
        reached_mbit = size * 8e-6 / transfer_s(near, far, size)
        print(f"{reached_mbit:.1f} of {mbit} Mbit/s")
        for end in (near, far):
            assert end.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).startswith(b"cubic")
            assert end.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) <= 1460
    # A gigabit depends on the speed of the machine.
    assert min(0.7 * mbit, 100) < reached_mbit < mbit
    assert 1.03 < network.crossed(0, 1) / size < 1.1
    assert network.crossed(receiver=2) == 0


def test_each_pair_has_its_own_delay(network):
    network.set_round_trip(0, 2, 200)
    for server, round_trip_s in ((1, 0), (2, 0.2)):
        with connected(network, 0, server) as (near, far):
            assert round_trip_s <= transfer_s(near, far, 1) + transfer_s(far, near, 1) < round_trip_s + 0.1


def test_a_cut_silences_only_its_pair_or_site_in_its_own_network(network):
    network.cut(0, 1)
    assert not connects(network, 1, 0) and connects(network, 0, 2)
    network.cut(0)
    assert not connects(network, 0, 2) and connects(network, 1, 2)
    with Network() as other:
        assert connects(other, 0, 2)
    network.heal(0)
    assert connects(network, 0, 1)


def test_a_site_behind_nat_gets_only_answers(network):
    network.block_inbound(1)
    assert connects(network, 1, 0) and not connects(network, 0, 1)
    with network.inside(0), socket.socket(type=socket.SOCK_DGRAM) as outer:
        with network.inside(1), socket.socket(type=socket.SOCK_DGRAM) as inner:
            for site, end in enumerate((outer, inner)):
                end.bind((network.address(site), 0))
                end.settimeout(1)
            outer.sendto(b"unasked", inner.getsockname())
            with pytest.raises(TimeoutError):
                inner.recv(100)
            inner.sendto(b"question", outer.getsockname())
            outer.sendto(b"answer", outer.recvfrom(100)[1])
            assert inner.recv(100) == b"answer"
