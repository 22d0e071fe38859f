"""Histories that break one promise each: the judges have to say so."""

from collections.abc import Callable
from math import inf

import pytest

from metadata.store.state.rows import Row
from tests.metadata.store.judging import REFUSED, History, Read, Used, Watched, Write, judge

A, B, C = b"a", b"b", b"c"
BOTH = frozenset([A, B])


def row(key: bytes, revision: int, value: bytes, version: int = 1, created: int = 0) -> Row:
    return (key, value, created or revision, revision, version, 0)


GONE, AGAIN = (6, A, None), (8, A, b"8")


def good() -> History:
    """Three writes after each other; nobody was told how the second one ended.

    Later one deletes A, and the next makes it again; that deletes C, which was never there.
    """
    history = History()
    history.writes = [
        Write(0, 1, b"1", (A, B), 2),
        Write(2, inf, b"2", (A,), None),
        Write(4, 5, b"3", (B,), 4),
        Write(4, inf, b"4", (B,), REFUSED),
        Write(4, inf, b"5", (B,), None),
        Write(10, 11, b"7", (A, B), 6, frozenset([A])),
        Write(12, 13, b"8", (C, A), 8, frozenset([C])),
    ]
    history.reads = [
        Read(0, 1, 1, (A, B)),
        Read(2, 3, 3, (A, B), (row(A, 3, b"2", 2, 2), row(B, 2, b"1"))),
        Read(6, 7, 4),
        Read(10, 11, 6, (A, B), (row(B, 6, b"7", 3, 2),)),
        Read(12, 13, 8, (A, C), (row(A, 8, b"8"),)),
    ]
    history.watched = [
        Watched(BOTH, 1, 3, [(2, A, b"1"), (2, B, b"1"), (3, A, b"2")]),
        Watched(BOTH, 3, 4, [(4, B, b"3")]),
        Watched(frozenset([A]), 2, 4, [(3, A, b"2")]),
        Watched(frozenset([A, B, C]), 4, 8, [GONE, (6, B, b"7"), AGAIN]),
    ]
    history.used = [Used(1, 5), Used(1, 5), Used(2, 7)]
    return history


def test_a_history_that_keeps_all_promises_passes() -> None:
    judge(good())


def watched(*events: tuple[int, bytes, bytes | None], after: int = 1, seen: int = 3) -> Watched:
    return Watched(BOTH, after, seen, list(events))


def only_a(*events: tuple[int, bytes, bytes | None]) -> Watched:
    return Watched(frozenset([A]), 5, 8, list(events))


FIRST, SECOND, THIRD = (2, A, b"1"), (2, B, b"1"), (3, A, b"2")
BAD: dict[str, Callable[[History], None]] = {
    "a read is older than an acknowledged write": lambda h: h.reads.append(Read(6, 7, 3)),
    "a read goes back behind another": lambda h: h.reads.append(
        Read(4, 5, 2, (A,), (row(A, 2, b"1"),))
    ),
    "a write comes before what had ended": lambda h: h.writes.append(Write(6, 7, b"6", (A,), 1)),
    "a read misses a write": lambda h: h.reads.append(Read(6, 7, 4, (A,), (row(A, 2, b"1"),))),
    "a read finds nothing": lambda h: h.reads.append(Read(6, 7, 4, (A,))),
    "a value was never written": lambda h: h.reads.append(Read(6, 7, 5, (A,), (row(A, 5, b"9"),))),
    "a refused write is there": lambda h: h.reads.append(Read(6, 7, 5, (B,), (row(B, 5, b"4"),))),
    "a write is applied twice": lambda h: h.reads.append(Read(6, 7, 5, (B,), (row(B, 5, b"3"),))),
    "two writes have one revision": lambda h: h.writes.append(Write(6, 7, b"6", (A,), 4)),
    "events out of order": lambda h: h.watched.append(watched(THIRD, FIRST, SECOND)),
    "an event twice": lambda h: h.watched.append(watched(FIRST, SECOND, SECOND, THIRD)),
    "half a revision": lambda h: h.watched.append(watched(FIRST, THIRD)),
    "an event is missing": lambda h: h.watched.append(watched(FIRST, SECOND)),
    "an event again after a pause": lambda h: h.watched.append(watched(THIRD, after=3, seen=3)),
    "an event beyond the bookmark": lambda h: h.watched.append(
        watched(FIRST, SECOND, THIRD, seen=2)
    ),
    "a bookmark that goes back": lambda h: h.watched.append(watched(after=3, seen=2)),
    "a deleted key is found": lambda h: h.reads.append(
        Read(10, 11, 6, (A,), (row(A, 3, b"2", 2, 2),))
    ),
    "a key that is made again has its old versions": lambda h: h.reads.append(
        Read(14, 15, 8, (A,), (row(A, 8, b"8", 3),))
    ),
    "a key that is made again is as old as before": lambda h: h.reads.append(
        Read(14, 15, 8, (A,), (row(A, 8, b"8", 1, 2),))
    ),
    "a deletion is missing": lambda h: h.watched.append(only_a(AGAIN)),
    "a deletion is told of twice": lambda h: h.watched.append(only_a(GONE, GONE, AGAIN)),
    "a deletion comes late": lambda h: h.watched.append(only_a(AGAIN, GONE)),
    "what was not there is deleted": lambda h: h.watched.append(
        Watched(frozenset([C]), 7, 8, [(8, C, None)])
    ),
    "a watch from now on begins in the past": lambda h: h.reads.append(Read(6, 7, 2)),
    "a later holder with a lower token": lambda h: h.used.append(Used(3, 6)),
    "two hold a lock by turns": lambda h: h.used.append(Used(1, 5)),
    "two holders with one token": lambda h: h.used.append(Used(3, 7)),
}


@pytest.mark.parametrize("bad", BAD.values(), ids=BAD)
def test_a_broken_promise_is_found(bad: Callable[[History], None]) -> None:
    history = good()
    bad(history)
    with pytest.raises(AssertionError):
        judge(history)
