"""Changes after which a history is still one of a correct system, and why."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import NamedTuple

from jepsen.checkers.deliveries import ACCEPT
from jepsen.checkers.logs import polled
from jepsen.histories.operation import FAIL, INFO, INVOKE, OK, Op
from jepsen.histories.subhistories import indexed
from tests.jepsen.damage.damages import Damage


class Harmless(NamedTuple):
    workloads: str
    damage: str
    """Patterns for their names."""
    reason: str
    applies: Callable[[Damage], object] = lambda _: True


def excuse(workload: str, name: str, damage: Damage) -> Harmless | None:
    for each in HARMLESS:
        is_meant = re.fullmatch(each.workloads, workload) and re.fullmatch(each.damage, name)
        if is_meant and each.applies(damage):
            return each
    return None


def _ops(history: Iterable[Op], f: str, outcome: str = OK) -> list[Op]:
    return [op for op in history if op.type == outcome and re.fullmatch(f, op.f)]


def _parts(damage: Damage, *names: str) -> list:
    return [part for part in damage.op.value if part[0] in names]


def _is_never_full_again(damage: Damage) -> bool:
    """Whether no two other holders of a semaphore have used it in turn after this operation."""
    history, inside = damage.history, set()
    last_use = {op.value: at for at, op in enumerate(history) if op.type == OK and op.f == "use"}
    for at, op in enumerate(history):
        if op.type == OK and op.f == "acquire" and op.value != damage.op.value:
            inside.add(op.value)
        is_asking = op.type == INVOKE and op.f == "use"
        if is_asking and at > damage.ended and sum(last_use.get(x, 0) > at for x in inside) > 1:
            return False
    return True


def _found_nothing(damage: Damage) -> bool:
    f, value = damage.op.f, damage.op.value
    if isinstance(value, dict):
        return (
            set(value.values()) == {-1}
            if f == "fetch"
            else not value.get("records", value.get("events"))
        )
    if f in ("poll", "txn", "copy"):
        return not any(polled(value)) and not any(part[2] for part in _parts(damage, "r"))
    return not value


def _has_no_neighbour(damage: Damage) -> bool:
    """The process polled no record of the log before or after this one, since it got the log."""
    *_, key, place = damage.path
    mine = [op for op in _ops(damage.history, ".*") if op.process == damage.op.process]
    at = mine.index(damage.op)
    sides = [mine[:at][::-1]] * (place == 0) + [mine[at + 1 :]] * (place == len(damage.at(-1)) - 1)
    moves = [op.f for op in mine[:at] if op.f in ("assign", "subscribe")]
    for side in sides:
        near = (
            op for op in side if op.f in ("assign", "subscribe") or key in dict(polled(op.value))
        )
        if moves[-1] == "subscribe" or next(near, damage.op._replace(f="assign")).f not in (
            "poll",
            "txn",
        ):
            return True
    return False


def _is_overwritten(damage: Damage) -> bool:
    """A later record of the key is in the same read, or the write was not complete before it."""
    offset, key, value = damage.at(2)
    later = any(each[1] == key and each[0] > offset for each in damage.op.value)
    before = [op.value for op in _ops(damage.history[: damage.begun], "write")]
    return later or [key, [offset, value]] not in before


def _is_unread(damage: Damage) -> bool:
    """No read has the write, or another one with an unknown outcome may have done the same."""
    key, value = damage.invoke.value
    if damage.op.f != "write":
        return all(op.value[str(key)] != value for op in _ops(damage.history, "fetch"))
    record = [damage.op.value[1][0], key, value]
    unknown = [op.value for op in _ops(damage.history, "write", INFO)]
    return [key, value] in unknown or all(
        record not in op.value for op in _ops(damage.history, "read")
    )


def _reads_are_current(damage: Damage) -> bool:
    """Each read has the value of a write that no other one has replaced for certain before."""
    writes, reads = defaultdict(lambda: [(None, -2, -1), (-1, -2, -1)]), []
    for _, begun, place, invoke, end in indexed(damage.planted()):
        ended = place if end and end.type == OK else float("inf")
        if end and end.type == OK and invoke.f == "read":
            reads.append((*end.value, begun, ended))
        elif end and end.type == OK and invoke.f == "fetch":
            reads += [(int(key), value, begun, ended) for key, value in end.value.items()]
        elif invoke.f in ("write", "cas", "commit", "late") and not (end and end.type == FAIL):
            key, value = invoke.value
            writes[key].append((value[1] if invoke.f == "cas" else value, begun, ended))
    for key, value, begun, ended in reads:
        ours = writes[key]
        replaced = max((start for _, start, end in ours if end < begun), default=-2)
        if not any(each == value and start < ended and end > replaced for each, start, end in ours):
            return False
    return True


def _timed(damage: Damage) -> list[tuple[Op, str, float]]:
    """The invocation or result of each operation that did not fail, its outcome, and its end."""
    return [
        (end._replace(time=begun), OK, ended)
        if is_ok
        else (invoke._replace(time=begun), INFO, float("inf"))
        for _, begun, ended, invoke, end in indexed(damage.planted())
        if (is_ok := end and end.type == OK) or not (end and end.type == FAIL)
    ]


def _registers_are_current(damage: Damage) -> bool:
    """Like `_reads_are_current`, for each part of a transaction."""
    writes, reads = defaultdict(lambda: [(None, -3, -2)]), []
    for op, outcome, ended in _timed(damage):
        for f, key, value in op.value:
            if f == "w":
                writes[key].append((value, op.time, ended))
            elif outcome == OK:
                reads.append((key, value, op.time, ended))
    for key, value, begun, ended in reads:
        replaced = max(start for _, start, end in writes[key] if end < begun)
        if not any(
            x == value and start < ended and end > replaced for x, start, end in writes[key]
        ):
            return False
    return True


def _reads_agree(damage: Damage) -> bool:
    """All that was read was written, and of two reads of a group, one has all of the other's."""
    txns = _timed(damage)
    written = {(key, x) for op, _, _ in txns for f, key, x in op.value if f == "w"}
    groups = defaultdict(list)
    for op, outcome, _ in txns:
        if outcome == OK and op.value[0][0] == "r":
            seen = {(key, x) for _, key, x in op.value if x is not None}
            groups[min(key for _, key, _ in op.value)].append(seen)
    pairs = ((a, b) for reads in groups.values() for a in reads for b in reads)
    return all(a <= written and (a <= b or b <= a) for a, b in pairs)


