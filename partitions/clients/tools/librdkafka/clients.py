"""Creates librdkafka's producers and consumers, and gives their errors clear messages.

Before one is created, `reach` tries the given addresses with our own client: librdkafka retries
silently until the timeout, which is too long for a mistyped port.
"""

import logging
import math
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NoReturn

from metadata.input.units import unit_of
from partitions.clients.kafka import Client, ClientError, FailureStage
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.admin.connecting import ADVERTISED, ADVICE, WHY_SILENT, timeout_advice
from partitions.clients.tools.admin.error_codes import code_name, type_of
from partitions.clients.tools.admin.topic_partitions import why_unlisted
from partitions.clients.tools.client_settings.java_clients import REQUEST_BYTES
from partitions.clients.tools.errors import (
    AuthenticationFailed,
    Failed,
    Invalid,
    TimedOut,
    Unreachable,
)
from partitions.clients.tools.librdkafka import roles
from partitions.clients.tools.librdkafka.logins import FailedLogins
from partitions.clients.tools.librdkafka.token_endpoint import with_system_cas
from partitions.clients.tools.librdkafka.trust import with_trusted_issuers
from partitions.clients.tools.notices import note, waiting
from partitions.clients.tools.target import Target
from partitions.clients.tools.threads import run_in_background, started
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import Address

if TYPE_CHECKING:
    from confluent_kafka import Consumer, KafkaError, Producer
    from confluent_kafka.admin import ClusterMetadata


SUSPICIOUS_S = 1.0
"""After this many seconds without a response, check whether the broker requires TLS or SASL."""

CLOSE_S = 10.0
POLL_S = 1.0
ERRORS_MAX = 100
"""This many of a client's queued errors are searched for a failed login."""

_silent = logging.getLogger("quorate.cli.librdkafka")
_silent.addHandler(logging.NullHandler())
_silent.propagate = False


def reach(target: Target) -> None:
    """Check that some bootstrap address accepts a connection, or raise Unreachable.

    If TLS or authentication is configured, also check that the broker accepts these settings. With
    wrong ones, librdkafka would retry until the timeout, and not say why.
    """
    errors = []
    with connecting.connected(replace(target, client_settings=())) as client:
        for address in target.bootstrap:
            limit_s = target.timeout_s / len(target.bootstrap)
            found = connecting.complete(connecting.ask(client, address, limit_s, Client.connect))
            if not isinstance(found, ClientError):
                if target.client_settings:
                    check_security(target, address, target.timeout_s)
                return
            errors.append(found)
    raise connecting.nobody_responds(errors)


def check_security(target: Target, address: Address, limit_s: float) -> ClientError | None:
    """Fail with advice if the broker at `address` rejects the user's TLS or authentication
    settings, which are in `target`. Any other error may pass, and is returned."""
    if dict(target.client_settings).get("ssl.curves.list"):
        return None  # librdkafka offers all of them, and our client only one
    try:
        connecting.security(target)
    except Failed:
        return None  # librdkafka supports more, and reports what is wrong
    with connecting.connected(target) as client:
        asking = connecting.ask(client, address, limit_s, lambda one, at: one.metadata([], at))
        found = connecting.complete(asking)
    if isinstance(found, ClientError) and found.failure is FailureStage.SETTINGS:
        raise connecting.nobody_responds([found])
    return found if isinstance(found, ClientError) else None


def tls_refusal(target: Target) -> str:
    """Return why TLS fails with the first broker that responds, or an empty string if it does not.

    No password is sent, because each refusal of one may count towards locking the account.
    """
    given = dict(target.client_settings)
    if not given.get("security.protocol", "").lower().endswith("ssl") or "ssl.curves.list" in given:
        return ""
    given["security.protocol"] = "ssl"
    only_tls = replace(target, client_settings=tuple(given.items()))
    request = wire.api_versions.ApiVersionsRequest()
    with (
        suppress(Failed),
        connecting.connected(only_tls) as client,
    ):
        for address in target.bootstrap:
            try:
                connecting.complete(client.send(address, request, version=0))
                break
            except ClientError as error:
                if error.failure is FailureStage.SETTINGS and not error.is_closed_at_once:
                    return str(error)
    return ""


