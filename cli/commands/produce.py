"""`quorate produce`: send lines as records."""

import os
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.commands.delaying import DelayOptions, delay_options, delay_topic_for, warn_of_idle_headers
from cli.input.completion import complete_topics
from cli.input.help_texts import examples
from cli.input.names import name_argument
from cli.input.paths import InputFile
from cli.input.values import Amount, Seconds, Separator
from cli.records.encodings import ENCODINGS
from cli.records.missing_keys import MissingKeys
from cli.records.parsing import (
    Headers,
    KeyCheck,
    RecordFields,
    Schemas,
    TextOptions,
    text_records,
)
from cli.records.placement import placed
from cli.shared_options import (
    Header,
    Target,
    is_given,
    kafkas_property_option,
    output_option,
    passed_as,
    registry_option,
    target_options,
)
from cli.terminal.interrupts import Interrupts
from cli.terminal.output import emit_json, note
from metadata.input.dates import EVIDENT_SECONDS, iso
from metadata.input.files import RECORDS, InvalidFile
from metadata.input.units import BYTES, MILLISECONDS
from partitions.clients.tools.admin.error_codes import type_of
from partitions.clients.tools.admin.topic_partitions import creation_advice, no_partition
from partitions.clients.tools.errors import (
    AuthenticationFailed,
    Failed,
    Incomplete,
    Invalid,
    NotFound,
    Terminated,
    TimedOut,
)
from partitions.clients.tools.librdkafka import clients
from partitions.clients.tools.librdkafka.logins import FailedLogins
from partitions.clients.tools.notices import ProgressReporter, waiting
from partitions.clients.tools.words import noun_for

if TYPE_CHECKING:
    from confluent_kafka import KafkaError, Message, Producer

DISTINCT_ERRORS_MAX = 20
NAMED_LINES_MAX = 100
"""This many lines without a key are reported with their numbers. The others are only counted."""
_NO_KEY = "the line has no key, and the topic is compacted"
BUFFER_KIB = RECORDS.bytes_max // 1024 + 2048
"""librdkafka may buffer this many KiB of unsent records, which is enough for the longest line. Its
default is 1 GiB."""
FLUSH_S = 0.2
"""While waiting for delivery reports, the producer checks for Ctrl-C at this interval in
seconds."""
_ACKS = ("acks", "request.required.acks")
_RETRIES = ("retries", "message.send.max.retries")
_IN_FLIGHT = ("max.in.flight.requests.per.connection", "max.in.flight")
GUARANTEES = ("enable.idempotence", *_ACKS, *_RETRIES, *_IN_FLIGHT)
"""The client settings that decide whether each record is stored, and stored only once."""
_SETTINGS_OF_OPTIONS = {
    "acks": _ACKS,
    "idempotent": ("enable.idempotence",),
    "linger_ms": ("linger.ms", "queue.buffering.max.ms"),
    "batch_bytes": ("batch.size",),
    "compression": ("compression.type", "compression.codec"),
    "delivery_timeout_s": ("message.timeout.ms", "delivery.timeout.ms"),
}


@dataclass(slots=True)
class Tally:
    """Counts the records that one command has sent, and those that failed, with their reasons."""

    sent: int = 0
    sent_bytes: int = 0
    failed: int = 0
    reasons: dict[str, int] = field(default_factory=dict)
    kinds: set[type[Failed]] = field(default_factory=set)
    advice: str = ""
    logins: FailedLogins = field(default_factory=FailedLogins)
    """Gets the producer's errors, because records time out while its login is refused."""

    @classmethod
    def of(cls, target: Target) -> Tally:
        """Create the tally of a producer for the cluster `target`."""
        return cls(logins=FailedLogins(partial(clients.tls_refusal, target)))

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        """Handle a delivery report of librdkafka, which only reports failures
        (delivery.report.only.error)."""
        if error is not None:
            self.count_failure(error)

    def count_failure(self, error: KafkaError) -> None:
        """Count a record that was not acknowledged, and remember the reason and advice for the
        summary."""
        self.failed += 1
        reason = clients.told(error, writes=True)
        self.kinds.add(TimedOut if "TIMED_OUT" in error.name() else type_of(error.code()))
        # librdkafka drops the broker's message, and may report a bad timestamp as INVALID_RECORD.
        if error.name() in ("INVALID_RECORD", "INVALID_TIMESTAMP"):
            self.advice = (
                "timestamps must be near the broker's clock (message.timestamp.after.max.ms and "
                "before.max.ms): check this machine's clock, and `quorate cluster health`"
            )
            if error.name() == "INVALID_RECORD":
                self.advice = (
                    "one invalid record fails its whole batch: a compacted topic needs keys, and "
                    "one that checks schemas needs --value-schema or --key-schema; a delay topic "
                    f"needs a time that it can read, within delay.max.ms; {self.advice}. "
                    "`quorate client list` names the broker's own error"
                )
        elif error.name() == "POLICY_VIOLATION":
            self.advice = (
                "a topic that is being mirrored or restored takes no producers until "
                "`quorate mirror promote` opens it, or the restore ends"
            )
        if reason in self.reasons or len(self.reasons) < DISTINCT_ERRORS_MAX:
            self.reasons[reason] = self.reasons.get(reason, 0) + 1

    def count_missing_key(self, number: int) -> None:
        """Count and report the line with this number, which a compacted topic would refuse."""
        self.sent += 1
        self.failed += 1
        self.kinds.add(Failed)
        self.advice = self.advice or "--key-separator, --key or --input json give a line its key"
        count = self.reasons[_NO_KEY] = self.reasons.get(_NO_KEY, 0) + 1
        if count <= NAMED_LINES_MAX:
            note(f"quorate: line {number} has no key, and is not sent")
        elif count == NAMED_LINES_MAX + 1:
            note("quorate: further lines without a key are only counted")


