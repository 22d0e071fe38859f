"""Injects faults on request into the brokers of the `kafka` fixture (`partitions.testbroker`).

The first line of output is `Brokers.document`. A command is a line of JSON, a list of a tag, its
name and its arguments: `["a1", "fail_next", "Produce", "NOT_ENOUGH_REPLICAS", 1]`. The response is
`["a1", "ok", result]` or `["a1", "error", reason]`. The brokers stop at the end of the input, or at
a line with `END_OF_INPUT`.
"""

import json
import sys
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from enum import IntEnum
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from time import monotonic
from typing import Any, Final

import trio

from jepsen.clients.client import Unsuitable
from jepsen.faults import kind_of, new_fault
from jepsen.faults.processes import NodeFault
from jepsen.faults.schedule import Fault, fault_sets
from jepsen.histories.fault_words import described
from jepsen.histories.operation import HEAL
from jepsen.links.kafka_relay import RequestFaults
from jepsen.links.proxies import missing, open_proxies
from jepsen.live.fixture_cluster import Brokers
from jepsen.live.nemesis import LiveNemesis
from partitions.clients.fixture.dynamic_settings import DynamicSettings
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from raftlog.fork_server import ForkServer

END_OF_INPUT: Final = "\x04"
CALM_S: Final = (0.0, 1.0)
LASTS_S: Final = (0.5, 3.0)
"""The shortest and the longest random fault: brief, because tests are short."""


class _Shutdown(NodeFault):
    """Shuts the chosen broker down in order."""

    def inject(self, system: Any, nodes: list[int]) -> None:
        for node in nodes:
            system.shut_down(node)


