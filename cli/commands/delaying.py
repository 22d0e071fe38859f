"""Commands that send records share the options `--delay` and `--at`.

Each option adds a header with the due time, and redirects the records to the delay topic of their
topic.
"""

import os
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

import click

from cli.records.parsing import Outgoing, RecordFields
from cli.shared_options import Target, passed_as
from cli.terminal.output import note
from metadata.cluster.settings.delays import DELAY_PREFIX
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.words import duration

HEADERS = ("deliver-at", "deliver-after")


class DelayOptions(NamedTuple):
    """The parsed value of --delay or --at.

    `header` is added to each record. It tells a delay topic (a topic that holds records until they
    are due) when to deliver the record.
    """

    header: tuple[str, bytes]
    length_ms: int
    """The records are due this many milliseconds from now, by this machine's clock. It is negative
    if --at is in the past."""

    def applied(self, lines: Iterable[RecordFields]) -> Iterator[Outgoing]:
        """Yield the records with this delay header, which replaces any that they already have."""
        for key, value, headers, timestamp_ms, partition in lines:
            kept = [each for each in headers or () if each[0] not in HEADERS]
            yield Outgoing(key, value, [*kept, self.header], timestamp_ms, partition)


def delay_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--delay` and `--at`, passed on as `delay`: a DelayOptions, or None."""
    options = [
        click.option(
            "--delay",
            "delay_text",
            metavar="DURATION",
            help="Deliver each record this long after it was sent, such as 90s or 1h30m. Until "
            "then it waits in a delay topic: see `quorate delay`.",
        ),
        click.option(
            "--at",
            "at_text",
            metavar="TIME",
            help="Deliver each record at this time: ISO 8601 with a zone, as in "
            "YYYY-MM-DDT09:00+01:00, or milliseconds since 1970.",
        ),
    ]
    return passed_as("delay", _delay, options, command)


def _delay(given: dict[str, Any]) -> DelayOptions | None:
    after, at = given.pop("delay_text"), given.pop("at_text")
    if after is None and at is None:
        return None
    from partitions.broker.delays.times import DELIVER_AFTER, DELIVER_AT, after_ms, at_ms

    option, name = ("--delay", DELIVER_AFTER) if at is None else ("--at", DELIVER_AT)
    value = os.fsencode(after if at is None else at)
    if after is not None and at is not None:
        raise Invalid("--delay excludes --at")
    if any(header in HEADERS for header, _ in given["headers"]):
        raise Invalid(
            f"{option} excludes the headers {' and '.join(HEADERS)}: give either it or a header"
        )
    if not value:
        raise Invalid(f"{option} is empty")
    try:
        if at is None:
            length_ms = after_ms(value, option)
        else:
            length_ms = at_ms(value, name=option) - time.time_ns() // 1_000_000
    except ValueError as error:
        raise Invalid(str(error)) from None
    return DelayOptions((name, value), length_ms)


def delay_topic_for(
    topic: str, delay: DelayOptions, target: Target, *, creates: bool = False
) -> str:
    """Return the name of the delay topic to which delayed records for `topic` must be sent.

    With `creates`, a missing delay topic is created. Raises Invalid if the delay exceeds the delay
    topic's delay.max.ms.
    """
    from partitions.clients.tools.admin import delays
    from partitions.clients.tools.admin.connecting import run

    delay_topics = run(target, delays.delay_topics_of, topic)
    if not delay_topics and not creates:
        delay_topics = run(target, delays.required_delay_topics, topic)
    if delay_topics:
        delay_topic = delay_topics[0]
    else:
        delay_topic, _ = run(target, delays.create, topic, DELAY_PREFIX + topic, {}, True)
        note(f"quorate: created the delay topic {delay_topic.name}")
    warning = delays.check_delay(delay_topic, delay.length_ms)
    if delay.length_ms < 0:
        ago = duration(-delay.length_ms)
        note(
            f"quorate: warning: --at was {ago} ago, so the records are due at once, unless the "
            "delay topic has a default delay"
        )
    if warning:
        note(f"quorate: warning: {warning}")
    return delay_topic.name


def warn_of_idle_headers(topic: str, headers: Iterable[tuple[str, str]], target: Target) -> None:
    """Warn if a delay header is sent to an ordinary topic, which would ignore it."""
    names = [name for name, _ in headers if name in HEADERS]
    if not names:
        return
    from partitions.clients.tools.admin import delays
    from partitions.clients.tools.admin.connecting import run

    if all(delay_topic.name != topic for delay_topic in run(target, delays.delay_topics_of, topic)):
        note(
            f"quorate: warning: {topic} is not a delay topic, so the header {names[0]} delays "
            "nothing; --delay and --at do"
        )
