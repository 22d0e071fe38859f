"""Runs the member of the key-value store that is behind a `SyncObj`.

It queues the calls of replicated methods from all threads, and writes them to the Raft log in
order.
"""

import os
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple

import trio
from pysyncobj.config import FAIL_REASON, SyncObjConf

from metadata.store.bootstrap import InitialValuesDiffer, differing
from metadata.store.errors import Closed, MemberLost, NotAMember, Refused, StoreError, TooLarge
from metadata.store.host.bootstrap import PAUSE_MAX_S, REMINDER_S
from metadata.store.host.green_threads import refuse_green_threads
from metadata.store.host.locking import call_locked, call_soon
from metadata.store.host.member import LocalStore
from metadata.store.host.opening import open_store
from metadata.store.operations import CallObjects
from metadata.store.values import MemberStatus
from metadata.syncobj.initial_values import recorded_in
from metadata.syncobj.loops import Loop, ThreadLoop, TickedLoop
from metadata.syncobj.objects import (
    CHECKSUMS,
    COMPARE,
    ObjectTable,
    Raised,
    ResultLost,
    encode_arguments,
    results_of,
)
from metadata.syncobj.values import checksum
from raftlog.addresses import split
from raftlog.engine import MachineReplica
from raftlog.errors import Misconfigured
from raftlog.host.reactor import Wake
from raftlog.interruptions import raise_if_from_signal
from raftlog.logs import WARNING_US, get_logger
from raftlog.ready import SoftState
from raftlog.types import Role

log = get_logger()

CALL_BYTES: Final = 200
"""The estimated overhead of one call in a Raft entry, besides the method's name and arguments."""
ARGUMENTS_BYTES_MAX: Final = 1024 * 1024
BATCH_MAX: Final = 1000
"""At most this many calls of replicated methods share one Raft entry, because applying them blocks
the event loop."""
QUEUE_BYTES_MAX: Final = 64 * 1024 * 1024
"""Queued arguments may total this many bytes; `commandsQueueSize` limits the count of calls."""
SNAPSHOT_CHECK_S: Final = 0.1
NOT_ADDED: Final = (
    "this node waits to be added to its partners' cluster: call `addNodeToCluster` on one of them, "
    "which needs `dynamicMembershipChange=True`. Editing their lists of partners adds nobody"
)
LOST: Final = (
    "the cluster knows {} with another directory, which was lost or is not the one given here. If "
    "it is lost for good: call `removeNodeFromCluster` and then `addNodeToCluster` on another "
    "node, which needs `dynamicMembershipChange=True`, and start this one again"
)
DIFFERENT: Final = (
    "{}, so this new cluster does not start. Attributes that are set after super().__init__() are "
    "replicated, so all members would get one member's address. Set such an attribute before that "
    "call"
)
DROPPED: Final = "calls are dropped, because this SyncObj has ended"
MembershipChange = Callable[[LocalStore], Awaitable[None]]
OnDone = Callable[[Any, int], None]
"""PySyncObj's callback, which gets a call's result and a FAIL_REASON."""


_STATES: Final = {Role.FOLLOWER: 0, Role.PRE_CANDIDATE: 0, Role.CANDIDATE: 1, Role.LEADER: 2}
"""The numbers by which PySyncObj reports Raft's roles."""


def tell(hearer: Callable[..., object] | None, *what: Any) -> None:
    """Call a callback of the program. Its exceptions are logged, and do not affect the member.
    Those of a signal handler that has interrupted it are raised."""
    try:
        if hearer is not None:
            hearer(*what)
    except BaseException as error:
        raise_if_from_signal(error)
        log.exception("a callback has failed", callback=repr(hearer))


async def _replace_log_by_snapshot(replica: MachineReplica[None]) -> None:
    """See to it that new members get the state, and not the calls that have led to it."""
    applied = replica.applied
    while not replica.hasten_snapshot(applied):  # noqa: ASYNC110
        await trio.sleep(SNAPSHOT_CHECK_S)


class MemberLocation(NamedTuple):
    directory: str
    address: str
    peers: Sequence[str]


class PendingCall:
    """A call of a replicated method that has no result yet."""

    __slots__ = ("arguments", "method", "on_done")

    def __init__(self, method: str, arguments: bytes, on_done: OnDone) -> None:
        self.method = method
        self.arguments = arguments
        self.on_done = on_done


