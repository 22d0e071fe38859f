"""A broken state ends the process, and no message of a peer breaks the state."""

from collections.abc import Callable
from contextlib import suppress
from operator import attrgetter
from random import Random

import pytest

from raftlog import messages as m
from raftlog.codec import decode, encode
from raftlog.core import ProgressState, encode_configuration
from raftlog.errors import CorruptLog, NotLeader, PeerFault
from raftlog.ready import Ready
from raftlog.testing import VirtualService
from raftlog.testing.memory import MemoryLog
from raftlog.types import Configuration, Entry, EntryKind, LogPosition, Role, SnapshotMeta
from tests.raftlog.core.cold_logs import Cold

from .harness import GROUP, MS, Host, follower, voters
from .values import chain, rid

ALL = Configuration((rid("A"), rid("B"), rid("C")))


@pytest.mark.parametrize(
    "name, field, value, reason",
    [
        ("A", "log.commit", 9, "commit index is outside"),
        ("A", "log.stable", 9, "count as durable"),
        ("A", "log.commit_offset", 9, "high watermark"),
        ("B", "log.last_term", 9, "future term"),
        ("A", "log.uncommitted_bytes", 9, "miscounted"),
        ("B", "membership.index", 9, "entry that is gone"),
        ("B", "held", [(rid("A"), m.TimeoutNow(1))], "messages are held"),
        ("A", "vote", rid("B"), "not voted for itself"),
        ("A", "log.last_term", 0, "end with its own entry"),
        ("A", "state.own.match", 9, "not durable"),
        ("B", "state.matched", 9, "does not have"),
    ],
)
def test_a_broken_replica_decides_nothing(
    name: str, field: str, value: object, reason: str
) -> None:
    world = voters()
    world.elect("A")
    owner, _, last = f"_replica.{field}".rpartition(".")
    setattr(attrgetter(owner)(world[name]), last, value)
    with pytest.raises(AssertionError, match=f"group {GROUP}: .*{reason}"):
        world[name].ready()


@pytest.mark.parametrize(
    "field, value, reason",
    [
        ("match", 3, "not between"),
        ("next", 4, "not between"),
        ("state", ProgressState.PROBE, "pipelined"),
        ("match", 2, "do not lead"),
        ("next", 2, "do not lead"),
        ("inflight", [], "miscounted"),
        ("probe_end", 2, "not being probed"),
    ],
)
def test_a_leader_with_a_broken_progress_decides_nothing(field, value, reason):
    world = voters()
    world.elect("A")
    world.propose("A", b"in flight")
    setattr(world["A"].progress[rid("B")], field, value)
    with pytest.raises(AssertionError, match=reason):
        world["A"].ready()


class Nothing:
    def apply(self, command: bytes, position: LogPosition) -> None:
        pass


def test_the_engine_stops_and_tells_its_host() -> None:
    """The check runs in the engine's pass, where no handler of a request can catch it."""
    service = VirtualService(1, lambda: {1: Nothing()})
    leader = service.wait_leader(1)
    leader.engine.groups[1].node._replica.log.commit_offset = 99
    asked = leader.propose(1, b"x")
    with pytest.raises(AssertionError, match="high watermark"):
        service.run(1)
    assert leader.engine._failed and asked.outcome is None


def test_a_snapshot_drops_the_configurations_of_the_log_that_it_replaces() -> None:
    world = follower([1, 1, 1])
    never_committed = encode_configuration(Configuration((rid("A"),)))
    change = Entry(4, 1, EntryKind.CONFIG, 2, 0, never_committed)
    world.inject("B", "A", m.AppendRequest(1, 3, 1, 0, (change,)))
    world.inject(
        "C", "A", m.SnapshotChunk(2, SnapshotMeta(LogPosition(3, 2, 1), ALL), 0, b"", True)
    )
    assert (world["A"].last_index, world["A"].configuration) == (3, ALL)


def test_a_paused_commit_ends_with_the_log() -> None:
    world = follower([1, 1, 1, 1], term=2)
    cold = Cold(world, "A", "end_offset")
    world.inject("B", "A", m.Heartbeat(2, 3, 0))
    world.inject("B", "A", m.AppendRequest(2, 0, 0, 0, tuple(chain([2]))))
    cold.resume()
    assert (world["A"].commit, world["A"].last_index) == (1, 1)


