"""Checks transactions that send to logs like Kafka's, and poll committed records from them.

`queue` finds all anomalies except cycles. A transaction that polled a record comes after the one
that sent it; a cycle of such edges is an anomaly (G1c). A cycle of transactions that sent to the
same logs in different orders is reported, but allowed (G0): Kafka does not keep the records of a
transaction together.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from itertools import pairwise
from operator import itemgetter
from typing import Any

from jepsen.checkers import queue
from jepsen.checkers.logs import TXN, ObservedLog, VersionOrders, polled
from jepsen.checkers.transactions import cycles
from jepsen.checkers.transactions.dependencies import WR, Edges, HistoryTransactions
from jepsen.checkers.transactions.explanations import examples
from jepsen.checkers.verdict import Verdict
from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import OK, POLL, Op, spans


@gc_disabled()
def judge(history: Iterable[Op]) -> Verdict:
    """Check a history of transactional sends and polls for lost, duplicated and reordered records,
    and for cycles of transactions that polled each other's records."""
    history = list(history) if isinstance(history, Iterator) else history
    orders = VersionOrders(history)
    verdict = queue.judge_orders(orders)
    explained, count = _circular(history, orders)
    verdict.anomalies |= explained
    verdict.figures["anomalies"] |= count
    if count:
        verdict.valid = False
    if interleaved := _interleaved(orders.logs):
        verdict.figures["anomalies"]["G0"] = interleaved
        verdict.allow(["G0"])
    return verdict


def _suspects(orders: VersionOrders) -> set[int]:
    """Return the invocation numbers of the operations that may be in a cycle of transactions that
    polled each other's records.

    An edge from a sender to a poller normally leads to an operation that completes later. A cycle
    needs an edge that goes backwards: a poll that completed before the send whose record it
    returned. So only the operations that complete between such a poll and its send, inclusive, can
    be in a cycle.
    """
    change = Counter[int]()
    for log in orders.logs:
        for value, (reader, _) in log.early.items():
            if value in log.writer:
                change[reader] += 1
                change[log.writer[value]] -= 1
    found, open_ = set(), 0
    if change:
        for number in orders.invoked:
            if open_ or number in change:
                found.add(number)
                open_ += change[number]
    return found


def _circular(
    history: Iterable[Op], orders: VersionOrders
) -> tuple[dict[str, list[Any]], dict[str, int]]:
    """Return examples and counts of cycles in which transactions polled each other's records."""
    suspects = _suspects(orders)
    lines: list[tuple[float, Op]] = []
    for number, begun, ended, invoke, end in spans(history if suspects else ()):
        if number in suspects:
            lines += [(begun, invoke), (ended, end)] if end else [(begun, invoke)]
    txns = HistoryTransactions([op for _, op in sorted(lines, key=itemgetter(0))], every=True)
    old = sorted(suspects)
    numbers = {number: own for own, number in enumerate(old)}
    polls = [
        (own, parts)
        for own, type_, parts in txns.read()
        if type_ == OK and orders.invoked[old[own]][1] in (TXN, POLL)
    ]
    writers = {log.key: log.writer for log in orders.logs}

    def edges() -> Edges:
        """Yield an edge from the sender of each record to each transaction that polled it."""
        for reader, parts in polls:
            for key, records in polled(parts or ()):
                for _, value in records:
                    writer = numbers.get(writers[str(key)].get(value, -1), reader)
                    if writer != reader:
                        yield writer, reader, WR, key, value, None

    return examples(cycles.find(txns, edges), txns)


def _interleaved(logs: Iterable[ObservedLog]) -> int:
    """Count the sets of transactions that form write-write cycles (G0): their records are
    interleaved in a partition, or in opposite orders in different partitions."""
    after: defaultdict[int, list[int]] = defaultdict(list)
    for log in logs:
        writers = [log.writer[value] for _, value in log.order if value in log.writer]
        for one, other in pairwise(writers):
            if one != other:
                after[one].append(other)
    return len(cycles.components(after))
