"""Members of a store at work, on virtual time: writes are applied once, leases end in time."""

from collections.abc import Callable

import pytest

from metadata.rpc import RpcAnswer
from metadata.store import member as module
from metadata.store.errors import LeaseNotFound, NoSpace
from metadata.store.member import HISTORY_MIN, StoreMember
from metadata.store.operations import GONE, Delete, Grant, Put, Range, Txn
from metadata.store.reads import POSITION, TIMEOUT_US
from metadata.store.state.keyspace import Keyspace
from metadata.store.values import StoreLimits
from metadata.store.writes import CROWDED_US, CROWDED_WRITES
from raftlog.engine import Outcome
from raftlog.errors import Overloaded
from tests.kits.store.virtual import Asked, VirtualStore


def test_any_member_writes_and_reads() -> None:
    store = VirtualStore(1)
    for number in store.members:
        revision, _ = store.do(number, Put(b"key", b"%d" % number))
        assert revision == number + 1
        for other in store.members:
            assert store.do(other, Range(b"key"))[0][0][1] == b"%d" % number


def test_writes_under_way_when_the_leader_dies_are_applied_once() -> None:
    store = VirtualStore(2)
    leader = store.leader()
    others = [number for number in store.members if number != leader]
    asked = [store.ask(number, Put(b"key", b"")) for number in others for _ in range(50)]
    store.service.run(0.002)
    store.service.nodes[leader].kill()
    asked += [store.ask(number, Put(b"key", b"")) for number in others for _ in range(50)]
    store.run_until(lambda: all(each.ended for each in asked))
    assert [each.error for each in asked] == [None] * 200
    assert sorted(each.result[0] for each in asked) == list(range(2, 202))
    assert store.do(others[0], Range(b"key"))[0][0][4] == 200


def test_a_member_that_was_away_finds_its_answers_in_a_snapshot() -> None:
    store = VirtualStore(3)
    leader = store.leader()
    away = next(number for number in store.members if number != leader)
    store.do(away, Put(b"mine", b""))
    others = [number for number in store.members if number != away]
    asked = store.ask(away, Put(b"mine", b""))
    forwarded = store.members[leader].writes
    store.run_until(lambda: store.members[leader].machine.keys.revision == 3)
    assert not len(forwarded)
    store.service.network.partition([away], others)
    for _ in range(60):  # so much that the log is cut
        store.do(leader, Put(b"other", b""))
    assert not asked.ended or asked.result[0] == 3
    store.service.network.heal()
    store.run_until(lambda: asked.ended)
    assert asked.error is None
    assert asked.result[0] == 3