class FaultInjector:
    """Injects faults into the brokers, on request or drawn from a seed. Methods block."""

    def __init__(self, brokers: Brokers) -> None:
        self._brokers = brokers
        self._numbers = count(1)
        self._faults: dict[int, tuple[Fault, Any]] = {}
        """The current faults by number, with the affected nodes or links."""
        self._began = monotonic()
        self._story: list[str] = []
        self._requests_before = 0
        self.wait_for_metadata = brokers.wait_for_metadata
        addresses = list(map(brokers.address, brokers.nodes))
        settings = DynamicSettings(addresses, brokers.client_security.settings)
        self.save_settings, self.restore_settings = settings.save, settings.restore

    def begin_test(self) -> None:
        """Start a new log of faults."""
        self._began = monotonic()
        self._story.clear()
        self._requests_before = self._brokers.request_faults.count()

    def traffic(self) -> tuple[int, list[str]]:
        """Return the test's request count, and the APIs whose planned error no request has met."""
        faults = self._brokers.request_faults
        return faults.count() - self._requests_before, faults.unmet()

    def story(self) -> list[str]:
        """Return the log of the faults since the beginning of the test, one line for each event."""
        return self._story

    def note(self, what: str, whom: Any = "", error: Any = None) -> None:
        """Add a line about a fault or a heal to the test's log of faults.

        Calls with `whom` None, by which the nemesis announces an event in advance, are ignored.
        """
        if whom is not None:
            self._log("healed" if what == HEAL else f"{what}: {described(what, whom)}")

    def _log(self, text: str) -> None:
        self._story.append(f"{monotonic() - self._began:6.2f} s  {text}")

    def begin(self, fault: str, topic: str, partition: int) -> int:
        """Inject a fault, such as `kill:one`, into a partition's leader; return a number for `end`.

        Return a number with which `end` ends the fault.
        """
        return self._begin(fault, self._brokers.leader_of(topic, partition))

    def begin_at_coordinator(self, fault: str, group: str) -> int:
        """Inject a fault into a consumer group's coordinator; return a number for `end`."""
        return self._begin(fault, self._brokers.coordinator_of(group))

    def begin_shutdown(self, topic: str, partition: int) -> int:
        """Shut a partition's leader down in order; return a number for `end`."""
        node = self._brokers.chosen = self._brokers.leader_of(topic, partition)
        number, _ = self._inject(_Shutdown(Random(0), "one"))
        self._log(f"stop: node {node} shut down")
        return number

    def begin_outage(self) -> int:
        """Kill all brokers; return a number for `end`."""
        return self._begin("kill:all", None)

    def _begin(self, fault: str, node: int | None) -> int:
        self._brokers.chosen = node
        number, whom = self._inject(new_fault(fault, Random(0)))
        self.note(fault.partition(":")[0], whom)
        return number

    def _inject(self, fault: Fault) -> tuple[int, Any]:
        number = next(self._numbers)
        whom = fault.begin(self._brokers)
        self._faults[number] = fault, whom
        return number, whom

    def end(self, number: int) -> None:
        """End the fault with this number. If no other is left, wait for the cluster to settle."""
        fault, _ = self._faults.pop(number, (None, None))
        if fault is None:
            return  # it was healed with all other faults
        fault.end(self._brokers)
        faults = self._faults.values()
        self._brokers.heal(
            {node for each, whom in faults if isinstance(each, NodeFault) for node in whom}
        )
        if not self._faults:
            self.settle()
        self.note(HEAL)

    def settle(self) -> None:
        """Wait until nothing more happens because of earlier faults."""
        if self._brokers.is_draining:
            self._brokers.repeat(partial(self._brokers.hand_over, None))
        if not self._brokers.settle():
            self._log("some partitions still lack a leader, or have replicas that are not in sync")

    def _request_faults(self) -> RequestFaults:
        if reason := self._brokers.prepare_frames():
            raise ValueError(reason)
        return self._brokers.request_faults

    def slow(self, apis: Sequence[str], seconds: float) -> None:
        """Delay requests of these APIs, or of all. 0 seconds ends the delay."""
        keys = [_named(ApiKey, api) for api in apis] or list(ApiKey)
        self._request_faults().delay(keys, float(seconds))
        self._log(f"slow {', '.join(apis) or 'everything'}: {seconds:g} s")

    def fail_next(self, api: str, error: str, times: int, topic: str | None = None) -> None:
        key, code = _named(ApiKey, api), _named(ErrorCode, error)
        self._request_faults().fail_next(key, code, times, topic)
        self._log(f"fail next {times} {api}{_of(topic)}: {code.name}")

    def lose_next(self, api: str, times: int, topic: str | None = None) -> None:
        self._request_faults().lose_next(_named(ApiKey, api), times, topic)
        self._log(f"lose next {times} {api}{_of(topic)}")

    def heal(self) -> None:
        """End all faults, and return when all brokers serve."""
        self._brokers.request_faults.heal()
        self._brokers.release()  # Delayed requests must not arrive in a later test.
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
    """Carries out the commands on standard input, until it ends."""

    def __init__(self, brokers: Brokers) -> None:
        self._brokers = brokers
        self._injector = FaultInjector(brokers)
        self._schedule: Schedule | None = None

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            async for line in trio.wrap_file(sys.stdin):
                if END_OF_INPUT in line:
                    break
                tag, *command = json.loads(line)
                try:
                    _say([tag, "ok", await self._do(nursery, *command)])
                except (ValueError, Unsuitable) as error:
                    _say([tag, "error", str(error)])
                except Exception as error:  # One test's bad argument must not end the cluster.
                    _say([tag, "error", f"{command[0]}: {error!r}"])
            nursery.cancel_scope.cancel()

    async def _do(self, nursery: trio.Nursery, name: str, *arguments: Any) -> Any:
        if self._schedule is not None:
            if name in ("begin", "begin_at_coordinator", "begin_shutdown", "begin_outage"):
                raise ValueError("this test has random faults, so it cannot inject others")
            if name in ("heal", "nemesis"):
                await self._schedule.end()
                self._schedule = None
                await trio.to_thread.run_sync(self._injector.settle)
        if name == "nemesis":
            self._schedule = Schedule(self._injector, self._brokers, *arguments)
            nursery.start_soon(self._schedule.run)
            return None
        return await trio.to_thread.run_sync(getattr(self._injector, name), *arguments)


def _of(topic: str | None) -> str:
    return "" if topic is None else f" of topic {topic}"


def _say(document: object) -> None:
    sys.stdout.write(json.dumps(document) + "\n")
    sys.stdout.flush()


def _named[E: IntEnum](names: type[E], wanted: str) -> E:
    """Find a member of an enumeration. `OffsetCommit` also matches OFFSET_COMMIT."""
    plain = {name.replace("_", ""): value for name, value in names.__members__.items()}
    found = plain.get(wanted.upper().replace("_", ""))
    if found is not None:
        return found
    near = get_close_matches(wanted.upper(), names.__members__, 3, 0)
    raise ValueError(f"Kafka has no {wanted!r}. Similar names: {', '.join(near)}")


def main(
    directory: Path,
    count: int,
    settings: Mapping[str, str],
    *,
    secure: bool,
    port: int,
    forks: ForkServer,
) -> None:
    """Run this many brokers. Raises SettingsRefused and Unsuitable."""
    reason = missing()
    if reason is not None:
        raise Unsuitable(reason)
    with open_proxies(count) as links:
        nodes = range(1, count + 1)
        brokers = Brokers(directory, links, nodes, settings, secure=secure, forks=forks)
        try:
            brokers.start()
            if port:
                brokers.serve_at(port)
            _say(brokers.document())
            trio.run(Commands(brokers).run)
        finally:
            brokers.stop()
