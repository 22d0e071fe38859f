"""Decides whether a broker drains, and why, from its own troubles and its peers' conditions.

Most causes always drain a broker. The `OPTIONAL` ones only make it a worse leader than a healthy
broker, and three rules keep a hand-over from doing more harm than such a fault:

- A broker begins only if at most half of the brokers are suspect, counting itself. It announces a
  suspicion seconds before it acts, so if a fault hits all brokers, nothing moves.
- It goes on when others become suspect later, or they would take turns. It stops only if more than
  half really drain, or, for a slow disk, if more than half of the disks stay slow.
- After starvation or lost appends it waits a minute, and each relapse doubles that wait. It cuts
  the wait short for a peer that drains because of its disk or its links, but not for a starved
  one: starvation may follow the load from broker to broker.
"""

from collections.abc import Mapping, Set
from enum import Enum, Flag, auto
from typing import Final, NamedTuple

WAIT_MIN_US: Final = 60_000_000
WAIT_MAX_US: Final = 3_600_000_000


class PeerState(Flag):
    """What the other brokers know about a broker."""

    NONE = 0
    CONNECTED = auto()
    DRAINING = auto()
    MUST_DRAIN = auto()
    """It is stopping, was drained or has a full disk, so its draining confirms no suspicion."""
    DISK_SUSPECT = auto()
    """Its last syncs were slow."""
    DISK_SLOW = auto()
    """They have been slow for as long as it takes to drain."""
    DISK_STALLS = auto()
    """Its disk is too slow to store a vote in time for an election."""
    SUSPECT = auto()
    """It has signs of starvation, or of appends that reach no follower."""
    RECOVERING = auto()
    """Those signs are gone, and it waits before it leads again."""
    BAD_LINK = auto()
    """Its appends do not reach some broker, so it gets no leaderships back."""
    ANY_SUSPECT = SUSPECT | DISK_SUSPECT


class DrainReason(Enum):
    """Why a broker should not lead. The values are shown in its log, in health and by `/readyz`."""

    STOPPING = "it is stopping"
    REQUESTED = "it was drained (broker.drain.enable)"
    DISK_FULL = "its disk is nearly full"
    DISK_HANGS = "its disk hangs"
    DISK_SLOW = "its disk is slow (log.dirs.sync.ms.max)"
    NO_CONTROLLER = "it has reached no controller since its start"
    STARVED = "its process is starved"
    APPENDS_LOST = "its appends do not arrive"


STAYS_READY: Final = frozenset({DrainReason.STARVED, DrainReason.APPENDS_LOST})
"""These do not fail readiness. They outlast their cause by up to an hour, in which a rolling
restart would wait for a broker that works."""
OPTIONAL: Final = STAYS_READY | {DrainReason.DISK_SLOW}
"""With only these reasons, nothing is gained by a successor that has such trouble too."""
DISK_REASONS: Final = frozenset({DrainReason.DISK_HANGS, DrainReason.DISK_SLOW})


class DrainDecision(NamedTuple):
    """Why a broker drains, and what the next decision has to know of the past."""

    reasons: frozenset[DrainReason] = frozenset()
    automatic: DrainReason | None = None
    """The one of `reasons` that outlasts its cause by `wait_us`."""
    wait_us: int = 0
    until_us: int = 0
    """When that wait ends, or when the last one has ended."""


def having(peers: Mapping[int, PeerState], condition: PeerState) -> set[int]:
    """Return the peers for which any flag of `condition` holds."""
    return {node for node, each in peers.items() if each & condition}


def next_wait_us(last_wait_us: int, led_us: int) -> int:
    """Return how long a broker must be healthy, if it drains again after leading for `led_us`."""
    is_relapse = last_wait_us > 0 and led_us < WAIT_MAX_US
    return min(2 * last_wait_us, WAIT_MAX_US) if is_relapse else WAIT_MIN_US


def decide(
    before: DrainDecision,
    causes: Set[DrainReason],
    peers: Mapping[int, PeerState],
    brokers: int,
    now_us: int,
) -> DrainDecision:
    """Return why a broker drains, given the `causes` that hold now and the number of `brokers`."""
    draining = having(peers, PeerState.DRAINING) - having(peers, PeerState.MUST_DRAIN)
    drained = draining & having(peers, PeerState.ANY_SUSPECT)
    has_begun = bool(before.reasons & (OPTIONAL | DISK_REASONS))
    reasons = set(causes - OPTIONAL)
    if DrainReason.DISK_SLOW in causes and (has_begun or _may_begin(DrainReason.DISK_SLOW, peers)):
        if _at_most_half(drained | having(peers, PeerState.DISK_SLOW), brokers):
            reasons.add(DrainReason.DISK_SLOW)

    _, automatic, wait_us, until_us = before
    cause = next((c for c in (DrainReason.APPENDS_LOST, DrainReason.STARVED) if c in causes), None)
    if cause and (has_begun or _may_begin(cause, peers)) and _at_most_half(drained, brokers):
        if not automatic:
            wait_us = next_wait_us(wait_us, now_us - until_us)
        automatic, until_us = cause, now_us + wait_us
    if not cause:  # A broker that only waits is the first to make way.
        drained |= draining & having(peers, PeerState.RECOVERING)
    if automatic and now_us < until_us and _at_most_half(drained, brokers):
        return DrainDecision(frozenset({*reasons, automatic}), automatic, wait_us, until_us)
    return DrainDecision(frozenset(reasons), None, wait_us, min(until_us, now_us))


def _may_begin(cause: DrainReason, peers: Mapping[int, PeerState]) -> bool:
    connected, suspects = having(peers, PeerState.CONNECTED), having(peers, PeerState.ANY_SUSPECT)
    if cause is DrainReason.DISK_SLOW:
        return _at_most_half(suspects, len(connected) + 1)
    if cause is DrainReason.STARVED:
        suspects |= having(peers, PeerState.RECOVERING)
    successors = connected - suspects - having(peers, PeerState.DRAINING)
    return bool(successors) and _at_most_half(suspects, len(suspects | connected) + 1)


def _at_most_half(others: Set[int], brokers: int) -> bool:
    """Return whether this broker and the `others` are at most half of so many `brokers`."""
    return 2 * (len(others) + 1) <= brokers
