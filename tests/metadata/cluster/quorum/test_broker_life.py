"""A broker's heartbeats while the controller moves."""

from typing import Any

import cbor2
import pytest
from structlog.testing import capture_logs

from metadata.cluster.quorum.client import (
    NOT_CONTROLLER,
    PASS_ON,
    BrokerLifecycle,
    ControllerClient,
    Registration,
)
from metadata.cluster.quorum.controller_operations import HEARTBEAT, REGISTER_FEATURES
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.rpc import REQUEST, OnAnswer, Rpc, RpcAnswer
from raftlog.cbor_schema import ANYTHING, CborSchema
from raftlog.errors import PeerFault
from raftlog.ready import SoftState
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import ReplicaId, Role

ME, FORMER, NEXT = [ReplicaId(number, bytes([number]) * 16) for number in (1, 2, 3)]
SESSION_US = 9_000_000


class Calls(Rpc):
    """Keeps what is asked; answers come from the test."""

    def __init__(self, process: Any) -> None:
        super().__init__(process, ME, lambda node, body: None)
        self.asked: list[tuple[int, str]] = []
        self.answers: list[OnAnswer] = []

    def call(
        self,
        node: int,
        operation: str,
        arguments: Any,
        on_answer: OnAnswer,
        timeout_us: int,
        answer: CborSchema = ANYTHING,
    ) -> None:
        self.asked.append((node, operation))
        self.answers.append(on_answer)


class Rig:
    """A broker that has asked FORMER for a heartbeat."""

    def __init__(self) -> None:
        self.reactor = VirtualReactor(1)
        process = self.reactor.process("broker")
        self.rpc, self.holder = Calls(process), MetadataReplica(lambda reason: None)
        self.client = ControllerClient(process, self.rpc, self.holder)
        mine = Registration(b"i" * 16, (), "host", 1, None)
        self.life = BrokerLifecycle(
            process,
            self.client,
            self.holder,
            ME,
            mine,
            interval_us=2_000_000,
            timeout_us=SESSION_US,
            on_fatal=pytest.fail,
        )
        self.lead(FORMER)
        self.life.start()
        self.run(1000)
        self.rpc.answers[0](RpcAnswer(7))
        self.run(1000)
        assert self.rpc.asked == [(2, REGISTER_FEATURES), (2, HEARTBEAT)]

    def lead(self, leader: ReplicaId | None) -> None:
        self.holder.state = SoftState(Role.FOLLOWER, 1, leader, leader is not None)
        for watcher in self.holder._leadership_watchers:
            watcher(self.holder.state)

    def run(self, duration_us: int) -> None:
        self.reactor.run_until(self.reactor.now_us() + duration_us)


def test_a_new_controller_is_asked_at_once_whatever_the_former_one_owes() -> None:
    """It may be stopped with the connection open. To wait for it would take a session: as long as
    the new controller gives this broker to show that it lives."""
    rig = Rig()
    rig.lead(None)
    rig.lead(NEXT)
    rig.run(1000)
    assert rig.rpc.asked[2:] == [(3, HEARTBEAT)]


def test_what_the_former_controller_says_at_last_is_ignored() -> None:
    rig = Rig()
    rig.lead(NEXT)
    rig.rpc.answers[1](RpcAnswer(error="UNREACHABLE", message="at the same time"))
    rig.run(1000)
    rig.rpc.answers[1](RpcAnswer(error="STALE_BROKER_EPOCH", message="late"))
    rig.run(1000)
    assert (rig.life.epoch, rig.rpc.asked[2:]) == (7, [(3, HEARTBEAT)])
    rig.rpc.answers[2](RpcAnswer(True))
    rig.run(2_100_000)
    assert rig.rpc.asked[2:] == [(3, HEARTBEAT)] * 2


def test_a_broker_says_once_why_it_is_not_registered_yet() -> None:
    """Its node is registered with a lost directory, whose session has to end."""
    rig = Rig()
    rig.rpc.answers[1](RpcAnswer(error="STALE_BROKER_EPOCH", message="another directory"))
    with capture_logs() as logs:
        for _ in range(3):
            rig.run(600_000)
            refused = RpcAnswer(error="DUPLICATE_BROKER_REGISTRATION", message="node 1 is alive")
            rig.rpc.answers[-1](refused)
    assert rig.rpc.asked[2:] == [(2, REGISTER_FEATURES)] * 3
    assert [each["reason"] for each in logs] == ["node 1 is alive"]


def test_the_same_controller_is_asked_once() -> None:
    rig = Rig()
    rig.lead(FORMER)
    rig.run(1000)
    assert rig.rpc.asked[2:] == []


def test_what_waits_for_a_controller_is_asked_as_soon_as_one_is_confirmed() -> None:
    rig = Rig()
    rig.lead(None)
    rig.client.call("create_topics", [], lambda answer: None, timeout_us=SESSION_US)
    rig.run(1000)
    assert rig.rpc.asked[2:] == []
    rig.lead(NEXT)
    rig.run(1000)
    assert (3, "create_topics") in rig.rpc.asked[2:]


def test_a_controller_that_is_not_reached_is_asked_through_others_by_one_question_at_a_time() -> (
    None
):
    reactor = VirtualReactor(1)
    process = reactor.process("broker")
    rpc, holder = Calls(process), MetadataReplica(lambda reason: None)
    client = ControllerClient(process, rpc, holder, lambda replica: False, lambda: [2, 3])
    answers: list[RpcAnswer] = []

    def run(duration_us: int) -> None:
        reactor.run_until(reactor.now_us() + duration_us)

    for _ in range(100):
        client.call(HEARTBEAT, [], answers.append, timeout_us=SESSION_US)
    run(900_000)
    assert rpc.asked == [], "an election would be over soon"
    run(400_000)
    assert [operation for _, operation in rpc.asked] == [PASS_ON] * 2
    rpc.answers[0](RpcAnswer(error=NOT_CONTROLLER))
    rpc.answers[1](RpcAnswer(True))
    run(100_000)
    through = rpc.asked[1][0]
    assert rpc.asked[2:] == [(through, PASS_ON)] * 99, "who could pass it on is asked by all"
    for answer in rpc.answers[2:]:
        answer(RpcAnswer(True))
    assert answers == [RpcAnswer(True)] * 100


def test_what_is_no_question_to_the_controller_is_not_passed_on() -> None:
    rig = Rig()
    asked = list(rig.rpc.asked)
    frame = bytes([REQUEST]) + cbor2.dumps([1, PASS_ON, [PASS_ON, [], SESSION_US]])
    with pytest.raises(PeerFault):
        rig.rpc.receive(NEXT, memoryview(frame))
    assert rig.rpc.asked == asked
