"""Questions about new topics, from brokers that are broken or ask too much."""

from typing import Any

import pytest

from metadata.cluster.quorum import visibility
from metadata.cluster.quorum.leader_notices import LeaderNotices
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.cluster.quorum.visibility import LEADERS_KNOWN, ROUND_US, TopicVisibility
from metadata.rpc import Rpc, RpcAnswer
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import ReplicaId

ME = ReplicaId(1, b"1" * 16)
LATER = 1_000
"""An entry that this broker does not have."""


class Rig:
    def __init__(self) -> None:
        self.reactor = VirtualReactor(1)
        process = self.reactor.process("broker")
        self.rpc, holder = (
            Rpc(process, ME, lambda node, body: None),
            MetadataReplica(lambda reason: None),
        )
        leader_notices = LeaderNotices(process, self.rpc, ME, lambda: holder.image)
        TopicVisibility(
            process, self.rpc, ME, holder, leader_notices, lambda replica: True, lambda: True
        )
        self.answers: list[RpcAnswer] = []

    def ask(self, arguments: Any) -> None:
        self.rpc.call(ME.node, LEADERS_KNOWN, arguments, self.answers.append, ROUND_US)


def test_a_question_ends_however_long_the_other_one_would_wait() -> None:
    rig = Rig()
    rig.ask([LATER, [b"t" * 16], 2**62])
    assert rig.reactor.run_until(lambda: bool(rig.answers), limit_us=2 * ROUND_US)
    assert rig.answers == [RpcAnswer(value=False)]


def test_open_questions_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(visibility, "WAITS_MAX", 2)
    rig = Rig()
    for _ in range(3):
        rig.ask([LATER, [], ROUND_US])
    assert rig.answers == [RpcAnswer(value=True)]
