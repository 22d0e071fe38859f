"""The results that each kind of client has to return.

A result of the wrong shape is a mistake of the adapter, and ends a live run at once. One that has
the shape but does not answer its request is an anomaly (`jepsen.checkers.answers`).

    python -m jepsen.workloads.results

prints the table of docs/reference/suite-adapters.md.
"""

import sys
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from jepsen.checkers.answers import Answers
from jepsen.workloads.shapes import (
    Shape,
    anything,
    either,
    fields,
    many,
    mapping,
    number,
    optional,
    plain,
    row,
    text,
    whole,
    word,
)


class ResultShape(NamedTuple):
    """Describes a valid result of one operation, with an example of a request and its result."""

    request: Any
    example: Any
    has_shape: Shape = anything
    answers: Answers | None = None
    """Returns whether a request and a result belong together, for example by naming the same key.
    It is None if the workload's own checker compares them, or if any result will do."""
    remark: str = ""


def _equal(request: Any, result: Any) -> bool:
    return bool(request == result or _as_lists(request) == _as_lists(result))


def _as_lists(value: Any) -> Any:
    """Convert tuples to lists, recursively. A history that has not been through a file may have
    tuples."""
    return list(map(_as_lists, value)) if isinstance(value, list | tuple) else value


def _same_key(request: Any, result: Any) -> bool:
    return bool(request[0] == result[0])


def _same_parts(request: Any, result: Any) -> bool:
    """Return whether a transaction's `result` has the same micro-operations as its `request`, in
    the same order, with the same keys and written values."""
    if len(request) != len(result):
        return False
    for part, done in zip(request, result, strict=True):
        f, key, value = part if len(part) != 2 else (*part, None)  # Elle has short reads.
        if f != done[0] or key != done[1] or (f != "r" and value != done[2]):
            return False
    return True


def _same_records(request: Any, result: Any) -> bool:
    """Return whether the result has the requested sends, and at least the requested polls.

    It may have more polls, because a rebalance splits a poll in two.
    """
    (asked, polls), (sent, polled) = _sends_and_polls(request), _sends_and_polls(result)
    return asked == sent and polls <= polled


def _sends_and_polls(parts: Any) -> tuple[list[tuple[Any, Any]], int]:
    sends, polls = [], 0
    for part in parts:
        if part[0] == "send":
            sends.append((part[1], part[2][1] if isinstance(part[2], list | tuple) else part[2]))
        elif part[0] == "poll":
            polls += 1
    return sends, polls


def _same_write(request: Any, result: Any) -> bool:
    return _equal(request, [result[0], result[1][1]])


def _begins_with(request: Any, result: Any) -> bool:
    return _equal(request, result[: len(request)])


def _same_keys(request: Any, result: Any) -> bool:
    return set(map(str, request)) == set(map(str, result))


def _same_poll(request: Any, result: Any) -> bool:
    return all(_equal(request[name], result[name]) for name in ("key", "done"))


def _ignored(request: Any) -> ResultShape:
    return ResultShape(request, request, remark="any result will do")


def _echo(request: Any, shape: Shape, remark: str = "") -> ResultShape:
    return ResultShape(request, request, shape, _equal, remark)


_PAIR: Final = row(whole, whole)
_SENT: Final = row(word("send"), whole, _PAIR)
_PARTS: Final = many(
    either(
        _SENT,
        row(word("poll"), mapping(whole, many(row(whole, plain)))),
        row(word("rebalance"), many(whole)),
    )
)
_SEND: Final = ResultShape(
    [["send", 0, 7]],
    [["send", 0, [41, 7]]],
    many(_SENT),
    _same_records,
    "each record of a key with its offset; a queue without offsets is for `total-queue`",
)
_QUEUE: Final = {
    "assign": _ignored([0, 1]),
    "send": _SEND,
    "poll": ResultShape(
        [["poll"]],
        [["poll", {0: [[41, 7]]}]],
        _PARTS,
        _same_records,
        "offsets and values by key; keys are numbers",
    ),
}
_GROUP: Final = {
    **_QUEUE,
    "subscribe": _ignored([0, 1]),
    "copy": ResultShape(
        2,
        [["rebalance", [0]], ["poll", {0: [[41, 7]]}], ["send", 2, [3, 7]]],
        _PARTS,
        remark="polls, and sends each record to the key that is this much higher",
    ),
}
_TOPIC: Final = row(text, optional(_PAIR))
_DONE: Final = many(_PAIR)
_TOKEN: Final = ResultShape(None, 12, optional(number), remark="the token of the holder, or None")

