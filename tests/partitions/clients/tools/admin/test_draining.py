"""`quorate broker drain`: what a broker leads, and the wait until that is nothing."""

from collections.abc import Iterator

import pytest

from cli.exits import ExitCode
from partitions.clients.kafka.sockets import Sockets, run
from partitions.clients.tools.admin.draining import Leaderships, look, wait_until_drained
from partitions.protocol import wire
from tests.kits.cli.runner import Runner, answering

M, Q = wire.metadata, wire.describe_quorum


def test_what_a_broker_leads() -> None:
    part = Q.ResponsePartitionData(leader_id=3, current_voters=[], observers=[])
    partitions = [
        M.MetadataResponsePartition(
            partition_index=number, leader_id=leader, leader_epoch=1, replica_nodes=replicas
        )
        for number, (leader, replicas) in enumerate([(1, [1, 2]), (2, [2, 1]), (-1, [3]), (2, [2])])
    ]
    client = answering(
        Q.DescribeQuorumResponse(topics=[Q.ResponseTopicData(partitions=[part])]),
        M.MetadataResponse(topics=[M.MetadataResponseTopic(name="t", partitions=partitions)]),
    )
    assert run(look(client, 2)) == Leaderships(False, ("t-1", "t-3"), ("t-3",))
    third = run(look(client, 3))
    assert (str(third), third.nothing) == ("0 partitions and the metadata quorum", False)
    assert run(look(client, 7)).nothing


def waited(answers: Iterator[Leaderships], wait_s: float) -> Leaderships:
    async def ask() -> Leaderships:
        return next(answers)

    return run(wait_until_drained(Sockets("test"), 2, ask, wait_s))


def test_progress_is_told_once_per_change(capsys: pytest.CaptureFixture[str]) -> None:
    some = Leaderships(True, ("t-0", "t-1"))
    fewer = Leaderships(False, ("t-0",))
    answers = iter([some, some, fewer, fewer, Leaderships(False, ())])
    assert waited(answers, 60).nothing
    assert capsys.readouterr().err.splitlines() == [
        "quorate: broker 2 leads 2 partitions and the metadata quorum",
        "quorate: broker 2 leads 1 partition",
    ]


def test_the_wait_ends() -> None:
    left = Leaderships(False, ("alone-0",))
    assert waited(iter([left]), 0) is left


def test_what_has_no_other_replica_is_not_waited_for() -> None:
    """They were waited for to the end of --wait, without a word of why."""
    some = Leaderships(False, ("alone-0", "t-0"), ("alone-0",))
    controller = Leaderships(True, ("alone-0",), ("alone-0",))
    stuck = Leaderships(False, ("alone-0",), ("alone-0",))
    answers = iter([some, controller, stuck])
    assert waited(answers, 60) is stuck
    assert not Leaderships(False, ()).stuck


def test_without_a_cluster_it_says_so(quorate: Runner) -> None:
    result = quorate("broker", "drain", "1", "-b", "127.0.0.1:1", "--timeout", "1")
    assert result.code == ExitCode.UNREACHABLE
    assert "127.0.0.1:1" in result.err
    result = quorate("broker", "drain", "1", "--undo", "-b", "127.0.0.1:1", "--timeout", "1")
    assert result.code == ExitCode.UNREACHABLE


def test_a_number_is_wanted(quorate: Runner) -> None:
    assert quorate("broker", "drain", "first").code == ExitCode.USAGE
