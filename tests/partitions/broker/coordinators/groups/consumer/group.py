"""A consumer group with a clock."""

from dataclasses import replace
from typing import Any

import pytest

from partitions.broker.coordinators.groups.assigned.members import Assignment
from partitions.broker.coordinators.groups.assigned.requests import (
    JOINS,
    LEAVES,
    HeartbeatAnswer,
    MemberHeartbeat,
)
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.settings import ConsumerGroupSettings
from partitions.protocol.errors import ErrorCode, KafkaError
from tests.partitions.broker.coordinators.groups.consumer.topics import FakeTopics

SESSION_MS = 10_000
SETTINGS = ConsumerGroupSettings(session_timeout_ms=SESSION_MS)
SECOND_US = 1_000_000


class Group:
    """A group with a clock, and topic `t`."""

    def __init__(self, partitions: int = 4, **settings: Any) -> None:
        self.topics = FakeTopics(t=partitions)
        self.group = ConsumerGroup("g", replace(SETTINGS, **settings))
        self.now_us = 0

    def join(self, name: str, **fields: Any) -> HeartbeatAnswer:
        said = {"topics": ("t",), "rebalance_timeout_ms": 3_000, "owned": frozenset(), **fields}
        return self.group.heartbeat(self.now_us, MemberHeartbeat(name, JOINS, **said), self.topics)

    def beat(self, name: str, epoch: int, **fields: Any) -> HeartbeatAnswer:
        return self.group.heartbeat(
            self.now_us, MemberHeartbeat(name, epoch, **fields), self.topics
        )

    def leave(self, name: str, epoch: int = LEAVES, instance: str | None = None) -> None:
        self.group.leave(self.now_us, MemberHeartbeat(name, epoch, instance))

    def check_commit(self, name: str, epoch: int, partitions: list[tuple[str, int]]) -> ErrorCode:
        return self.group.check_commit(name, epoch, partitions, self.topics.ids.get)

    def wait(self, seconds: float) -> None:
        self.now_us += int(seconds * SECOND_US)
        self.group.tick(self.now_us)

    def t(self, *partitions: int) -> Assignment:
        return frozenset([(self.topics.ids["t"], number) for number in partitions])


def described(group: ConsumerGroup) -> tuple[object, ...]:
    """All that operators see of a group."""
    members = group.members.values()
    seen = [(one.member_id, one.subscription, one.position, group.target(one)) for one in members]
    return group.state, group.epoch, group.target_epoch, group.assignor, seen


def refused(code: ErrorCode, call: Any, *arguments: Any, **fields: Any) -> None:
    with pytest.raises(KafkaError) as caught:
        call(*arguments, **fields)
    assert caught.value.code is code