def _sums_fit(damage: Damage) -> bool:
    """Each read has the additions before it, and at most those that had begun at its end."""
    ops = _timed(damage)
    adds = [(op.value, op.time, ended) for op, _, ended in ops if op.f == "add"]
    return all(
        sum(x for x, _, end in adds if end < op.time)
        <= op.value
        <= sum(x for x, start, _ in adds if start <= ended)
        for op, outcome, ended in ops
        if op.f == "read" and outcome == OK
    )


def _ids_differ(damage: Damage) -> bool:
    ids = [op.value for op in _ops(damage.planted(), "generate")]
    return len(set(ids)) == len(ids)


def _last_looks_fit(damage: Damage) -> bool:
    """They show the last acknowledged state of each topic, or one with an unknown outcome."""
    history = damage.planted()
    changes = "create|delete|grow|set"
    states = dict(op.value for op in _ops(history, changes))
    unknown = [op.value for op in _ops(history, changes, INFO)]
    return all(
        look.get(name) == states.get(name) or [name, look.get(name)] in unknown
        for look in {op.process: op.value for op in _ops(history, "look")}.values()
        for name in states.keys() | look.keys()
    )


def _schemas_fit(damage: Damage) -> bool:
    """No two answers contradict each other, and each read fits the changes before it."""
    ops = _timed(damage)
    ends = [(op.time, op._replace(time=ended)) for op, outcome, ended in ops if outcome == OK]
    rows = [(*op.value, op.time) for _, op in ends if op.f == "register"]
    reads = [(begun, op) for begun, op in ends if op.f == "read"]
    rows += [(op.value[0], s, i, v, op.time) for _, op in reads for v, i, s in op.value[1]]
    looks = [(begun, op) for begun, op in ends if op.f == "look"]
    ids = {row[1:3] for row in rows}
    found = ids | {(op.value[1], op.value[0]) for _, op in looks if op.value[1] is not None}
    places = {(subject, s, v) for subject, s, _, v, _ in rows}

    def may_be_gone(subject: str, by: int) -> bool:
        return any(op.f == "delete" and op.value == subject and op.time <= by for op, _, _ in ops)

    def is_gone(subject: str, by: int) -> bool:
        return any(op.f == "delete" and op.value == subject and op.time < by for _, op in ends)

    def fits(begun: int, op: Op) -> bool:
        key, result = op.value
        known = [row for row in rows if row[0 if op.f == "read" else 2] == key]
        needed = {s for name, s, _, _, at in known if at < begun and not may_be_gone(name, op.time)}
        seen = [s for _, _, s in result] if op.f == "read" else [result] * (result is not None)
        if not needed <= set(seen) or (seen and any(is_gone(row[0], begun) for row in known)):
            return False
        tried = [each.value for each, _, _ in ops if each.f == "register" and each.time <= op.time]
        return op.f == "look" or all(
            v == number and [key, s] in [each[:2] for each in tried]
            for number, (v, _, s) in enumerate(result, 1)
        )

    return (
        len(ids) == len(dict(ids))
        and len(found) == len({i for _, i in found})
        and len(places) == len({p[:2] for p in places}) == len({p[::2] for p in places})
        and all(fits(*each) for each in reads + looks)
    )


