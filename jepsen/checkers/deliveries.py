"""Reconstructs from a history what became of the records of a share group.

- `send` has a list of `["send", key, value]`, which completes with `[offset, value]` as the value.
- `poll` acquires records of one partition. It may also acknowledge records that the process got
  before: `{"key": 0, "count": 10, "done": [[offset, type],
  ...]}`. It completes with the `node` that answered, with `records`, a list of `[offset, value,
  deliveries]`, and with `refused`, which is true if the acknowledgements were refused.
- `acknowledge` only acknowledges. It fails if it is refused.
- `letters` reads the dead letters (KIP-1191) that the client has not read before. It completes with
  `[key, offset]` of the records that failed.

The types are Kafka's: see `AcknowledgeType`. All times are line numbers in the history.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import Any, Final

from jepsen.histories.operation import FAIL, INFO, INVOKE, NEMESIS, OK, Mention, Op, mentioned
from partitions.broker.coordinators.groups.share.share_partition import AcknowledgeType

ACCEPT: Final = int(AcknowledgeType.ACCEPT)
RELEASE: Final = int(AcknowledgeType.RELEASE)
REJECT: Final = int(AcknowledgeType.REJECT)
RENEW: Final = int(AcknowledgeType.RENEW)
FINAL: Final = (ACCEPT, REJECT)
"""After one of these acknowledgements, a record is never delivered again."""
REPLACED: Final = -1
"""The value of filler records, which the history does not list as sent. Compaction may remove them
at any time, so the checker does not expect them to be delivered."""
IDLE_POLLS: Final = 50
"""A partition counts as having nothing left to deliver once one process has polled it this many
times without getting a record. That takes longer than an acquisition lock needs to expire."""
IDLE_READS: Final = 150
"""The dead-letter topic counts as completely read once one process has read it this many times
without finding a new record. The number is high because a broker whose write of a dead letter gets
no response retries only after 10 s."""


class PolledRecord:
    """One delivery of a record: its appearance in the response to a poll."""

    __slots__ = (
        "answered",
        "asked",
        "begun",
        "count",
        "ended",
        "kind",
        "node",
        "offset",
        "process",
    )

    def __init__(
        self, process: int | str, node: int, offset: int, count: int, begun: int, ended: int
    ) -> None:
        self.process = process
        self.node = node
        self.offset = offset
        self.count = count
        """The delivery count that the broker reported, including this delivery."""
        self.begun = begun
        self.ended = ended
        self.kind = 0
        """The type of the successful acknowledgement (accept, release or reject), or 0 if there was
        none. Lock renewals do not count."""
        self.asked = self.answered = 0
        """The positions in the history at which that acknowledgement was invoked and completed."""


class OffsetFacts:
    """What the history shows about the record at one offset."""

    __slots__ = ("accepted", "deliveries", "has_dead_letter", "sent", "values")

    def __init__(self) -> None:
        self.sent = self.accepted = self.has_dead_letter = False
        """Whether the send was acknowledged, a consumer may have accepted the record, and its dead
        letter was read."""
        self.values: dict[Any, int] = {}
        """The position in the history at which each value was first seen at this offset. More than
        one value is an anomaly."""
        self.deliveries: list[PolledRecord] = []


class PolledLog:
    """The records of one partition, and the share group's polls for them."""

    def __init__(self, key: int) -> None:
        self.key = key
        self.records: defaultdict[int, OffsetFacts] = defaultdict(OffsetFacts)
        self.sends: dict[Any, tuple[int, str]] = {}
        """For each value, the position of its send's invocation in the history, and the outcome."""
        self.dead_letters: dict[int, int] = {}
        """By offset, the position in the history at which the record's dead letter was first
        read."""
        self.unheld: list[tuple[int, int]] = []
        """Successful acknowledgements of records that were never delivered to that consumer, which
        are anomalies. Each is the record's offset, and the position in the history at which the
        acknowledgement completed."""
        self.polls: list[list[PolledRecord]] = []
        """The records of each poll that returned some, in the order of the polls' invocations. The
        polls are in the order of their invocations."""
        self.unknown: list[tuple[int, int]] = []
        """Polls with an unknown outcome, which may have acquired records. Each is given by the
        positions of its invocation and completion in the history."""
        self.idle_polls = Counter[int | str]()
        """Each process's empty polls since anybody last sent or got a record."""

    def missing(self) -> list[int]:
        """Return the offsets of acknowledged sends that were neither accepted nor dead-lettered."""
        return [
            offset
            for offset, each in self.records.items()
            if each.sent and not each.accepted and not each.has_dead_letter
        ]

    def is_drained(self) -> bool:
        """Return whether a process has polled in vain for so long that nothing is left to
        deliver."""
        return max(self.idle_polls.values(), default=0) >= IDLE_POLLS


