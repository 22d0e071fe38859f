"""Gives an operation its client, and turns the client's errors into subclasses of `Failed`.

    rows = run(target, operation, name)  # awaits operation(client, name)

An operation is a coroutine, so it also runs in simulation. `--timeout` is its `client.timeout_s`.
"""

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import lru_cache
from typing import Any, Concatenate, Final

from partitions.clients.kafka import (
    NO_RETRY,
    Address,
    Client,
    ClientError,
    FailureStage,
    Network,
    sockets,
)
from partitions.clients.kafka.coordinators import NO_LEADER
from partitions.clients.kafka.pipeline import IN_FLIGHT_MAX
from partitions.clients.kafka.security import Security
from partitions.clients.tools.admin.error_codes import type_of
from partitions.clients.tools.errors import Failed, TimedOut, Unreachable, common_type
from partitions.clients.tools.notices import muted_waits, note, waiting
from partitions.clients.tools.target import Target, step_s
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

type Work[T] = Callable[[Client, Address], Coroutine[Any, Any, T]]
"""A coroutine function of this type sends requests to the broker at one address."""

CLIENT_ID: Final = "quorate-cli"
GREETING_S: Final = 1.0
"""When a command connects, each bootstrap address first gets this many seconds to respond, before
the next one is tried."""
WHY_SILENT: Final = (
    "that has just started waits for a majority of the voters: its log says so. Peer and admin "
    "listeners never respond to clients"
)
"""Advice for an address that accepts connections but does not respond. It lacks its first word:
callers prepend "one", which refers to a broker that their message has mentioned."""
ADVICE: Final[Mapping[int, str]] = {
    ErrorCode.OFFSET_OUT_OF_RANGE: "`quorate topic describe TOPIC --offsets` shows the valid range",
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "`quorate topic list` lists the topics",
    ErrorCode.TOPIC_ALREADY_EXISTS: "with --if-not-exists this is not an error",
    ErrorCode.NON_EMPTY_GROUP: "stop its consumers first (one that was killed counts until its "
    "session.timeout.ms has passed); `quorate group describe GROUP --members` shows them",
    ErrorCode.GROUP_ID_NOT_FOUND: "`quorate group list` lists the groups",
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL: "the group is of another type, or its members have "
    "other assignors; `quorate group list` shows its type",
}
"""Added to errors whose message from the broker does not say what to do."""
ADVERTISED: Final = "do the brokers advertise addresses that you can reach?"
WHY_NO_TOKEN: Final = "is the identity provider running, and is its CA trusted (https.ca.location)?"
_TIMED_OUT: Final = (
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.NOT_CONTROLLER,
    ErrorCode.LEADER_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
)
"""Errors that mean that the cluster has not found a leader or a majority in time."""


# --- the client


def run[**P, T](
    target: Target,
    operation: Callable[Concatenate[Client, P], Coroutine[Any, Any, T]],
    /,
    *args: P.args,
    **kwargs: P.kwargs,
) -> T:
    """Connect to the cluster, run `operation` with the new client, and return its result. Raises
    Failed."""
    with connected(target) as client:
        complete(greet(client))
        return complete(operation(client, *args, **kwargs))


@contextmanager
def connected(target: Target) -> Iterator[Client]:
    """Provide a client of the cluster `target` for the body of a `with` statement, and close it
    afterwards. A ClientError from the body is raised as Failed."""
    client = Client(network(target), target.bootstrap, timeout_s=target.timeout_s)
    try:
        with closing(client):
            yield client
    except ClientError as error:
        raise failure(error) from error


