"""Does what clients of a store saw agree with what the store promises?

Every change has a revision of its own, and whoever reads or watches says up to which one: so
revisions are the order in which all of it happened. They are compared with real time, and with what
was seen. A write whose outcome nobody knows may have happened, once: it did if anybody saw it.
A deletion does not say whose it is, so every write also puts a key that is read in the end.
"""

from bisect import bisect_right
from collections.abc import Iterator
from typing import NamedTuple

from metadata.store.state.rows import CREATED, KEY, MODIFIED, VALUE, VERSION, Row, deleted

REFUSED = 0


class Write(NamedTuple):
    """One value, which no other write has, for some keys at once; others it deletes."""

    asked: float
    ended: float
    """inf, unless it was acknowledged."""
    value: bytes
    keys: tuple[bytes, ...]
    revision: int | None
    """None: nobody knows; REFUSED: the store says that nothing was written."""
    deletes: frozenset[bytes] = frozenset()
    """Those of its keys that it deletes."""


class Read(NamedTuple):
    """Of some keys, as of a revision that the store chose; of none when a watch begins."""

    asked: float
    ended: float
    revision: int
    keys: tuple[bytes, ...] = ()
    rows: tuple[Row, ...] = ()


class Watched(NamedTuple):
    """A watch has said everything that came after one revision, up to another one."""

    keys: frozenset[bytes]
    after: int
    seen: int
    events: list[tuple[int, bytes, bytes | None]]
    """Revision, key and value, in the order in which they came."""


class Used(NamedTuple):
    """Who held a lock, by its own clock, used the token."""

    holder: int
    token: int


class History:
    """What all clients of one store saw."""

    def __init__(self) -> None:
        self.writes: list[Write] = []
        self.reads: list[Read] = []
        self.watched: list[Watched] = []
        self.used: list[Used] = []
        """Of one lock, in the order in which it happened."""


def judge(history: History) -> None:
    """AssertionError if a promise was broken."""
    made = revisions(history)
    judge_times(history, made)
    done = versions(made)
    judge_reads(history, done)
    judge_watches(history, done)
    judge_lock(history)


def revisions(history: History) -> dict[int, Write]:
    """Which write made each revision, rising, as far as anybody saw it: all have to agree."""
    writes = {write.value: write for write in history.writes}
    assert len(writes) == len(history.writes)
    made: dict[int, Write] = {}
    revision_of: dict[bytes, int] = {}
    for revision, value in _seen(history):
        assert value in writes, f"nobody wrote {value!r}, seen in revision {revision}"
        write = writes[value]
        assert write.revision != REFUSED, f"revision {revision} is a write that was refused"
        assert made.setdefault(revision, write) is write, f"revision {revision} is two writes"
        assert revision_of.setdefault(value, revision) == revision, f"{write} was applied twice"
    return dict(sorted(made.items()))


def _seen(history: History) -> Iterator[tuple[int, bytes]]:
    for write in history.writes:
        if write.revision:
            yield write.revision, write.value
    for read in history.reads:
        for row in read.rows:
            yield row[MODIFIED], row[VALUE]
    for watched in history.watched:
        for revision, _, value in watched.events:
            if value is not None:
                yield revision, value


def judge_times(history: History, made: dict[int, Write]) -> None:
    """Nothing sees an older revision than what had ended before it began, nor writes one."""
    done = [(write.asked, write.ended, revision, 1) for revision, write in made.items()]
    done += [(read.asked, read.ended, read.revision, 0) for read in history.reads]
    by_end, newest, at = sorted(done, key=lambda each: each[1]), 0, 0
    for asked, _, revision, writes in sorted(done):
        while by_end[at][1] < asked:
            newest = max(newest, by_end[at][2])
            at += 1
        assert revision >= newest + writes, f"{revision} was asked for at {asked}, after {newest}"


def versions(made: dict[int, Write]) -> dict[int, list[Row]]:
    """What each revision did. Who deletes a key that is not there changes nothing."""
    newest: dict[bytes, Row] = {}
    done: dict[int, list[Row]] = {}
    for revision, write in made.items():
        done[revision] = []
        for key in write.keys:
            old = newest.get(key, deleted(key, 0))
            row = deleted(key, revision)
            if key not in write.deletes:
                created = old[CREATED] or revision
                row = (key, write.value, created, revision, old[VERSION] + 1, 0)
            if row[VERSION] or old[VERSION]:
                newest[key] = row
                done[revision].append(row)
    return done


def judge_reads(history: History, done: dict[int, list[Row]]) -> None:
    """A read finds what was last written to each key, up to the revision that it names.

    Nothing is found of a key that was deleted; one that is made again begins anew.
    """
    of_key: dict[bytes, list[Row]] = {}
    for rows in done.values():
        for row in rows:
            of_key.setdefault(row[KEY], []).append(row)
    for read in history.reads:
        found = {row[KEY]: row for row in read.rows}
        for key in read.keys:
            written = of_key.get(key, [])
            before = bisect_right(written, read.revision, key=lambda row: row[MODIFIED])
            last = written[before - 1] if before else deleted(key, 0)
            assert found.get(key) == (last if last[VERSION] else None), f"{last}, but {read}"


def judge_watches(history: History, done: dict[int, list[Row]]) -> None:
    """A watch gives each revision once, whole, in order, and none is missing up to what it says.

    A watch that goes on elsewhere begins where the one before it ended, or where a read was.
    """
    numbers = list(done)
    for watched in history.watched:
        assert watched.seen >= watched.after, f"went back: {watched}"
        wanted = [
            (revision, row[KEY], row[VALUE] if row[VERSION] else None)
            for revision in numbers[
                bisect_right(numbers, watched.after) : bisect_right(numbers, watched.seen)
            ]
            for row in done[revision]
            if row[KEY] in watched.keys
        ]
        assert watched.events == wanted, f"{watched}\nshould have had {wanted}"


def judge_lock(history: History) -> None:
    """Each holder's token is higher than all before: what refuses lower ones keeps out the past.

    So no two can believe at the same time that they hold it.
    """
    last = Used(0, 0)
    for used in history.used:
        assert used == last or used.token > last.token, f"{used} after {last}"
        last = used