class DeliveryHistory:
    """A share group's whole history, sorted by partition and offset."""

    def __init__(self, history: Iterable[Op]) -> None:
        self.logs: dict[int, PolledLog] = {}
        self.lines: list[Mention] = []
        self.acknowledged = defaultdict[int, int](int)
        """The number of successfully acknowledged records, by type of acknowledgement."""
        self.idle_reads = Counter[int | str]()
        """Each process's reads of the dead-letter topic since anybody last found a new record
        there."""
        self._read(history)
        for log in self.logs.values():
            log.polls.sort(key=lambda poll: poll[0].begun)

    def _read(self, history: Iterable[Op]) -> None:
        running: dict[int | str, tuple[int, Op]] = {}
        for position, op in enumerate(history):
            self.lines.append((op.process, op.f, op.time))
            if op.type == INVOKE:
                running[op.process] = position, op
            elif op.process != NEMESIS:
                begun, invoke = running.pop(op.process)
                self._end(begun, position, invoke, op)
        for begun, invoke in running.values():
            self._end(begun, len(self.lines), invoke, invoke._replace(type=INFO))

    def named(self, position: int) -> str:
        """Describe the operation at this line of the history, for an anomaly's text."""
        return mentioned(self.lines[position])

    def has_all_dead_letters(self) -> bool:
        """Return whether one process has read the dead-letter topic so often without finding a new
        record that none can be left."""
        return max(self.idle_reads.values(), default=0) >= IDLE_READS

    def _log(self, key: int) -> PolledLog:
        log = self.logs.get(key)
        if log is None:
            log = self.logs[key] = PolledLog(key)
        return log

    def _end(self, begun: int, ended: int, invoke: Op, end: Op) -> None:
        if invoke.f == "send":
            self._send(begun, ended, invoke, end)
        elif invoke.f in ("poll", "acknowledge"):
            log = self._log(invoke.value["key"])
            if invoke.value["done"] and end.type != FAIL:
                self._acknowledge(log, begun, ended, end)
            if invoke.f == "poll":
                self._poll(log, begun, ended, end)
        elif invoke.f == "letters" and end.type == OK:
            self.idle_reads[end.process] += 1
            if end.value:
                self.idle_reads.clear()
            for key, offset in end.value:
                self._log(key).records[offset].has_dead_letter = True
                self._log(key).dead_letters.setdefault(offset, ended)

    def _send(self, begun: int, ended: int, invoke: Op, end: Op) -> None:
        log = self._log(invoke.value[0][1])
        for _, _, sent in invoke.value:
            value = sent[1] if type(sent) is list else sent
            if value in log.sends:
                raise ValueError(f"{value!r} was sent to key {log.key} twice")
            log.sends[value] = begun, end.type
        log.idle_polls.clear()
        if end.type == OK:
            for _, _, (offset, value) in end.value:
                record = log.records[offset]
                record.sent = True
                record.values.setdefault(value, ended)

    def _acknowledge(self, log: PolledLog, begun: int, ended: int, end: Op) -> None:
        if end.value.get("refused"):
            return
        is_ok, process = end.type == OK, end.process
        for offset, kind in end.value["done"]:
            record = log.records[offset]
            if kind == ACCEPT:
                record.accepted = True
            if is_ok and kind != RENEW:
                self.acknowledged[kind] += 1
                for delivery in reversed(record.deliveries):
                    if delivery.process == process:
                        delivery.kind, delivery.asked, delivery.answered = kind, begun, ended
                        break
                else:
                    log.unheld.append((offset, ended))

    def _poll(self, log: PolledLog, begun: int, ended: int, end: Op) -> None:
        if end.type == INFO:
            log.unknown.append((begun, ended))
        elif end.type == OK and end.value["records"]:
            log.idle_polls.clear()
            node, found = end.value["node"], []
            for offset, value, count in end.value["records"]:
                record = log.records[offset]
                record.values.setdefault(value, ended)
                delivery = PolledRecord(end.process, node, offset, count, begun, ended)
                record.deliveries.append(delivery)
                found.append(delivery)
            log.polls.append(found)
        elif end.type == OK:
            log.idle_polls[end.process] += 1
