"""The store answers as a real etcd does, whatever is asked in whatever order.

Every history begins in an empty store, at whatever revision etcd has come to by then.
"""

from collections.abc import Iterator, Sequence
from random import Random

import pytest

from metadata.store.errors import DuplicateKey, InvalidRequest
from metadata.store.operations import Compact, Delete, Operation, Revoke, Txn
from metadata.store.state.rows import MODIFIED, VERSION
from tests.kits.programs import etcd_release
from tests.kits.store.real_etcd import Answer, Etcd, Event, running
from tests.metadata.store.beside_etcd import Ours
from tests.metadata.store.histories import LEASES, Histories, dated

pytestmark = pytest.mark.soak

HISTORIES = 100
LENGTH = 50


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    with running(tmp_path_factory.mktemp("etcd"), etcd_release.program()) as started:
        yield started


def test_any_history_is_answered_alike(etcd: Etcd) -> None:
    first = Random().getrandbits(32)
    for seed in range(first, first + HISTORIES):
        history = Histories(Random(seed)).history(LENGTH)
        if found := difference(etcd, history):
            history = shortest(etcd, history)
            steps = "\n".join(map(repr, history))
            found = difference(etcd, history) or f"only once: {found}"
            pytest.fail(f"seed {seed}, in short:\n{steps}\n{found}")


def shortest(etcd: Etcd, history: list[Operation]) -> list[Operation]:
    """Without all operations that the difference can do without."""
    for number in reversed(range(len(history))):
        shorter = [*history[:number], *history[number + 1 :]]
        if difference(etcd, shorter):
            return shortest(etcd, shorter)
    return history


def difference(etcd: Etcd, history: Sequence[Operation]) -> str | None:
    """The first answer that is another, if there is one."""
    base = emptied(etcd)
    ours = Ours(base)
    for each in history:
        operation = dated(each, ours.keys.revision)
        theirs, answer = etcd.ask(operation), ours.ask(operation)
        if answer != theirs and not _name_different_faults(operation, theirs, answer):
            return f"from revision {base} on, {operation}\nours: {answer}\netcd: {theirs}"
    oldest, last = ours.keys.compacted, ours.keys.revision
    if last > oldest:
        again, events = (_sure(each, oldest) for each in (etcd.events(oldest, last), ours.events()))
        if events != again:
            return f"a watch from revision {oldest} on\nours: {events}\netcd: {again}"
    return None


def emptied(etcd: Etcd) -> int:
    """The revision at which nothing is left, not even history."""
    for lease in LEASES:
        etcd.ask(Revoke(lease))
    revision, _, _ = etcd.ask(Delete(b"\0", b""))
    etcd.ask(Compact(revision))
    return revision


def _name_different_faults(operation: Operation, theirs: Answer, ours: Answer) -> bool:
    """Of several in a transaction, etcd 3.5 names one of a put, later ones the first: so do we."""
    named = {theirs[1], ours[1]}
    return isinstance(operation, Txn) and not named & {None, InvalidRequest, DuplicateKey}


def _sure(events: list[Event], compacted: int) -> list[Event]:
    """Without deletes in the revision that was compacted: before 3.5.16, etcd soon forgot them."""
    return [each for each in events if each[0][VERSION] or each[0][MODIFIED] > compacted]