class Batch:
    """The calls of one Raft entry. As that write's callback, it gives each call its result."""

    __slots__ = ("_host", "calls")

    def __init__(self, host: SyncObjHost, calls: list[PendingCall]) -> None:
        self._host = host
        self.calls = calls

    def __call__(self, value: Any, error: StoreError | None) -> None:
        self._host.answered()
        if not self.calls:  # The entry had a part of the initial values.
            return
        if error is not None:
            log.warning("calls of replicated methods have no response", reason=str(error))
            self.fail(FAIL_REASON.UNKNOWN_OUTCOME)
            return
        try:
            results = list(zip(self.calls, results_of(value[1]), strict=True))
        except Exception as failure:
            self._host.contain(failure)
            self.fail(FAIL_REASON.UNKNOWN_OUTCOME)
            return
        for asked, result in results:
            if type(result) is Raised:
                is_lost = type(result.error) is ResultLost  # "Denied" would invite a retry.
                reason = FAIL_REASON.UNKNOWN_OUTCOME if is_lost else FAIL_REASON.REQUEST_DENIED
                tell(asked.on_done, result.error, reason)
            else:
                tell(asked.on_done, result, FAIL_REASON.SUCCESS)

    def fail(self, reason: int) -> None:
        """Fail all calls of the batch."""
        for asked in self.calls:
            tell(asked.on_done, None, reason)


class _InProgram:
    """Gives the store the program's objects, and uses them only in the thread that may.

    It implements `machine.ReplicatedObjects`.
    """

    def __init__(self, objects: ObjectTable, loop: Loop, address: str) -> None:
        self._objects = objects
        self._loop = loop
        self._address = address

    def initial_checksums(self) -> dict[str, int]:
        """Return those of the attributes that have this member's address, host or port, which no
        other member can mean to share. Any member's time or random number will do for all."""
        own = {checksum(each) for each in (self._address, *split(self._address))}
        return {name: each for name, each in self._objects.checksums.items() if each in own}

    def call(self, calls: Sequence[Sequence[Any]]) -> bytes:
        return self._loop.in_program(partial(self._objects.call, calls))

    def captured(self) -> Iterable[tuple[str, bytes]]:
        return self._loop.in_program(self._objects.captured)

    def restore(self, parts: Iterable[tuple[str, bytes]]) -> None:
        self._loop.in_program(partial(self._objects.restore, parts))


