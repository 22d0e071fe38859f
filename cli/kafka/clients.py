"""Kafka clients for the commands, with clear error messages.

Every client is librdkafka through confluent-kafka. Before one is made, `reach` tries the given
addresses with a plain connection: librdkafka retries silently until the time-out, which is too long
for a mistyped port.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

from cli.exits import CommandFailed, ExitCode
from cli.kafka.dialing import dial, reason_of
from cli.kafka.error_codes import code_name
from cli.shared_options import Address, Target
from cli.terminal.progress import run_in_background, waiting
from metadata.input.units import unit_of
from partitions.errors import ErrorCode

if TYPE_CHECKING:
    from confluent_kafka import Consumer, KafkaError, Producer
    from confluent_kafka.admin import AdminClient, ClusterMetadata

Result = TypeVar("Result")

CONSUMER_GROUP = "quorate-cli"
"""librdkafka wants a name; offsets are never committed under it."""

SUSPICIOUS_S = 1.0
"""After this time without an answer, look whether the broker wants TLS or a login."""

WHY_SILENT = (
    "that has just started waits for a majority of the voters: its log says so. Peer and admin "
    "listeners never respond to clients"
)
"""Possible reasons why an address accepts connections but does not answer."""

ADVICE: dict[int, str] = {
    ErrorCode.OFFSET_OUT_OF_RANGE: "`quorate topic describe TOPIC --offsets` shows the valid range",
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "`quorate topic list` lists the topics",
    ErrorCode.TOPIC_ALREADY_EXISTS: "with --if-not-exists this is not an error",
    ErrorCode.NON_EMPTY_GROUP: "stop its consumers first (one that was killed counts until its "
    "session.timeout.ms has passed); `quorate group describe GROUP --members` shows them",
    ErrorCode.GROUP_ID_NOT_FOUND: "`quorate group list` lists the groups",
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL: "the group is of another type, or its members have "
    "other assignors; `quorate group list` shows its type",
}
"""Advice for error codes whose message from the broker has none."""

_silent = logging.getLogger("quorate.cli.librdkafka")
_silent.addHandler(logging.NullHandler())
_silent.propagate = False


def reach(target: Target) -> None:
    """Return if any bootstrap address accepts a connection, else CommandFailed (UNREACHABLE).

    With settings of TLS or logins, the broker also has to accept these: librdkafka would retry
    until the time-out, and not say why.
    """
    reasons = []
    for address in target.bootstrap:
        try:
            dial(address, target.timeout_s / len(target.bootstrap)).close()
        except OSError as error:
            reasons.append(f"{address} ({reason_of(error)})")
        else:
            if target.client_settings:
                check_security(target, address, target.timeout_s)
            return
    raise CommandFailed(
        f"cannot reach the cluster: {', '.join(reasons)}; is it running, and is --bootstrap right?",
        ExitCode.UNREACHABLE,
    )


def check_security(target: Target, address: Address, limit_s: float) -> None:
    """CommandFailed with advice if the broker wants other settings of TLS or logins."""
    from cli.kafka.cluster_description import running
    from cli.kafka.connection import NoAnswer, attempt, nobody_answers
    from cli.kafka.security.settings import parse

    try:
        parse(target.client_settings)
    except CommandFailed:
        return  # librdkafka supports more, and reports what is wrong
    found = attempt(address, limit_s, running)
    if isinstance(found, NoAnswer) and found.refused:
        raise nobody_answers({address: found})


def settings(target: Target, **more: Any) -> dict[str, Any]:
    """librdkafka settings: the defaults here, the command's, then the user's (-X)."""
    return {
        "bootstrap.servers": target.servers,
        "client.id": "quorate-cli",
        "logger": _silent,
        # Reconnect soon after brokers restart.
        "reconnect.backoff.max.ms": 1000,
        "allow.auto.create.topics": False,
        **more,
        **{name: _plain(name, text) for name, text in target.client_settings},
    }


def _plain(name: str, text: str) -> str:
    """`linger.ms=1s` as librdkafka takes it. It also reads hexadecimal numbers."""
    unit = unit_of(name)
    try:
        return text if unit is None or text.startswith("0x") else unit.plain(text)
    except ValueError as error:
        raise CommandFailed(f"{name} = {text[:80]!r}: {error}", ExitCode.USAGE) from error


def admin(target: Target) -> AdminClient:
    """An admin client, after a check that the cluster is reachable."""
    from confluent_kafka import KafkaException
    from confluent_kafka.admin import AdminClient

    reach(target)
    try:
        return AdminClient(settings(target))
    except KafkaException as error:
        refuse_settings(error)


def producer(target: Target, **more: Any) -> Producer:
    """A producer; `more` are librdkafka settings."""
    from confluent_kafka import KafkaException, Producer

    reach(target)
    try:
        return Producer(settings(target, **more))
    except KafkaException as error:
        refuse_settings(error)


def consumer(target: Target, **more: Any) -> Consumer:
    """A consumer that belongs to no group in practice: it must `assign`."""
    from confluent_kafka import Consumer, KafkaException

    reach(target)
    defaults = {"group.id": CONSUMER_GROUP, "enable.auto.commit": False}
    group = {"group.id": more["group.id"]} if "group.id" in more else {}  # not the client file's
    try:
        return Consumer(settings(target, **{**defaults, **more}) | group)
    except KafkaException as error:
        refuse_settings(error)


def refuse_settings(error: Exception) -> NoReturn:
    """Usage error for a setting that librdkafka refuses, with its message."""
    raise CommandFailed(f"client setting refused: {describe(error)}", ExitCode.USAGE) from error


def metadata(
    client: Any, target: Target, check: Callable[[], object] = lambda: None
) -> ClusterMetadata:
    """Brokers and all topics as one broker sees them; CommandFailed (TIMED_OUT) without an answer.

    `check` and Ctrl-C end it at once; `client` must not be closed then (see
    `progress.run_in_background`). The addresses were reached before (`reach`), so librdkafka's
    transport failure means no answer.
    """
    from confluent_kafka import KafkaError as Codes
    from confluent_kafka import KafkaException

    suspicious_s = time.monotonic() + SUSPICIOUS_S

    def look() -> None:
        nonlocal suspicious_s
        check()
        if time.monotonic() > suspicious_s:
            suspicious_s = math.inf
            check_security(target, target.bootstrap[0], SUSPICIOUS_S)

    try:
        with waiting(f"connected, waiting for a response from {target.servers}"):
            found: ClusterMetadata = run_in_background(
                lambda: client.list_topics(timeout=target.timeout_s), look
            )
    except KafkaException as error:
        if error.args[0].code() not in (Codes._TRANSPORT, Codes._TIMED_OUT):
            fail(error.args[0], target, "asking for metadata")
        raise CommandFailed(
            f"connected, but no broker responds within {target.timeout_s:g} s ({target.servers}); "
            f"one {WHY_SILENT}",
            ExitCode.TIMED_OUT,
        ) from error
    return found


def result_of(
    future: Future[Result],
    target: Target,
    doing: str,
    *,
    changes: bool = True,
    takes: str = "a majority of the voters",
) -> Result:
    """The result of an admin request, or CommandFailed naming what was being done.

    `changes`: the request modifies the cluster. `takes`: what the cluster needs for an answer.
    """
    from concurrent.futures import TimeoutError as FutureTimeout

    from confluent_kafka import KafkaException

    try:
        # librdkafka's own time-out comes first; this one is for a lost callback.
        with waiting(f"{doing}: waiting for the response; it takes {takes}"):
            return future.result(target.timeout_s + 5)
    except KafkaException as error:
        fail(error.args[0], target, doing, changes=changes)
    except FutureTimeout:
        raise CommandFailed(
            f"{doing}: no response from {target.servers} in {target.timeout_s:g} s",
            ExitCode.TIMED_OUT,
        ) from None


def fail(error: KafkaError, target: Target, doing: str, *, changes: bool = False) -> NoReturn:
    """Raise CommandFailed for a Kafka error; the exit code shows whether the cluster answered."""
    from confluent_kafka import KafkaError as Codes

    code, advice = ExitCode.FAILED, ""
    if error.code() in (Codes._TRANSPORT, Codes._ALL_BROKERS_DOWN, Codes._TIMED_OUT):
        check_security(target, target.bootstrap[0], SUSPICIOUS_S)
    if error.code() in (Codes._TRANSPORT, Codes._ALL_BROKERS_DOWN, Codes._RESOLVE):
        code = ExitCode.UNREACHABLE
        advice = "; connected, then lost: do the brokers advertise addresses that you can reach?"
    elif error.code() in (Codes._TIMED_OUT, Codes._MSG_TIMED_OUT, Codes.REQUEST_TIMED_OUT):
        code = ExitCode.TIMED_OUT
        still = "it may still be applied. " if changes else ""
        advice = f"; {still}Raise --timeout, or see `quorate cluster status`"
    elif error.code() in ADVICE:
        advice = f"; {ADVICE[error.code()]}"
    raise CommandFailed(f"{doing}: {told(error)} ({target.servers}){advice}", code)


def told(error: KafkaError) -> str:
    """A Kafka error's text and its name in Kafka, as listed in docs/reference/apis.md. librdkafka
    has different names for some. Its internal errors only have those.
    """
    code = error.code()
    of_broker = code >= ErrorCode.UNKNOWN_SERVER_ERROR
    return f"{error.str()} [{code_name(code) if of_broker else error.name()}]"


def no_partition(topic: str, partition: int, count: int) -> CommandFailed:
    """The failure for a partition that the topic does not have."""
    return CommandFailed(
        f"topic {topic} has no partition {partition}; it has {count}", ExitCode.USAGE
    )


def describe(error: Exception | KafkaError) -> str:
    """The text of a KafkaError, or of the one inside a KafkaException."""
    arguments = getattr(error, "args", ())
    inner = arguments[0] if arguments else error
    return inner.str() if hasattr(inner, "str") else str(inner)
