"""Where the state of a streams application can be queried (interactive queries)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from itertools import groupby

from partitions.coordinators.groups.assigned.members import Member, Subscription
from partitions.coordinators.groups.streams.requests import Endpoint, Instance, Located
from partitions.coordinators.groups.streams.tasks import Role
from partitions.coordinators.groups.streams.topology import Topology


def endpoint_of(member: Subscription) -> Endpoint | None:
    """Where its instance answers queries."""
    return member.endpoint if isinstance(member, Instance) else None


class Endpoints:
    """Which instance has which partitions. Members are told when the epoch has changed."""

    def __init__(self) -> None:
        self.epoch = 0
        self._located: tuple[Located, ...] | None = None

    def changed(self, *members: Subscription) -> None:
        """One of these has other tasks or another endpoint now."""
        if any(map(endpoint_of, members)):
            self.epoch += 1
            self._located = None

    def located(
        self, members: Iterable[Member], topology: Topology, sizes: dict[str, int]
    ) -> tuple[Located, ...]:
        """Each endpoint once, also if several members are there. `sizes`: the number of partitions
        of each topic."""
        if self._located is None:
            found: dict[Endpoint, Located] = {}
            sources = {
                part.name: sorted(
                    [(sizes.get(topic, 0), topic) for topic in set(part.sources)], reverse=True
                )
                for part in topology.subtopologies
            }
            for member in members:
                endpoint = endpoint_of(member.subscription)
                if endpoint is None:
                    continue
                one = found.setdefault(endpoint, Located(endpoint, {}, {}))
                assigned = groupby(sorted(member.position.assigned), lambda task: task[0])
                for (role, subtopology), tasks in assigned:
                    partitions = one.active if role is Role.ACTIVE else one.standby
                    numbers = [number for _, number in tasks]
                    for size, topic in sources.get(subtopology, ()):
                        known = numbers[: bisect_left(numbers, size)]
                        if not known:
                            break  # the others are smaller
                        partitions.setdefault(topic, []).extend(known)
            self._located = tuple(found.values())
        return self._located