class SyncObjHost:
    """Runs the member on trio, and queues calls until they are written to the Raft log."""

    def __init__(
        self,
        location: MemberLocation,
        conf: SyncObjConf,
        objects: ObjectTable,
        on_tick: Callable[[], None],
    ) -> None:
        self.conf = conf
        self.objects = objects
        self.location = location
        self.store: LocalStore | None = None
        """The member whose Raft log replicates the calls; None until it is open."""
        self.is_ready = False
        """Whether the program has been told that the member has caught up."""
        self._has_caught_up = False
        self._caught_up = Wake()
        self.failure: BaseException | None = None
        """Why the member accepts no further calls, once it has stopped."""
        self.state = _STATES[Role.FOLLOWER]
        refuse_green_threads()
        self._on_tick = on_tick
        self._lock = threading.RLock()
        """Protects the queues and their counts. The program's threads take it with
        `call_locked`."""
        self._calls: deque[PendingCall] = deque()
        self._bytes = 0
        """The size of the queued calls' arguments."""
        self._under_way: Batch | None = None
        """The batch that is being written. Only one is in flight, so that calls are applied in
        order."""
        self._changes: deque[tuple[MembershipChange, OnDone]] = deque()
        """Changes of membership that wait for the member to be ready, or for an earlier change."""
        self._changes_due = Wake()
        self._dropped = 0
        """How many calls were dropped since the member has ended."""
        self._quiet_until_s = 0.0
        self._answered_differences: set[str] = set()
        """The attributes for whose sake this member has announced its initial values again."""
        self._scheduled = False
        self._initial_values = objects.calls_to_record_initial_values()
        """These go ahead of the program's calls, one in each write, and not through their queue."""
        self._scope = trio.CancelScope()
        self._closing = False
        self._process = os.getpid()
        self._token: trio.lowlevel.TrioToken | None = None
        self.loop: Loop = ThreadLoop(self._run) if conf.autoTick else TickedLoop(self._run, tell)

    # --- for any thread

    def call(
        self, method: str, arguments: tuple[Any, ...], named: dict[str, Any], on_done: OnDone
    ) -> PendingCall:
        """Queue a call. Raises TypeError and TooLarge for arguments that cannot be replicated."""
        if os.getpid() != self._process:
            raise Closed(
                "this process was forked from the member's: create the SyncObj after forking"
            )
        asked = PendingCall(method, encode_arguments(arguments, named), on_done)
        if len(asked.arguments) > ARGUMENTS_BYTES_MAX:
            size = len(asked.arguments)
            raise TooLarge(f"arguments of {size} bytes exceed the limit of {ARGUMENTS_BYTES_MAX}")
        # Queue first, and look at `failure` afterwards. A stopping member sets `failure` before it
        # empties the queue, so one of the two threads always fails this call.
        if not call_locked(self._lock, self._queue, asked):
            on_done(None, FAIL_REASON.QUEUE_FULL)
        elif self.failure is not None:  # the end of the member also fails queued calls
            self._refuse(FAIL_REASON.REQUEST_DENIED)
        elif not self._scheduled and self.store is not None:
            try:
                self._scheduled = True
                self.soon(self._send)
            except BaseException:  # of a signal handler: let the next call schedule it
                self._scheduled = False
                raise
        return asked

    def _queue(self, asked: PendingCall) -> bool:
        batch = self._under_way
        under_way = 0 if batch is None else len(batch.calls)
        if len(self._calls) + under_way >= self.conf.commandsQueueSize:
            return False
        if self._bytes + len(asked.arguments) > QUEUE_BYTES_MAX:
            return False
        self._calls.append(asked)
        self._bytes += len(asked.arguments)
        return True

    def _queue_change(self, change: MembershipChange, on_done: OnDone) -> bool:
        if len(self._changes) >= self.conf.commandsQueueSize:
            return False
        self._changes.append((change, on_done))
        return True

    def change_members(self, change: MembershipChange, on_done: OnDone) -> None:
        """Queue the addition or removal of a member. If it is refused, `on_done` gets the error."""
        if not call_locked(self._lock, self._queue_change, change, on_done):
            tell(on_done, None, FAIL_REASON.QUEUE_FULL)
        elif self.failure is not None or self._closing:  # after queueing, as in `call`
            self._refuse(FAIL_REASON.REQUEST_DENIED)
        else:
            self.soon(self._changes_due.set)

    def soon(self, callback: Callable[[], None]) -> bool:
        """Schedule `callback` in the loop's thread. Return False if the loop is not running."""
        return self._token is not None and call_soon(self._token, callback)

    def members(self) -> list[MemberStatus]:
        """Return the members as this one sees them; none before it first connects to the others."""
        return [] if self.store is None else self.store.member.membership.status()

    @property
    def term(self) -> int:
        """Return the Raft term that this member knows, or 0 before the store has opened."""
        return 0 if self.store is None else self.store.member.replica.state.term

    def close(self) -> None:
        """Ask this process's Raft member to shut down gracefully, and return without waiting for
        it."""
        self._closing = True
        self.soon(self._scope.cancel)

    # --- in the loop's thread

    async def _run(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        if self._closing:  # closed before the loop had started
            self._scope.cancel()
        try:
            with self._scope:
                await self._take_part()
        except Exception as error:
            self.failure = error
            log.exception("a program's member has failed", directory=self.location.directory)
        finally:
            self.failure = self.failure or StoreError("it was destroyed")
            self._end()

    async def _take_part(self) -> None:
        """Open this process's Raft member, and run it until it is cancelled.

        If opening fails, retry up to `maxBindRetries`: an earlier process may still hold the port
        or the data directory. A node that its partners do not know waits until they add it.
        """
        conf, location = self.conf, self.location
        attempt, remind_at = 0, trio.current_time()
        while True:
            try:
                recorded = recorded_in(location.directory, self.objects.initial, sync=conf.fsync)
                self.loop.in_program(partial(self.objects.begin_from, recorded))
                async with open_store(
                    location.directory,
                    location.address,
                    location.peers,
                    listen=conf.bindAddress or "",
                    secret=conf.password or "",
                    secret_optional=conf.passwordOptional,
                    unsafe_open=conf.unsafeOpen,
                    sync=conf.fsync,
                    objects=_InProgram(self.objects, self.loop, location.address),
                ) as self.store:
                    await self._serve(self.store)
            except NotAMember:
                if trio.current_time() >= remind_at:
                    log.warning(NOT_ADDED, address=location.address, partners=location.peers)
                    remind_at = trio.current_time() + REMINDER_S
                await trio.sleep(PAUSE_MAX_S)
            except MemberLost:
                raise MemberLost(LOST.format(location.address)) from None
            except InitialValuesDiffer as error:
                raise Misconfigured(DIFFERENT.format(error)) from None
            except (Misconfigured, OSError) as error:
                attempt += 1
                if self.store is not None or attempt == conf.maxBindRetries:
                    raise
                if attempt == 1:
                    log.warning("a program's member cannot start yet", reason=str(error))
                await trio.sleep(conf.bindRetryTime)

    async def _serve(self, store: LocalStore) -> None:
        self._scheduled = True
        self._send()
        store.member.replica.watch_leadership(self._turned)
        self._turned(store.member.replica.state)
        store.member.reads.confirm(self._ready)
        store.nursery.start_soon(self._apply_changes, store)
        while self.conf.autoTick:
            try:
                self._on_tick()
            except Exception:
                log.exception("_onTick has failed")
            await trio.sleep(self.conf.autoTickPeriod)
        # A signal may interrupt the tick that passes on the news, so repeat it until it arrives.
        await self._caught_up.wait()
        while not self.is_ready:
            await trio.sleep(self.conf.autoTickPeriod)
            self._tell_program(self._announce_ready)
        await trio.sleep_forever()

    async def _apply_changes(self, store: LocalStore) -> None:
        """Apply the queued changes of membership one by one, once the member is ready."""
        while True:
            await self._changes_due.wait()
            if not self._has_caught_up:
                self._refuse_without_leader(store)
            while self._has_caught_up and (queued := self._next_change()):
                await self._apply_change(store, *queued)

    def _next_change(self) -> tuple[MembershipChange, OnDone] | None:
        with self._lock:
            return self._changes.popleft() if self._changes else None

    async def _apply_change(
        self, store: LocalStore, change: MembershipChange, on_done: OnDone
    ) -> None:
        outcome: tuple[StoreError | None, int] = None, FAIL_REASON.UNKNOWN_OUTCOME
        try:
            await change(store)
            outcome = None, FAIL_REASON.SUCCESS
        except StoreError as error:
            outcome = error, FAIL_REASON.REQUEST_DENIED
        except Exception as error:
            self.contain(error)
        finally:  # also if the member ends meanwhile
            tell(on_done, *outcome)

    def _refuse_without_leader(self, store: LocalStore) -> None:
        if not self.conf.commandsWaitLeader and store.member.replica.state.leader is None:
            self._refuse(FAIL_REASON.MISSING_LEADER)

    def _ready(self) -> None:
        self._has_caught_up = True
        self._caught_up.set()
        self._changes_due.set()
        self._tell_program(self._announce_ready)
        if len(self.members()) > 1:
            self._announce_initial_values()
        if self.objects.not_in_log and self.store is not None:
            self.store.nursery.start_soon(_replace_log_by_snapshot, self.store.member.replica)

    def _announce_ready(self) -> None:
        """Run in the program's thread, so that no tick ends between `isReady()` and `onReady`."""
        if not self.is_ready:
            self.is_ready = True
            tell(self.conf.onReady)

    def _tell_program(self, callback: Callable[..., object] | None, *what: Any) -> None:
        if callback is not None:
            tell(self.loop.for_program(callback), *what)

    def _turned(self, now: SoftState) -> None:
        """Tell the program if this member's role has changed."""
        old, self.state = self.state, _STATES[now.role]
        if old != self.state:
            self._tell_program(self.conf.onStateChanged, old, self.state)

    def _send(self) -> None:
        self._scheduled = False
        assert self.store is not None
        member = self.store.member
        self._refuse_without_leader(self.store)
        if self._calls and self._under_way is None:
            part = next(self._initial_values, None)
            self._under_way = batch = Batch(self, [] if part else self._take())
            calls = [part] if part else [(each.method, each.arguments) for each in batch.calls]
            try:
                member.write(CallObjects(calls), batch)
            except Refused as error:
                log.warning("calls of replicated methods are refused", reason=str(error))
                batch.fail(FAIL_REASON.REQUEST_DENIED)
                member.reactor.call_soon(self.answered)

    def _take(self) -> list[PendingCall]:
        """Take the next calls that fit into one write from the queue."""
        calls, size = list[PendingCall](), 0
        with self._lock:
            while self._calls and len(calls) < BATCH_MAX:
                size += len(self._calls[0].arguments) + len(self._calls[0].method) + CALL_BYTES
                if calls and size > ARGUMENTS_BYTES_MAX:
                    break
                calls.append(self._calls.popleft())
                self._bytes -= len(calls[-1].arguments)
        return calls

    def _refuse(self, reason: int) -> None:
        refused = call_locked(self._lock, self._empty_queues)
        are_dropped = refused and self.failure is not None
        if are_dropped and call_locked(self._lock, self._count_dropped, len(refused)):
            log.warning(DROPPED, dropped=self._dropped, reason=str(self.failure))
        for on_done in refused:  # not those that callbacks add
            tell(on_done, None, reason)

    def _empty_queues(self) -> list[OnDone]:
        callbacks = [asked.on_done for asked in self._calls]
        callbacks += [on_done for _, on_done in self._changes]
        self._calls.clear()
        self._changes.clear()
        self._bytes = 0
        return callbacks

    def _count_dropped(self, count: int) -> bool:
        """Return whether to log the dropped calls, which is at most once a minute. A call without a
        callback has no other trace."""
        self._dropped += count
        if time.monotonic() < self._quiet_until_s:
            return False
        self._quiet_until_s = time.monotonic() + WARNING_US / 1e6
        return True

    def give_up(self, asked: PendingCall) -> None:
        """Remove a call from the queue. A call that was already sent may still be applied."""
        with self._lock:
            if asked in self._calls:
                self._calls.remove(asked)
                self._bytes -= len(asked.arguments)

    def contain(self, error: Exception) -> None:
        """Report an unexpected exception to the process's `Boundary`, which logs and counts it."""
        assert self.store is not None
        self.store.member.boundary.contain("request syncobj", error)

    def answered(self) -> None:
        """Note that the write of the previous batch of method calls has succeeded or failed, and
        write the next batch to the Raft log."""
        self._under_way = None
        self._send()

    def _end(self) -> None:
        # Queued calls were never sent, so they certainly failed. The write in flight may commit.
        self._refuse(FAIL_REASON.REQUEST_DENIED)
        if self._under_way is not None:
            self._under_way.fail(FAIL_REASON.UNKNOWN_OUTCOME)

    def compare(self, applied: int, digests: dict[str, int]) -> None:
        """If this member is the Raft leader, write the checksums of its replicated objects to the
        log, so that the followers can detect that their state has diverged. `applied` is the number
        of calls after which the checksums were taken. Any thread may call this."""
        self.soon(partial(self._compare, applied, digests))

    def compare_initial_values(self, checksums: dict[str, int]) -> None:
        """Warn of the attributes that a member has just started with other values. A snapshot
        replaces them, and does not show whether a method has changed them.

        This member then announces its own, so that the other one warns too.
        """
        found = {*differing(self.objects.checksums, checksums)} - self._answered_differences
        if found and self._has_caught_up:  # Before that, it may be of an earlier release.
            self._answered_differences |= found
            self.objects.warn_of_differences(checksums)
            self.soon(self._announce_initial_values)

    def _announce_initial_values(self) -> None:
        if self.objects.checksums and self.store is not None and self.failure is None:
            arguments = encode_arguments((-1, {}), {CHECKSUMS: self.objects.checksums})
            with suppress(Refused):  # The store is full, or there are too many attributes.
                call = CallObjects([(COMPARE, arguments)])
                self.store.member.write(call, lambda value, error: None)

    def _compare(self, applied: int, digests: dict[str, int]) -> None:
        if self.store is not None and self.failure is None:
            member = self.store.member
            if member.replica.state.leader == member.me:
                arguments = encode_arguments((applied, digests), {})
                member.write(CallObjects([(COMPARE, arguments)]), lambda value, error: None)
