"""etcd's service `Lease`, which grants, renews and revokes leases."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final

from metadata.store.etcd.call import EtcdCall
from metadata.store.etcd.errors import NO_LEADER, TIMED_OUT, TOO_MANY_REQUESTS, TTL_TOO_LARGE
from metadata.store.etcd.messages import (
    LeaseGrantResponse,
    LeaseKeepAliveResponse,
    LeaseLeasesResponse,
    LeaseRevokeResponse,
    LeaseStatus,
    LeaseTimeToLiveResponse,
)
from metadata.store.etcd.pieces import Large, Mapped
from metadata.store.etcd.services.backend import REQUEST_US, EtcdBackend, Rejected, attempt
from metadata.store.etcd.services.sending import reply_in_pieces
from metadata.store.lessor import OnLeft
from metadata.store.operations import GONE, TTL_SECONDS_MAX, Grant, Revoke

TTL_SECONDS_MIN: Final = 2
"""A shorter TTL is raised to this, as in etcd: the lease could expire during an election."""
RETRY_US: Final = 50_000
ID_BITS: Final = 63
LEASE_MAX: Final = 2**ID_BITS - 1


def new_id(backend: EtcdBackend) -> int:
    """Return a random, nonzero lease id, which is unique in practice."""
    return backend.member.reactor.random.getrandbits(ID_BITS) or 1


def _seconds(left_ms: int) -> int:
    """Convert to seconds, rounding up so that a lease that was just renewed shows its full TTL."""
    return -(-left_ms // 1000)


class LeaseService:
    """Serves `Lease`. Remaining times come from the leader, whose clock alone expires leases."""

    def __init__(self, backend: EtcdBackend) -> None:
        self._backend = backend

    def grant(self, call: EtcdCall, request: Any) -> None:
        """Grant a lease, with an id of the client's choice or a random one."""
        if request.TTL > TTL_SECONDS_MAX:
            raise Rejected(TTL_TOO_LARGE)
        lease = request.ID or new_id(self._backend)
        ttl = max(request.TTL, TTL_SECONDS_MIN)

        def granted(revision: int, answer: None) -> None:
            header = self._backend.header(revision)
            call.reply(LeaseGrantResponse(header=header, ID=lease, TTL=ttl))

        self._backend.write(call, Grant(lease, ttl), granted)

    def revoke(self, call: EtcdCall, request: Any) -> None:
        """Revoke a lease, and delete its keys."""

        def revoked(revision: int, answer: None) -> None:
            call.reply(LeaseRevokeResponse(header=self._backend.header(revision)))

        self._backend.write(call, Revoke(request.ID), revoked)

    def keep_alive(self, call: EtcdCall, request: Any) -> None:
        """Renew a lease."""
        backend = self._backend
        backend.permissions.check_renewal(backend.actor(call), request.ID, backend.keys.leases)
        if call.state is None:
            call.state = _KeepAlives(call, self._backend)
        call.state.renew(request.ID)

    def time_to_live(self, call: EtcdCall, request: Any) -> None:
        """Reply with a lease's remaining time, and with its keys if the client asks for them."""
        lease = request.ID

        def told(left_ms: int) -> None:
            if self._backend.auth.enabled:  # The wait may have revoked the caller's access.
                self._backend.admit(call)
            self._check_listing(call, [lease] if request.keys else [])
            if self._backend.member.machine.busy:
                self._backend.later(call, lambda: told(left_ms))
                return
            leases, header = self._backend.keys.leases, self._backend.header()
            granted = leases.ttl(lease)
            if left_ms == GONE or granted is None:
                call.reply(LeaseTimeToLiveResponse(header=header, ID=request.ID, TTL=-1))
                return
            left = min(left_ms // 1000, granted - 1)  # rounded down, and some time has passed
            response = LeaseTimeToLiveResponse(
                header=header, ID=lease, TTL=left, grantedTTL=granted
            )
            if request.keys:
                keys = Mapped(memoryview, leases.keys(lease))
                reply_in_pieces(self._backend, call, [Large(response, ("keys", keys))])
            else:
                call.reply(response)

        ask = partial(self._backend.member.lessor.left, lease)
        _LeaderRequest(self._backend, call, ask, told).send_when_current()

    def _check_listing(self, call: EtcdCall, listed: Iterable[int]) -> None:
        backend = self._backend
        backend.permissions.check_listing(backend.actor(call), listed, backend.keys.leases)

    def list(self, call: EtcdCall, request: Any) -> None:
        """List the ids of all leases."""
        self._backend.confirmed(call, self._list, request)

    def _list(self, call: EtcdCall, request: Any) -> None:
        self._check_listing(call, self._backend.keys.leases)
        leases = Mapped(lambda lease: LeaseStatus(ID=lease), list(self._backend.keys.leases))
        response = Large(LeaseLeasesResponse(header=self._backend.header()), ("leases", leases))
        reply_in_pieces(self._backend, call, [response])


class _LeaderRequest:
    """A request about a lease, which is repeated through an election for as long as a put waits."""

    def __init__(
        self,
        backend: EtcdBackend,
        call: EtcdCall,
        ask: Callable[[OnLeft], None],
        then: Callable[[int], None],
    ) -> None:
        self._backend = backend
        self._member = backend.member
        self._call = call
        self._ask = ask
        self._then = then
        self._number = 0
        """Its number among the member's pending requests, once it has had to wait. A renewal that
        the leader answers is not counted, so that a flood of writes makes no lease expire."""

    def send(self) -> None:
        if self._call.ended:
            self._member.pending.end(self._number)
        else:
            attempt(self._call, self._ask, partial(attempt, self._call, self._answered))

    def send_when_current(self) -> None:
        """Send it once a leader has confirmed that this member is up to date. Raises Rejected."""
        if self._call.ended:
            self._member.pending.end(self._number)
            return
        if not self._number:
            if self._backend.overloaded:
                raise Rejected(TOO_MANY_REQUESTS)
            give_up = partial(self._member.reads.forget, self.send)
            self._number = self._member.pending.add(self._call, REQUEST_US, give_up, self._late)
        self._member.reads.confirm(self.send)

    def _answered(self, left_ms: int | None) -> None:
        if left_ms is None:
            self._backend.after(RETRY_US, self._call, self.send_when_current)
        else:
            self._member.pending.end(self._number)
            self._then(left_ms)

    def _late(self) -> None:
        has_leader = self._member.replica.state.leader is not None
        attempt(self._call, self._call.end, TIMED_OUT if has_leader else NO_LEADER)


class _KeepAlives:
    """A stream of keep-alives, which ends once the client's last one is answered."""

    def __init__(self, call: EtcdCall, backend: EtcdBackend) -> None:
        self._call = call
        self._backend = backend
        self._pending = 0
        self._last = False
        call.on_last_request = self._finish

    def renew(self, lease: int) -> None:
        """Renew a lease. If the lease does not exist, the response has a TTL of 0."""
        self._pending += 1

        def renewed(left_ms: int) -> None:
            self._pending -= 1
            granted = self._backend.keys.leases.ttl(lease)  # this member may not know it yet
            ttl = 0 if left_ms == GONE else granted or _seconds(left_ms)
            header = self._backend.header()
            self._call.send(LeaseKeepAliveResponse(header=header, ID=lease, TTL=ttl))
            if self._last:
                self._finish()

        ask = partial(self._backend.member.lessor.keep_alive, lease)
        _LeaderRequest(self._backend, self._call, ask, renewed).send()

    def _finish(self) -> None:
        self._last = True
        if not self._pending:
            self._call.end()
