"""Many elections on a starved machine: all partitions written to, busy loops beside the brokers.

One broker is killed, then the controller; `quorate dev` starts each again. What is printed are
seconds from the kill.
"""

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from typing import IO, Any

from bench.cluster import BenchCluster
from bench.frames import ask, client_of, metadata
from bench.table import say
from partitions.clients.kafka import Address, ClientError
from partitions.clients.kafka.cluster import describe_quorum
from partitions.clients.kafka.sockets import run
from partitions.protocol import wire

PARTITIONS, PARTITIONS_A_TOPIC = 2_500, 500
PER_SECOND = 1_000
"""Messages of all partitions together, to one after the other."""
LOOPS = 16
SETTLE_S = 10.0
PATIENCE_S = 60.0
"""For each thing that is waited for."""
LIFE_S = 230.0
"""Busy loops end by then, whatever becomes of this process."""
POLL_S = 0.1
ASK_S = 2.0

_BUSY = """
import os, sys, time
end, parent = time.monotonic() + float(sys.argv[1]), os.getppid()
while time.monotonic() < end and os.getppid() == parent:
    for _ in range(100_000):
        pass
"""


def bench_storm(cluster: BenchCluster) -> None:
    """A broker is killed, then the controller, while everything is written to."""
    topics = [f"storm-{n}" for n in range(PARTITIONS // PARTITIONS_A_TOPIC)]
    for topic in topics:
        cluster.create_topic(topic, PARTITIONS_A_TOPIC)
    with _writer(cluster, topics) as writer:
        say(f"{PARTITIONS} partitions", per_second=PER_SECOND, written_s=writer.all_written())
        before = cluster.cpu_seconds()
        time.sleep(SETTLE_S)
        used = [b - a for a, b in zip(before, cluster.cpu_seconds(), strict=True)]
        say("  before the loops start", broker_cores=[round(u / SETTLE_S, 2) for u in used])
        with busy_loops(LOOPS):
            time.sleep(SETTLE_S)
            say(f"{LOOPS} busy loops", written_s=writer.all_written())
            controller = _controller(cluster)
            other = next(node for node in cluster.addresses if node != controller)
            _kill(cluster, writer, other, "a broker is killed")
            _kill(cluster, writer, _controller(cluster), "the controller is killed")


def _kill(cluster: BenchCluster, writer: Writer, node: int, name: str) -> None:
    survivor = next(to for other, to in cluster.addresses.items() if other != node)
    led = leaders(survivor)
    cluster.kill(node)
    killed = time.monotonic()
    questions: dict[str, Callable[[], Any]] = {
        "controller_s": lambda: until(killed, lambda: _controller_answers(survivor)),
        "all_led_s": lambda: until(killed, lambda: all_led(survivor, led, node)),
        "all_written_s": writer.all_written,
    }
    with ThreadPoolExecutor(len(questions)) as threads:
        asked = {name: threads.submit(question) for name, question in questions.items()}
        say(name, **{name: answer.result() for name, answer in asked.items()})
    say("  until it is back in sync", seconds=until(killed, lambda: _in_sync(cluster)))


def until(begin: float, condition: Callable[[], bool]) -> float:
    """Seconds from `begin` until it holds; infinite when that takes longer than PATIENCE_S."""
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        try:
            if condition():
                return time.monotonic() - begin
        except OSError, ClientError:
            pass  # it starts, or is too busy to answer in time
        time.sleep(POLL_S)
    return float("inf")


# --- what brokers say


def _controller(cluster: BenchCluster) -> int:
    """The node that all brokers name, once they do."""
    named: set[int | None] = set()

    def agreed() -> bool:
        named.clear()
        named.update(map(_named_by, cluster.addresses.values()))
        return len(named) == 1 and None not in named

    until(time.monotonic(), agreed)
    controller = named.pop() if len(named) == 1 else None
    if controller is None:
        raise SystemExit(f"the brokers name no controller within {PATIENCE_S:g} s")
    return controller


def _named_by(to: Address) -> int | None:
    """The controller, as one broker describes the quorum."""
    with closing(client_of(to, ASK_S)) as client:
        found = run(describe_quorum(client))
    parts = [part for topic in found.topics for part in topic.partitions if not part.error_code]
    return next((part.leader_id for part in parts if part.leader_id >= 0), None)


def _controller_answers(to: Address) -> bool:
    """Would it create a topic? Only a controller that a majority hears says so."""
    topic = wire.create_topics.CreatableTopic(
        name="another", num_partitions=1, replication_factor=3
    )
    request = wire.create_topics.CreateTopicsRequest(
        topics=[topic], timeout=1_000, validate_only=True
    )
    return not ask(to, request, 5).topics[0].error_code


Leaders = dict[tuple[str, int], tuple[int, int]]


def leaders(to: Address) -> Leaders:
    """(node, epoch) by partition; node -1: none."""
    return {
        (topic.name or "", part.partition_index): (part.leader_id, part.leader_epoch)
        for topic in metadata(to).topics
        for part in topic.partitions
    }


def all_led(to: Address, before: Leaders, killed: int) -> bool:
    """Has every partition a leader, and a new one where `killed` led?"""
    now = leaders(to)
    return all(
        now[partition][0] >= 0 and (led[0] != killed or now[partition][1] > led[1])
        for partition, led in before.items()
    )


def _in_sync(cluster: BenchCluster) -> bool:
    metrics = [cluster.metrics(node) for node in cluster.admin]
    names = ("quorate_partitions_under_replicated", "quorate_partitions_led")
    behind, led = (sum(int(each[name]) for each in metrics) for name in names)
    return behind == 0 and led >= PARTITIONS


# --- processes beside the brokers


class Writer:
    """Writes to all partitions in turn, in a process of its own."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._orders: IO[str] = process.stdin
        self._answers: IO[str] = process.stdout

    def all_written(self) -> float:
        """Seconds from now until every partition has taken a message sent from now on."""
        print("round", file=self._orders, flush=True)
        return float(self._answers.readline())


@contextmanager
def _writer(cluster: BenchCluster, topics: list[str]) -> Iterator[Writer]:
    options = {
        "mode": "rounds",
        "bootstrap": cluster.bootstrap,
        "topics": topics,
        "partitions": PARTITIONS_A_TOPIC,
        "size": 100,
        "per_second": PER_SECOND,
        "patience_s": PATIENCE_S,
    }
    with (cluster.directory / "writer.log").open("wb") as log:  # it tells of every lost connection
        process = subprocess.Popen(
            [sys.executable, "-m", "bench.client", json.dumps(options)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
        )
    try:
        yield Writer(process)
    finally:
        process.kill()
        process.communicate()


@contextmanager
def busy_loops(count: int) -> Iterator[None]:
    """So many processes beside the brokers that take all the time they get."""
    command = [sys.executable, "-c", _BUSY, str(LIFE_S)]
    with ExitStack() as stack:
        for _ in range(count):
            process = stack.enter_context(subprocess.Popen(command))
            stack.callback(process.kill)
        yield
