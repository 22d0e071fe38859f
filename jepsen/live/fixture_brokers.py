"""The brokers of the `kafka` fixture (`partitions.testbroker`), with faults on request.

A command is a line of JSON, a list of its name and arguments: `["fail_next", "Produce",
"NOT_ENOUGH_REPLICAS", 1]`. The response is `["ok", result]` or `["error", reason]`. The brokers
stop at the end of the input.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Sequence
from difflib import get_close_matches
from enum import IntEnum
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from time import monotonic
from typing import Any, Final, TypeVar

import trio

from jepsen.clients.blocking import ask
from jepsen.clients.client import Unsuitable
from jepsen.faults import kind_of, new_fault
from jepsen.faults.processes import NodeFault
from jepsen.faults.schedule import Fault, fault_sets
from jepsen.histories.operation import HEAL
from jepsen.links.kafka_relay import KafkaRelay, RequestFaults
from jepsen.links.links import Links
from jepsen.links.proxies import missing, open_proxies
from jepsen.live.nemesis import LiveNemesis
from jepsen.systems.processes import POLL_S, READY_S
from jepsen.systems.quorate import Quorate
from partitions import wire
from partitions.client import Address, Client, CoordinatorDestination
from partitions.errors import ErrorCode
from partitions.wire import ApiKey

E = TypeVar("E", bound=IntEnum)
CALM_S: Final = (0.0, 1.0)
LASTS_S: Final = (0.5, 3.0)
"""Random faults last between these numbers of seconds: briefly, because tests are short."""


class Brokers(Quorate):
    """Brokers for tests: topics have replicas on all of them, and nothing is synced to disk."""

    separate_clients = frozenset[str]()
    no_clock_faults = no_disk_faults = "the brokers were started before the test"
    no_replacements = no_reassignments = "a test decides on the replicas of its topics"

    def __init__(self, directory: Path, links: Links, nodes: Sequence[int]) -> None:
        super().__init__(directory, links, nodes)
        self.request_faults = RequestFaults()
        self.relay = partial(KafkaRelay, self.request_faults)
        self.chosen: int | None = None
        """The broker that the next fault should target. Faults aim at the node that the method
        `leader` names, so that method returns this broker, whether it leads or not."""

    def settings(self, node: int) -> dict[str, str | int]:
        copies = min(3, len(self.nodes))
        return super().settings(node) | {
            "log.dirs": str(self.directory / f"broker-{node}" / "data"),  # as in `quorate dev`
            "default.replication.factor": copies,
            "unsafe.no.fsync": True,
        }

    def start(self) -> None:
        self.begin()
        self.wait_until(self.knows_all)

    def leader(self) -> int | None:
        return self.chosen

    def knows_all(self, node: int) -> bool:
        """Return whether the node answers Metadata requests, and lists all brokers in them."""
        answer = self._metadata(node)
        return answer is not None and len(answer.brokers) == len(self.nodes)

    def leader_of(self, topic: str, partition: int) -> int:
        """Wait for the partition to have a running leader, and return its node.

        Raise ValueError if the partition does not exist, and Unsuitable if no leader appears in
        time.
        """
        running, deadline = self.running(), monotonic() + READY_S
        while monotonic() < deadline:
            for answer in filter(None, map(self._metadata, running)):
                leader = _leader(answer, topic, partition)
                if leader in running:
                    return leader
            time.sleep(POLL_S)
        raise Unsuitable(f"partition {partition} of {topic} has no leader to inject a fault into")

    def coordinator_of(self, group: str) -> int:
        """Wait for the consumer group to have a running coordinator, and return its node."""
        running, deadline = self.running(), monotonic() + READY_S
        while running and monotonic() < deadline:
            for node in running:
                address = Address(self.links.listens(node), self.clients[node])
                found = ask(
                    address, lambda client: client.coordinator(CoordinatorDestination(group))
                )
                if found is not None and found in running:
                    return found
            time.sleep(POLL_S)
        raise Unsuitable(f"group {group!r} has no coordinator to inject a fault into")

    def _metadata(self, node: int) -> wire.metadata.MetadataResponse | None:
        """Request the metadata of all topics from a node. Return None if it does not respond."""
        return ask(Address(self.links.listens(node), self.clients[node]), Client.metadata)


def _leader(answer: Any, topic: str, partition: int) -> int:
    topics = {each.name: each.partitions for each in answer.topics if not each.is_internal}
    if topic not in topics:
        known = f"only {', '.join(sorted(topics))}" if topics else "and no other topic either"
        raise ValueError(f"there is no topic {topic!r}, {known}")
    leaders = {each.partition_index: each.leader_id for each in topics[topic]}
    if partition not in leaders:
        raise ValueError(
            f"there is no partition {partition}: {topic} has {len(leaders)} partitions, "
            "the first is 0"
        )
    return int(leaders[partition])


class FaultInjector:
    """Injects faults into the brokers, on request or drawn from a seed. Methods block."""

    def __init__(self, brokers: Brokers) -> None:
        self._brokers = brokers
        self._numbers = count(1)
        self._faults: dict[int, tuple[Fault, Any]] = {}
        """The current faults by number, with the affected nodes or links."""
        self._began = monotonic()
        self._story: list[str] = []

    def begin_test(self) -> None:
        """Start a new log of faults."""
        self._began = monotonic()
        self._story.clear()
        self._brokers.request_faults.forget_clients()

    def traffic(self, own_client: str) -> tuple[int, list[str]]:
        """Return the number of requests that the test's clients have sent, and the Kafka APIs for
        which the test planned an error that no request has triggered.

        Requests with the fixture's own client id, `own_client`, do not count.
        """
        faults = self._brokers.request_faults
        return faults.requests_without(own_client), faults.unmet()

    def story(self) -> list[str]:
        """Return the log of the faults since the beginning of the test, one line for each event."""
        return self._story

    def note(self, what: str, whom: Any = "", error: Any = None) -> None:
        """Add a line about a fault or a heal to the test's log of faults. Calls with `whom` None,
        by which the nemesis announces an event in advance, are ignored."""
        if whom is not None:
            text = "healed" if what == HEAL else f"{what} {whom}"
            self._story.append(f"{monotonic() - self._began:6.2f} s  {text}")

    def begin(self, fault: str, topic: str, partition: int) -> int:
        """Inject the named fault, such as `kill:one` or `partition:clients`, into the leader of a
        topic's partition. Return a number with which `end` ends the fault."""
        return self._begin(fault, self._brokers.leader_of(topic, partition))

    def begin_at_coordinator(self, fault: str, group: str) -> int:
        """Inject a fault into the coordinator of a consumer group, and return a number for
        `end`."""
        return self._begin(fault, self._brokers.coordinator_of(group))

    def _begin(self, fault: str, node: int) -> int:
        self._brokers.chosen = node
        number, begun = next(self._numbers), new_fault(fault, Random(0))
        whom = begun.begin(self._brokers)
        self._faults[number] = begun, whom
        self.note(fault.partition(":")[0], whom)
        return number

    def end(self, number: int) -> None:
        """End the fault with this number. If no other is left, wait until all brokers serve."""
        fault, _ = self._faults.pop(number, (None, None))
        if fault is None:
            return  # it was healed with all other faults
        fault.end(self._brokers)
        faults = self._faults.values()
        self._brokers.heal(
            {node for each, whom in faults if isinstance(each, NodeFault) for node in whom}
        )
        if not self._faults:
            self._brokers.wait_until(self._brokers.knows_all)
        self.note(HEAL)

    def slow(self, apis: Sequence[str], seconds: float) -> None:
        """Delay requests of these APIs, or of all. 0 seconds ends the delay."""
        keys = [_named(ApiKey, api) for api in apis] or list(ApiKey)
        self._brokers.request_faults.delay(keys, seconds)
        self.note("slow", f"{', '.join(apis) or 'everything'}: {seconds:g} s")

    def fail_next(self, api: str, error: str, times: int) -> None:
        key, code = _named(ApiKey, api), _named(ErrorCode, error)
        self._brokers.request_faults.fail_next(key, code, times)
        self.note("fail next", f"{times} {api}: {code.name}")

    def lose_next(self, api: str, times: int) -> None:
        self._brokers.request_faults.lose_next(_named(ApiKey, api), times)
        self.note("lose next", f"{times} {api}")

    def heal(self) -> None:
        """End all faults, and return when all brokers serve."""
        self._brokers.request_faults.heal()
        for number in list(self._faults):
            self.end(number)
        self._brokers.heal()  # ends random faults, and those that failed halfway
        self._brokers.wait_until(self._brokers.knows_all)


