"""Finds reads that saw two writes in opposite orders. Jepsen's name for this is long-fork.

Each key is written once: `[["w", key, value]]`. Keys form groups, and a read has all keys of one:
`[["r", key, value], ...]`, with None for those not written yet. So of two reads of a group, one
must have all that the other has.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, pairwise
from typing import Any

from jepsen.checkers.transactions.dependencies import HistoryTransactions
from jepsen.checkers.transactions.differences import label
from jepsen.checkers.transactions.explanations import AnomalyFinding, examples
from jepsen.checkers.transactions.isolation import STRICT, verdict_of
from jepsen.checkers.verdict import Verdict
from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import FAIL, OK, Op, mention

_Reads = dict[frozenset[tuple[Any, Any]], int]
"""The first transaction that read each combination of keys and values."""


@gc_disabled()
def judge(history: Iterable[Op], *, model: str = STRICT, has_final_reads: bool = False) -> Verdict:
    """Check that no two reads saw two writes in opposite orders (a long fork). Raises ValueError if
    a key is written twice, or is read together with different sets of keys.

    With `has_final_reads`, also check that no acknowledged write is lost.
    """
    txns = HistoryTransactions(history)
    writes: dict[Any, tuple[Any, int, str]] = {}
    groups: dict[frozenset[Any], _Reads] = {}
    latest: dict[tuple[Any, bool], int] = {}
    """For each key, the last transaction that found it (True), and the last that did not."""
    newest_seen: dict[int, int] = {}
    """For each successful transaction, the newest write that its process has read so far."""
    for number, type_, parts in txns.read():
        read = {}
        for f, key, value in parts:
            if f == "r":
                read[key] = value
            elif f == "w" and writes.setdefault(key, (value, number, type_))[1] != number:
                raise ValueError(f"{label(key)} is written twice")
        if type_ != OK:
            continue
        seen = frozenset([each for each in read.items() if each[1] is not None])
        writers = [writes[key][1] for key, _ in seen if key in writes]
        newest_seen[number] = max([newest_seen.get(txns.previous[number], -1), *writers])
        if read:
            groups.setdefault(frozenset(read), {}).setdefault(seen, number)
            latest.update(((key, value is not None), number) for key, value in read.items())
    if sum(map(len, groups)) > len(frozenset().union(*groups)):
        raise ValueError(
            "a key is read in different groups of keys, but the long-fork checker needs each key "
            "to be always read with the same others: check it as rw-register"
        )
    lost = list(_lost(latest, newest_seen, writes, txns.first)) if has_final_reads else []
    found = chain(
        lost,
        chain.from_iterable(map(_forks, groups.values())),
        chain.from_iterable(_unwritten(reads, writes) for reads in groups.values()),
    )
    anomalies, count = examples(found, txns)
    figures = {"transactions": len(txns), "groups": len(groups), "anomalies": count}
    verdict = verdict_of(model, anomalies, figures, has_reads=bool(groups))
    if "lost-write" in verdict.anomalies:
        pairs = [each.transactions for each in lost]
        calls = txns.calls(set(chain.from_iterable(pairs)))
        verdict.lose((mention(calls[w].invoke), mention(calls[r].invoke)) for w, r in pairs)
    if verdict.valid:
        _doubt_unseen(verdict, groups.values(), writes)
    return verdict


def _doubt_unseen(
    verdict: Verdict, groups: Iterable[_Reads], writes: Mapping[Any, tuple[Any, int, str]]
) -> None:
    """Make the verdict unknown if most writes came after the last one that any read saw.

    Reads may be stale, but reads of a state that never changes cannot disagree, so they test
    nothing.
    """
    seen = (
        writes[key][1] for reads in groups for found in reads for key, _ in found if key in writes
    )
    last = max(seen, default=-1)
    done = [number for _, number, type_ in writes.values() if type_ == OK]
    if 2 * (unseen := sum(number > last for number in done)) > len(done):
        verdict.doubt(f"no read shows the last {unseen} of {len(done)} writes")


def _lost(
    latest: Mapping[tuple[Any, bool], int],
    newest_seen: Mapping[int, int],
    writes: Mapping[Any, tuple[Any, int, str]],
    first_after: Sequence[int],
) -> Iterator[AnomalyFinding]:
    """Yield the acknowledged writes that no read after the last write has found.

    Reads may be stale. So a read only counts if its process has already seen a later write.
    """
    last_writer = max((writer for _, writer, _ in writes.values()), default=0)
    for key, (value, writer, type_) in writes.items():
        reader = latest.get((key, False), -1)
        is_missing = latest.get((key, True), -1) <= last_writer < reader
        if type_ == OK and is_missing and newest_seen[reader] >= first_after[writer]:
            text = f"T1 wrote {value!r} to {label(key)}, but T2's final read lacks it"
            yield AnomalyFinding("lost-write", text, (writer, reader), key)


def _forks(reads: _Reads) -> Iterator[AnomalyFinding]:
    for one, other in pairwise(sorted(reads, key=len)):
        if not one <= other:
            first, second = (min(only, key=str)[0] for only in (one - other, other - one))
            text = f"T1 saw {label(first)} written but not {label(second)}, and T2 the opposite"
            yield AnomalyFinding("long-fork", text, (reads[one], reads[other]), first)


def _unwritten(
    reads: _Reads, writes: Mapping[Any, tuple[Any, int, str]]
) -> Iterator[AnomalyFinding]:
    readers = {each: reader for seen, reader in reads.items() for each in seen}
    for (key, value), reader in sorted(readers.items(), key=lambda each: (each[1], str(each[0]))):
        written, writer, type_ = writes.get(key, (None, 0, OK))
        if written != value:
            text = f"T1 read {value!r} from {label(key)}, which was never written"
            yield AnomalyFinding("garbage-read", text, (reader,), key)
        elif type_ == FAIL:
            text = f"T1 read the {value!r} that T2 wrote to {label(key)}, but T2 failed"
            yield AnomalyFinding("G1a", text, (reader, writer), key)