def schema_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the options that choose key and value schemas, passed on as `chosen`.

    `chosen` maps "key" or "value" to the schema and the name of its Protobuf message, or None.
    """

    def chosen(given: dict[str, Any]) -> dict[str, tuple[str, str | None]]:
        found = {}
        for part in ("key", "value"):
            schema, message = given.pop(f"{part}_schema"), given.pop(f"{part}_message")
            if schema is not None and (not schema or is_given(f"{part}_encoding")):
                cause = f"excludes --{part}-encoding" if schema else "is empty"
                raise Invalid(f"--{part}-schema {cause}")
            if schema is not None:
                found[part] = schema, message
            elif message is not None:
                raise Invalid(f"--{part}-message needs --{part}-schema")
        if is_given("schema_registry") and not found:
            cause = "is only used with --value-schema or --key-schema"
            raise Invalid(f"--schema-registry {cause}")
        return found

    options = []
    for part in ("value", "key"):
        options += [
            click.option(
                f"--{part}-schema",
                metavar="SCHEMA",
                help=f"The {part}s are JSON, and are encoded with this schema of the registry: "
                f"latest (of TOPIC-{part}), SUBJECT, SUBJECT:VERSION or id:NUMBER. With the first "
                "two, a line of `consume --decode` gets the newest version that has its type.",
            ),
            click.option(
                f"--{part}-message",
                metavar="NAME",
                help=f"The message type to use from the Protobuf schema of --{part}-schema. "
                "[default: the one that the line names, or else the first]",
            ),
        ]
    return passed_as("chosen", chosen, options, command)


@click.command(
    epilog=examples(
        "quorate topic create numbers; seq 1000 | quorate produce numbers",
        "quorate produce users --key-separator : --file users.txt",
        "# Copy a topic:",
        "quorate consume orders -e -o json | quorate produce copy --input json",
    )
)
@name_argument("topic", "--topic", shell_complete=complete_topics)
@click.option(
    "--file",
    "-f",
    "source",
    type=InputFile(stdin=True),
    default="-",
    help="File to read; `-` is standard input.",
)
@click.option(
    "--key",
    "-k",
    type=click.UNPROCESSED,
    help="The key of every record that does not get one from --key-separator.",
)
@click.option(
    "--key-separator",
    "-K",
    type=Separator(),
    help="Text between key and value, such as : or \\t. A line without it has the key of "
    "--key, or none.",
)
@click.option(
    "--input",
    "form",
    type=click.Choice(["text", "json"]),
    default="text",
    show_default=True,
    help="Format of a line. json: an object with key, value, headers, timestamp_ms and partition, "
    'all of them optional, or a line of `kcat -J`. Binary data is {"base64": ...} or {"hex": ...}; '
    "other objects, lists and numbers are sent as their JSON text.",
)
@click.option(
    "--header",
    "-H",
    "headers",
    type=Header(),
    multiple=True,
    help="A header to add to every record. May be repeated.",
)
@click.option(
    "--key-encoding",
    type=click.Choice(ENCODINGS),
    default="text",
    help="Encoding of keys in the input.",
)
@click.option(
    "--value-encoding",
    type=click.Choice(ENCODINGS),
    default="text",
    help="Encoding of values in the input.",
)
@schema_options
@delay_options
@click.option(
    "--null",
    type=click.UNPROCESSED,
    help="Text that stands for a null key or value. A null value is a tombstone.",
)
@click.option(
    "--partition",
    "-p",
    type=click.IntRange(min=-1),
    default=-1,
    help="Send all records to this partition. [default: by the key's hash]",
)
@click.option(
    "--acks",
    type=click.Choice(["all", "-1", "1", "0"]),
    default="all",
    show_default=True,
    help="When a record counts as sent. all, -1 or 1: once it is on the disks of a majority; 1 "
    "ignores min.insync.replicas, and on Kafka waits only for the leader. 0: at once, without an "
    "acknowledgement.",
)
@click.option(
    "--idempotent/--no-idempotent",
    default=None,
    help="Let the broker drop duplicates from retries. [default: on with --acks all]",
)
@click.option(
    "--linger-ms",
    type=Amount(MILLISECONDS, 0, 900_000),
    default=5,
    show_default=True,
    help="How long to wait for more records before a batch is sent.",
)
@click.option(
    "--batch-bytes",
    "--batch-size",
    type=Amount(BYTES, 1, 2**31 - 1),
    default=1_000_000,
    show_default=True,
    help="Maximum size of a batch.",
)
@click.option(
    "--compression",
    "--compression-codec",
    type=click.Choice(["none", "gzip", "snappy", "lz4", "zstd"]),
    default="none",
    show_default=True,
    help="The codec with which batches are compressed.",
)
@click.option(
    "--delivery-timeout",
    "delivery_timeout_s",
    type=Seconds(min=0.1, max=3600),
    default=60.0,
    show_default=True,
    help="Time after which an unacknowledged record counts as failed.",
)
@kafkas_property_option("for parse.key and key.separator use --key-separator '\\t'")
@output_option
@registry_option
@target_options
def produce(
    topic: str,
    source: Path,
    key: str | None,
    key_separator: bytes | None,
    form: str,
    headers: tuple[tuple[str, str], ...],
    key_encoding: str,
    value_encoding: str,
    chosen: dict[str, tuple[str, str | None]],
    delay: DelayOptions | None,
    null: str | None,
    partition: int,
    acks: str,
    idempotent: bool | None,
    linger_ms: int,
    batch_bytes: int,
    compression: str,
    delivery_timeout_s: float,
    output: str,
    target: Target,
) -> None:
    """Send each line of standard input, or of a file, as one record. The topic must exist.

    Exits with 0 only if every record was acknowledged as required by --acks. Counts and throughput
    are printed on stderr. The command stops at the first line that is invalid, or that the client
    library refuses; the lines before it are sent. If a broker refuses a record, the command
    continues with the next one. A compacted topic needs keys: a blank line without one is skipped,
    and any other fails alone.

    Keys follow the partitioner that a sample of the topic's records shows. If none fits a compacted
    topic, the command fails before it sends a key. Otherwise keys are hashed as in librdkafka, with
    CRC-32. To choose, add `-X partitioner=murmur2_random` for Java's clients, Kafka Streams,
    Connect, kafka-python and aiokafka, `fnv1a_random` for Sarama, or `consistent_random` for
    librdkafka.
    """
    acks = "all" if acks == "-1" else acks
    if idempotent and acks != "all":
        raise Invalid("--idempotent needs --acks all")
    if "key" in chosen and form == "text" and not key_separator and key is None:
        raise Invalid("--key-schema needs --key, --key-separator or --input json")
    how = TextOptions(
        key_separator or None, key_encoding, value_encoding, _encoded(null), _encoded(key)
    )
    tally = Tally.of(target)
    missing_keys = MissingKeys(topic, target, tally.count_missing_key)
    lines = reader(source, form, how, _encoders(topic, chosen, target), missing_keys.admits)
    warn_of_idle_headers(topic, headers, target)
    if delay is not None:
        topic, lines = delay_topic_for(topic, delay, target), delay.applied(lines)
    for option, names in _SETTINGS_OF_OPTIONS.items():
        target = target.without(*names) if is_given(option) else target
    if acks != "all":
        target, idempotent = target.without("enable.idempotence"), False
    settings = {
        "acks": acks,
        "enable.idempotence": _can_be_idempotent(target) if idempotent is None else idempotent,
        "linger.ms": linger_ms,
        "batch.size": batch_bytes,
        "compression.type": compression,
        # librdkafka gets its producer id 0.5 s later if no broker is connected when it first needs
        # one. This connects to all of them, which is needed anyway.
        "enable.sparse.connections": False,
        "message.timeout.ms": int(max(delivery_timeout_s * 1000, linger_ms + 1)),
        "delivery.report.only.error": True,
        "queue.buffering.max.kbytes": BUFFER_KIB,
        "error_cb": tally.logins.on_error,
    }
    client = clients.producer(target, **settings)
    partition_count = require_topic(client, topic, partition, target, tally.logins)
    has_keys = form == "json" or how.separator is not None or how.key is not None
    if has_keys and partition < 0 and (partition_count > 1 or delay is not None):
        lines = placed(lines, topic, partition_count, target)
    common: Headers = [(name, os.fsencode(value)) for name, value in headers]
    send_all(client, topic, partition, common, lines, tally, delivery_timeout_s, output)


def _can_be_idempotent(target: Target) -> bool:
    """Return whether the client settings allow idempotence, and warn if one of them rules it
    out."""
    for name, text in target.client_settings:
        if (
            (name in _ACKS and text in ("0", "1"))
            or (name in _RETRIES and text == "0")
            or (name in _IN_FLIGHT and text.isdigit() and text not in ("1", "2", "3", "4", "5"))
        ):
            note(f"quorate: warning: the producer is not idempotent, because of {name}={text}")
            return False
    return True


def _encoders(topic: str, chosen: dict[str, tuple[str, str | None]], target: Target) -> Schemas:
    if not chosen:
        return {}
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.subjects import final_topic
    from partitions.clients.tools.registry_client.client import RegistryClient
    from partitions.clients.tools.registry_client.connecting import registry_of
    from partitions.clients.tools.registry_client.encoding import RegistryEncoder

    client, topic = RegistryClient(registry_of(target)), run(target, final_topic, topic)
    return {
        part: RegistryEncoder(client, topic, part, *choice, partial(_warn_of_change, part))
        for part, choice in chosen.items()
    }


def _warn_of_change(part: str, sentence: str) -> None:
    note(f"quorate: warning: a {part} may not read back as given. {sentence}")


def reader(
    source: Path,
    form: str,
    how: TextOptions,
    schemas: Schemas | None = None,
    admits: KeyCheck | None = None,
) -> Iterator[RecordFields]:
    """Return an iterator that parses the input's lines, as text or JSON, into records to send."""
    if form == "text":
        return text_records(source, how, schemas, admits)
    from cli.records.json_input import json_records  # It imports msgspec.

    if how != TextOptions():
        raise Invalid(
            "with --input json the lines determine keys, encodings and nulls: "
            "leave out the options that set them"
        )
    return _warn_of_seconds(json_records(source, schemas, admits))


