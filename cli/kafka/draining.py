"""The remaining leaderships of a draining broker, and the wait for them to move."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import NamedTuple

from cli.kafka import quorum
from cli.kafka.cluster_description import metadata
from cli.kafka.configs import BROKER, Change, Owner, alter
from cli.kafka.connection import Unavailable
from cli.shared_options import Target
from cli.terminal.output import note
from partitions.client_connection import Connection

LOOK_S = 0.2


class Leaderships(NamedTuple):
    """The leaderships of a broker, as one broker of the cluster knows them."""

    brokers: tuple[int, ...]
    """The running brokers."""
    controller: bool
    """Whether the broker leads the metadata quorum."""
    partitions: tuple[str, ...]
    """The partitions that it leads, as `topic-number`."""
    single: tuple[str, ...] = ()
    """Those of them without another replica, whose leadership cannot move."""

    @property
    def nothing(self) -> bool:
        """Whether the broker is drained."""
        return not self.partitions and not self.controller

    @property
    def stuck(self) -> bool:
        """Whether none of the remaining leaderships can move."""
        return bool(self.partitions) and self.partitions == self.single and not self.controller

    def __str__(self) -> str:
        count = len(self.partitions)
        text = f"{count} partition{'' if count == 1 else 's'}"
        return f"{text} and the metadata quorum" if self.controller else text


def drain(broker: int, target: Target) -> None:
    """Tell a broker to give up its leaderships, and the others to give it nothing new."""
    alter(Owner(BROKER, str(broker)), [Change("set", "broker.drain.enable", "true")], target)


def look(connection: Connection, broker: int) -> Leaderships:
    """The leaderships of `broker`, as the broker at the other end knows them."""
    answer = metadata(connection)
    led = {
        f"{topic.name}-{part.partition_index}": part.replica_nodes
        for topic in answer.topics
        for part in topic.partitions
        if part.leader_id == broker
    }
    return Leaderships(
        tuple(sorted(each.node_id for each in answer.brokers)),
        _leads_quorum(connection, broker),
        tuple(sorted(led)),
        tuple(sorted(name for name, replicas in led.items() if len(replicas) == 1)),
    )


def _leads_quorum(connection: Connection, broker: int) -> bool:
    """True also if the leader is unknown: the leadership may be moving."""
    try:
        return bool(quorum.describe(connection)["leader"] == broker)
    except Unavailable:
        return True


def wait_until_drained(broker: int, ask: Callable[[], Leaderships], wait_s: float) -> Leaderships:
    """Poll until `broker` leads nothing that can move, or `wait_s` have passed.

    Progress is printed on stderr.
    """
    due, told = time.monotonic() + wait_s, ""
    while True:
        leads = ask()
        if str(leads) != told and not leads.nothing:
            told = str(leads)
            note(f"quorate: broker {broker} leads {told}")
        if leads.nothing or leads.stuck or time.monotonic() >= due:
            return leads
        time.sleep(LOOK_S)