class Schedule:
    """Injects random faults, drawn from a seed, into the fixture's brokers during a test."""

    def __init__(
        self, injector: FaultInjector, brokers: Brokers, faults: Sequence[str], seed: int
    ) -> None:
        """Raises ValueError if a fault does not exist or is impossible here."""
        random = Random(seed)
        self._nemesis = LiveNemesis(brokers, faults, random, injector.note)
        for name in faults:
            if reason := kind_of(name).prepare(brokers):
                raise ValueError(f"{name}: {reason}")
        self._fault_sets = fault_sets(faults, random, CALM_S, LASTS_S)
        self._scope = trio.CancelScope()
        self._healed = trio.Event()

    async def run(self) -> None:
        with self._scope:
            await self._nemesis.run(self._fault_sets)
        self._healed.set()

    async def end(self) -> None:
        self._scope.cancel()
        await self._healed.wait()


class Commands:
    """Reads a test's requests for faults from standard input, as lines of JSON, and carries them
    out on the fixture's brokers until the input ends."""

    def __init__(self, brokers: Brokers) -> None:
        self._brokers = brokers
        self._injector = FaultInjector(brokers)
        self._schedule: Schedule | None = None

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            async for line in trio.wrap_file(sys.stdin):
                try:
                    _say("ok", await self._do(nursery, *json.loads(line)))
                except (ValueError, Unsuitable) as error:
                    _say("error", str(error))
            nursery.cancel_scope.cancel()

    async def _do(self, nursery: trio.Nursery, name: str, *arguments: Any) -> Any:
        if name == "nemesis":
            self._schedule = Schedule(self._injector, self._brokers, *arguments)
            nursery.start_soon(self._schedule.run)
            return None
        if self._schedule is not None:
            if name in ("begin", "begin_at_coordinator"):
                raise ValueError("this test has random faults, so it cannot inject others")
            if name == "heal":
                await self._schedule.end()
                self._schedule = None
        return await trio.to_thread.run_sync(getattr(self._injector, name), *arguments)


def _say(kind: str, result: Any) -> None:
    sys.stdout.write(json.dumps([kind, result]) + "\n")
    sys.stdout.flush()


def _named(names: type[E], wanted: str) -> E:
    """Find a member of an enumeration. `OffsetCommit` also matches OFFSET_COMMIT."""
    plain = {name.replace("_", ""): value for name, value in names.__members__.items()}
    found = plain.get(wanted.upper().replace("_", ""))
    if found is not None:
        return found
    near = get_close_matches(wanted.upper(), names.__members__, 3, 0)
    raise ValueError(f"Kafka has no {wanted!r}. Similar names: {', '.join(near)}")


def main(directory: Path, count: int) -> None:
    """Run this many brokers. Raises Unsuitable."""
    reason = missing()
    if reason is not None:
        raise Unsuitable(reason)
    with open_proxies(count) as links:
        brokers = Brokers(directory, links, range(1, count + 1))
        try:
            brokers.start()
            _say("ok", brokers.bootstrap())
            trio.run(Commands(brokers).run)
        finally:
            brokers.stop()
