"""Requests to brokers that may not answer, each over a separate connection."""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any, NamedTuple, TypeVar

from cli.exits import CommandFailed, ExitCode
from cli.kafka.clients import WHY_SILENT
from cli.kafka.dialing import dial, left_s, reason_of, resolve
from cli.kafka.error_codes import code_name
from cli.kafka.security import Refused
from cli.kafka.security.logins import log_in, why_silent
from cli.kafka.security.settings import Security, current
from cli.kafka.security.tls import CLOSED, advice, encrypted
from cli.shared_options import Address, Target
from partitions import wire
from partitions.client_connection import Connection

T = TypeVar("T")
ASKED_AT_ONCE_MAX = 32


class NoAnswer(NamedTuple):
    """The reason of a missing answer."""

    reason: str
    connected: bool
    """Whether the connection was established."""
    refused: bool = False
    """Whether client settings have to be changed; the reason says which."""

    def failure(self, doing: str) -> CommandFailed:
        """Ends a command that needed this answer."""
        if self.refused:
            return CommandFailed(f"{doing}: {self.reason}")
        code = ExitCode.TIMED_OUT if self.connected else ExitCode.UNREACHABLE
        return CommandFailed(f"{doing}: {self.reason}", code)


class Unavailable(Exception):
    """A broker answered with an error: one sentence with the code."""


def refused(code: int, message: str | None) -> Unavailable:
    """The exception for an error code in a response."""
    return Unavailable(f"{message} [{code_name(code)}]")


@contextmanager
def connected(address: Address, limit_s: float) -> Iterator[Connection]:
    """A connection for many requests, with TLS and logged in. Raises OSError and MalformedFrame."""
    security = current()
    with (
        dial(address, limit_s) as plain,
        encrypted(plain, address.host, security.tls) as opened,
    ):
        connection = Connection(opened, "quorate-cli", limit_s)
        if security.login is not None:
            log_in(connection, security.login)
        yield connection


def attempt(address: Address, limit_s: float, work: Callable[[Connection], T]) -> T | NoAnswer:
    """The result of `work` with a connection, or why there is none within `limit_s`.

    The connection has TLS and is logged in as the command's client settings say.
    """
    security = current()
    connected = False
    try:
        resolve(address.host, limit_s)
        deadline = time.monotonic() + limit_s
        with dial(address, limit_s) as plain:
            connected = True
            with encrypted(plain, address.host, security.tls) as opened:
                connection = Connection(opened, "quorate-cli", left_s(deadline))
                return _work(connection, security, work)
    except TimeoutError:
        doing = "no response" if connected else "no connection"
        reason = f"{doing} within {limit_s:g} s"
    except Refused as error:
        return NoAnswer(str(error), connected, refused=True)
    except (wire.MalformedFrame, ValueError) as error:
        reason = f"its response cannot be read: {error}"
    except OSError as error:
        reason = reason_of(error)
    return NoAnswer(reason, connected)


def _work(connection: Connection, security: Security, work: Callable[[Connection], T]) -> T:
    """Log in and do the work. A port that wants another protocol closes the connection at the first
    request, or answers with bytes of TLS."""
    try:
        if security.login is not None:
            log_in(connection, security.login)
        return work(connection)
    except (*CLOSED, wire.MalformedFrame) as error:
        if connection.answered:
            raise
        closed = not isinstance(error, wire.MalformedFrame)
        found = "the connection was closed without a response" if closed else str(error)
        raise Refused(f"{found}{why_silent(security)}") from error
    except ssl.SSLError as error:
        raise Refused(advice(error)) from error


def attempt_all(
    places: Mapping[int, Address], limit_s: float, work: Callable[[int, Connection], T]
) -> dict[int, T | NoAnswer]:
    """The results of `work` with several brokers at once, by node id. `work` gets the id, too."""

    def ask(node: int) -> T | NoAnswer:
        try:
            return attempt(places[node], limit_s, lambda connection: work(node, connection))
        except Unavailable as error:
            return NoAnswer(str(error), connected=True)

    nodes = sorted(places)
    with ThreadPoolExecutor(ASKED_AT_ONCE_MAX) as pool:
        return dict(zip(nodes, pool.map(ask, nodes), strict=True))


def silent(places: Mapping[int, Address], answers: Mapping[int, T | NoAnswer]) -> list[str]:
    """The brokers that did not answer, with addresses and reasons."""
    return [
        f"broker {node} at {places[node]}: {answer.reason}"
        for node, answer in answers.items()
        if isinstance(answer, NoAnswer)
    ]


def first_answer(target: Target, work: Callable[[Connection], T]) -> T:
    """The result of `work` on the first bootstrap address that answers; CommandFailed if none does.

    `work` raises Unavailable when its broker answers with an error.
    """
    silences: dict[Address, NoAnswer] = {}
    for address in target.bootstrap:
        try:
            found = attempt(address, target.timeout_s, work)
        except Unavailable as error:
            raise CommandFailed(f"{address}: {error}") from error
        if not isinstance(found, NoAnswer):
            return found
        silences[address] = found
    raise nobody_answers(silences)


def nobody_answers(silences: Mapping[Address, Any]) -> CommandFailed:
    """The error when none of the addresses answered."""
    reasons = ", ".join(f"{address} ({each.reason})" for address, each in silences.items())
    if any(each.refused for each in silences.values()):
        return CommandFailed(f"no broker can be queried: {reasons}")
    if any(each.connected for each in silences.values()):
        return CommandFailed(
            f"connected, but no broker responds: {reasons}; one {WHY_SILENT}",
            ExitCode.TIMED_OUT,
        )
    return CommandFailed(
        f"cannot reach the cluster: {reasons}; is it running, and is --bootstrap right?",
        ExitCode.UNREACHABLE,
    )
