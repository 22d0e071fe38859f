"""Serves the store to clients in other processes, as these operations of `Rpc`:

| Operation       | Argument                       | Answer                                    |
|-----------------|--------------------------------|-------------------------------------------|
| `members`       | null                           | a `values.MemberStatus` for each member   |
| `write`         | an encoded write               | [its answer, whether it was sent again]   |
| `read`          | [range, max age in ms or null] | [revision, [rows, more, count]]           |
| `in_parts`      | null                           | null                                      |
| `part`          | the number of a large answer   | its next part                             |
| `watch`         | [number, key, end, after]      | the member's revision                     |
| `changes`       | a watch's number               | [revision, [[revision, changes]], more]   |
| `progress`      | a watch's number               | null                                      |
| `unwatch`       | a watch's number               | null                                      |
| `keep_alive`    | a lease                        | its remaining milliseconds, or GONE       |
| `leases`        | a lease                        | leases with higher ids (`Lessor.leases`)  |
| `status`        | how many fields the client has | that many fields of a `Status`            |
| `snapshot`      | whether it may be stale        | null                                      |
| `snapshot_part` | null                           | bytes, which are empty after the last     |
| `skip`          | the revision to jump to        | null                                      |
| `login`         | [user, password]               | null                                      |
| `describe_auth` | [what, name]                   | the result of `KeyPermissions.describe`   |

Members also send each other `introduce` and `is_needed`, which `bootstrap` describes. The
results of `write` and `read` may come in parts (`large_answers`). `in_parts` does nothing: 0.13.0
sends it, and its members need it before they answer in parts. In `read`, a null age accepts any
staleness. In `status`, null requests the fields of feature level 1.

`changes` is a long poll that waits for up to POLL_US, so nothing is queued for slow clients. The
first revision in its answer is the one up to which the client has seen all changes. `progress`
makes a pending poll return now, even without changes. A `watch` with a number that is in use
restarts that watch.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from metadata.store import errors
from metadata.store.auth.changes import NAME
from metadata.store.auth.guests import UNAVAILABLE, Guest, GuestUsers, refusal
from metadata.store.auth.passwords import PASSWORD_BYTES_MAX
from metadata.store.auth.permissions import GRANTS_OF_ROLE, RequiredAccess
from metadata.store.bootstrap import INTRODUCE, INTRODUCTION, IS_NEEDED, Introduction, New
from metadata.store.errors import (
    InvalidRequest,
    LoginRequired,
    Refused,
    StoreError,
    Unavailable,
)
from metadata.store.large_answers import (
    PART_BYTES,
    PART_ROWS,
    WHOLE_BYTES_MAX,
    LargeAnswers,
)
from metadata.store.lessor import LEASE_ID
from metadata.store.member import StoreMember
from metadata.store.operations import (
    INTERNAL,
    KEY_BYTES_MAX,
    WAIT_US,
    JoinMember,
    OpenSession,
    Range,
    checked,
)
from metadata.store.snapshots import SnapshotDownloads
from metadata.store.stale_snapshots import parts_of_replica, refused_parts
from metadata.store.state.machine import checked_write, with_actor
from metadata.store.state.ranges import Steps, select
from metadata.store.state.results import RangeRows
from metadata.store.state.rows import KEY, VALUE
from metadata.store.state.transactions import ROW_BYTES, is_plain_key, read
from metadata.store.watchers import Changes, Watcher
from metadata.store.writes import SKIP_REVISION
from raftlog.cbor_schema import ANYTHING, Bytes, Id, Int, Items, Maybe, tuple_of
from raftlog.disk.properties import DIRECTORY_ID_BYTES
from raftlog.errors import PeerFault
from raftlog.seams import Reactor, Timer
from raftlog.time_slices import TimeSlices
from raftlog.types import ReplicaId

POLL_US: Final = 5_000_000
SLICE_US: Final = 2_000
STATUS_FIELDS_MIN: Final = 9
NEEDS: Final = {
    **dict.fromkeys(
        (INTRODUCE, IS_NEEDED, "login", "unwatch", "in_parts", "part"), RequiredAccess.NOTHING
    ),
    **dict.fromkeys(
        ("members", "status", "write", "read", "watch", "changes"), RequiredAccess.USER
    ),
    **dict.fromkeys(("keep_alive", "leases", "describe_auth", "progress"), RequiredAccess.USER),
}
"""While authentication is enabled, these operations need this access. All others need the role
root."""

LOCAL: Final = frozenset(
    [INTRODUCE, IS_NEEDED, "login", "unwatch", "in_parts", "part", "members", "status"]
)
"""These operations are served in spite of `StoreMember.refusal`."""

_NUMBER: Final = Int(0)
_READ: Final = tuple_of(range=Items(ANYTHING, high=20), max_age_ms=Maybe(_NUMBER))
_DESCRIBE: Final = tuple_of(what=Int(0, GRANTS_OF_ROLE), name=NAME)
_WATCH: Final = tuple_of(
    number=_NUMBER, key=Bytes(KEY_BYTES_MAX), end=Maybe(Bytes(KEY_BYTES_MAX)), after=_NUMBER
)


class _Watch:
    """A client's watcher, and its pending long poll for changes, if any."""

    def __init__(self, client: int) -> None:
        self.client = client
        self.watcher: Watcher
        self.has_news = False
        self.parts: Iterator[tuple[list[Any], bool]] | None = None
        """The unsent parts of changes that are too large for one answer. Each further long poll of
        the client gets one part."""
        self.poll: OnAnswer | None = None
        self.timer: Timer | None = None


