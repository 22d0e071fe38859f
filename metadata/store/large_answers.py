"""Splits large answers into parts, which the store's client requests one by one.

In place of the result, the client gets `{"number": n, "result": r}`, where `n` identifies the
answer. `r` is the result with numbered placeholders for its rows (keys with their values):
`{"rows": slot}` stands for a list of rows, and `{"row": slot}` for a single row. A part consists of
`[[slot, row], ...]` and a flag that marks the last part. Rows are not copied before their part is
sent.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Final

from metadata.store.errors import Unavailable
from metadata.store.state.results import RangeRows
from metadata.store.state.rows import KEY, VALUE, Row
from metadata.store.state.sessions import size
from raftlog.seams import Reactor, Timer

WHOLE_BYTES_MAX: Final = 64 * 1024
"""A result that is larger than this, as `sessions.size` measures it, is sent in parts."""
PART_BYTES: Final = 256 * 1024
PART_ROWS: Final = 1_000
OPEN_MAX: Final = 10_000
IDLE_US: Final = 30_000_000
"""An answer is dropped if its next part is not requested within this time, because it keeps
compacted versions of keys in memory."""


class LargeAnswers:
    """The large answers that a member's clients are still reading."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._open: dict[tuple[int, int], tuple[Iterator[tuple[int, Row]], Timer]] = {}

    def offer(self, client: int, result: Any) -> Any:
        """Return what to send to a client for the result of its read or write.

        A small result is sent as it is. In a large one, the keys and values are replaced by
        placeholders, and the client fetches them with `part`.
        """
        if size([result]) <= WHOLE_BYTES_MAX:
            return _plain(result)
        if len(self._open) >= OPEN_MAX:
            self._end(next(iter(self._open)))
        slots = list[Iterable[Row]]()
        outline, number = _outline(result, slots), self._reactor.random.getrandbits(63)
        self._keep((client, number), ((n, row) for n, rows in enumerate(slots) for row in rows))
        return {"number": number, "result": outline}

    def part(self, client: int, number: int) -> list[Any]:
        """Return the next rows of an answer, and whether they are the last. Raises Unavailable if
        the answer was dropped."""
        if (client, number) not in self._open:
            raise Unavailable("the connection broke, or was silent, during a large response")
        rows, part, taken = self._end((client, number)), [], 0
        for slot, row in rows:
            part.append((slot, row))
            taken += len(row[KEY]) + len(row[VALUE])
            if taken >= PART_BYTES or len(part) == PART_ROWS:
                self._keep((client, number), rows)
                return [part, False]
        return [part, True]

    def disconnected(self, client: int) -> None:
        """Drop the unread answers of a client whose connection was closed."""
        for key in [key for key in self._open if key[0] == client]:
            self._end(key)

    def _keep(self, key: tuple[int, int], rows: Iterator[tuple[int, Row]]) -> None:
        def expire() -> None:
            self._end(key)

        self._open[key] = rows, self._reactor.call_at(self._reactor.now_us() + IDLE_US, expire)

    def _end(self, key: tuple[int, int]) -> Iterator[tuple[int, Row]]:
        rows, timer = self._open.pop(key)
        timer.cancel()
        return rows


def _is_row(value: Any) -> bool:
    return isinstance(value, list | tuple) and bool(value) and type(value[0]) is bytes


def _plain(value: Any) -> Any:
    if type(value) is RangeRows:
        return list(value)
    return [_plain(each) for each in value] if type(value) is list else value


def _outline(value: Any, slots: list[Iterable[Row]]) -> Any:
    if _is_row(value):
        slots.append([value])
        return {"row": len(slots) - 1}
    if type(value) is RangeRows or (
        isinstance(value, list | tuple) and value and _is_row(value[0]) and all(map(_is_row, value))
    ):
        slots.append(value)
        return {"rows": len(slots) - 1}
    return [_outline(each, slots) for each in value] if isinstance(value, list | tuple) else value


class Assembly:
    """A client uses this to reassemble one large answer from its parts."""

    def __init__(self) -> None:
        self._slots = defaultdict[int, list[Any]](list)

    def add(self, part: Iterable[Any]) -> None:
        """Add the rows of a part that has arrived."""
        for slot, row in part:
            self._slots[slot].append(row)

    def whole(self, outline: Any) -> Any:
        """Rebuild the complete answer, by replacing the placeholders in `outline` (the server's
        first reply) with the keys and values that have arrived in parts. Call this after the last
        part."""
        if type(outline) is dict:
            if "row" in outline:
                return self._slots[outline["row"]][0]
            return self._slots[outline["rows"]]
        return [self.whole(each) for each in outline] if type(outline) is list else outline
