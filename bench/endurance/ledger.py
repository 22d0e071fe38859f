"""Matches acknowledgements with reads. It keeps only the records that lack one of the two.

The suite's checkers keep a whole history and read all logs at the end, which is impossible for
millions of records that retention deletes meanwhile.
"""

from collections.abc import Iterator

from jepsen.checkers.verdict import Found, Verdict, collected

Record = tuple[str, int, int, int]
"""A record's topic, partition and offset, and the number in its value."""


class Ledger:
    """A record may be read before its acknowledgement arrives."""

    def __init__(self) -> None:
        self.unread: set[Record] = set()
        self._unacknowledged: set[Record] = set()
        self._refused: dict[int, str] = {}
        self._next: dict[tuple[str, int], int] = {}
        self._acknowledged = 0

    def acknowledged(self, record: Record) -> None:
        self._acknowledged += 1
        if record in self._unacknowledged:
            self._unacknowledged.remove(record)
        else:
            self.unread.add(record)

    def refused(self, number: int, reason: str) -> None:
        self._refused[number] = reason

    def read(self, record: Record) -> bool:
        """False for an offset that was passed before, as happens after a rebalance."""
        topic, partition, offset, _ = record
        if offset < self._next.get((topic, partition), 0):
            return False
        self._next[topic, partition] = offset + 1
        if record in self.unread:
            self.unread.remove(record)
        else:
            self._unacknowledged.add(record)
        return True

    def verdict(self) -> Verdict:
        """Call it when the consumer has had the time to read everything."""
        examples, counts = collected(self._anomalies())
        figures = {"succeeded": {"send": self._acknowledged}, "anomalies": counts}
        verdict = Verdict(not counts, examples, figures)
        if not self._acknowledged:
            verdict.doubt("no record was acknowledged")
        return verdict

    def _anomalies(self) -> Iterator[Found]:
        for name, records in ("lost-write", self.unread), ("unexpected", self._unacknowledged):
            for topic, partition, offset, number in sorted(records):
                if number not in self._refused:
                    yield name, f"record {number} at offset {offset} of {topic}-{partition}"
        for number, reason in self._refused.items():
            yield "refused", f"record {number}: {reason}"
