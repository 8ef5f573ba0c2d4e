"""Conditional writers race through five nodes while nodes are killed, frozen and cut off.

Fifty writers race for one new key after the other, and sixteen clients raise a counter by
`If-Match`. Both happen in an available bucket and in a strict one. Each fault begins just after the
start of a race, and one follows the other until the writers are done.
"""

import asyncio
import itertools
import json
import random
import re
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING

from faults.hosts import NODES
from faults.race_client import SETTLE_S_MAX, RaceClient
from faults.race_history import violations

if TYPE_CHECKING:
    from gauntlet.availability import AvailabilityRun as Run

# The buckets are named after their modes.
AVAILABLE, STRICT = MODES = "available", "strict"
WRITERS, COUNTING_CLIENTS = 50, 16
# Races overlap, or a few that wait for a frozen node would be the only ones to meet the fault.
RACES_AT_ONCE_MAX = 4
RACE_EVERY_S = 0.5
# A node answers a write within 30 s.
ANSWER_S_MAX = 35


@dataclass(frozen=True)
class Length:
    """The least that a run does. The writers also go on until the first faults are over."""

    races: int
    increments: dict[str, int]
    first_faults: int
    fault_s_max: float


SHORT = Length(races=10, increments={AVAILABLE: 30, STRICT: 30}, first_faults=3, fault_s_max=2.5)
FULL = Length(races=200, increments={AVAILABLE: 10_000, STRICT: 2_000}, first_faults=14, fault_s_max=8)