def _warn_of_seconds(records: Iterator[RecordFields]) -> Iterator[RecordFields]:
    """Pass the records on, and warn of the first whose timestamp is evidently in seconds."""
    for number, record in enumerate(records, 1):
        yield record
        if (timestamp_ms := record[3]) in EVIDENT_SECONDS:
            note(
                f"quorate: warning: the timestamp of record {number} seems to be in seconds: "
                f"{timestamp_ms} milliseconds is {iso(timestamp_ms)}, so retention "
                "may delete the record at once. Multiply such timestamps by 1000"
            )
            break
    yield from records


def send_all(
    client: Producer,
    topic: str,
    partition: int,
    common: Headers,
    lines: Iterable[RecordFields],
    tally: Tally,
    limit_s: float,
    output: str,
) -> None:
    """Send, wait for every delivery report, and print a summary; fails if a record failed.

    Records before a line that cannot be parsed are still sent and reported.
    """
    started = time.monotonic()
    try:
        with clients.polled(client):
            send(client, topic, partition, common, lines, tally)
        left = flush(client, limit_s + 5, tally.logins)
    except KeyboardInterrupt, Terminated:
        _report(tally, client.flush(2), started, output)
        raise
    except Failed, InvalidFile:
        _report(tally, flush(client, limit_s + 5, tally.logins), started, output)
        raise
    _report(tally, left, started, output)
    if tally.failed or left:
        kinds = tally.kinds | ({TimedOut} if left else set())
        kind = kinds.pop() if len(kinds) == 1 else Failed
        advice = "see `quorate cluster status`" if left or TimedOut in tally.kinds else tally.advice
        if kind is TimedOut and tally.logins.reason:
            kind, advice = AuthenticationFailed, f"the login has failed: {tally.logins.reason}"
        count = f"{tally.failed + left} of {tally.sent} {noun_for(tally.sent, 'record')}"
        verb = "was" if tally.sent == 1 else "were"
        raise Incomplete([kind(f"{count} {verb} not acknowledged", advice)])


