"""Writes, linearizable reads and response headers, for all of etcd's services."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from metadata.store.auth.changes import Actor, RequestUser
from metadata.store.auth.permissions import RequiredAccess
from metadata.store.errors import Refused, StoreError
from metadata.store.etcd.alarms import Alarms
from metadata.store.etcd.call import UNAVAILABLE, EtcdCall, GrpcStatus, Serve
from metadata.store.etcd.errors import TIMED_OUT, TOO_MANY_REQUESTS, status_of
from metadata.store.etcd.messages import ResponseHeader
from metadata.store.member import StoreMember
from metadata.store.operations import Operation
from metadata.store.pending import PendingRequests
from metadata.store.state.keyspace import Keyspace
from metadata.store.state.members import etcd_cluster_id, etcd_member_id
from raftlog.errors import GroupOffline
from raftlog.seams import Timer
from raftlog.time_slices import TimeSlices

REQUEST_US: Final = 7_000_000
"""A request that waits for a majority times out after this long, as in etcd."""
PENDING_MAX: Final = 100_000
"""At most this many requests may wait for a majority; further ones are rejected."""
SLICE_US: Final = 2_000
"""Deferred work for large reads, watches and waits for locks runs for about this many microseconds
at a time, before the event loop gets to do other things."""


class Rejected(Exception):
    """A service raises this to end its call with the given gRPC status."""

    def __init__(self, status: GrpcStatus) -> None:
        super().__init__(status.text)
        self.status = status


def end_for(call: EtcdCall, error: Exception) -> None:
    """End a call with the status that fits the exception which its service raised."""
    if isinstance(error, Rejected):
        call.end(error.status)
    elif isinstance(error, Refused):
        call.end(status_of(error))
    elif isinstance(error, GroupOffline):
        call.end(GrpcStatus(UNAVAILABLE, f"etcdserver: {error}"))
    else:
        call.fail(error)


def attempt(call: EtcdCall, step: Callable[..., object], *arguments: Any) -> None:
    """Run one step of a call's work, so that an exception ends only this call.

    Every callback of a service must go through this function or `guarded`.
    """
    try:
        step(*arguments)
    except Exception as error:
        end_for(call, error)


def guarded(serve: Serve) -> Serve:
    """Wrap a handler so that its exceptions end the call with an error status."""

    def guard(call: EtcdCall, request: Any) -> None:
        try:
            serve(call, request)
        except Exception as error:
            end_for(call, error)

    return guard


class _Work(TimeSlices):
    """Runs the services' deferred callbacks, a few milliseconds at a time.

    They wait while the state machine is in the middle of a log entry or a snapshot.
    """

    def __init__(self, member: StoreMember) -> None:
        super().__init__(member.reactor, SLICE_US)
        self._replica = member.replica

    def later(self, callback: Callable[[], None]) -> None:
        super().later(partial(self._unless_busy, callback))

    def _unless_busy(self, callback: Callable[[], None]) -> None:
        if self._replica.busy:
            self._replica.when_applied(0, partial(self.later, callback))
        else:
            callback()


class _Waiting:
    """A call whose write or linearizable read waits for a majority.

    It continues with `then`, or fails on an error or a timeout.
    """

    __slots__ = ("_call", "_number", "_pending", "_then")

    def __init__(self, pending: PendingRequests, call: EtcdCall, then: Callable[..., None]) -> None:
        self._pending = pending
        self._call = call
        self._then = then
        self._number = 0

    def begin(self, give_up: Callable[[], object], size: int) -> None:
        """Register the submitted request as pending, and start its timeout. `give_up` is called to
        stop the operation if the timeout expires, and `size` is the request's size in bytes."""
        self._number = self._pending.add(self._call, REQUEST_US, give_up, self._late, size)

    def _late(self) -> None:
        attempt(self._call, self._call.end, TIMED_OUT)

    def written(self, result: Any, error: StoreError | None) -> None:
        """Continue or fail the call with the write's outcome, unless it has timed out already."""
        if not self._pending.end(self._number):
            return
        if error is None:
            self._continue(result)
        else:
            attempt(self._call, self._refused, error)

    def _refused(self, error: StoreError) -> None:
        self._call.end(status_of(error))

    def current(self) -> None:
        """Continue the call, now that this member is up to date for a linearizable read."""
        if self._pending.end(self._number) and not self._call.ended:
            self._continue(())

    def _continue(self, arguments: Sequence[Any]) -> None:
        try:
            self._then(*arguments)
        except Exception as error:
            end_for(self._call, error)


