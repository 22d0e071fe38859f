"""Clients' sessions, by which a retried write is applied only once.

A client opens a session, and numbers its writes from 1. Each answer is kept until a later write of
the session acknowledges it. When there are too many sessions, or their answers need too much
memory, the least recently used sessions expire. A retry in an expired session is refused, because
it is unknown whether the write was applied.

From feature level 2 on, a session's id is a hash of a random number that the client has chosen, so
other clients cannot guess it. The sequential ids of level 1 then accept no new writes.
"""

from collections.abc import Callable, Iterable, Sequence
from hashlib import sha256
from typing import Any, Final

from metadata.store.errors import InvalidRequest, SessionExpired
from metadata.store.state.results import RangeRows

RANDOM_IDS: Final = 1 << 62
"""The lowest random session id; all are below twice this. Smaller ids belong to sessions that were
numbered sequentially."""
SESSIONS_MAX: Final = 10_000
KEPT_BYTES_MAX: Final = 64 * 1024 * 1024
ANSWER_BYTES_MAX: Final = 256 * 1024
"""The answer to a write is stored for the client's retries only if it has at most this many
bytes. A larger answer makes its own session expire, instead of evicting many other sessions to
make room."""
ITEM_BYTES: Final = 64
"""Each value in an answer is assumed to take this much memory in addition to its bytes."""

Answer = Sequence[Any]
"""An answer to a write is plain data, `[revision, error, value]`. Only its last field can be
large."""


class SessionTable:
    """The open sessions and their stored answers, as part of the replicated state."""

    __slots__ = ("_last", "_open", "_owners", "bytes_kept")

    def __init__(self) -> None:
        self._last = 0
        """The number of sessions that were ever opened."""
        self._open: dict[int, tuple[int, dict[int, Answer]]] = {}
        """By id, the least recently used first: each session's lowest unacknowledged write number,
        and the answers from that number on."""
        self._owners: dict[int, str] = {}
        """The user who opened each session, if any."""
        self.bytes_kept = 0
        """All stored answers take about this much memory."""

    def __len__(self) -> int:
        return len(self._open)

    def open(self, drawn: int | None = None, owner: str = "") -> int:
        """Open a client session, which deduplicates retried writes, and return its id.

        The id is derived from `drawn`, a random number that the client has chosen, or is sequential
        if that is None. If there are too many sessions, the least recently used one expires.
        """
        if len(self._open) >= SESSIONS_MAX:
            self._end(next(iter(self._open)))
        self._last += 1
        session = self._last if drawn is None else _random_id(drawn, self._last)
        if session in self._open:
            return self.open(drawn, owner)
        self._open[session] = (1, {})
        if owner:
            self._owners[session] = owner
        return session

    def check_owner(self, session: int, user: str) -> None:
        """Raise SessionExpired unless this user has opened the session."""
        if self._owners.get(session) != user:
            raise SessionExpired(f"user {user!r} has no such session")

    def retired(self, session: int, number: int) -> Answer:
        """Answer a write in an old session with a sequential id, which accepts no new writes once
        the store has been upgraded from feature level 1.

        Return the stored answer if this is a retry of a write that was applied before, and raise
        SessionExpired otherwise.
        """
        known, answers = self._open.get(session, (number + 1, {}))
        if number not in answers:
            raise SessionExpired(
                f"session {session} has expired: it was opened at a former feature level of the "
                "store",
                int(number >= known),
            )
        return answers[number]

    def once(self, session: int, number: int, arrived: int, apply: Callable[[], Answer]) -> Answer:
        """Apply the write with sequence number `number` of a client's session at most once, by
        calling `apply`, and return its answer. Answers are stored for retries.

        The client has received the answers to all writes numbered below `arrived`, so those are
        dropped first. Then:

        | Case                               | Result                                        |
        |------------------------------------|-----------------------------------------------|
        | the session is unknown             | SessionExpired                                |
        | the answer was dropped already     | InvalidRequest: this is a late duplicate      |
        | the answer is stored               | that answer, without applying the write again |
        | otherwise                          | the result of `apply`, which is stored        |
        """
        try:
            known, answers = self._open.pop(session)
        except KeyError:
            raise SessionExpired(
                f"session {session} was not used for a long time and has expired"
            ) from None
        if known < arrived:
            self._forget(answers, known, arrived)
            known = arrived
        self._open[session] = (known, answers)
        if number < known:
            raise InvalidRequest(
                f"write {number} of session {session} was answered before, and the client has "
                "confirmed that, so it cannot be retried"
            )
        if number not in answers:
            answers[number] = answer = apply()
            self._keep(session, answer)
            return answer
        return answers[number]

    def _forget(self, answers: dict[int, Answer], known: int, arrived: int) -> None:
        few = arrived - known <= len(answers)
        for number in range(known, arrived) if few else [*answers]:
            if number < arrived and number in answers:
                self.bytes_kept -= size(answers.pop(number))

    def _keep(self, session: int, answer: Answer) -> None:
        taken = size(answer)
        self.bytes_kept += taken
        if taken > ANSWER_BYTES_MAX:
            self._end(session)
        while self.bytes_kept > KEPT_BYTES_MAX:
            self._end(next(iter(self._open)))

    def _end(self, session: int) -> None:
        _, answers = self._open.pop(session)
        self._owners.pop(session, None)
        self.bytes_kept -= sum(map(size, answers.values()))

    def answer(self, session: int, number: int) -> Answer | None:
        """Return the stored answer to a write, or None."""
        return self._open.get(session, (0, {}))[1].get(number)

    # --- as a whole

    def captured(self) -> tuple[list[Any], list[tuple[int, int, Answer]]]:
        """Return the client sessions as plain data for a snapshot. The first item has the number of
        sessions ever opened, and the list of open ones. The second lists the stored answers, each
        with its session id and its write's sequence number."""
        owners = self._owners
        sessions = [
            (session, known, owners[session]) if session in owners else (session, known)
            for session, (known, _) in self._open.items()
        ]
        answers = [
            (session, number, answer)
            for session, (_, answers) in self._open.items()
            for number, answer in answers.items()
        ]
        return [self._last, sessions], answers

    def restore(self, sessions: Sequence[Any], answers: Iterable[Sequence[Any]]) -> None:
        """Restore the table from a snapshot."""
        self._last, known = sessions
        self._open = {session: (arrived, {}) for session, arrived, *_ in known}
        self._owners = {session: owner[0] for session, _, *owner in known if owner}
        self.bytes_kept = 0
        for session, number, answer in answers:
            self._open[session][1][number] = answer
            self.bytes_kept += size(answer)


def _random_id(drawn: int, count: int) -> int:
    """Derive a session's id from the client's random number. `count` is mixed in, so a repeated
    request never reopens a session that has expired."""
    return RANDOM_IDS + int.from_bytes(sha256(b"%d %d" % (drawn, count)).digest()) % RANDOM_IDS


def size(answer: Answer) -> int:
    """Estimate the memory of an answer. The result is the same on every member, so all expire the
    same sessions."""
    return ITEM_BYTES if answer[-1] is None else ITEM_BYTES + _deep(answer[-1])


def _deep(value: Any) -> int:
    if isinstance(value, list | tuple):
        return ITEM_BYTES + sum(map(_deep, value))
    if type(value) is RangeRows:
        return ANSWER_BYTES_MAX  # it is only in answers that are larger
    return ITEM_BYTES + len(value) if isinstance(value, bytes) else ITEM_BYTES