class StoreService:
    """Serves all clients of one member. In RPCs, a client's node id is its connection's number."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        member: StoreMember,
        cluster_id: str,
        close: Callable[[int], None],
    ) -> None:
        """Register the operations with `rpc`. `close` closes the connection with a given number."""
        self._reactor = reactor
        self._cluster_id = cluster_id
        self._member = member
        self._auth, self._permissions = member.machine.auth, member.machine.permissions
        self._users = GuestUsers(member, close)
        self._contained = self._users.contained
        self._guests: dict[int, Guest] = {}
        self._watches: dict[tuple[int, int], _Watch] = {}
        self._snapshots = SnapshotDownloads(reactor, member.machine)
        self._large = LargeAnswers(reactor)
        self._work = TimeSlices(reactor, SLICE_US)
        for operation, arguments, serve in (
            ("in_parts", ANYTHING, lambda sender, _, on_answer: on_answer(RpcAnswer())),
            ("part", _NUMBER, self._part),
            (INTRODUCE, INTRODUCTION, self._introduce),
            (IS_NEEDED, Id(DIRECTORY_ID_BYTES), self._is_needed),
            ("members", ANYTHING, self._members),
            ("write", ANYTHING, self._write),
            ("read", _READ, self._read),
            ("watch", _WATCH, self._watch),
            ("changes", _NUMBER, self._changes),
            ("progress", _NUMBER, self._progress),
            ("unwatch", _NUMBER, self._unwatch),
            ("keep_alive", LEASE_ID, self._keep_alive),
            ("leases", LEASE_ID, self._leases),
            ("status", ANYTHING, self._status),
            ("snapshot", ANYTHING, self._snapshot),
            ("snapshot_part", ANYTHING, self._snapshot_part),
            ("skip", SKIP_REVISION, self._skip),
            ("login", ANYTHING, self._authenticate),
            ("describe_auth", _DESCRIBE, self._describe_auth),
        ):
            need = NEEDS.get(operation, RequiredAccess.ROOT)
            rpc.serve(operation, arguments, self._users.guarded(serve, need, operation in LOCAL))

    def connected(self, client: int, guest: Guest) -> None:
        """Register a client's new connection."""
        self._guests[client] = guest
        self._users.connected(client, guest)

    def disconnected(self, client: int) -> None:
        """Drop the pending requests, watches and downloads of a client that has disconnected."""
        self._guests.pop(client, None)
        self._users.disconnected(client)
        self._member.pending.disconnected(client)
        for key in [key for key in self._watches if key[0] == client]:
            self._member.watchers.remove(self._watches.pop(key).watcher)
        self._snapshots.end(client)
        self._large.disconnected(client)

    def _part(self, sender: ReplicaId, number: int, on_answer: OnAnswer) -> None:
        try:
            on_answer(RpcAnswer(self._large.part(sender.node, number)))
        except Unavailable as error:
            on_answer(RpcAnswer(error=UNAVAILABLE, message=str(error)))

    # --- requests that wait for a majority

    def _wait(
        self, client: int, give_up: Callable[[], object], on_answer: OnAnswer, size: int = 0
    ) -> int:
        late = RpcAnswer(error=UNAVAILABLE, message="no majority of the members responded")
        return self._member.pending.add(client, WAIT_US, give_up, lambda: on_answer(late), size)

    def _write(self, sender: ReplicaId, write: Any, on_answer: OnAnswer) -> None:
        if self._refuses(on_answer):
            return
        try:
            key = self._checked(write)
        except Refused as error:
            _refuse(error, on_answer)
            return

        if self._auth.enabled:
            write = with_actor(write, self._users.of(sender.node))

        def answered(answer: Any, again: bool) -> None:
            if not self._member.pending.end(number):
                return
            if answer[1] and answer[1][0] == LoginRequired.__name__ and not again:
                # The client authenticates, and repeats it.
                _refuse(errors.decode(answer[1]), on_answer)
            else:
                result = self._large.offer(sender.node, answer[2])
                on_answer(RpcAnswer([[*answer[:2], result], again]))

        forget = self._member.writes.forget
        number = self._wait(sender.node, lambda: forget(key), on_answer, len(write))
        self._member.writes.submit(key, write, self._contained(sender.node, answered))

    def _checked(self, write: Any) -> tuple[int, int]:
        """Validate a client's write, and return its session and number. Raises Refused."""
        key, operation = checked_write(write)
        if type(operation) is Range:
            raise InvalidRequest(
                "a read is not a write: the client sent a range read in a write request"
            )
        if type(operation) in INTERNAL or (type(operation) is OpenSession) == bool(key[0]):
            raise InvalidRequest(
                "the write is refused: a client needs a session, and may not send operations "
                "that are reserved for the store's members"
            )
        self._member.check(operation)
        self._member.check_ranges(operation)
        return key

    def _skip(self, sender: ReplicaId, revision: int, on_answer: OnAnswer) -> None:
        """Let the revisions jump ahead, before a backup is restored into this running store."""
        if self._member.may_skip():
            self._member.writes.skip_to(revision, self._contained(sender.node, on_answer))
        else:
            text = "only the store of brokers can skip revisions, from feature level 10 on"
            _refuse(InvalidRequest(text), on_answer)

    def _refuses(self, on_answer: OnAnswer) -> bool:
        full = self._member.pending.full
        if full:
            on_answer(
                RpcAnswer(error=UNAVAILABLE, message="too many requests of clients are pending")
            )
        return full

    def _read(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        try:
            wanted = checked([0, *arguments[0]])
        except Refused as error:
            _refuse(error, on_answer)
            return
        assert type(wanted) is Range
        if self._member.reads.need_not_ask(arguments[1]):
            self._answer_read(sender, wanted, on_answer)
        else:
            self._confirmed(
                sender,
                on_answer,
                lambda: self._answer_read(sender, wanted, on_answer),
                RequiredAccess.USER,
            )

    def _defer(self, sender: ReplicaId, retry: Callable[[], None]) -> bool:
        """Postpone a client's request while this restarted member searches its log for unapplied
        changes of users or roles. `retry` is called afterwards, if the client is still connected.
        Return False if there is no search to wait for."""
        return self._member.unapplied_users.defer(
            self._contained(sender.node, lambda: retry() if sender.node in self._guests else None)
        )

    def _confirmed(
        self,
        sender: ReplicaId,
        on_answer: OnAnswer,
        then: Callable[[], None],
        need: RequiredAccess = RequiredAccess.ROOT,
    ) -> None:
        """Call `then` once this member has applied all writes that were acknowledged before. The
        client's access is checked again at that time, since those writes may have changed it."""
        if self._refuses(on_answer):
            return

        def current() -> None:
            self._member.pending.end(number)
            if not self._auth.enabled or self._users.allows(
                sender.node, on_answer, self._permissions.check, need
            ):
                then()

        reads, told = self._member.reads, self._contained(sender.node, current)
        number = self._wait(sender.node, lambda: reads.forget(told), on_answer)
        reads.confirm(told)

    def _answer_read(self, sender: ReplicaId, wanted: Range, on_answer: OnAnswer) -> None:
        client = sender.node
        keys = self._member.machine.keys
        revision = keys.revision
        try:
            if self._auth.enabled:
                self._permissions.check_read(self._users.of(sender.node), wanted.key, wanted.end)
            if wanted.revision:
                keys.check(wanted.revision)
        except Refused as error:
            _refuse(error, on_answer)
            return

        def answer(result: list[Any]) -> None:
            rows, more, count = result
            if type(rows) is RangeRows and rows.size(WHOLE_BYTES_MAX, ROW_BYTES) <= WHOLE_BYTES_MAX:
                result = [list(rows), more, count]
            on_answer(RpcAnswer([revision, self._large.offer(client, result)]))

        if is_plain_key(wanted):
            answer(read(keys, wanted))
        else:
            self._continue(client, select(keys, wanted), answer)

    def _continue(
        self, client: int, steps: Steps[list[Any]], then: Callable[[list[Any]], None]
    ) -> None:
        try:
            next(steps)
        except StopIteration as stop:
            then(stop.value)
        else:
            self._work.later(self._contained(client, lambda: self._continue(client, steps, then)))

    # --- members

    def _introduce(self, sender: ReplicaId, newcomer: Introduction, on_answer: OnAnswer) -> None:
        """Answer the first request of a new member, which has no store yet, with the store's list
        of members.

        If an operator has added the newcomer's address and this is its first start, first record
        the id of its data directory in that list.
        """
        self._guests[sender.node].check_member()
        if type(newcomer) is not New:
            raise PeerFault(
                "a peer asked to join the key-value store, but did not introduce itself as a new "
                "member"
            )

        def look() -> None:
            if self._member.machine.members.expected(newcomer.address):
                self._join(sender, newcomer, on_answer)
            else:
                answer()

        def answer() -> None:
            mine = self._member.membership.introduction(self._cluster_id)
            on_answer(RpcAnswer(INTRODUCTION.pack(mine)))

        if self._member.membership.needs(newcomer.directory):
            answer()  # its vote may be needed before anything can be confirmed
        else:
            self._confirmed(sender, on_answer, look, RequiredAccess.NOTHING)

    def _join(self, sender: ReplicaId, newcomer: New, on_answer: OnAnswer) -> None:
        def joined(result: Any = None, error: StoreError | None = None) -> None:
            if self._member.pending.end(number):
                self._introduce(sender, newcomer, on_answer)

        session, told = self._member.session, self._contained(sender.node, joined)
        try:
            self._member.write(JoinMember(newcomer.address, newcomer.directory), told)
        except Refused as error:
            _refuse(error, on_answer)
            return
        number = self._wait(sender.node, lambda: session.give_up(told), on_answer)

    def _is_needed(self, sender: ReplicaId, directory: bytes, on_answer: OnAnswer) -> None:
        self._guests[sender.node].check_member()
        needs = self._member.membership.needs
        self._confirmed(
            sender,
            on_answer,
            lambda: on_answer(RpcAnswer(needs(directory))),
            RequiredAccess.NOTHING,
        )

    def _members(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        on_answer(RpcAnswer(list(map(list, self._member.membership.status()))))

    # --- watches

    def _watch(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        begin = partial(self._begin_watch, sender, arguments, on_answer)
        if self._member.reads.is_catching_up():
            self._confirmed(sender, on_answer, begin, RequiredAccess.USER)
        else:
            begin()

    def _begin_watch(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        number, key, end, after = arguments
        self._end_watch(sender, number)  # a client without an answer in time retries
        if not self._users.allows(sender.node, on_answer, self._permissions.check_read, key, end):
            return
        if len(self._watches) >= self._member.limits.watches:
            on_answer(RpcAnswer(error=UNAVAILABLE, message="too many watches on this member"))
            return
        watch = _Watch(sender.node)

        def wake() -> None:
            watch.has_news = True
            if watch.poll is not None:
                self._reactor.call_soon(self._poll_answer(watch))

        watch.watcher = self._member.watchers.add(key, end, after, wake)
        self._member.watchers.report_progress(watch.watcher)
        self._watches[sender.node, number] = watch
        on_answer(RpcAnswer(self._member.machine.keys.revision))

    def _changes(self, sender: ReplicaId, number: int, on_answer: OnAnswer) -> None:
        watch = self._watches.get((sender.node, number))
        if watch is None or watch.poll is not None:
            raise PeerFault(f"client {sender.node} has no watch {number!r}, or polls it twice")
        watch.poll = on_answer
        if watch.has_news or watch.parts is not None:
            self._answer_poll(watch)
        else:
            due_us = self._reactor.now_us() + POLL_US
            watch.timer = self._reactor.call_at(due_us, self._poll_answer(watch))

    def _poll_answer(self, watch: _Watch) -> Callable[[], None]:
        return self._contained(watch.client, lambda: self._answer_poll(watch))

    def _answer_poll(self, watch: _Watch) -> None:
        on_answer, watch.poll = watch.poll, None
        if on_answer is None:
            return
        if watch.timer is not None:
            watch.timer.cancel()
        watcher, check = watch.watcher, self._permissions.check_read
        if self._auth.enabled and not self._users.allows(
            watch.client, on_answer, check, watcher.key, watcher.end
        ):
            return
        if watch.parts is None:
            watch.has_news = False
            try:
                watch.parts = _parts(watch.watcher.take())
            except Refused as error:
                _refuse(error, on_answer)
                return
        part, more = next(watch.parts)
        if not more:
            watch.parts = None
        on_answer(RpcAnswer([watch.watcher.seen, part, more]))

    def _progress(self, sender: ReplicaId, number: int, on_answer: OnAnswer) -> None:
        if watch := self._watches.get((sender.node, number)):
            watch.watcher.wake()
        on_answer(RpcAnswer())

    def _unwatch(self, sender: ReplicaId, number: int, on_answer: OnAnswer) -> None:
        self._end_watch(sender, number)
        on_answer(RpcAnswer())

    def _end_watch(self, sender: ReplicaId, number: int) -> None:
        watch = self._watches.pop((sender.node, number), None)
        if watch is not None:
            self._member.watchers.remove(watch.watcher)
            poll, watch.poll = watch.poll, None
            if poll is not None:  # A client may only have so many calls pending.
                poll(RpcAnswer(error=UNAVAILABLE, message="the watch has ended"))

    # --- leases

    def _keep_alive(self, sender: ReplicaId, lease: int, on_answer: OnAnswer) -> None:
        leases = self._member.machine.keys.leases
        if self._users.allows(
            sender.node, on_answer, self._permissions.check_renewal, lease, leases
        ):
            renewed = self._contained(sender.node, lambda left: on_answer(_left(left)))
            self._member.lessor.keep_alive(lease, renewed)

    def _leases(self, sender: ReplicaId, after: int, on_answer: OnAnswer) -> None:
        def listed(found: list[list[int]] | None) -> None:
            ids, leases = (each[0] for each in found or ()), self._member.machine.keys.leases
            if self._users.allows(
                sender.node, on_answer, self._permissions.check_listing, ids, leases
            ):
                on_answer(_left(found))

        self._member.lessor.leases(after, self._contained(sender.node, listed))

    # --- users

    def _authenticate(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        """Handle a client's login by checking its password. If this member knows a leader, it first
        catches up with the log, which may have changed the password. Otherwise it uses the
        passwords that it has."""
        match arguments:  # it has no schema, whose errors would be logged
            case [str(name), bytes(password)] if len(name) <= NAME.high:
                attempt = partial(
                    self._users.authenticate,
                    sender.node,
                    name,
                    password[:PASSWORD_BYTES_MAX],
                    on_answer,
                )
            case _:
                _refuse(InvalidRequest("authentication needs a name and a password"), on_answer)
                return
        if self._member.replica.state.leader is None:
            attempt()
        else:
            self._confirmed(sender, on_answer, attempt, RequiredAccess.NOTHING)

    def _describe_auth(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        def current() -> None:
            try:
                found = self._permissions.describe(self._users.of(sender.node), *arguments)
            except Refused as error:
                _refuse(error, on_answer)
            else:
                on_answer(RpcAnswer(found))

        self._confirmed(sender, on_answer, current, RequiredAccess.USER)

    # --- the store as a whole

    def _status(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        known = arguments if type(arguments) is int else STATUS_FIELDS_MIN
        on_answer(RpcAnswer(list(self._member.status())[:known]))

    def _snapshot(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        def begin(stale: Callable[[], Iterator[bytes]] | None = None) -> None:
            try:
                self._snapshots.begin(sender.node, stale)
            except Unavailable as error:
                on_answer(RpcAnswer(error=UNAVAILABLE, message=str(error)))
            else:
                on_answer(RpcAnswer())

        again = partial(
            self._users.guarded(self._snapshot, RequiredAccess.ROOT), sender, True, on_answer
        )
        if arguments is not True:
            self._confirmed(sender, on_answer, begin)
        elif not (self._member.reads.is_catching_up() and self._member.unapplied_users.exist()):
            begin(partial(parts_of_replica, self._member.replica))
        elif not self._defer(sender, again):
            begin(refused_parts)

    def _snapshot_part(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        try:
            on_answer(RpcAnswer(self._snapshots.next(sender.node)))
        except Unavailable as error:
            on_answer(RpcAnswer(error=UNAVAILABLE, message=str(error)))


def _left(left: Any) -> RpcAnswer:
    if left is None:
        return RpcAnswer(error=UNAVAILABLE, message="the store has no leader that responds")
    return RpcAnswer(left)


def _refuse(error: StoreError, on_answer: OnAnswer) -> None:
    on_answer(refusal(error))


def _parts(found: list[Changes]) -> Iterator[tuple[list[Any], bool]]:
    """Split changes into parts that each fit into an answer, and yield each with whether more
    follow. One revision may span several parts."""
    part: list[Any] = []
    size = rows = 0
    for revision, changes in found:
        for row, old in changes:
            if size >= PART_BYTES or rows == PART_ROWS:
                yield part, True
                part, size, rows = [], 0, 0
            size += len(row[KEY]) + len(row[VALUE]) + (len(old[VALUE]) if old else 0)
            rows += 1
            if not part or part[-1][0] != revision:
                part.append([revision, []])
            part[-1][1].append([row, old])
    yield part, False