def require_topic(
    client: Producer, topic: str, partition: int, target: Target, logins: FailedLogins
) -> int:
    """Return the topic's number of partitions.

    Raises if the topic or the partition does not exist, because librdkafka would wait for it.
    """
    cluster = clients.metadata(client, target, logins=logins)
    try:
        clients.require_topics(cluster, [topic], target)
    except NotFound as error:
        advice = creation_advice("quorate topic create", topic, cluster.topics)
        raise NotFound(error.reason, advice) from None
    found = cluster.topics[topic]
    if partition >= 0 and partition not in found.partitions:
        raise no_partition(topic, partition, len(found.partitions))
    return len(found.partitions)


def flush(client: Producer, limit_s: float, logins: FailedLogins) -> int:
    """Wait for all delivery reports; returns how many are missing after `limit_s`."""
    from confluent_kafka import KafkaException

    deadline = time.monotonic() + limit_s
    left = len(client)
    wanted = (
        "waiting for records to be acknowledged; it takes a majority of each partition's replicas"
    )
    with Interrupts() as interrupts, waiting(wanted) as notice:
        while left and time.monotonic() < deadline:
            try:
                left = client.flush(FLUSH_S)
            except KafkaException as error:  # A fatal one, such as the denial of a producer id.
                reason = clients.told(error.args[0], writes=True)
                raise type_of(error.args[0].code())(f"the producer has stopped: {reason}") from None
            interrupts.check()
            if logins.reason:
                notice.cancel()  # The replicas are not to blame.
    return left