def complete[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine synchronously, without an event loop, and return its result. It may only
    await the blocking client that `connected` provides."""
    return sockets.run(work)


def network(target: Target) -> Network:
    """Create the blocking socket layer for a client of the cluster `target`, with the user's client
    id, TLS and SASL settings. Raises Invalid if a setting is wrong."""
    return sockets.Sockets(
        dict(target.client_settings).get("client.id", CLIENT_ID),
        security(target),
        response_bytes_max=target.response_bytes_max or wire.FRAME_BYTES_MAX,
        lookup_s=target.timeout_s,
        on_slow_lookup=lambda host: note(f"quorate: waiting for the name server to resolve {host}"),
        doubts_settings=True,
    )


def security(target: Target) -> Security:
    """Parse the TLS and SASL settings with which the user connects to the cluster `target`. Raises
    Invalid if one is wrong."""
    if not target.client_settings:
        return Security()
    return target.shared_security or _parsed(target)


@lru_cache(maxsize=1)
def _parsed(target: Target) -> Security:
    from partitions.clients.tools.client_settings.security import parse

    return parse(dict(target.client_settings), target.timeout_s)


def long_running(target: Target, *, may_end: bool = False) -> Target:
    """Return a copy of `target` for a program that outlives its credentials. Raises Invalid if a
    setting is wrong.

    Each login uses the files that are on disk then. Once the program has worked, a refused login is
    logged and retried. With `may_end`, a refused password that no file can replace is a final
    error instead, so that a supervisor starts the program with the new one.
    """
    if target.credential_files is None:
        return target
    from partitions.clients.kafka.security.refusals import LoginRefusals
    from partitions.clients.tools.client_settings.security import RenewedSecurity

    given = dict(target.client_settings)
    renew = RenewedSecurity(given, target.credential_files, target.timeout_s).current
    refusals = LoginRefusals(
        lambda text: note(f"quorate: {text}"),
        is_password_fixed=target.credential_files.is_password_fixed,
        may_end=may_end,
    )
    return replace(target, shared_security=renew()._replace(renew=renew, refusals=refusals))


async def greet(client: Client) -> None:
    """Fetch the list of brokers as a command's first request, so that a wrong address or password
    is reported before anything changes.

    Of several bootstrap addresses, one that responds is chosen first. So a broker that hangs, or
    whose machine is off, does not use up the timeout.
    """
    addresses = client.routes.in_turn()
    with waiting(f"waiting for a response from {','.join(map(str, addresses))}"):
        if len(addresses) > 1:
            for _ in range(addresses.index(await _responding(client, addresses))):
                client.routes.rotate()
        await client.brokers()


async def _responding(client: Client, addresses: Sequence[Address]) -> Address:
    """Return one of `addresses` at which a broker responds. Each is tried briefly in turn; if none
    responds, all are tried in parallel with the client's whole timeout."""
    request = wire.api_versions.ApiVersionsRequest()
    limit_s = min(step_s(GREETING_S, client.timeout_s), client.timeout_s / len(addresses))
    for address in addresses:
        with suppress(ClientError):
            await client.send(address, request, version=0, timeout_s=limit_s)
            return address
    errors = []
    found = await client.gather({at: client.send(at, request, version=0) for at in addresses})
    for address, response in found.items():
        if not isinstance(response, ClientError):
            return address
        errors.append(response)
    raise ClientError.of_all(errors)


async def for_each[K, T](
    client: Client,
    items: Iterable[K],
    work: Callable[[K], Awaitable[T]],
    *,
    at_once: int = IN_FLIGHT_MAX,
    until_error: bool = False,
) -> dict[K, T | Failed]:
    """Do what `Client.gather` does, for an operation that may raise Failed.

    If there are several items, the caller has to report a long wait, once for all.
    """

    async def caught(item: K) -> T | Failed:
        try:
            return await work(item)
        except Failed as failed:
            return failed

    works = {item: caught(item) for item in dict.fromkeys(items)}
    with muted_waits() if len(works) > 1 else nullcontext():
        done = await client.gather(works, at_once=at_once, until_error=until_error)
    return {
        item: failure(result) if isinstance(result, ClientError) else result
        for item, result in done.items()
    }


def required[K, T](found: Mapping[K, T | Failed]) -> dict[K, T]:
    """Return the results of `for_each` if no item has failed, and otherwise raise the first."""
    good = {}
    for item, result in found.items():
        if isinstance(result, Failed):
            raise result
        good[item] = result
    return good


# --- single brokers, which may be down


async def ask[T](
    client: Client, address: Address, limit_s: float, work: Work[T]
) -> T | ClientError:
    """Run `work` against one broker, without retries and with a timeout of `limit_s`. A ClientError
    is returned instead of raised."""
    with closing(Client(client.network, [address], timeout_s=limit_s, retry=NO_RETRY)) as single:
        try:
            return await work(single, address)
        except ClientError as error:
            return error


async def ask_each[K, T](
    client: Client, addresses: Mapping[K, Address], limit_s: float, work: Work[T]
) -> dict[K, T | ClientError]:
    """Run `work` against several brokers in parallel, and return each one's result or
    ClientError."""
    return await client.gather({k: ask(client, at, limit_s, work) for k, at in addresses.items()})


def silent(addresses: Mapping[int, Address], answers: Mapping[int, object]) -> list[Failed]:
    """Return a failure for each broker whose result in `answers` is a ClientError. Its message
    names the broker's id and address, unless the error is that there is no broker to ask."""
    failures = []
    for node, answer in sorted(answers.items()):
        if isinstance(answer, ClientError):
            broker = "" if node == NO_LEADER else f"broker {node} at {addresses[node]}: "
            failures.append(retold(answer, f"{broker}{told(answer)}"))
    return failures


# --- errors


@contextmanager
def doing(
    text: str, takes: str = "a majority of the voters", *, down: type[Failed] = Unreachable
) -> Iterator[None]:
    """Describe the requests inside a `with` statement to the user, by a `text` such as "creating
    topic x".

    A ClientError from them is raised as a Failed whose message has `text`; `down` is its class if a
    broker cannot be reached. If they take long, the user is shown `text` together with `takes`,
    which names what the cluster needs in order to respond.
    """
    try:
        with waiting_for(text, takes):
            yield
    except ClientError as error:
        raise failure(error, text, down=down) from error


def waiting_for(text: str, takes: str) -> AbstractContextManager[object]:
    """Report a long wait as `doing` does, but let errors pass."""
    return waiting(f"{text}: waiting for the response; it takes {takes}")


def told(error: ClientError) -> str:
    """Return an error's reason, with the name of its code as in docs/reference/apis.md."""
    is_code = error.failure is FailureStage.ERROR_CODE
    return f"{error.reason} [{error.code.name}]" if is_code else error.reason


def failure(
    error: ClientError,
    doing: str = "",
    *,
    down: type[Failed] = Unreachable,
    address_option: str = "--bootstrap",
) -> Failed:
    """Convert a ClientError to the fitting subclass of Failed, with advice. `down` is the class to
    use if a particular broker, such as a leader, cannot be reached."""
    if error.causes and not error.unknown:
        return nobody_responds(error.causes, address_option)
    kind, advice = type_of(error.code), ADVICE.get(error.code, "")
    if error.unknown and error.failure is not FailureStage.ERROR_CODE:
        kind, advice = TimedOut, timeout_advice(unknown=True)
    elif error.lacks_token:
        kind = TimedOut if error.failure is FailureStage.NO_RESPONSE else down
        advice = WHY_NO_TOKEN
    elif error.failure is FailureStage.UNREACHABLE:
        kind, advice = down, f"is it running, and {ADVERTISED}"
    elif error.failure is FailureStage.NO_RESPONSE or error.code in _TIMED_OUT:
        kind, advice = TimedOut, timeout_advice(unknown=error.unknown)
    elif error.unknown:
        advice = "it may still be applied"
    text = f"{told(error)} ({error.address})" if error.address else told(error)
    return kind(f"{doing}: {text}" if doing else text, advice)


def retold(error: ClientError | Failed, reason: str) -> Failed:
    """Return a failure of the same kind as `error`, with `reason` as its message."""
    return common_type([failure(error) if isinstance(error, ClientError) else error])(reason)


def timeout_advice(*, unknown: bool) -> str:
    """Return the sentence that tells the user what to do after a request has timed out. With
    `unknown`, it also warns that the requested change may still be applied."""
    still = "it may still be applied. " if unknown else ""
    return f"{still}Raise --timeout, or see `quorate cluster status`"


def nobody_responds(errors: Sequence[ClientError], address_option: str = "--bootstrap") -> Failed:
    """Build the failure to raise when the requests to all of several addresses have failed."""
    reasons = ", ".join(f"{each.address} ({told(each)})" for each in errors)
    if responded := [
        e for e in errors if e.failure in (FailureStage.SETTINGS, FailureStage.ERROR_CODE)
    ]:
        return type_of(responded[0].code)(f"no broker can be queried: {reasons}")
    is_silent = any(each.failure is FailureStage.NO_RESPONSE for each in errors)
    if without_token := [each for each in errors if each.lacks_token]:
        kind = TimedOut if is_silent else Unreachable
        return kind(f"cannot log in: {without_token[0].reason}", WHY_NO_TOKEN)
    if is_silent:
        return TimedOut(f"connected, but no broker responds: {reasons}", f"one {WHY_SILENT}")
    return Unreachable(
        f"cannot reach the cluster: {reasons}", f"is it running, and is {address_option} right?"
    )


def failed_of(failures: list[Failed], asked: int) -> Failed:
    """Build the one error to raise after a command has worked on `asked` items, such as topics, and
    some have failed. With a single item, that is its own failure. Otherwise the message only says
    how many have failed."""
    if asked == 1:
        return failures[0]
    kind = common_type(failures) if len(failures) == asked else Failed
    return kind(f"{len(failures)} of {asked} failed; the outcomes say why")
