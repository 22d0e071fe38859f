"""Transactional ids, from their coordinators: each broker knows those that it coordinates."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any, NamedTuple

from cli.exits import CommandFailed, ExitCode
from cli.kafka.connection import NoAnswer, Unavailable, attempt, attempt_all, silent
from cli.kafka.error_codes import code_name
from cli.kafka.topic_partitions import Place
from cli.shared_options import Address
from metadata.input.text import hint
from partitions import wire
from partitions.client_connection import Connection
from partitions.errors import ErrorCode

ONGOING = "Ongoing"
OPEN = (ONGOING, "PrepareCommit", "PrepareAbort")
"""The last two are decided, but not all partitions have the marker yet."""
DESCRIBED_AT_ONCE = 500
INIT_VERSION = 4
AGAIN_S = 0.2
_ELSEWHERE, _NOT_FOUND = ErrorCode.NOT_COORDINATOR, ErrorCode.TRANSACTIONAL_ID_NOT_FOUND


class Transaction(NamedTuple):
    """A transactional id, as its coordinator knows it."""

    transactional_id: str
    state: str
    producer_id: int
    producer_epoch: int
    timeout_ms: int
    started_ms: int
    coordinator: int
    """The broker."""
    partitions: tuple[Place, ...]

    @property
    def started(self) -> str | None:
        """When the open transaction began, in UTC; None if there is none."""
        if self.state not in OPEN:
            return None
        return datetime.fromtimestamp(self.started_ms / 1000, UTC).isoformat(timespec="seconds")

    @property
    def open_s(self) -> int | None:
        """Its age; None if there is none."""
        if self.state not in OPEN:
            return None
        return max(0, round(time.time() - self.started_ms / 1000))


class Described(NamedTuple):
    """The answer of one broker."""

    known: dict[str, Transaction]
    errors: dict[str, int]


def ask_list(
    connection: Connection, states: Iterable[str] = (), producers: Iterable[int] = ()
) -> list[Any]:
    """The ids that a broker coordinates, filtered unless a filter is empty. Raises Unavailable."""
    types = wire.messages(wire.ApiKey.LIST_TRANSACTIONS)
    question = types.ListTransactionsRequest(
        state_filters=list(states), producer_id_filters=list(producers)
    )
    answer = connection.call(wire.ApiKey.LIST_TRANSACTIONS, 0, question)
    if answer.error_code:
        raise Unavailable(code_name(answer.error_code))
    return list(answer.transaction_states)


def ask_each(connection: Connection, node: int, names: list[str]) -> Described:
    """The state of each id at the broker `node`."""
    types = wire.messages(wire.ApiKey.DESCRIBE_TRANSACTIONS)
    found = Described({}, {})
    for first in range(0, len(names), DESCRIBED_AT_ONCE):
        some = names[first : first + DESCRIBED_AT_ONCE]
        question = types.DescribeTransactionsRequest(transactional_ids=some)
        answer = connection.call(wire.ApiKey.DESCRIBE_TRANSACTIONS, 0, question)
        for each in answer.transaction_states:
            if each.error_code:
                found.errors[each.transactional_id] = each.error_code
            else:
                found.known[each.transactional_id] = _transaction(each, node)
    return found


def _transaction(each: Any, node: int) -> Transaction:
    return Transaction(
        each.transactional_id,
        each.transaction_state,
        each.producer_id,
        each.producer_epoch,
        each.transaction_timeout,
        each.transaction_start_time,
        node,
        tuple((topic.topic, number) for topic in each.topics for number in topic.partitions),
    )


# --- all coordinators


def collect(
    places: Mapping[int, Address], states: Iterable[str], longer_than_s: float, limit_s: float
) -> tuple[list[dict[str, Any]], list[str]]:
    """A row for every id in one of `states` (none: any), and the brokers that did not answer.

    With `longer_than_s` of 0 or more, only ids whose transaction has been open for longer.
    """
    wanted = set(states)
    answers = attempt_all(places, limit_s, lambda node, broker: _rows(broker, node, wanted))
    rows = [
        row
        for found in answers.values()
        if not isinstance(found, NoAnswer)
        for row in found
        if longer_than_s < 0 or (row["open_s"] or 0) > longer_than_s
    ]
    return sorted(rows, key=lambda row: str(row["transactional_id"])), silent(places, answers)


def _rows(connection: Connection, node: int, states: Iterable[str]) -> list[dict[str, Any]]:
    listed = ask_list(connection, sorted(states))
    open_now = [each.transactional_id for each in listed if each.transaction_state in OPEN]
    known = ask_each(connection, node, open_now).known
    rows = []
    for each in listed:
        about = known.get(each.transactional_id)
        rows.append(
            {
                "transactional_id": each.transactional_id,
                "state": each.transaction_state,
                "producer_id": each.producer_id,
                "open_s": None if about is None else about.open_s,
                "coordinator": node,
            }
        )
    return rows


def describe(
    places: Mapping[int, Address], names: list[str], limit_s: float
) -> dict[str, Transaction | CommandFailed]:
    """Each id, or why its state is unknown."""
    answers = attempt_all(places, limit_s, lambda node, broker: ask_each(broker, node, names))
    missing = silent(places, answers)
    described = [answer for answer in answers.values() if not isinstance(answer, NoAnswer)]
    return {name: _of(name, described, missing) for name in names}


def _of(name: str, answers: list[Described], missing: list[str]) -> Transaction | CommandFailed:
    for answer in answers:
        if name in answer.known:
            return answer.known[name]
    codes = {answer.errors[name] for answer in answers} - {_ELSEWHERE}
    if _NOT_FOUND in codes or not (codes or missing):
        return CommandFailed(
            f"there is no transactional id {name!r}; `quorate txn list` lists them"
        )
    reasons = [*map(code_name, sorted(codes)), *missing]
    return CommandFailed(f"the coordinator of {name!r} does not respond: {', '.join(reasons)}")


# --- the end of a transaction that its coordinator knows


def exclude_producer(address: Address, known: Transaction, limit_s: float) -> None:
    """Give the id a new epoch, at its coordinator: the open transaction is aborted.

    Returns when that is complete. Raises CommandFailed.
    """
    doing, due = (
        f"aborting the transaction of {known.transactional_id!r}",
        time.monotonic() + limit_s,
    )
    code: int | NoAnswer = ErrorCode.CONCURRENT_TRANSACTIONS
    while code == ErrorCode.CONCURRENT_TRANSACTIONS:  # the abort has begun
        left_s = due - time.monotonic()
        if left_s <= 0:
            raise CommandFailed(
                f"{doing}: it has begun, and is not complete after {limit_s:g} s: "
                f"{hint('quorate txn describe', known.transactional_id)} shows which "
                "partitions it waits for",
                ExitCode.TIMED_OUT,
            )
        code = attempt(address, left_s, lambda connection: _init_producer(connection, known))
        if code == ErrorCode.CONCURRENT_TRANSACTIONS:
            time.sleep(AGAIN_S)
    if isinstance(code, NoAnswer):
        raise code.failure(f"{doing}: its coordinator, {address}")
    if code:
        raise CommandFailed(f"{doing}: {code_name(code)} ({address})")


def _init_producer(connection: Connection, known: Transaction) -> int:
    types = wire.messages(wire.ApiKey.INIT_PRODUCER_ID)
    question = types.InitProducerIdRequest(
        transactional_id=known.transactional_id, transaction_timeout=known.timeout_ms
    )
    answer = connection.call(wire.ApiKey.INIT_PRODUCER_ID, INIT_VERSION, question)
    return int(answer.error_code)
