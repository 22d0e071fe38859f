"""A store as a file: nothing damaged is taken, and the store that begins with it is another one."""

from collections.abc import AsyncIterator

import cbor2
import pytest
from crc32c import crc32c

from metadata.store.errors import Compacted, SessionExpired, Unavailable
from metadata.store.operations import Delete, Grant, OpenSession, Operation, Put
from metadata.store.snapshots import (
    GAP,
    IDLE_US,
    MAGIC,
    OPEN_MAX,
    SnapshotDownloads,
    read,
    sealed,
    successor,
)
from metadata.store.stale_snapshots import STALE
from metadata.store.state.machine import StoreMachine, encode_entry, encode_write
from metadata.store.watchers import StoreWatchers
from raftlog.types import LogPosition
from tests.kits.store.virtual import VirtualStore


def applied(machine: StoreMachine, operation: Operation, session: int = 0) -> list[object]:
    """Its answer."""
    answers: list[list[object]] = []
    machine.on_answer = lambda session, number, answer: answers.append(list(answer))
    entry = encode_entry([encode_write(session, 1, 1, operation)])
    machine.apply(entry, LogPosition(1, 1, 1))
    return answers[0]


@pytest.fixture
def machine() -> StoreMachine:
    """Revision 5, with a lease, a session and a history."""
    machine = StoreMachine()
    for operation in (
        *(OpenSession(), Grant(7, 60), Put(b"a", b"1"), Put(b"a", b"2", 7)),
        *(Put(b"gone", b""), Delete(b"gone")),
    ):
        applied(machine, operation)
    return machine


async def file_of(machine: StoreMachine) -> bytes:
    async def parts() -> AsyncIterator[bytes]:
        for part in machine.snapshot():
            yield part

    return b"".join([piece async for piece in sealed(parts())])


async def test_a_successor_has_the_keys_and_leases_and_goes_on_far_above(
    machine: StoreMachine,
) -> None:
    new = successor(read(await file_of(machine)))
    assert list(new.keys.rows(b"\0", b"")) == list(machine.keys.rows(b"\0", b""))
    assert new.keys.leases.keys(7) == [b"a"]
    assert new.keys.revision == machine.keys.revision + GAP
    assert applied(new, Put(b"b", b""))[0] == machine.keys.revision + GAP + 1


def test_a_bump_replaces_the_clock_and_still_compacts_the_history(machine):
    new = successor(machine, 1_800_000_000_000, bump=100)
    assert new.keys.revision == 105
    with pytest.raises(Compacted):
        StoreWatchers(new).add(b"a", None, 6, lambda: None).take()


async def test_who_knew_the_old_store_hears_that_it_is_gone(machine: StoreMachine) -> None:
    """Also of what the old store did after it was saved."""
    file = await file_of(machine)
    session = applied(machine, OpenSession())[2]
    applied(machine, Put(b"later", b""))
    new = successor(read(file))
    assert isinstance(session, int)
    assert applied(new, OpenSession())[2] != session
    _, error, _ = applied(new, Put(b"b", b""), session)
    assert isinstance(error, list)
    assert error[0] == SessionExpired.__name__
    watcher = StoreWatchers(new).add(b"a", None, machine.keys.revision, lambda: None)
    with pytest.raises(Compacted):
        watcher.take()


async def test_a_file_that_is_not_what_was_saved_is_refused(machine: StoreMachine) -> None:
    file = await file_of(machine)
    for damaged in (file[:-1], file[:40], MAGIC, b"", file[:50] + b"\0" + file[51:]):
        with pytest.raises(ValueError, match=r"does not begin with|checksum"):
            read(damaged)


def test_a_member_hands_out_few_at_a_time_and_none_for_ever() -> None:
    store = VirtualStore(1)
    store.do(1, Put(b"a", b""))
    member = store.members[1]
    snapshots = SnapshotDownloads(member.reactor, member.machine)
    for client in range(OPEN_MAX):
        snapshots.begin(client)
    with pytest.raises(Unavailable):
        snapshots.begin(OPEN_MAX)
    snapshots.begin(0)  # anew, instead of its first
    while snapshots.next(0):
        pass
    snapshots.begin(OPEN_MAX)
    store.service.run(IDLE_US / 1e6 + 1)
    with pytest.raises(Unavailable):
        snapshots.next(1)
    snapshots.begin(0)


def _framed(*parts: object) -> bytes:
    return b"".join(len(each).to_bytes(4) + each for each in map(cbor2.dumps, parts))


_HEADER = [1, 2, 2, [0, []], [0, []]]


@pytest.mark.parametrize(
    "content",
    [
        _framed(7),
        b"\0\0\0\1\x9f",
        _framed(_HEADER, [9, []]),
        _framed([1, 2, 2, [1.5, []], [0, []]]),
        _framed(_HEADER, [0, [[7, "long"]]]),
        _framed(_HEADER, [2, [[b"a", b"", -1, 2, 1, 0]]]),
        _framed(_HEADER, [2, [[b"a", b"", 2, 2, 1, 7]]]),
        _framed(_HEADER, [4, [[0, True, 1, 1], [1, "root", [b"no hash", 1, []]]]]),
        STALE + b"\1\0\0\0\0",
        STALE + b"\1\0\0\0\3\1\x81\0",
    ],
)
def test_other_content_with_a_right_checksum_is_refused(content: bytes) -> None:
    def read_sealed(content: bytes) -> StoreMachine:
        return read(MAGIC + content + crc32c(MAGIC + content).to_bytes(4))

    assert len(read_sealed(_framed(_HEADER, [2, [[b"a", b"", 2, 2, 1, 0]]])).keys) == 1
    with pytest.raises(ValueError, match=r"."):
        read_sealed(content)
