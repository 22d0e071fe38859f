"""Defines the timeouts and limits of the Raft core. Times are microseconds of the caller's
monotonic clock."""

from typing import NamedTuple, Protocol

from raftlog.errors import Misconfigured


class Randrange(Protocol):
    """A replica draws its random election timeouts from this interface, which a seeded
    `random.Random` implements."""

    def randrange(self, start: int, stop: int, /) -> int:
        """Return a random integer from `start` up to, but not including, `stop`."""


class Timing(NamedTuple):
    """A replica's timeouts and flow control limits, which should be the same in all of a group."""

    heartbeat_us: int = 50_000
    """A leader sends heartbeats, and retries what is unanswered, at this interval."""
    election_min_us: int = 300_000
    """A follower that heard from a leader within this time votes for no other."""
    election_max_us: int = 600_000
    """A follower campaigns after a random time between `election_min_us` and this. A leader that
    hears no quorum for this long steps down."""
    max_inflight_messages: int = 64
    """A leader has at most this many unacknowledged appends in flight to each follower."""
    max_inflight_bytes: int = 8 << 20
    """A leader stops sending to a follower when this much payload is unacknowledged. One append is
    always allowed."""
    max_append_bytes: int = 1 << 20
    """One append carries at most this much payload, but always at least one entry."""
    max_uncommitted_bytes: int = 64 << 20
    """A leader refuses proposals that would raise its uncommitted payload above this size. One
    entry is always allowed."""
    eager_commit: bool = False
    """Send a new commit index to followers at once, not with the next append or heartbeat."""
    lease_reads: bool = False
    """Answer reads from a lease, which relies on clocks (see `raftlog.core.reads`). All replicas of
    a group must agree: a follower without this setting may vote during the leader's lease."""
    clock_drift_ppm: int = 10_000
    """Leases assume that no clock drifts by more than this many parts per million, and are
    shortened accordingly."""

    @property
    def lease_us(self) -> int:
        """Return how long a read lease lasts, counted from the start of the ReadIndex round that a
        quorum confirmed."""
        drift = self.clock_drift_ppm
        return self.election_min_us * (1_000_000 - drift) // (1_000_000 + drift)

    def validated(self) -> Timing:
        """Return this object, or raise Misconfigured with the name of the invalid setting."""
        if not 0 <= self.clock_drift_ppm < 1_000_000:
            raise Misconfigured(
                f"clock_drift_ppm must be from 0 to 999999, got {self.clock_drift_ppm}"
            )
        if not 0 < self.heartbeat_us < self.election_min_us <= self.election_max_us:
            raise Misconfigured(
                "raft times must satisfy 0 < heartbeat_us < election_min_us <= election_max_us, "
                f"got {self.heartbeat_us}, {self.election_min_us}, {self.election_max_us}"
            )
        for name in self._fields[3:7]:
            if getattr(self, name) < 1:
                raise Misconfigured(f"{name} must be at least 1, got {getattr(self, name)}")
        return self
