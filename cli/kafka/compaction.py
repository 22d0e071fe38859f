"""How far a topic's replicas are compacted, from the metrics of their brokers."""

from __future__ import annotations

import ssl
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Any

from cli.exits import CommandFailed
from cli.kafka.broker_metrics import AdminPort, samples
from cli.kafka.configs import TOPIC, Change, Owner, alter, describe
from cli.shared_options import Address
from cli.terminal.output import note
from metadata.input.text import hint
from partitions.client import Client

REQUEST = "compaction.requested.ms"
LOOK_S = 0.5
SETTLE_S = 2.0
"""Until then, the reason of an earlier failure may still be there."""
DISABLED = "log.cleaner.enable is false on this broker"
PREFIX = "quorate_partition_"


@dataclass
class ReplicaState:
    """The compaction of one replica."""

    topic: str
    partition: int
    broker: int
    dirty_ratio: float | None = None
    """Share of the bytes that were never compacted; None: unknown."""
    compacted: str | None = None
    """When the last compaction ended, since the broker's start."""
    requested_ms: int = 0
    """The last request that was carried out."""
    error: str | None = None
    """Why it cannot be compacted, or why nothing is known."""

    def take(self, metric: str, value: float, reason: str) -> None:
        """A sample of the broker's metrics."""
        if metric == "dirty_ratio":
            self.dirty_ratio = round(value, 3)
        elif metric == "compacted_timestamp_seconds" and value:
            self.compacted = datetime.fromtimestamp(value, UTC).isoformat(timespec="seconds")
        elif metric == "compaction_request_timestamp_seconds":
            self.requested_ms = round(value * 1000)
        elif metric == "uncleanable":
            self.error = reason

    def row(self) -> dict[str, Any]:
        """The columns of `quorate topic compact`."""
        return {name: value for name, value in asdict(self).items() if name != "requested_ms"}


class Watch:
    """Asks the brokers of a topic's replicas."""

    def __init__(
        self,
        topic: str,
        replicas: Sequence[tuple[int, int]],
        brokers: Mapping[int, AdminPort],
        limit_s: float,
        tls: ssl.SSLContext | None,
    ) -> None:
        """`replicas`: (partition, broker) of each."""
        self._topic, self._replicas, self._brokers = topic, replicas, brokers
        self._limit_s, self._tls = limit_s, tls

    def look(self) -> list[ReplicaState]:
        """The current state of every replica."""
        states = [ReplicaState(self._topic, *where) for where in self._replicas]
        for broker, (port, settings) in self._brokers.items():
            mine = {str(each.partition): each for each in states if each.broker == broker}
            compacts = settings.get("log.cleaner.enable", "true") == "true"
            why = self._ask(port, mine) or (None if compacts else DISABLED)
            for state in mine.values():
                state.error = state.error or why
        return states

    def _ask(self, port: Address | None, states: dict[str, ReplicaState]) -> str | None:
        """Ask one broker about its replicas; returns why it does not answer."""
        if port is None:
            return "unknown: this broker has no admin.listener"
        try:
            found = samples(port, self._limit_s, self._tls)
        except OSError as error:
            return f"unknown: {port} does not respond: {str(error) or 'timeout'}"
        for metric, labels, value in found:
            state = states.get(labels.get("partition", ""))
            if metric.startswith(PREFIX) and state and labels["topic"] == self._topic:
                name = metric.removeprefix(PREFIX)
                state.take(name, value, labels.get("reason", ""))
        return None

    def wait(self, requested_ms: int, wait_s: float) -> list[ReplicaState]:
        """Look until all replicas have carried out a request or failed, or `wait_s` have passed.

        Progress is printed on stderr.
        """
        began, told = time.monotonic(), -1
        while True:
            states = self.look()
            left = [each for each in states if each.requested_ms < requested_ms]
            if len(left) != told:
                told = len(left)
                note(f"quorate: {len(states) - told} of {len(states)} replicas are compacted")
            took_s = time.monotonic() - began
            hopeless = took_s >= SETTLE_S and all(each.error for each in left)
            if not left or hopeless or took_s >= wait_s:
                return states
            time.sleep(LOOK_S)


async def request(client: Client, topic: str, states: Sequence[ReplicaState]) -> int:
    """Ask all brokers to compact a topic; returns the time of the request.

    It is later than the last compaction, also if the clock here is late.
    """
    owner = Owner(TOPIC, topic)
    policy = {row["name"]: row["value"] for row in await describe(client, owner)}["cleanup.policy"]
    if "compact" not in str(policy):
        raise CommandFailed(
            f"topic {topic} is not compacted: its cleanup.policy is {policy}. "
            f"{hint('quorate topic alter', topic, options='--config cleanup.policy=compact')} "
            "changes that"
        )
    latest = max([each.requested_ms for each in states], default=0)
    when_ms = max(client.network.wall_ms(), latest + 1)
    await alter(client, owner, [Change("set", REQUEST, str(when_ms))])
    return when_ms