def _is_concurrent(damage: Damage) -> bool:
    """The element's write was not acknowledged before the read began."""
    before = _ops(damage.history[: damage.begun], "add|txn")
    if damage.op.f == "read":
        return all(op.value != damage.at() for op in before)
    return all(["append", damage.at(2)[1], damage.at()] not in op.value for op in before)


def _is_unused(damage: Damage) -> bool:
    """The process acknowledged nothing of this poll's key and offset in its next operation."""
    offset = damage.at(3)[0]
    later = _ops(damage.history[damage.ended + 1 :], "poll|acknowledge")
    mine = [op.value for op in later if op.process == damage.op.process][:1]
    return all([offset, ACCEPT] not in each["done"] or each.get("refused") for each in mine) or any(
        op.process == damage.op.process and offset in [each[0] for each in op.value["records"]]
        for op in _ops(damage.history[: damage.begun], "poll")
    )


def _is_spare(damage: Damage) -> bool:
    """The record has another dead letter, or its send or acceptance has an unknown outcome."""
    key, offset = dead_letter = damage.at(2)
    history = damage.history
    sent = [[part[1], part[2][0]] for op in _ops(history, "send") for part in op.value]
    unknown = [op.value for op in _ops(history, "poll|acknowledge", INFO)]
    return (
        sum(op.value.count(dead_letter) for op in _ops(history, "letters")) > 1
        or dead_letter not in sent
        or any(each["key"] == key and [offset, ACCEPT] in each["done"] for each in unknown)
    )


def _is_outermost(damage: Damage) -> bool:
    """The first offset of a partition, the first token, or the last one if it was not used."""
    if damage.op.f == "write":
        return damage.kind == "advance" and damage.op.value[1][0] == 0
    tokens = [op.value for op in _ops(damage.history, "acquire|use")]
    if damage.kind == "advance":
        return damage.op.value == min(tokens)
    return sum(token >= damage.op.value for token in tokens) == 1


def _has_all_parts(damage: Damage) -> bool:
    done = damage.planted()[damage.ended].value
    sends = [part for part in done if part[0] == "send"]
    return sends == _parts(damage, "send") and len(done) >= len(damage.invoke.value)


def _is_no_revision(damage: Damage) -> bool:
    return all(op.value["revision"] != damage.at() + 1 for op in _ops(damage.history, "change"))


def _is_last_record(damage: Damage) -> bool:
    return damage.path[-1] == len(damage.at(-1)) - 1


def _never_arrives(damage: Damage) -> bool:
    arrived = {record[1] for op in _ops(damage.history, "read") for record in op.value[3]}
    return arrived.isdisjoint(record[0] for record in damage.op.value[2])


def _has_unknown(f: str) -> Callable[[Damage], object]:
    return lambda damage: _ops(damage.history, f, INFO)