def settings(target: Target, **more: Any) -> dict[str, Any]:
    """Build the configuration of a librdkafka client for the cluster `target`. `more` overrides
    quorate's defaults, and the user's own client settings override both."""
    found = {
        "bootstrap.servers": target.servers,
        "client.id": connecting.CLIENT_ID,
        "logger": _silent,
        # Reconnect soon after brokers restart.
        "reconnect.backoff.max.ms": 1000,
        "allow.auto.create.topics": False,
        **more,
        **{name: _plain(name, text) for name, text in target.client_settings},
    }
    return with_system_cas(roles.for_any_client(found))


def _without(target: Target, names: frozenset[str]) -> Target:
    return target.without(*[x for x, _ in target.client_settings if roles.is_among(x, names)])


def _plain(name: str, text: str) -> str:
    """Convert a value with a unit, as in `linger.ms=1s`, to a number. Hexadecimal values pass as
    is."""
    unit = unit_of(name)
    try:
        return text if unit is None or text.startswith("0x") else unit.plain(text)
    except ValueError as error:
        raise Invalid(f"{name} = {text[:80]!r}: {error}") from error


def producer(target: Target, **more: Any) -> Producer:
    """Check that the cluster is reachable, and create a producer with the extra settings `more`."""
    from confluent_kafka import KafkaException, Producer

    reach(target)
    given = roles.for_producer(settings(_without(target, roles.OF_CONSUMERS), **more))
    try:
        with with_trusted_issuers(given) as own:
            return Producer(own)
    except KafkaException as error:
        refuse_settings(error)


@contextmanager
def polled(client: Producer) -> Iterator[None]:
    """Run a producer's callbacks in a thread during the `with` statement, so that its errors are
    reported even while the caller waits for input."""
    ended = threading.Event()

    def poll() -> None:
        while not ended.wait(POLL_S):
            client.poll(0)

    polling = started(poll)
    try:
        yield
    finally:
        ended.set()
        polling.result()


def consumer(target: Target, **more: Any) -> Consumer:
    """Check that the cluster is reachable, and create a consumer for `more`'s `group.id`."""
    reach(target)
    return new_consumer(target, **more)


def new_consumer(target: Target, **more: Any) -> Consumer:
    """Create a consumer like `consumer`, but also while the cluster is unreachable."""
    from confluent_kafka import Consumer, KafkaException

    group = {"group.id": more["group.id"]}  # not the client file's
    target = _without(target, roles.OF_PRODUCERS).without(REQUEST_BYTES)
    given = roles.for_consumer(settings(target, **more) | group)
    try:
        with with_trusted_issuers(given) as own:
            return Consumer(own)
    except KafkaException as error:
        refuse_settings(error)


def close(client: Consumer) -> None:
    """Close a consumer, waiting at most CLOSE_S: after a broker's restart, librdkafka may never
    finish closing."""
    try:
        started(client.close).result(CLOSE_S)
    except TimeoutError:
        note(f"quorate: the consumer has not closed after {CLOSE_S:g} s; going on without it")


def refuse_settings(error: Exception) -> NoReturn:
    """Raise Invalid, with librdkafka's message, for a setting that it has refused."""
    raise Invalid(f"client setting refused: {describe(error)}") from error


def metadata(
    client: Any,
    target: Target,
    check: Callable[[], object] = lambda: None,
    logins: FailedLogins | None = None,
) -> ClusterMetadata:
    """Request the brokers and all topics through librdkafka. Raises TimedOut without a response.

    Ctrl-C, or an exception from the callback `check`, ends the wait at once. `client` must not be
    closed then, because a background thread still uses it. The cluster is known to accept
    connections by now, so a transport failure means that the broker does not respond, unless
    `logins`, which gets the client's errors, knows better.
    """
    from confluent_kafka import KafkaError as Codes
    from confluent_kafka import KafkaException

    suspicious_s = time.monotonic() + SUSPICIOUS_S
    obstacle: ClientError | None = None

    def look() -> None:
        nonlocal suspicious_s, obstacle
        check()
        if time.monotonic() > suspicious_s:
            suspicious_s = math.inf
            obstacle = check_security(target, target.bootstrap[0], SUSPICIOUS_S)

    try:
        with waiting(f"connected, waiting for a response from {target.servers}"):
            found: ClusterMetadata = run_in_background(
                lambda: client.list_topics(timeout=target.timeout_s), look
            )
    except KafkaException as error:
        if error.args[0].code() not in (Codes._TRANSPORT, Codes._TIMED_OUT):
            fail(error.args[0], target, "asking for metadata")
        if logins is not None:
            for _ in range(ERRORS_MAX):  # A consumer's poll may end after one callback.
                client.poll(0)
            if logins.reason:
                raise AuthenticationFailed(f"cannot log in: {logins.reason}") from error
        # librdkafka reports an outage of the identity provider only after its own long retries.
        if obstacle is not None and obstacle.lacks_token:
            raise TimedOut(f"cannot log in: {obstacle.reason}", connecting.WHY_NO_TOKEN) from error
        raise TimedOut(
            f"connected, but no broker responds within {target.timeout_s:g} s ({target.servers}); "
            f"one {WHY_SILENT}"
        ) from error
    return found


