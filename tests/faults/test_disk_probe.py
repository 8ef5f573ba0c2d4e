"""Without any client, a worker notices that its disk was pulled or hangs (rule K3)."""

from contextlib import ExitStack, closing

import loop_disks
import pytest
from fixtures.traffic import Connection

pytestmark = [pytest.mark.soak, pytest.mark.needs("losetup", "mkfs.ext4", "fsfreeze")]


def test_idle_workers_notice_a_hung_and_a_pulled_disk(new_machine, work):
    if reason := loop_disks.why_unavailable():
        pytest.skip(reason)
    machine = new_machine()
    # On two cores, each of four workers has a single thread, which is the harder case.
    with loop_disks.mount_points(4) as paths, ExitStack() as cleanup:
        cleanup.callback(machine.power_off)
        hung, pulled, *_ = (loop_disks.LoopDisk(work / f"{path.name}.img").mount(path) for path in paths)
        machine.start(paths, "--unsafe-disk-timeout-s=20")
        victim = machine.workers()[hung.path]
        with hung.frozen():
            # The worker still runs, but leaves new clients to the others (rule K4).
            machine.wait_for(machine.findings, lambda findings: {"disk_stalled", "disk_failed"} & set(findings))
            with ExitStack() as connections:
                assert victim not in [connections.enter_context(closing(Connection(machine))).worker for _ in range(12)]
            machine.wait_for_idle_disk(hung.path, "hung")
            assert "it has not answered for 20 s" in machine.logged()
            pulled.pull()
            assert "Input/output error" in machine.wait_for_idle_disk(pulled.path, "failed")["error"]
