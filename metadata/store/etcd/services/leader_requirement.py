"""Fails the calls that require a leader while their member knows none.

A client asks for that with the metadata `hasleader: true` (Go's `WithRequireLeader`), so that it
can leave a member that is cut off. As in etcd, a new call fails at once. An open stream outlasts an
election, and a call with a single response is not interrupted.
"""

from typing import Final

from metadata.store.etcd.call import EtcdCall
from metadata.store.etcd.errors import NO_LEADER
from metadata.store.etcd.services.backend import attempt
from metadata.store.member import StoreMember
from raftlog.boundary import PeriodicTask

LEADERLESS_US: Final = 3_000_000
"""An open stream fails after its member has had no leader for this long."""
CHECK_US: Final = 500_000


class LeaderRequirement:
    """The calls at one member that require a leader."""

    def __init__(self, member: StoreMember) -> None:
        self._member = member
        self._started_us = member.reactor.now_us()
        self._streams: dict[EtcdCall, None] = {}
        self._leaderless_us = 0
        self._checks = PeriodicTask(member.reactor, "store leader requirement", self._check)

    def admit(self, call: EtcdCall, *, is_stream: bool) -> bool:
        """End a new call if there is no leader. Return whether the call goes on."""
        if call in self._streams:
            return True
        if not (self._has_leader() or self._is_starting()):
            call.end(NO_LEADER)
            return False
        if is_stream:
            if not self._streams:
                self._checks.after(CHECK_US)
            self._leaderless_us = 0
            self._streams[call] = None
        return True

    def _has_leader(self) -> bool:
        return self._member.replica.state.leader is not None

    def _is_starting(self) -> bool:
        """Return whether the member still gets time to find its first leader.

        etcd only begins to serve once it has one, so clients expect no error after a start.
        """
        return self._member.reactor.now_us() - self._started_us < LEADERLESS_US

    def _check(self) -> None:
        self._leaderless_us = 0 if self._has_leader() else self._leaderless_us + CHECK_US
        if self._leaderless_us > LEADERLESS_US:
            for call in list(self._streams):
                attempt(call, call.end, NO_LEADER)
        self._streams = {call: None for call in self._streams if not call.ended}
        if self._streams:
            self._checks.after(CHECK_US)
