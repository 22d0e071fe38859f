"""Programs with more than one member."""

import shutil
import socket
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pysyncobj
import pytest
from pysyncobj.batteries import ReplCounter
from structlog.testing import capture_logs

from metadata.syncobj import (
    FAIL_REASON,
    SyncObj,
    SyncObjConf,
    SyncObjConsumer,
    SyncObjException,
    replicated,
)
from metadata.syncobj.host import DROPPED, NOT_ADDED
from metadata.syncobj.syncobj import _address
from raftlog import free_ports
from raftlog.errors import Misconfigured
from tests.kits.live.waiting import wait_for
from tests.metadata.syncobj.conftest import PATIENCE_S, Answers, two_members


def test_a_call_that_is_given_up_before_there_is_a_quorum_is_never_carried_out() -> None:
    addresses = [f"127.0.0.1:{port}" for port in free_ports.pick(2)]
    counters = [ReplCounter(), ReplCounter()]
    first = SyncObj(addresses[0], addresses[1:], SyncObjConf(), counters[:1])
    with pytest.raises(SyncObjException, match="Timeout"):
        counters[0].inc(sync=True, timeout=0.1)
    counters[0].add(10)
    second = SyncObj(addresses[1], addresses[:1], SyncObjConf(), counters[1:])
    try:
        assert counters[1].add(100, sync=True, timeout=PATIENCE_S) in (100, 110)
        wait_for(lambda: counters[0].get() == 110, PATIENCE_S, "both calls, and no other one")
    finally:
        first.destroy_synchronous()
        second.destroy_synchronous()


def test_early_changes_of_membership_wait_in_order() -> None:
    own, other = (f"127.0.0.1:{port}" for port in free_ports.pick(2))
    heard = Answers()
    program = SyncObj(own, [], SyncObjConf(dynamicMembershipChange=True))
    try:
        program.addNodeToCluster(other, heard)
        program.removeNodeFromCluster(other, heard)
        program.addNodeToCluster(other, heard)
        assert [heard.next() for _ in range(3)] == [(None, FAIL_REASON.SUCCESS)] * 3
        assert [node.id for node in program.otherNodes] == [other]
    finally:
        program.destroy_synchronous()


def test_the_end_fails_queued_changes_and_logs_dropped_calls_once() -> None:
    own, absent = (f"127.0.0.1:{port}" for port in free_ports.pick(2))
    heard, counter = Answers(), ReplCounter()
    conf = SyncObjConf(dynamicMembershipChange=True, commandsQueueSize=1)
    with capture_logs() as lines:
        program = SyncObj(own, [absent], conf, [counter])
        program.removeNodeFromCluster(absent, heard)
        program.removeNodeFromCluster(absent, heard)
        program.destroy_synchronous()
        for _ in range(100):
            program.setCodeVersion(0)
        program._SyncObj__host._quiet_until_s = 0
        program.setCodeVersion(0)
    assert [heard.next()[1] for _ in range(2)] == [
        FAIL_REASON.QUEUE_FULL,
        FAIL_REASON.REQUEST_DENIED,
    ]
    assert [line["dropped"] for line in lines if line["event"] == DROPPED] == [1, 102]


def test_a_member_comes_and_another_goes() -> None:
    heard = Answers()
    third = f"127.0.0.1:{free_ports.pick(1)[0]}"
    with two_members(ReplCounter, ReplCounter, dynamicMembershipChange=True) as (first, second):
        first.addNodeToCluster(third, heard)
        assert heard.next() == (None, FAIL_REASON.SUCCESS)
        counter = ReplCounter()
        new = SyncObj(third, [first.selfNode, second.selfNode], SyncObjConf(), [counter])
        members = first._SyncObj__host.members
        wait_for(lambda: [m.votes for m in members()] == [True] * 3, PATIENCE_S, "its vote")
        second.destroy()
        first.removeNodeFromCluster(second.selfNode, heard)
        assert heard.next() == (None, FAIL_REASON.SUCCESS)
        assert counter.inc(sync=True) == 1
        first.removeNodeFromCluster(second.selfNode, heard)
        assert heard.next()[1] == FAIL_REASON.REQUEST_DENIED
        new.destroy_synchronous()
        with pytest.raises(Misconfigured, match="not an address"):
            first.addNodeToCluster("nonsense")
    first.removeNodeFromCluster(third, heard)
    assert heard.next()[1] == FAIL_REASON.REQUEST_DENIED, "it has ended"


def test_a_node_that_starts_before_it_is_added_waits_and_joins(logged):
    old, new, moved = (f"127.0.0.1:{port}" for port in free_ports.pick(3))
    with ExitStack() as running:

        def begin(address, *partners, **settings):
            conf = SyncObjConf(dynamicMembershipChange=True, maxBindRetries=1, **settings)
            program = SyncObj(address, partners, conf, [counter := ReplCounter()])
            running.callback(program.destroy_synchronous)
            return program, counter

        def failure_of(program):
            wait_for(lambda: program._SyncObj__host.failure, PATIENCE_S, "its failure")
            return str(program._SyncObj__host.failure)

        first, visits = begin(old)
        visits.add(41, sync=True, timeout=PATIENCE_S)
        second, copy = begin(new, old)
        wait_for(lambda: logged(NOT_ADDED), PATIENCE_S, "its advice")
        first.destroy_synchronous()
        first, visits = begin(old, new)
        assert visits.inc(sync=True, timeout=PATIENCE_S) == 42
        assert not first.otherNodes and not second.isReady(), "a longer list adds nobody"
        first.addNodeToCluster(new)
        assert copy.inc(sync=True, timeout=PATIENCE_S) == 43

        second.destroy_synchronous()
        misplaced, _ = begin(moved, old, directory=f"syncobj-{new}")
        assert "call `removeNodeFromCluster`" in failure_of(misplaced)
        second, copy = begin(new)
        assert copy.inc(sync=True, timeout=PATIENCE_S) == 44
        first.removeNodeFromCluster(new)
        assert "call `addNodeToCluster`" in failure_of(second)