LOGS = "queue|subscribe|txn|copy|copy-once"
READS = "poll|read|fetch|look|watch|use|letters"
NO_ECHO = "(?!.*(acknowledged|part of|(change|invent) key of)).*"
"""All damage but that to what a result repeats of its request."""
WHOLE = "(drop|double|fail|advance|delay|succeed)"
HARMLESS = (
    Harmless(
        "txn|subscribe|copy.*",
        "(reorder|double|drop) part of (txn|poll)",
        "only polls differ, and none is missing",
        _has_all_parts,
    ),
    Harmless(LOGS, "double part of poll", "an empty poll tells nothing", _found_nothing),
    Harmless(
        "total-queue", "(drop|double|fail|advance|delay) dequeue", "it was empty", _found_nothing
    ),
    Harmless(
        "total-queue", "(double|delay) dequeue|advance enqueue", "at least once, in any order"
    ),
    Harmless(
        "total-queue",
        "change message of dequeue",
        "it is a duplicate",
        lambda damage: damage.op.value is None,
    ),
    Harmless("watch", "change progress of watch", "no change has this revision", _is_no_revision),
    Harmless(".*", f"(drop|double|fail) ({READS})", "a read changes nothing"),
    Harmless(".*", f"advance ({READS})", "nothing was there at first", _found_nothing),
    Harmless(
        "txn|append|copy.*",
        "(drop|double|fail|advance|delay) (txn|copy)",
        "it only reads",
        lambda damage: not _parts(damage, "send", "append"),
    ),
    Harmless(f"{LOGS}|share|watch", "delay (poll|watch|letters)", "consumers may be behind"),
    Harmless(
        f"{LOGS}|share", "advance (send|txn|copy)", "only a producer's own records are ordered"
    ),
    Harmless(LOGS, "drop record of .*", "a consumer may begin or end anywhere", _has_no_neighbour),
    Harmless(
        "copy.*",
        "(drop|fail) copy|drop record of copy",
        "a copy with an unknown outcome may have done it, or one after a rebalance",
        _has_unknown("copy"),
    ),
    Harmless("copy.*", "delay (send|copy)", "only the logs are compared, not the times"),
    Harmless("table", "drop record of read", "it is compacted, or was not there", _is_overwritten),
    Harmless(
        "table",
        "reorder record of read",
        "partitions have no order",
        lambda damage: (damage.at()[1] + damage.at(-1)[damage.path[-1] - 1][1]) % 2,
    ),
    Harmless(
        "table", "(drop|fail|double) write|.* offset of write", "it was compacted", _is_unread
    ),
    Harmless(
        "table|set",
        "delay read",
        "nothing was written after it",
        lambda damage: not _ops(damage.history[damage.begun :], "write|add"),
    ),
    Harmless(
        "register|offsets", NO_ECHO, "all reads still have current values", _reads_are_current
    ),
    Harmless("rw-register", NO_ECHO, "all reads still have current values", _registers_are_current),
    Harmless("long-fork", NO_ECHO, "only the order of the writes is promised", _reads_agree),
    Harmless("counter", ".*", "additions that are concurrent or unknown explain it", _sums_fit),
    Harmless("unique-ids", ".*", "ids only have to differ", _ids_differ),
    Harmless("schemas", NO_ECHO, "no other answer contradicts it", _schemas_fit),
    Harmless("admin", NO_ECHO, "brokers only have to agree at the end", _last_looks_fit),
    Harmless("share", "change count of poll", "a response may have been lost"),
    Harmless("share", "drop record of poll", "it is delivered again", _is_unused),
    Harmless("share", f"{WHOLE} acknowledge", "a lock ends anyway, and an answer may be repeated"),
    Harmless("share", "(double|reorder) letter of letters", "they are written at least once"),
    Harmless("share", "(drop|change) letter.* of letters", "it is not needed", _is_spare),
    Harmless("delay", "drop record of read", "the next read has it", _is_last_record),
    Harmless("delay", "advance write", "the clients' clocks say when it was due"),
    Harmless("delay", "advance read", "it was empty", lambda damage: not damage.op.value[3]),
    Harmless("delay", "(double|reorder) cancelled offset of cancel", "they are a set"),
    Harmless("delay", "delay read", "consumers may be behind"),
    Harmless("delay", "(drop|fail|delay) write", "all of it was cancelled", _never_arrives),
    Harmless("set|append", "drop element of .*", "it was not there yet", _is_concurrent),
    Harmless("set", "reorder element of read|double add", "a set has no order and no repetitions"),
    Harmless("bank", f"{WHOLE} (transfer|read)", "only the total is promised"),
    Harmless(
        "table|lock|semaphore",
        "(advance|delay) (write|acquire)",
        "it was at this end",
        _is_outermost,
    ),
    Harmless("lock", "(drop|fail) acquire", "the resource only compares tokens"),
    Harmless(
        "lock",
        "delay use",
        "the resource never saw a higher token",
        lambda damage: damage.op.value == max(op.value for op in _ops(damage.history, "use")),
    ),
    Harmless("semaphore", "(drop|fail) acquire", "there was one holder less"),
    Harmless("semaphore", "delay use", "a place was free from then on", _is_never_full_again),
    Harmless(
        "lock|semaphore",
        ".* token of acquire",
        "it was never used",
        lambda damage: (
            damage.op.value not in [op.value for op in _ops(damage.history, "use|release")]
        ),
    ),
    Harmless(
        "watch",
        "reorder event of watch",
        "the keys of a revision have no order",
        lambda damage: damage.at()[0] == damage.at(-1)[damage.path[-1] - 1][0],
    ),
)