def test_a_write_that_is_long_on_its_way_is_not_sent_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The leader says that it has taken it."""
    monkeypatch.setattr("metadata.store.writes.FORWARD_TIMEOUT_US", 300_000)
    store = VirtualStore(5)
    leader = store.leader()
    other = next(number for number in store.members if number != leader)
    store.do(other, Put(b"key", b""))
    for node in store.service.nodes.values():
        assert node.process is not None
        node.process.latency = lambda random, background: 600_000
    asked = store.ask(other, Put(b"key", b""))
    store.service.run(0.5)
    assert not asked.ended
    (waiting,) = store.members[other].writes._waiting.values()
    store.run_until(lambda: asked.ended)
    assert waiting.sent == 1


class TestCrowdedLeader:
    def crowd(self, first: int) -> tuple[VirtualStore, StoreMember, list[Asked]]:
        """`first` writes are uncommitted, and five more arrive one by one."""
        store = VirtualStore(6)
        leader = store.leader()
        store.do(leader, Put(b"key", b""))
        asked = [store.ask(leader, Put(b"key", b"")) for _ in range(first)]
        for _ in range(5):
            store.service.run(0.00001)
            asked.append(store.ask(leader, Put(b"key", b"")))
        store.service.run(0.00001)
        return store, store.members[leader], asked

    @pytest.mark.parametrize(("first", "entries"), [(1, 6), (CROWDED_WRITES, 2)])
    def test_only_writes_behind_many_share_an_entry(
        self, first: int, entries: int, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """They are proposed at the commit: no timer would end this wait."""
        monkeypatch.setattr("metadata.store.writes.CROWDED_US", 10**12)
        store, leader, asked = self.crowd(first)
        before = leader.replica.applied
        store.run_until(lambda: asked[-1].ended)
        assert [each.result[0] for each in asked] == list(range(3, 3 + len(asked)))
        assert leader.replica.applied == before + entries

    def test_they_do_not_wait_for_a_slow_commit(self) -> None:
        store, leader, asked = self.crowd(CROWDED_WRITES)
        store.service.network.isolate(leader.me.node, store.service.nodes)
        before = leader.replica.log.last().index
        store.service.run(CROWDED_US / 1e6)
        assert not asked[0].ended
        assert leader.replica.log.last().index == before + 1

    def test_they_are_sent_again_if_it_refuses_them(self, monkeypatch: pytest.MonkeyPatch) -> None:
        store, leader, asked = self.crowd(CROWDED_WRITES)

        def refuse(*_: object) -> None:
            monkeypatch.undo()
            raise Overloaded("too much is uncommitted")

        monkeypatch.setattr(leader.replica, "propose", refuse)
        store.run_until(lambda: all(each.ended for each in asked))
        assert sorted(each.result[0] for each in asked) == list(range(3, 3 + len(asked)))


def test_a_write_does_not_wait_for_one_that_was_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    store = VirtualStore(6)
    leader = store.leader()
    other = next(number for number in store.members if number != leader)
    store.do(other, Put(b"key", b""))
    with monkeypatch.context() as patch:
        patch.setattr(store.members[other].rpc, "call", lambda *_: None)
        lost = store.ask(other, Put(b"lost", b""))
        store.service.run(0.001)
    assert store.do(other, Put(b"key", b""))[0] == 3
    assert not lost.ended


def test_requests_during_a_round_of_the_leader_share_the_next(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The present round proves nothing for them: another member may have been elected since."""
    store = VirtualStore(6)
    member = store.members[store.leader()]
    rounds: list[Callable[[Outcome], None]] = []
    answers: list[RpcAnswer] = []
    monkeypatch.setattr(member.replica, "read", rounds.append)
    for _ in range(3):
        member.rpc.call(member.me.node, POSITION, [], answers.append, TIMEOUT_US)
    assert len(rounds) == 1
    rounds[0](Outcome.DONE)
    assert [each.error for each in answers] == [None]
    rounds[1](Outcome.UNKNOWN)
    assert [each.error for each in answers] == [None, "NOT_LEADER", "NOT_LEADER"]
    assert len(rounds) == 2


