"""Notices that a client's member responds but cannot serve, and finds a member that can.

A follower behind a link that drops large packets gets heartbeats, and so knows its leader, but it
gets no entries. The client's own calls do not show that reliably: a watch without events looks the
same as a watch that misses them. So the client sends a *probe*, a linearizable read, which a member
answers only when it has applied all acknowledged writes.

A late answer alone is no reason to leave, because the whole store may be slow or without a
majority. The client moves only to a member that has answered the same probe much sooner.
"""

import socket
from collections.abc import Sequence
from math import inf

import trio

from metadata.rpc import OnAnswer, RpcAnswer
from metadata.store.auth.client import ClientAuthentication, Send
from metadata.store.auth.guests import REFUSED
from metadata.store.errors import PermissionDenied
from metadata.store.host.client_connections import StoreConnections
from metadata.store.host.dialling import Address, Dialling
from metadata.store.operations import WAIT_US, Range


def _send_probe(send: Send, on_answer: OnAnswer) -> None:
    send("read", [list(Range(b"\0", count_only=True)), 0], on_answer)


def _is_served(answer: RpcAnswer) -> bool:
    """Return whether the answer to a probe shows that the member is current. A member checks the
    permissions on keys only then, but it asks for a login at once."""
    if answer.error == REFUSED:
        return bool(answer.value[0] == PermissionDenied.__name__)
    return answer.error is None


class MemberStall:
    """Measures for how long a client's member has answered `status`, but no probe."""

    def __init__(self, send: Send) -> None:
        """`send` need not authenticate: a member at which the login stays pending is stalled."""
        self._send = send
        self.is_probing = False
        """Whether a probe is in flight."""
        self._current_s = -inf
        """The member has applied all writes that were acknowledged before this time."""
        self._probed_s: float | None = None
        """When the first probe was sent that has had no success."""
        self.since_s: float | None = None
        """When that probe had certainly arrived at the member."""
        self.duration_s = 0.0
        """For at least this long, the member has been unable to answer that probe."""

    def probe(self, max_age_s: float) -> None:
        """Send a probe, unless the member was current at most `max_age_s` ago.

        Any client's read renews the age in a member's status, so a busy member gets no probes.
        """
        now_s = trio.current_time()
        if self.is_probing or now_s - self._current_s <= max_age_s:
            return

        def answered(answer: RpcAnswer) -> None:
            self.is_probing = False
            if _is_served(answer):
                self._current_s = now_s
                self.reset()

        self.is_probing = True
        if self._probed_s is None:
            self._probed_s = now_s
        _send_probe(self._send, answered)

    def responded(self, asked_s: float, age_ms: int | None) -> None:
        """Note that the member has just answered a `status` that was sent at `asked_s`.

        On a slow link, a probe may wait long behind a large request or response, and moving would
        only repeat that transfer. Requests arrive in order, so only the time between two answered
        `status` requests counts, which the probe has spent at the member.
        """
        if age_ms is not None:
            self._current_s = max(self._current_s, asked_s - age_ms / 1000)
        if self._probed_s is None or self._current_s >= self._probed_s:
            self.reset()
        elif self.since_s is None:
            self.since_s = trio.current_time()
        else:
            self.duration_s = asked_s - self.since_s

    def reset(self) -> None:
        """End the present stall, if there is one."""
        self._probed_s = self.since_s = None
        self.duration_s = 0.0


async def find_serving_member(
    connections: StoreConnections,
    addresses: Sequence[Address],
    cluster_id: object,
    credentials: tuple[str, bytes] | None,
    limit_s: float,
) -> Address | None:
    """Return the address of a member of this store that answers a probe within `limit_s`, or None.

    Members are tried one at a time, because each accepts only a limited number of connections.
    """
    untried = list(addresses)
    while untried:
        with Dialling(connections, untried, patience=1) as dialling:
            reached = await dialling.first()
            if reached is None:
                return None
            address, sock, hello = reached
            is_same_store = hello.get("cluster") == cluster_id
            if is_same_store and await _serves(connections, sock, credentials, limit_s):
                return address
        untried.remove(address)
    return None


async def _serves(
    connections: StoreConnections,
    sock: socket.socket,
    credentials: tuple[str, bytes] | None,
    limit_s: float,
) -> bool:
    """Return whether the member at this new connection answers a probe within `limit_s`."""
    is_served = False

    def begun(connection: int) -> None:
        def send(operation: str, arguments: object, on_answer: OnAnswer) -> None:
            connections.rpc.call(connection, operation, arguments, on_answer, WAIT_US)

        request = send if credentials is None else ClientAuthentication(send, *credentials).call
        _send_probe(request, answered)

    def answered(answer: RpcAnswer) -> None:
        nonlocal is_served
        is_served = _is_served(answer)
        scope.cancel()

    with trio.move_on_after(limit_s) as scope:
        await connections.run(sock, begun)
    return is_served