def require_topics(found: ClusterMetadata, names: Iterable[str], target: Target) -> None:
    """Fail, with the reason, if any of the topics is missing from librdkafka's metadata."""
    unlisted = [name for name in dict.fromkeys(names) if name not in found.topics]
    if not unlisted:
        return
    try:
        why = connecting.run(target, why_unlisted, *unlisted)
    # Librdkafka supports more settings than our client.
    except (Invalid, AuthenticationFailed) as error:
        raise Failed(
            f"topic {', '.join(unlisted)} is not listed: it does not exist, or you may not "
            "describe it"
        ) from error
    raise why


def fail(error: KafkaError, target: Target, doing: str) -> NoReturn:
    """Raise the subclass of Failed that fits an error of librdkafka, with advice."""
    from confluent_kafka import KafkaError as Codes

    kind, advice = type_of(error.code()), ADVICE.get(error.code(), "")
    if error.code() in (Codes._TRANSPORT, Codes._ALL_BROKERS_DOWN, Codes._TIMED_OUT):
        check_security(target, target.bootstrap[0], SUSPICIOUS_S)
    if error.code() in (Codes._TRANSPORT, Codes._ALL_BROKERS_DOWN, Codes._RESOLVE):
        kind, advice = Unreachable, f"the connection was lost: {ADVERTISED}"
    elif error.code() in (Codes._TIMED_OUT, Codes._MSG_TIMED_OUT, Codes.REQUEST_TIMED_OUT):
        kind, advice = TimedOut, timeout_advice(unknown=False)
    raise kind(f"{doing}: {told(error)} ({target.servers})", advice)


def passes_by_itself(error: KafkaError) -> bool:
    """Return whether librdkafka's consumer recovers from this error by retrying."""
    from confluent_kafka import KafkaError as Codes

    passing = (
        Codes._MAX_POLL_EXCEEDED,  # the reader of the output was slow: librdkafka rejoins the group
        Codes._UNKNOWN_PARTITION,  # no leader for now: that it exists was checked before
        Codes._TRANSPORT,
        Codes._ALL_BROKERS_DOWN,
        Codes._UNSUPPORTED_FEATURE,
        Codes.COORDINATOR_NOT_AVAILABLE,
    )
    return error.retriable() or error.code() in passing


def told(error: KafkaError, *, writes: bool = False) -> str:
    """Return an error's text with Kafka's name for its code, as in docs/reference/apis.md.
    librdkafka names some codes differently; its own names are used only for its internal errors.

    A denial also names the permission, which is a producer's if the client `writes`.
    """
    code = error.code()
    needed: dict[int, str] = {
        ErrorCode.TOPIC_AUTHORIZATION_FAILED: f"{'WRITE' if writes else 'READ'} on the topic",
        ErrorCode.GROUP_AUTHORIZATION_FAILED: "READ on the group",
        # Only a user who may write to some topic gets a producer id.
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "WRITE on the topic",
    }
    text = (
        f"{error.str()}: it takes the permission {needed[code]}" if code in needed else error.str()
    )
    of_broker = code >= ErrorCode.UNKNOWN_SERVER_ERROR
    return f"{text} [{code_name(code) if of_broker else error.name()}]"


def describe(error: Exception | KafkaError) -> str:
    """Return the text of a KafkaError, or of the one inside a KafkaException."""
    arguments = getattr(error, "args", ())
    inner = arguments[0] if arguments else error
    return inner.str() if hasattr(inner, "str") else str(inner)
