"""Plants each violation into a good history, to see that the checker of races finds it."""

import unittest

from race_history import History, Read, Write, violations

GOOD: list[Read | Write] = [
    Write(None, "a", "won", 10, 20),
    Write(None, "loser", "refused", 9, 12),
    Write("a", "b", "won", 30, 40),
    Read("a", 31, 32),
    Read("b", 33, 34),
    Read("a", 50, 51, must_be_current=False),
    Read("b", 60, 61),
]
PLANTED: list[tuple[str, Read | Write]] = [
    ("two winners", Write(None, "c", "won", 10, 20)),
    ("two winners", Write("a", "c", "won", 30, 40)),
    ("never settled", Write("a", "c", "unknown", 30, 40)),
    ("won over a value that had not won", Write("loser", "c", "won", 30, 40)),
    ("refused although its condition held", Write("b", "c", "refused", 70, 71)),
    ("refused although its condition held", Write(None, "c", "refused", 1, 2)),
    ("read a value that had not won", Read("loser", 50, 51, must_be_current=False)),
    ("stale", Write("b", "lost", "won", 41, 42)),
    ("stale", Read(None, 70, 71)),
    ("stale", Read(None, 13, 14)),  # After a refusal, while the winner waits for its answer.
    ("stale", Read("a", 35, 36)),  # After another reader, while the winner waits for its answer.
    ("seen before it began", Read("a", 1, 2)),
]


def kinds(requests: list[Read | Write]) -> set[str]:
    writes = [request for request in requests if isinstance(request, Write)]
    reads = [request for request in requests if isinstance(request, Read)]
    return {line.split(":")[0] for line in violations(History(writes, reads))}


class Checker(unittest.TestCase):
    def test_a_good_history_passes(self) -> None:
        self.assertEqual(kinds(GOOD), set())

    def test_a_race_needs_a_winner(self) -> None:
        self.assertEqual(kinds([]), {"no winner"})
        self.assertEqual(kinds([GOOD[1]]), {"no winner"})

    def test_each_planted_violation_is_found(self) -> None:
        for kind, request in PLANTED:
            with self.subTest(request):
                self.assertIn(kind, kinds([*GOOD, request]))
