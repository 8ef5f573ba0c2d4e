"""The checker, shown what it must see: each fault is planted into a log and an answer that were right before.

A checker that finds nothing is worth what its own test is. This runs before every run of the faults, in no time.
"""

import unittest

from world import World


class Fair(unittest.TestCase):
    """Which failures are held against the cluster."""

    def world(self, *steps):
        world = World()
        for at, step in enumerate(steps, start=1):
            step(world)
            world.history[-1] = (at, world.history[-1][1])
        world.history[0] = (0, world.history[0][1])
        return world

    def test_two_of_two_on_the_small_side_count_and_one_alone_does_not(self):
        two = [(one, other) for one in (0, 1) for other in (2, 3, 4)]
        world = self.world(lambda world: world.set_cut(two + [(b, a) for a, b in two], True))
        self.assertEqual(world.pair_for(0, 2, 9), (0, 1))
        world = self.world(lambda world: world.set_cut([(0, other) for other in range(1, 5)], True))
        self.assertIsNone(world.pair_for(0, 2, 9))

    def test_the_pair_must_have_been_there_all_the_time(self):
        world = self.world(*(lambda world, node=node: world.mark(node, "killed") for node in (0, 1, 2)), lambda world: world.mark(3, "paused"))
        self.assertEqual(world.pair_for(4, 3, 3.5), (3, 4))
        self.assertIsNone(world.pair_for(4, 3, 5))

    def test_what_ended_before_a_request_began_does_not_excuse_it(self):
        world = self.world(
            lambda world: [world.mark(node, "killed") for node in range(4)], lambda world: [world.clear(node, "killed") for node in range(4)]
        )
        self.assertEqual(world.pair_for(0, 3, 4), (0, 1))