class EtcdBackend:
    """The services' access to one member of the store."""

    def __init__(self, member: StoreMember, cluster_id: str) -> None:
        self.member = member
        self.auth, self.permissions = member.machine.auth, member.machine.permissions
        self.cluster_name = cluster_id
        self.cluster_id = etcd_cluster_id(cluster_id)
        self.member_id = self.id_of(member.me.node)
        self._header: tuple[object, Any] = None, None
        self._work = _Work(member)
        self.alarms = Alarms(member, self.member_id)

    @property
    def keys(self) -> Keyspace:
        """Return the keys and leases as this member has applied them so far."""
        return self.member.machine.keys

    def later(self, call: EtcdCall, step: Callable[[], None]) -> None:
        """Run the call's next step in a later time slice, so that other work comes first."""
        self._work.later(partial(attempt, call, step))

    def after(self, delay_us: int, call: EtcdCall, step: Callable[[], None]) -> Timer:
        """Run the call's next step after a delay, and return the timer."""
        reactor = self.member.reactor
        return reactor.call_at(reactor.now_us() + delay_us, partial(attempt, call, step))

    def id_of(self, node: int) -> int:
        """Return the id by which etcd's API knows the member with this node id."""
        return etcd_member_id(self.cluster_id, node)

    def header(self, revision: int = 0) -> Any:
        """Return a response header for `revision`, or for the current revision if that is 0.

        The object is cached and shared, which is safe because messages copy it.
        """
        wanted = revision or self.member.machine.keys.revision, self.member.replica.state.term
        if wanted != self._header[0]:
            self._header = wanted, self._new_header(wanted[0])
        return self._header[1]

    def cluster_header(self) -> Any:
        """Return a header with revision 0, for responses about the store's membership."""
        return self._new_header(0)

    def fill_header(self, header: Any, revision: int) -> None:
        """Fill in a response's header in place, which avoids a copy."""
        header.cluster_id, header.member_id = self.cluster_id, self.member_id
        header.revision, header.raft_term = revision, self.member.replica.state.term

    def _new_header(self, revision: int) -> Any:
        header = ResponseHeader()
        self.fill_header(header, revision)
        return header

    def write(
        self, call: EtcdCall, operation: Operation, then: Callable[[int, Any], None], size: int = 0
    ) -> None:
        """Apply a write, then call `then` with its revision and result. An error ends the call.

        `size` is the request's size in bytes. Raises Refused or Rejected if the write is not
        submitted.
        """
        self.write_as(self.actor(call) if self.auth.enabled else None, call, operation, then, size)

    def write_as(
        self,
        actor: Actor,
        call: EtcdCall,
        operation: Operation,
        then: Callable[[int, Any], None],
        size: int = 0,
    ) -> None:
        """Apply a write as `write` does, but with the permissions of `actor`."""
        self._refuse_if_full()
        if (refusal := self.alarms.refusal(operation)) is not None:
            raise Rejected(refusal)
        waiting, session = _Waiting(self.member.pending, call, then), self.member.session
        written = waiting.written
        self.member.write(operation, written, actor)
        waiting.begin(lambda: session.give_up(written), size)

    def confirmed(self, call: EtcdCall, serve: Serve, request: Any) -> None:
        """Serve the request linearizably: once this member has applied all acknowledged writes.

        The caller's access is checked again, because one of those writes may have revoked it.
        """
        self.when_current(call, lambda: self._serve_if_admitted(call, serve, request))

    def _serve_if_admitted(self, call: EtcdCall, serve: Serve, request: Any) -> None:
        if self.auth.enabled:
            self.admit(call)
        serve(call, request)

    def when_current(self, call: EtcdCall, then: Callable[[], None]) -> None:
        """Call `then` once this member has applied all writes acknowledged before. An error ends
        the call."""
        self._refuse_if_full()
        waiting, reads = _Waiting(self.member.pending, call, then), self.member.reads
        current = waiting.current
        reads.confirm(current)
        waiting.begin(lambda: reads.forget(current), 0)

    # --- permissions: these raise Refused

    def actor(self, call: EtcdCall) -> RequestUser | None:
        """Return the call's user: the one that its token names, or else its certificate."""
        if call.user is None and self.auth.enabled:
            token = call.token
            call.user = (
                self.member.authenticator.user_of(token)
                if token
                else RequestUser.certified(call.common_name)
            )
        return call.user

    def admit(self, call: EtcdCall) -> None:
        """Raise Refused unless the caller has the access that the call's method requires."""
        if call.need is not RequiredAccess.NOTHING:
            self.permissions.check(self.actor(call), call.need)

    def check_read(self, call: EtcdCall, key: bytes, end: bytes | None) -> None:
        """Raise Refused unless the caller may read the key range now."""
        if self.auth.enabled:
            self.permissions.check_read(self.actor(call), key, end)

    @property
    def overloaded(self) -> bool:
        """Return whether too many requests, or too many bytes of them, wait for a majority."""
        return self.member.pending.exceeds(PENDING_MAX, self.member.limits.pending_bytes)

    def _refuse_if_full(self) -> None:
        if self.overloaded:
            raise Rejected(TOO_MANY_REQUESTS)
