"""The witness runs within 256 MiB, also on another architecture.

Under qemu, the emulator's memory counts too, except for its translated code.
Only the witness runs `--binary` if `--native-binary` names a program for the servers. They then send faster than it can store.
"""

import os
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from fixtures.contents import MIB
from fixtures.pieces import pieces_in
from fixtures.traffic import body_of
from fixtures.witness import INLINE_BYTES_MAX, founded, lacking, send, small_memory, wait_for_green

CLIENTS = 16
# These fill a memtable four times.
SMALL = [f"small/{number}-{INLINE_BYTES_MAX}" for number in range(1024)]
# These are twice the memory that the witness has for uploads.
RELAYED = [f"relayed/{number}-{6 * MIB}" for number in range(8)]
# These are more than the 64 MiB of chunks that may wait for its disk.
MISSED = [f"missed/{number}-{8 * MIB}" for number in range(9)]


def served(machine, method, key):
    """Repeats a request after a 503, as an SDK does, because an emulated witness is slow."""
    request = partial(send, machine, method, key, body_of(key) if method == "PUT" else b"")
    answer = request()
    if answer.status == 503:
        answer = machine.wait_for(request, lambda answer: answer.status != 503)
    assert answer.status == 200, f"{method} {key}: {answer}"
    assert method == "PUT" or answer.body == body_of(key)


def serve_all(machine, method, keys):
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(partial(served, machine, method), keys))


@pytest.mark.soak
def test_a_witness_serves_clients_and_stands_in_for_a_server_within_its_memory(new_machine, work, pytestconfig):
    a, b, w = machines = list(map(new_machine, "abw"))
    if native := pytestconfig.getoption("native_binary"):
        a.binary = b.binary = os.path.abspath(native)
    for machine in machines:
        machine.variables = {name: value for name, value in os.environ.items() if name.startswith("QEMU_")}

    with small_memory(w) as assert_witness_lives, founded(machines, work, 1) as launch:
        assert_witness_lives("the cluster is founded")
        serve_all(w, "PUT", RELAYED)
        serve_all(w, "GET", RELAYED)
        assert_witness_lives("it has served clients")

        # From here on, no write is acknowledged before the witness has stored it.
        b.power_off()
        a.wait_for_members(2)
        serve_all(a, "PUT", SMALL + MISSED)
        assert lacking(work, w, MISSED) == []
        assert_witness_lives("it has stood in for a server")

        launch(b)
        a.wait_for(lambda: lacking(work, b, MISSED) + list(pieces_in(work / "w")), lambda wrong: not wrong)
        wait_for_green(a)
        a.power_off()
        b.wait_for_members(2)
        serve_all(b, "GET", SMALL + RELAYED + MISSED)
        assert_witness_lives("the server has caught up, and has served all objects")
