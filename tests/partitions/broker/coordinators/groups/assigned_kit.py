"""Members of a consumer, share or streams group, for tests that hold for all three kinds."""

from dataclasses import replace

import pytest

from partitions.broker.coordinators.groups.assigned.members import NOTHING
from partitions.broker.coordinators.groups.assigned.requests import JOINS, MemberHeartbeat
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.settings import StreamsGroupSettings
from partitions.broker.coordinators.groups.share.group import ShareGroup
from partitions.broker.coordinators.groups.streams.group import StreamsGroup
from partitions.broker.coordinators.groups.streams.requests import StreamsHeartbeat
from tests.partitions.broker.coordinators.groups.consumer.topics import FakeTopics
from tests.partitions.broker.coordinators.groups.streams.application import joining

ASSIGNORS = {ConsumerGroup: "uniform", ShareGroup: "simple", StreamsGroup: "sticky"}
every_kind = pytest.mark.parametrize("kind", ASSIGNORS)


class Members:
    """A group with twice `partitions` to assign, and the epochs that its members have heard."""

    def __init__(self, kind, partitions=2, interval_ms=None, **settings):
        settings = StreamsGroupSettings(
            assignors=(ASSIGNORS[kind],),
            assignment_interval_ms=lambda group: interval_ms,
            **{"initial_rebalance_delay_ms": 0, **settings},
        )
        self.group = kind("g", settings)
        self.topics = FakeTopics(lines=partitions, words=partitions, counts=partitions)
        self.epochs = {}
        self._committed = {}

    def join(self, name, at_ms=0, **fields):
        request = MemberHeartbeat(name, JOINS, topics=("lines", "words"), owned=NOTHING)
        if isinstance(self.group, StreamsGroup):
            request = joining(name)
        return self._send(replace(request, **fields), at_ms, is_lost=False)

    def beat(self, name, at_ms=0, is_lost=False, **fields):
        """With `is_lost`, the member does not get the answer."""
        if isinstance(self.group, ShareGroup):
            fields["owned"] = NOTHING
        return self._send(self._request(name, self.epochs[name], **fields), at_ms, is_lost)

    def leave(self, name, epoch, **fields):
        self.group.leave(0, self._request(name, epoch, **fields))

    def fail_over(self):
        """Replace the group by one that is loaded from its records."""
        self._committed.update(self.group.changes())
        committed = {key: value for key, value in self._committed.items() if value is not None}
        self.group = type(self.group)("g", self.group.settings).restore(committed, 0)

    def _request(self, name, epoch, **fields):
        is_streams = isinstance(self.group, StreamsGroup)
        return (StreamsHeartbeat if is_streams else MemberHeartbeat)(name, epoch, **fields)

    def _send(self, request, at_ms, is_lost):
        answer = self.group.heartbeat(1000 * at_ms, request, self.topics)
        if not is_lost:
            self.epochs[request.member_id] = answer.epoch
        return answer