def test_all_calls_hear_that_their_program_has_ended(monkeypatch: pytest.MonkeyPatch) -> None:
    """However many: they may be more than fit into any number of writes."""
    monkeypatch.setattr("metadata.syncobj.host.QUEUE_BYTES_MAX", 100)
    counter, heard = ReplCounter(), Answers()
    addresses = [f"127.0.0.1:{port}" for port in free_ports.pick(2)]
    program = SyncObj(addresses[0], addresses[1:], SyncObjConf(), [counter])
    for _ in range(10):
        counter.inc(callback=heard)
    program.destroy_synchronous()
    assert [heard.next() for _ in range(10)] == [(None, FAIL_REASON.REQUEST_DENIED)] * 10


class Here(SyncObjConsumer):  # type: ignore[misc]
    """Has state that depends on the member."""

    def __init__(self) -> None:
        super().__init__()
        self.place = 0

    @replicated
    def note(self) -> None:
        self.place = id(self)


def test_a_difference_between_members_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("metadata.syncobj.objects.COMPARED_AFTER", 10)
    with two_members(Here, Here) as programs:
        (here,) = programs[0]._SyncObj__consumers
        for _ in range(10):
            here.note(sync=True)
        wait_for(
            lambda: ["Here[0]"] in [each.getStatus()["differing_objects"] for each in programs],
            PATIENCE_S,
            "its name",
        )


def test_one_leads() -> None:
    states: list[tuple[int, int]] = []
    with two_members(
        ReplCounter, ReplCounter, onStateChanged=lambda *what: states.append(what)
    ) as programs:
        assert sorted(each._isLeader() for each in programs) == [False, True]
        assert sorted(each.getStatus()["state"] for each in programs) == [0, 2]
        assert [new for _, new in states].count(2) == 1
        assert len({each._getLeader() for each in programs}) == 1
        assert all(each.hasQuorum for each in programs)


def test_one_that_finds_its_port_in_use_begins_later(logged: Callable[[str], bool]) -> None:
    port = free_ports.pick(1)[0]
    with socket.create_server(("127.0.0.1", port)):
        program = SyncObj(f"127.0.0.1:{port}", [], SyncObjConf(bindRetryTime=0.05), [ReplCounter()])
        wait_for(
            lambda: logged("a program's member cannot start yet"), PATIENCE_S, "a word about it"
        )
        assert not program.isReady()
    wait_for(program.isReady, PATIENCE_S, "its turn")
    program.destroy_synchronous()


def test_one_that_is_known_by_another_address_than_it_listens_at() -> None:
    """As in a container."""
    port, published = free_ports.pick(2)
    conf = pysyncobj.SyncObjConf(bindAddress=f"127.0.0.1:{port}")
    counter = ReplCounter()
    program = SyncObj(f"198.51.100.1:{published}", [], conf, [counter])
    assert counter.inc(sync=True, timeout=PATIENCE_S) == 1
    program.destroy_synchronous()


def test_a_lost_directory(tmp_path: Path) -> None:
    """The others refuse it until they are told that it is replaced."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports.pick(3)]
    counters = [ReplCounter() for _ in addresses]

    def begin(number: int) -> Any:
        return SyncObj(
            addresses[number],
            addresses,
            SyncObjConf(dynamicMembershipChange=True),
            [counters[number]],
        )

    programs = [begin(number) for number in range(3)]
    assert counters[0].inc(sync=True, timeout=PATIENCE_S) == 1
    programs[2].destroy_synchronous()
    shutil.rmtree(tmp_path / f"syncobj-{addresses[2]}")
    counters[2] = ReplCounter()
    programs[2] = begin(2)
    wait_for(lambda: programs[2]._SyncObj__host.failure, PATIENCE_S, "a refusal")
    with pytest.raises(
        SyncObjException, match="`removeNodeFromCluster` and then `addNodeToCluster`"
    ):
        programs[2].waitReady()
    # The write may have been committed without the second member, but the removal needs it.
    members = programs[0]._SyncObj__host.members
    wait_for(
        lambda: any(each.reachable for each in members() if each.address == addresses[1]),
        PATIENCE_S,
        "the second member",
    )
    heard = Answers()
    for change in (programs[0].removeNodeFromCluster, programs[0].addNodeToCluster):
        change(addresses[2], heard)
        assert heard.next() == (None, FAIL_REASON.SUCCESS)
    counters[2] = ReplCounter()
    programs[2] = begin(2)
    assert counters[2].inc(sync=True, timeout=PATIENCE_S) == 2
    for program in programs:
        program.destroy_synchronous()


def test_an_ipv6_address_needs_no_brackets() -> None:
    assert _address("::1:4321") == _address("[::1]:4321") == "[::1]:4321"
