"""Serving metadata to brokers of the previous release: answers are complete and bounded."""

from __future__ import annotations

import pytest

from metadata.cluster.image import decode_snapshot, state_hash
from metadata.quorum import fetch
from metadata.quorum.fetch import FETCH, POLL_US, SNAPSHOT
from metadata.rpc import RpcAnswer
from raftlog.types import EntryKind
from tests.metadata.quorum.voters import INITIAL, TEN, Net, Step, entries


def test_a_snapshot_comes_in_chunks_and_entries_follow_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetch, "CHUNK_BYTES_MAX", 64)
    net = Net()
    net.voter.commit(entries(TEN))
    data, chunks, done, answers = b"", 0, False, list[RpcAnswer]()
    wanted = 0  # the newest
    while not done:
        net.rpc.call(1, SNAPSHOT, [wanted, len(data), 1000], answers.append, POLL_US)
        net.run(10_000)
        wanted, cursor, part, done = answers.pop().value
        assert (wanted, cursor) == (10, len(data))
        data, chunks = data + part, chunks + 1
    assert chunks > 3
    assert state_hash(decode_snapshot(data)) == state_hash(net.voter.app.image)
    net.rpc.call(1, FETCH, [11, 1000], answers.append, 2 * POLL_US)
    net.voter.commit(entries([*TEN, None]))
    net.run(10_000)
    assert [row[0] for row in answers[0].value[1]] == [11]


def test_what_is_compacted_needs_a_snapshot() -> None:
    net = Net()
    net.voter.commit(entries(TEN))
    net.voter.compact()
    answers: list[RpcAnswer] = []
    net.rpc.call(1, FETCH, [5, 1000], answers.append, POLL_US)
    net.run(10_000)
    assert answers == [RpcAnswer([[0, None, False], None])]


def test_a_second_poll_of_a_broker_ends_its_first() -> None:
    net = Net()
    net.voter.commit(entries(TEN))
    answers: list[RpcAnswer] = []
    for _ in range(50):
        net.rpc.call(1, FETCH, [11, 1000], answers.append, 10_000_000)
    net.run(POLL_US // 2)
    assert len(answers) == 49
    assert len(net.voter.source._polls) == 1
    net.run(POLL_US)
    assert len(answers) == 50
    assert all(answer == RpcAnswer([[0, None, False], []]) for answer in answers)


def test_one_answer_is_bounded() -> None:
    net = Net()
    steps: list[Step] = [*INITIAL, *[None] * (fetch.ROWS_MAX + 10)]
    net.voter.commit(entries(steps))
    answers: list[RpcAnswer] = []
    net.rpc.call(1, FETCH, [1, 1000], answers.append, 10_000_000)
    net.rpc.call(1, FETCH, [2, 1], answers.append, 10_000_000)
    net.run(10_000)
    assert [len(answer.value[1]) for answer in answers] == [fetch.ROWS_MAX, 1]
    assert answers[0].value[1][0][2] == EntryKind.NOOP