def send(
    client: Producer,
    topic: str,
    partition: int,
    common: Headers,
    lines: Iterable[RecordFields],
    tally: Tally,
) -> None:
    """Pass records to librdkafka; waits while its queue is full.

    `partition`, unless it is -1, and the headers `common` apply to every record.
    """
    from confluent_kafka import KafkaException

    progress = ProgressReporter("records sent")
    enqueue: Any = client.produce
    delivered = tally.delivered
    for key, value, headers, timestamp, own in lines:
        where = own if partition < 0 else partition
        while True:
            try:
                # The library is slow to read keywords, and each further argument.
                if headers or common or timestamp:
                    merged = [*common, *headers] if headers else common or None
                    enqueue(topic, value, key, where, delivered, None, timestamp, merged)
                else:
                    enqueue(topic, value, key, where, delivered)
            except BufferError:
                client.poll(0.1)
                continue
            except KafkaException as error:
                # Refused by librdkafka: no such partition, too large, or after a fatal error.
                raise _refused(tally, error.args[0]) from error
            break
        tally.sent += 1
        tally.sent_bytes += len(value or b"") + len(key or b"")
        if not tally.sent & 1023:
            client.poll(0)
            progress.look(tally.sent, f", {tally.failed} failed" if tally.failed else "")


def _refused(tally: Tally, error: KafkaError) -> Failed:
    """Count a record that librdkafka refused to enqueue, and return the error that ends the
    command."""
    tally.sent += 1
    tally.count_failure(error)
    advice = ""
    if error.code() == error.MSG_SIZE_TOO_LARGE:
        advice = "; -X message.max.bytes=10MB and the topic's max.message.bytes allow larger ones"
    elif error.code() == error._UNKNOWN_PARTITION:
        advice = "; the topic lacks the partition of this line: choose one with --partition"
    reason = clients.told(error, writes=True)
    return type_of(error.code())(f"stopped at record {tally.sent}: {reason}{advice}")


def _encoded(text: str | None) -> bytes | None:
    return None if text is None else os.fsencode(text)


def _report(tally: Tally, left: int, started: float, output: str) -> None:
    seconds = max(time.monotonic() - started, 1e-9)
    acknowledged = tally.sent - tally.failed - left
    failed = tally.failed + left
    for reason, count in tally.reasons.items():
        note(f"quorate: {count} failed: {reason}")
    if output == "json":
        emit_json(
            {
                "sent": tally.sent,
                "acknowledged": acknowledged,
                "failed": failed,
                "bytes": tally.sent_bytes,
                "seconds": round(seconds, 6),
            }
        )
        return
    rate = acknowledged / seconds
    note(
        f"{acknowledged} {noun_for(acknowledged, 'record')} acknowledged, {failed} failed, "
        f"{tally.sent_bytes} {noun_for(tally.sent_bytes, 'byte')} in "
        f"{seconds:.2f} s: {rate:,.0f} records/s"
    )