class Races:
    def __init__(self, run: "Run", length: Length) -> None:
        self.run, self.length = run, length
        self.client = RaceClient([server.address for server in run.servers])
        self.random = random.Random(run.options.seed)
        self.race_began = asyncio.Event()
        self.races = self.faults = 0
        self.homes: dict[str, list[int]] = {}
        self.increments = dict.fromkeys(MODES, 0)
        self.raised_at = dict.fromkeys(MODES, time.monotonic())

    def goes_on(self, done: int, wanted: int) -> bool:
        return not self.client.unexpected and (done < wanted or self.faults < self.length.first_faults)

    async def race(self, number: int) -> None:
        bucket, size = MODES[number % 2], "large" if number % 9 == 4 else "small"
        path = f"/{bucket}/race/{number}"

        async def writer(index: int) -> None:
            await self.client.write(number + index, path, None, f"race {number} writer {index} {size}")
            if index < NODES:
                await self.client.read(index, path, bucket == STRICT)

        self.race_began.set()
        await asyncio.gather(*map(writer, range(WRITERS)))

    async def race_on(self) -> None:
        places = asyncio.Semaphore(RACES_AT_ONCE_MAX)
        async with asyncio.TaskGroup() as races:
            while await places.acquire() and self.goes_on(self.races, self.length.races):
                races.create_task(self.race(self.races)).add_done_callback(lambda _: places.release())
                self.races += 1
                await asyncio.sleep(RACE_EVERY_S)

    async def count_on(self, bucket: str, index: int) -> None:
        path, attempt = f"/{bucket}/counter", 0
        while self.goes_on(self.increments[bucket], self.length.increments[bucket]):
            attempt += 1
            if time.monotonic() - self.raised_at[bucket] > SETTLE_S_MAX:
                self.client.unexpected.append(f"nobody could raise {path} for {SETTLE_S_MAX} s")
            if old := await self.client.read(index, path, bucket == STRICT):
                new = f"{int(old.split()[0]) + 1} client {index} attempt {attempt}"
                if await self.client.write(index, path, old, new) == "won":
                    self.increments[bucket] += 1
                    self.raised_at[bucket] = time.monotonic()
                    continue
            # Without a pause, each increment would cost fifteen refusals.
            await asyncio.sleep(random.uniform(0, 0.5))

    def drawn_faults(self) -> Iterator[list[tuple]]:
        """The faults of one list overlap."""
        draw, servers = self.random, self.run.servers
        while True:
            # The first home of a key runs its rounds.
            yield [("kill_node", servers[self.homes[f"/{draw.choice(MODES)}/counter"][0]])]
            yield [("pause_node", servers[self.homes[f"/{draw.choice(MODES)}/counter"][0]])]
            yield [("partition", *draw.sample(servers, 2))]
            yield [("kill_node", server) for server in draw.sample(servers, draw.choice([2, 2, NODES]))]
            yield [("cut_pair", draw.choice(servers)), ("pause_node", draw.choice(servers))]
            yield [("cut_node", draw.choice(servers))]
            yield [("cut_link", draw.choice(servers)), ("kill_node", draw.choice(servers))]

    async def disturb(self, load: asyncio.Future[list[None]]) -> None:
        for faults in itertools.takewhile(lambda _: not load.done(), self.drawn_faults()):
            self.race_began.clear()
            await asyncio.wait([asyncio.create_task(self.race_began.wait())], timeout=2)
            await asyncio.sleep(self.random.uniform(0, 0.03))
            outages = ExitStack()
            for fault in faults:
                await asyncio.to_thread(outages.enter_context, self.run.nemesis.outage(*fault))
            if faults[0][0] == "partition" and self.faults < SHORT.first_faults:
                side = sorted(server.slot for server in faults[0][1:])
                await self.ask_both_sides(side, [node for node in range(NODES) if node not in side])
            else:
                await asyncio.sleep(self.random.uniform(1, self.length.fault_s_max))
            await asyncio.to_thread(outages.close)
            self.faults += 1
            self.run.tally.say(f"so far {self.races} races, and increments {self.increments} of {self.length.increments}")
            await asyncio.to_thread(self.run.nemesis.await_recovery)
            if not self.goes_on(self.races, self.length.races) and not any(
                self.goes_on(self.increments[bucket], self.length.increments[bucket]) for bucket in MODES
            ):
                return
            await asyncio.sleep(self.random.uniform(0, self.length.fault_s_max / 2))

    def locate(self, path: str) -> list[int]:
        _, bucket, key = path.split("/", 2)
        found = self.run.servers[0].get(f"/v1/locate?bucket={bucket}&key={key}")
        return [int(node["name"].removeprefix("host")) for node in found["preference_list"][: found["homes"]]]

    async def ask_both_sides(self, one: list[int], other: list[int]) -> None:
        """Only the side with most homes of a key may decide anything about it."""

        async def expect(status: int, node: int, method: str, path: str, headers: dict[str, str]) -> None:
            response = await self.client.send(node, method, path, headers, b"", ANSWER_S_MAX)
            has_reason = re.search(rb"<Message>[^<]*(\d of \d|majority)", response.body)
            if response.status != status or (status == 503 and not has_reason):
                self.run.tally.violation(f"{method} {path} {headers} through node {node}: wanted {status}, got {response}")

        requests = []
        for bucket in MODES:
            path = f"/{bucket}/sides"
            small, large = sorted([one, other], key=lambda side: len(set(side) & set(self.homes[path])))
            requests += [expect(200, large[0], method, path, {}) for method in ("GET", "PUT")]
            requests.append(expect(412, large[1], "PUT", path, {"if-none-match": "*"}))
            for node in small:
                requests.append(expect(503, node, "PUT", path, {"if-none-match": "*"}))
                requests.append(expect(503 if bucket == STRICT else 200, node, "PUT", path, {}))
                if bucket == STRICT:
                    requests += [expect(503, node, "GET", target, {}) for target in (path, f"/{bucket}")]
        await asyncio.gather(*requests)

    async def read_everywhere(self, path: str) -> None:
        values = await asyncio.gather(*(self.client.read(node, path, True, ANSWER_S_MAX) for node in range(NODES)))
        self.run.tally.report(f"node {node} does not return {path}" for node, value in enumerate(values) if value is None)

    async def play(self) -> None:
        run = self.run
        for mode in MODES:
            run.servers[0].rest("POST", "/v1/buckets", {"name": mode, "mode": mode})
            run.stores[0].send("PUT", f"{mode}/sides")
            await self.client.write(0, f"/{mode}/counter", None, "0")
        self.homes = {path: self.locate(path) for mode in MODES for path in (f"/{mode}/counter", f"/{mode}/sides")}
        counting = [self.count_on(bucket, index) for bucket in MODES for index in range(COUNTING_CLIENTS)]
        load = asyncio.gather(self.race_on(), *counting)
        await self.disturb(load)
        await load
        run.settle()
        for path in self.client.histories:
            await self.read_everywhere(path)


def play(run: "Run") -> dict[str, object]:
    """Returns the figures of the last line."""
    races = Races(run, SHORT if run.options.smoke else FULL)
    asyncio.run(races.play())
    client = races.client
    (run.work.parent / "races.json").write_text(json.dumps(dict(client.histories), default=asdict))
    run.tally.say(f"attempts by status (0: no answer): {dict(client.statuses)}; settled by a retry: {dict(client.settled_by_retry)}")
    run.tally.report(client.unexpected)
    run.tally.report(f"{path}: {line}" for path, history in client.histories.items() for line in violations(history))
    increments = "+".join(map(str, races.increments.values()))
    return {"races": races.races, "increments": increments, "faults": races.faults}