class Liar:
    """Well-formed messages, near enough to a replica's state that many are taken."""

    def __init__(self, random: Random, host: Host) -> None:
        self.random, self.node, self.log = random, host.node, host.log

    def near(self, *values: int) -> int:
        return max(
            0, self.random.choice(values) + self.random.choice((0, 0, 0, 0, 0, 1, -1, -3, 4))
        )

    def members(self) -> Configuration:
        some = [self.random.sample(ALL.voters, self.random.randrange(4)) for _ in range(3)]
        return self.random.choice([ALL, ALL, Configuration(*map(tuple, some))])

    def append(self, term: int, previous: int) -> m.AppendRequest:
        known = self.log.snapshot().position.index <= previous <= self.log.last().index
        base = self.log.end_offset(previous) if known else 0
        entries = []
        for index in range(previous + 1, previous + self.random.randrange(5)):
            kind = self.random.choice((EntryKind.DATA, EntryKind.CONFIG, EntryKind.NOOP))
            payload = encode_configuration(self.members())
            entries.append(Entry(index, term, kind, base, int(kind is EntryKind.DATA), payload))
            base = entries[-1].end
        before = self.near(self.log.term(previous) if known else term)
        return m.AppendRequest(term, previous, before, self.near(0, 0, previous), tuple(entries))

    def message(self) -> m.Message:
        node, near = self.node, self.near
        term, index = near(node.term), near(node.last_index, node.commit)
        one, other = (self.random.random() < 0.7 for _ in range(2))
        meta = SnapshotMeta(LogPosition(index, near(term, 1), near(0, 9)), self.members())
        append = self.append(term, index)
        return self.random.choice(
            [
                *[append] * 3,
                *[m.VoteReply(near(term, term + 1), one, node.role is Role.PRE_CANDIDATE)] * 2,
                m.VoteRequest(term, index, near(node.last_term), one, other),
                m.AppendReply(term, one, index, near(index), near(term)),
                m.Heartbeat(term, near(index, 0), near(0)),
                m.HeartbeatReply(term, near(0), index),
                m.SnapshotChunk(term, meta, near(0), b"x", one),
                m.SnapshotReply(term, index, near(0), one),
                m.TimeoutNow(term),
            ]
        )


def store(log: MemoryLog, ready: Ready) -> None:
    if ready.snapshot is not None and ready.snapshot.done:
        log.install(ready.snapshot.meta)
    if ready.truncate_from:
        log.truncate(ready.truncate_from)
    log.append(ready.entries)


def lie(seed: int, note: Callable[[Role], None]) -> None:
    """Messages pass the codec, as those of a real peer do. Reads pause, and syncs are late."""
    random, world = Random(seed), follower([1, 1, 1, 2, 2, 2])
    liar, node, now, number = Liar(random, world.hosts["A"]), world["A"], 0, 0
    cold = Cold(world, "A")
    for _ in range(60):
        cold._methods = ("end_offset", "read", "prepare_truncate") * (random.random() < 0.3)
        with suppress(PeerFault):
            _, message = decode(memoryview(b"".join(encode(GROUP, liar.message())))[4:])
            node.receive(now, rid(random.choice("BBBBBCD")), message)
        if random.random() < 0.15:
            node.tick(now := now + random.randrange(900 * MS))
        if random.random() < 0.3:
            node.resume(random.choice([None, rid("B")]))
            with suppress(NotLeader):
                node.propose(EntryKind.DATA, 1, b"own")
        if random.random() < 0.8:
            store(liar.log, ready := node.ready())
            number = ready.number
        if random.random() < 0.7:
            node.stored(number)
        note(node.role)


@pytest.mark.parametrize(
    "seeds", [range(50), pytest.param(range(50, 1000), marks=pytest.mark.soak)]
)
def test_no_message_of_a_peer_reaches_an_assertion(seeds: range) -> None:
    roles: set[Role] = set()
    for seed in seeds:
        try:
            with suppress(CorruptLog):  # offsets that differ from the leader's: it goes offline
                lie(seed, roles.add)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
    assert roles >= {Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE, Role.LEADER}
