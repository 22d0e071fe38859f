"""The client's side of a session, which numbers writes so that a retry is applied only once.

`state.sessions` is the replicated side. There is no I/O here: a `Sender` transports the writes.
"""

from collections.abc import Callable
from random import Random
from typing import Any, Final, Protocol

from metadata.store import errors
from metadata.store.auth.changes import MEMBER, Actor
from metadata.store.errors import (
    LoginFailed,
    LoginRequired,
    OutcomeUnknown,
    SessionExpired,
    StoreError,
)
from metadata.store.operations import OpenSession, Operation
from metadata.store.state.machine import Answer, encode_write
from metadata.store.state.sessions import RANDOM_IDS

UNDER_WAY_BYTES_MAX: Final = 16 * 1024 * 1024
"""Once the unanswered writes have this size, further writes are queued. This amount fits in a
connection's buffer."""

OnResult = Callable[[Any, StoreError | None], None]
"""Gets `(revision, value)` and None if a write succeeds, or None and the error."""


class Sender(Protocol):
    """A sender transports a session's writes. It is the `Writes` of a member in this process, or a
    connection to a member."""

    def submit(
        self, key: tuple[int, int], write: bytes, on_answer: Callable[[Answer, bool], None]
    ) -> None:
        """Send an encoded write. `on_answer` gets the answer, and whether the write was sent more
        than once."""

    def forget(self, key: tuple[int, int]) -> bool:
        """Stop waiting for a write. Return True if it may have been applied, or may still be."""


def _unknown(refusal: StoreError) -> OutcomeUnknown:
    return OutcomeUnknown(f"{refusal}; the write may have been applied before")


class StoreSession:
    """Numbers one client's writes.

    A session is opened for the first write, and a new one after it has expired.
    """

    def __init__(self, sender: Sender, random: Random) -> None:
        self._sender = sender
        self._random = random
        self._id = 0
        """0 while no session is open."""
        self._opening = False
        self._last = 0
        self._unanswered: dict[int, None] = {}
        """The numbers of the session's unanswered writes, ascending."""
        self._in_doubt = 0
        """The highest number of a write that has ended with an unknown outcome."""
        self._sent: dict[OnResult, tuple[int, int, int]] = {}
        """The session, number and size of each write that was sent and is unanswered."""
        self._bytes = 0
        """The total size of the writes in `_sent`."""
        self._queued: dict[OnResult, tuple[Operation, Actor]] = {}
        """Writes that wait for the session to open, or for earlier writes to be answered."""
        self._refused_before: dict[OnResult, tuple[Operation, Actor]] = {}
        """Writes that were refused because their session had expired. They are sent again in a new
        session, ahead of `_queued`."""
        self.given_up = 0
        """The number of writes that their callers gave up while they were queued."""

    @property
    def is_open(self) -> bool:
        """Return whether a write need not wait for a session to be opened."""
        return self._id != 0

    @property
    def queued(self) -> int:
        """Return the number of writes that wait to be sent."""
        return len(self._queued) + len(self._refused_before)

    def next_write_is_barrier(self) -> bool:
        """Return whether no write with an unknown outcome can be applied after the next write.

        A write tells the store the lowest unanswered number, and the store refuses all lower ones.
        """
        return next(iter(self._unanswered), self._last + 1) > self._in_doubt

    def write(self, operation: Operation, on_result: OnResult, actor: Actor = MEMBER) -> None:
        """Apply the operation exactly once. `on_result` is called once, unless the write is given
        up.

        Only members name an `actor`, whose permissions apply. A client passes None, because the
        member that it is connected to knows its user.
        """
        self._queued[on_result] = (operation, actor)
        self._send()

    def _send(self) -> None:
        """Send queued writes until the unanswered ones reach UNDER_WAY_BYTES_MAX."""
        while (queue := self._refused_before or self._queued) and self._bytes < UNDER_WAY_BYTES_MAX:
            if not self._id:
                self._open()
                return
            on_result = next(iter(queue))
            self._submit(queue.pop(on_result), on_result)

    def _submit(self, asked: tuple[Operation, Actor], on_result: OnResult) -> None:
        self._last = number = self._last + 1
        unanswered, session = self._unanswered, self._id
        unanswered[number] = None
        operation, actor = asked
        if session < RANDOM_IDS:
            actor = None  # the store is at feature level 1
        write = encode_write(session, number, next(iter(unanswered)), operation, actor)
        self._sent[on_result] = (session, number, len(write))
        self._bytes += len(write)
        self._sender.submit(
            (session, number),
            write,
            lambda answer, again: self._answered(answer, again, asked, on_result),
        )

    def _answered(
        self, answer: Answer, again: bool, asked: tuple[Operation, Actor], on_result: OnResult
    ) -> None:
        session, number = self._end(on_result)
        revision, error, value = answer
        if again and error is not None:
            self._doubt(session, number)
        if error is None:
            on_result((revision, value), None)
        # A member has refused the retry without looking at the session, so the first attempt may
        # have been applied.
        elif again and not revision:  # a member has refused it, without a look at the session
            on_result(None, _unknown(errors.decode(error)))
        else:
            self._refused(errors.decode(error), again, session, asked, on_result)
        self._send()

    def _end(self, on_result: OnResult) -> tuple[int, int]:
        """Stop tracking a write that was sent, and return its session and number."""
        session, number, size = self._sent.pop(on_result)
        self._bytes -= size
        if session == self._id:
            self._unanswered.pop(number, None)
        return session, number

    def _doubt(self, session: int, number: int) -> None:
        if session == self._id:  # Any other has expired.
            self._in_doubt = max(self._in_doubt, number)

    def _refused(
        self,
        refusal: StoreError,
        again: bool,
        session: int,
        asked: tuple[Operation, Actor],
        on_result: OnResult,
    ) -> None:
        # A write may only move to a new session if no attempt of it was applied, since the new
        # session cannot detect a duplicate. If a retry is refused before the session's stored
        # answers were consulted, the outcome of the earlier attempt is unknown.
        if type(refusal) is SessionExpired and (refusal.never_applied or not again):
            if self._id == session:
                self._id = 0
            self._refused_before[on_result] = asked
        elif again and isinstance(refusal, SessionExpired | LoginRequired | LoginFailed):
            on_result(None, _unknown(refusal))
        else:
            on_result(None, refusal)

    def _refuse_queued(self, error: Any) -> None:
        """Fail all queued writes with the error that prevented the session from opening."""
        refused = [*self._refused_before, *self._queued]
        self._refused_before, self._queued = {}, {}
        for on_result in refused:
            on_result(None, errors.decode(error))

    def give_up(self, on_result: OnResult) -> bool:
        """Stop waiting for a write. Returns True if it may have been applied, or may still be."""
        if on_result not in self._sent:
            asked = self._queued.pop(on_result, None) or self._refused_before.pop(on_result, None)
            self.given_up += asked is not None
            return False
        session, number = self._end(on_result)
        self._doubt(session, number)
        sent = self._sender.forget((session, number))
        self._send()
        return sent

    def _open(self) -> None:
        if self._opening:
            return
        self._opening = True
        number = self._random.getrandbits(63)

        def opened(answer: Answer, again: bool) -> None:
            self._opening = False
            if answer[1] is not None:
                self._refuse_queued(answer[1])
                return
            self._id, self._last, self._in_doubt, self._unanswered = answer[2], 0, 0, {}
            self._send()

        self._sender.submit((0, number), encode_write(0, number, 0, OpenSession()), opened)
