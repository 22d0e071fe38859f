"""Prints records as a member of a consumer group, with librdkafka."""

import time
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

from cli.records.group_messages import MessageConverter
from cli.records.group_reader import GroupReader
from cli.records.printing import RecordOutput, watch
from cli.terminal.interrupts import Interrupts
from cli.terminal.progress import ReachabilityReporter
from metadata.input.partition_names import some_of
from metadata.input.text import hint
from partitions.clients.copy.findings import CopyOutcome, FindingKind, finding
from partitions.clients.tools.admin.connecting import run
from partitions.clients.tools.admin.open_transactions import held_back_failure, read_ends
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.librdkafka import clients, renewing
from partitions.clients.tools.librdkafka.logins import FailedLogins
from partitions.clients.tools.outcomes import failure_of
from partitions.clients.tools.reading.records import stalled
from partitions.clients.tools.target import Target
from raftlog.addresses import Address

if TYPE_CHECKING:
    from confluent_kafka import KafkaError, Message

FETCHING = {"fetch.queue.backoff.ms": 10}
"""Shortens librdkafka's pause when its fetch queue is full, which is a whole second by default."""
END_WAIT_S = 2.0
"""The shortest wait for a partition's end, which librdkafka only reports after a long poll."""
HIDING_THE_END = ("enable.partition.eof", "fetch.wait.max.ms")
"""An application's values of these settings could turn that report off, or delay it."""


def consume_group(
    reader: GroupReader, out: RecordOutput, target: Target, idle_ms: int | None
) -> None:
    """Print the records of the partitions that the group assigns. Raises Failed."""
    there = ReachabilityReporter(target.bootstrap)
    target = target.without("log_level")  # The reader learns of resets from the log.
    if reader.until_end:
        target = target.without(*HIDING_THE_END)
    logins = FailedLogins(lambda: clients.tls_refusal(target.renewed()))
    client = renewing.consumer(
        target, **FETCHING, **reader.settings(), error_cb=partial(_on_error, there, logins)
    )
    converter = MessageConverter(target, out.needed)
    with Interrupts() as interrupts:
        found = clients.metadata(client, target, interrupts.check, logins)
        try:
            there.also(Address(str(each.host), each.port) for each in found.brokers.values())
            clients.require_topics(found, reader.topics, target)
            reader.search = lambda ends, wanted: run(
                target, read_ends, ends, wanted, 0, on_step=interrupts.check
            )
            source = reader.batches(client, partial(_is_record, target))
            for messages in _until_idle(source, idle_ms, reader):
                reader.skipped(len(messages) - sum(map(out.write, converter.records(messages))))
                reader.printed_all()
                if out.is_full:
                    break
                watch(interrupts, there)
            if not out.is_full and (ends := reader.held_back()):
                raise held_back_failure(ends)
            if reader.overtaken:
                names = some_of(f"{topic}-{number}" for topic, number in reader.overtaken)
                kind = FindingKind.READ_OVERTAKEN
                raise failure_of([finding(CopyOutcome.READ_OVERTAKEN, kind, where=names)])
        finally:
            try:
                reader.commit_printed(client, target)
            finally:
                clients.close(client)


def _until_idle(
    source: Iterator[list[Message]], idle_ms: int | None, reader: GroupReader
) -> Iterator[list[Message]]:
    """Yield lists of records until none has arrived for `idle_ms` since the group was joined.

    Raises Differs if that is before the end of a read that has one.
    """
    heard = time.monotonic()
    for messages in source:
        yield messages
        if messages or not reader.has_joined():
            heard = time.monotonic()
        elif idle_ms is not None and (silent_s := time.monotonic() - heard) > idle_ms / 1000:
            if not (unread := reader.unread()):
                return
            if silent_s > END_WAIT_S:
                names = some_of(f"{topic} partition {number}" for topic, number in sorted(unread))
                raise failure_of([stalled(round(silent_s, 1), names)])


def _on_error(there: ReachabilityReporter, logins: FailedLogins, error: KafkaError) -> None:
    """Handle librdkafka's error callback, so that the user is told when the cluster is unreachable
    or refuses the login."""
    logins.on_error(error)
    if error.code() == error._ALL_BROKERS_DOWN:
        there.suspect()


def _is_record(target: Target, event: Message) -> bool:
    """Return whether a polled event is a record, and raise for errors that will not pass."""
    error = event.error()
    if error is None:
        return True
    if error.code() == error._AUTO_OFFSET_RESET:
        raise Failed(
            f"{event.topic()} partition {event.partition()} does not have the offset to read from",
            f"{hint('quorate topic describe', event.topic(), options='--offsets')} shows the "
            "valid range",
        )
    is_end = error.code() == error._PARTITION_EOF
    if not is_end and (error.fatal() or not clients.passes_by_itself(error)):
        clients.fail(error, target, "consuming")
    return False
