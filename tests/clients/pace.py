"""The pause between two requests of a client that only has to keep a cluster busy.

Without a pause such a client takes all the CPU that it can get. With one, it is seldom in the middle of a request when a fault
begins. So a script calls `hurry` before each fault, and uses `full_load` for a change that takes longer.
"""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from harness import IS_LONG

# How long clients go without a pause before a fault, and after it.
BEFORE_FAULT_S, AFTER_FAULT_S = 0.15, 0.25


class Pace:
    def __init__(self, pause_s: float, long_pause_s: float = 0) -> None:
        self.pause_s = long_pause_s if IS_LONG else pause_s
        self.long_pause_s = long_pause_s
        self.is_hurried = threading.Event()

    def pause(self) -> None:
        self.is_hurried.wait(self.pause_s)

    def hurry(self) -> None:
        """Suspends the pauses for a moment, and returns in the middle of it."""
        self.is_hurried.set()
        time.sleep(BEFORE_FAULT_S)
        threading.Timer(AFTER_FAULT_S, self.is_hurried.clear).start()

    @contextmanager
    def full_load(self) -> Iterator[None]:
        """Within the block, clients pause only as long as they do with `--long`."""
        usual_pause_s, self.pause_s = self.pause_s, self.long_pause_s
        try:
            yield
        finally:
            self.pause_s = usual_pause_s