RESULTS: Final[Mapping[str, Mapping[str, ResultShape]]] = {
    "register": {
        "read": ResultShape(
            [0, None], [0, 3], row(plain, optional(plain)), _same_key, "None if it has no value"
        ),
        "write": _echo([0, 3], row(plain, plain)),
        "cas": _echo([0, [3, 4]], row(plain, row(plain, plain)), "`Failed` if the value is not 3"),
    },
    "append": {
        "txn": ResultShape(
            [["append", 0, 2], ["r", 0, None]],
            [["append", 0, 2], ["r", 0, [1, 2]]],
            many(
                either(
                    row(word("append"), plain, plain), row(word("r"), plain, optional(many(plain)))
                )
            ),
            _same_parts,
            "all parts in their order; a read has the whole list",
        )
    },
    "rw-register": {
        "txn": ResultShape(
            [["w", 0, 2], ["r", 1, None]],
            [["w", 0, 2], ["r", 1, 5]],
            many(either(row(word("w"), plain, plain), row(word("r"), plain, optional(plain)))),
            _same_parts,
            "all parts in their order; also for the workload `long-fork`",
        )
    },
    "bank": {
        "open": _ignored({"0": 10, "1": 10}),
        "transfer": _ignored({"from": 0, "to": 1, "amount": 3}),
        "read": ResultShape([0, 1], {"0": 7, "1": 13}, mapping(plain, optional(number))),
    },
    "set": {
        "add": _echo(7, optional(plain)),
        "read": ResultShape(None, [3, 7], many(plain)),
    },
    "counter": {"add": _ignored(3), "read": ResultShape(None, 12, optional(number))},
    "unique-ids": {"generate": ResultShape(None, 12, lambda value: value is not None)},
    "lock": {
        "acquire": ResultShape(None, 12, number, remark="the fencing token"),
        "use": _TOKEN,
        "release": _TOKEN,
    },
    "semaphore": {
        "acquire": ResultShape(None, 12, number, remark="the holder's token"),
        "use": _TOKEN,
        "release": _TOKEN,
    },
    "watch": {
        "change": ResultShape({"0": 7, "3": 7}, {"revision": 12}, fields(revision=whole)),
        "watch": ResultShape(
            11,
            {"revision": 12, "events": [[12, "0", 7], [12, "3", 7]]},
            fields(revision=whole, events=many(row(whole, text, plain))),
            remark="the events after a revision, and the revision up to which they are complete",
        ),
    },
    "total-queue": {
        "enqueue": _echo(7, optional(whole)),
        "dequeue": ResultShape(
            None,
            7,
            optional(whole),
            remark="None if no message has come after a short wait. If the outcome of its "
            "acknowledgement is unknown, raise `Unknown(reason, 7)`",
        ),
        "abandon": ResultShape(
            None,
            7,
            optional(whole),
            remark="optional: like `dequeue`, but the message is never acknowledged",
        ),
    },
    "queue": _QUEUE,
    "group": _GROUP,
    "txn": {
        **_GROUP,
        "txn": ResultShape(
            [["send", 0, 7], ["poll"]],
            [["send", 0, [41, 7]], ["poll", {1: [[5, 2]]}]],
            _PARTS,
            _same_records,
        ),
    },
    "offsets": {
        "join": ResultShape(
            None,
            {"generation": 3, "member": "a", "keys": [0, 2]},
            fields(generation=whole, member=text, keys=many(whole)),
        ),
        "leave": _ignored(None),
        "commit": _echo([0, 41], _PAIR, "key and offset"),
        "late": _echo([0, 41], _PAIR, "the same, as the member before the last join"),
        "fetch": ResultShape([0, 1], {0: 41, 1: -1}, mapping(plain, whole), _same_keys),
    },
    "admin": {
        "create": _echo(["admin-0-0", [2, 1000]], _TOPIC, "partitions and retention.ms"),
        "grow": _echo(["admin-0-0", [3, 1000]], _TOPIC),
        "set": _echo(["admin-0-0", [3, 2000]], _TOPIC),
        "delete": _echo(["admin-0-0", None], _TOPIC),
        "look": ResultShape(None, {"admin-0-0": [3, 2000]}, mapping(text, _PAIR)),
    },
    "table": {
        "write": ResultShape(
            [5, 7],
            [5, [41, 7]],
            row(whole, row(whole, optional(whole))),
            _same_write,
            "the value None deletes the key",
        ),
        "read": ResultShape(
            None, [[41, 5, 7]], many(row(whole, whole, optional(whole))), None, "offset, key, value"
        ),
    },
    "share": {
        "subscribe": _ignored([0, 1]),
        "send": _SEND,
        "poll": ResultShape(
            {"key": 0, "count": 5, "done": []},
            {"key": 0, "done": [], "refused": False, "node": 1, "records": [[41, 7, 1]]},
            fields(key=whole, done=_DONE, node=anything, records=many(row(whole, whole, whole))),
            _same_poll,
            "a record is its offset, its value and its number of deliveries",
        ),
        "acknowledge": _echo(
            {"key": 0, "done": [[41, 1]]},
            fields(key=whole, done=_DONE),
            "offsets, with Kafka's types of acknowledgement",
        )._replace(answers=_same_poll),
        "letters": ResultShape(
            None, [[0, 41]], _DONE, remark="keys and offsets of new dead letters"
        ),
    },
    "delay": {
        "write": ResultShape(
            [0, "plain", [[7, "after", 900]]],
            [0, "plain", [[7, "after", 900]], 41, 5000, 5002],
            row(whole, text, many(row(whole, text, whole)), whole, whole, whole),
            _begins_with,
            "adds the first offset, the client's time in ms before the write, and the leader's",
        ),
        "cancel": ResultShape(
            [0, [41, 42]],
            [0, [41, 42], [42]],
            row(whole, many(whole), many(whole)),
            lambda request, result: _begins_with(request, result) and {*result[2]} <= {*request[1]},
            "adds the offsets that were cancelled; for the others it was too late",
        ),
        "read": ResultShape(
            [0, 12],
            [0, 12, 5910, [[12, 7, 5903, True]]],
            row(whole, whole, whole, many(row(whole, whole, whole, anything))),
            _begins_with,
            "adds the client's time after it, and the target's records from this offset on: "
            "offset, value, timestamp, and whether it is unchanged",
        ),
        "trim": _ignored([0, 12]),
    },
    "schemas": {
        "register": ResultShape(
            ["s", 7],
            ["s", 7, 12, 2],
            row(text, whole, whole, whole),
            lambda request, result: _equal(request, result[:2]),
            "subject, schema, id, version",
        ),
        "delete": _echo("s", optional(text)),
        "read": ResultShape(
            ["s", None],
            ["s", [[2, 12, 7]]],
            row(text, many(row(whole, whole, whole))),
            _same_key,
            "version, id, schema",
        ),
        "look": ResultShape(
            [12, None], [12, 7], row(whole, optional(whole)), _same_key, "id, schema"
        ),
    },
}
"""Describes what a test client must return for each operation, by the kind of client (such as
`queue` or `register`) and then by the operation's name."""


def results_of(workload: object) -> Mapping[str, ResultShape]:
    """Return the valid results of a built-in workload's operations.

    A user's workload gets none, since it may give the same operations other values.
    """
    is_ours = type(workload).__module__.startswith(f"{__package__}.")
    return RESULTS.get(getattr(workload, "client", ""), {}) if is_ours else {}


def table() -> str:
    """Render a Markdown table with an example of a request and its result for each operation of
    each kind of client. For the client kinds `group` and `txn`, operations that are already listed
    are left out."""
    lines = ["| `client` | Operation | Its value | Its result | |", "|---|---|---|---|---|"]
    listed: list[tuple[str, ResultShape]] = []
    for kind, results in RESULTS.items():
        first = f"`{kind}`"
        for f, result in results.items():
            if kind not in ("group", "txn") or (f, result) not in listed:
                values = f"`{result.request!r}` | `{result.example!r}`".replace("'", '"')
                lines.append(f"| {first} | `{f}` | {values} | {result.remark} |")
                listed.append((f, result))
                first = ""
    return "\n".join(lines).replace("|  |", "| |") + "\n"


if __name__ == "__main__":
    sys.stdout.write(table())