class TestLeases:
    def test_its_keys_go_when_its_time_is_up_and_not_before(self) -> None:
        store = VirtualStore(4)
        store.leader()
        store.do(1, Grant(7, 5))
        store.do(2, Put(b"held", b"", 7))
        store.service.run(4.5)
        assert store.do(3, Range(b"held"))[2] == 1
        store.service.run(1)
        assert store.do(3, Range(b"held"))[2] == 0
        with pytest.raises(LeaseNotFound):
            store.do(1, Put(b"held", b"", 7))

    def test_all_are_listed_in_parts(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr("metadata.store.lessor.LISTED_MAX", 2)
        store = VirtualStore(4)
        store.leader()
        for lease in (9, 7, 8):
            store.do(1, Grant(lease, 5))
        store.do(2, Put(b"held", b"", 7))
        found: list[list[int]] = []
        for after in (0, 8):
            store.members[3].lessor.leases(after, lambda some: found.extend(some or ()))
            store.service.run(0.1)
        assert [(lease, ttl, keys) for lease, ttl, _, keys in found] == [
            *((7, 5, 1), (8, 5, 0), (9, 5, 0))
        ]
        assert all(4000 < left_ms <= 5000 for _, _, left_ms, _ in found)

    def test_keep_alives_count_from_their_arrival(self) -> None:
        store = VirtualStore(5)
        store.leader()
        store.do(1, Grant(7, 5))
        for _ in range(4):
            store.service.run(3)
            left: list[int | None] = []
            store.members[2].lessor.keep_alive(7, left.append)
            store.run_until(lambda left=left: bool(left))  # type: ignore[misc]
            assert left[0] is not None
            assert 4_500 < left[0] <= 5_000
        store.service.run(6)
        left = []
        store.members[2].lessor.keep_alive(7, left.append)
        store.run_until(lambda: bool(left))
        assert left == [GONE]

    def test_a_new_leader_gives_full_time_again(self) -> None:
        store = VirtualStore(6)
        leader = store.leader()
        other = next(number for number in store.members if number != leader)
        store.do(other, Grant(7, 5))
        store.do(other, Put(b"held", b"", 7))
        store.service.run(4)
        store.service.nodes[leader].kill()
        store.leader()
        store.service.run(3.5)
        assert store.do(other, Range(b"held"))[2] == 1
        store.service.run(3)
        assert store.do(other, Range(b"held"))[2] == 0


def test_history_is_compacted_by_itself() -> None:
    store = VirtualStore(7, StoreLimits(history_revisions=20))
    store.leader()
    for _ in range(100):
        store.do(1, Put(b"key", b""))
    for member in store.members.values():
        assert 100 - 22 <= member.machine.keys.compacted <= 101 - 20


def test_compaction_goes_in_small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """Everything waits for each."""
    steps: list[int] = []
    compact = Keyspace.compact

    def noted(keys: Keyspace, revision: int) -> None:
        seen = range(max(keys.compacted, 1), revision + 1)
        steps.append(sum(len(keys.changes(each)) for each in seen))
        compact(keys, revision)

    monkeypatch.setattr(Keyspace, "compact", noted)
    monkeypatch.setattr(module, "COMPACT_VERSIONS", 12)
    store = VirtualStore(9, StoreLimits(history_revisions=20))
    leader = store.leader()
    writes = Txn((), tuple([Put(b"%d" % number, b"") for number in range(5)]))
    asked = [store.ask(leader, writes) for _ in range(100)]
    store.run_until(lambda: all(each.ended for each in asked))
    keys = [member.machine.keys for member in store.members.values()]
    store.run_until(lambda: all(each.compacted >= 101 - 22 for each in keys))
    assert {each.revision for each in keys} == {101}
    assert 10 < max(steps) <= 12 + 5


def test_a_full_store_takes_no_more_and_can_be_emptied() -> None:
    store = VirtualStore(8, StoreLimits(quota_bytes=2_000, history_revisions=2))
    store.leader()
    with pytest.raises(NoSpace, match="quota"):
        for number in range(20):
            store.do(1, Put(b"key-%d" % number, b""))
    assert store.do(1, Range(b"\0", b""))[2] > 5
    for number in range(20):
        store.do(1, Delete(b"key-%d" % number))
    store.do(1, Put(b"key", b""))


def test_history_gives_way_to_new_values() -> None:
    store = VirtualStore(9, StoreLimits(quota_bytes=300_000))
    store.leader()
    for _ in range(600):
        store.do(1, Put(b"key", bytes(1000)))
    for member in store.members.values():
        assert member.machine.keys.revision - member.machine.keys.compacted >= HISTORY_MIN


def test_a_member_that_is_cut_off_knows_how_old_its_answers_are() -> None:
    store = VirtualStore(10)
    leader = store.leader()
    away = next(number for number in store.members if number != leader)
    reads = store.members[away].reads
    assert reads.need_not_ask(None)
    assert not reads.need_not_ask(1_000)
    store.do(away, Range(b"key"))
    store.service.network.partition([away], [each for each in store.members if each != away])
    store.service.run(0.5)
    assert reads.need_not_ask(1_000)
    assert not reads.need_not_ask(0)
    store.service.run(0.5)
    assert not reads.need_not_ask(1_000)
