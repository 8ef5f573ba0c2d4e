"""Holds the inputs that an API documents against probes that show their effect."""

from collections.abc import Callable
from uuid import uuid4

from harness import check

Probe = Callable[[str, str], None]


class Probes:
    """Each input is a pair of an operation and a name. The client adds to `sent` what it sends."""

    def __init__(self, documented: set[tuple[str, str]]) -> None:
        self.documented = documented
        self.probed: set[tuple[str, str]] = set()
        self.sent: set[tuple[str, str]] = set()

    def __call__(self, operations: str, names: str) -> Callable[[Probe], Probe]:
        """Runs a probe for each of these names that each of these operations has. `*`: all operations."""

        def run(probe: Probe) -> Probe:
            inputs = [(op, name) for op, name in sorted(self.documented)
                      if name in names.split() and (operations == "*" or op in operations.split())]
            assert inputs, f"{operations} has none of {names}"
            for op, name in inputs:
                with check(f"{name} of {op}", told=False):
                    self.probed.add((op, name))
                    self.sent.clear()
                    probe(op, name)
                    assert (op, name) in self.sent, "the probe did not send it"
            return probe

        return run

    def check_complete(self) -> None:
        with check(f"each of {len(self.documented)} documented inputs has a probe"):
            assert self.probed == self.documented, sorted(self.documented - self.probed)


def fresh() -> str:
    """A name for a bucket or a key that was not used before."""
    return uuid4().hex


def assert_waits_for_three(with_option: Callable[[], int], without: Callable[[], int]) -> None:
    """Both count the replicas that answered. All three may be fast by chance, but not every time."""
    assert all(with_option() == 3 for _ in range(3))
    assert any(without() < 3 for _ in range(50))
