"""The readiness check: may clients use this broker, and if not, why."""

from __future__ import annotations

import json
from typing import NamedTuple


class ReadinessFacts(NamedTuple):
    """The current state that readiness depends on."""

    registered: bool
    """The image here holds this process's registration, and it is not fenced."""
    controller: int | None
    """The controller's node, if one is known and connected."""
    offline: tuple[str, ...]
    """Offline replicas here, as `topic-partition`."""
    postponed: int
    """New replicas that are postponed because the disk has no space."""
    draining: bool
    disk_nearly_full: bool
    engine_stuck: bool
    """The engine does nothing although the event loop runs: the process is about to end."""


class CertificateExpiry(NamedTuple):
    """When the certificates of a port end, in seconds since 1970. None: it has no such one."""

    listener: str
    own: int | None
    """The first end in its own chain."""
    trusted: int | None
    """The first end among those that it trusts."""


class Readiness(NamedTuple):
    """Ready if there are no reasons against it."""

    reasons: tuple[str, ...]
    """Sentences."""

    @property
    def ready(self) -> bool:
        """May clients be sent to this broker?"""
        return not self.reasons


OFFLINE_SHOWN = 5


def readiness(facts: ReadinessFacts) -> Readiness:
    """All reasons not to send clients to this broker."""
    reasons = []
    if facts.engine_stuck:
        reasons.append("the engine is stuck, and the process is about to end")
    if facts.draining:
        reasons.append(
            "the broker is draining: it is stopping, was drained, or its disk is full or slow"
        )
    if not facts.registered:
        reasons.append("the broker is not registered with the controller, or is fenced")
    if facts.controller is None:
        reasons.append(
            "the metadata quorum is not reachable: no controller is known and connected; is a "
            "majority of the voters running?"
        )
    if facts.offline:
        shown = ", ".join(facts.offline[:OFFLINE_SHOWN])
        more = len(facts.offline) - OFFLINE_SHOWN
        rest = f" and {more} more" if more > 0 else ""
        reasons.append(f"replicas are offline here: {shown}{rest}; see the broker's log")
    if facts.postponed:
        reasons.append(f"{facts.postponed} new replicas wait for disk space; see the broker's log")
    if facts.disk_nearly_full:
        reasons.append("the disk of log.dirs is nearly full (log.dirs.free.bytes.min)")
    return Readiness(tuple(reasons))


def as_text(found: Readiness) -> str:
    """As text: `ready`, or one reason per line."""
    if found.ready:
        return "ready\n"
    return "".join(f"not ready: {reason}\n" for reason in found.reasons)


def as_json(found: Readiness) -> str:
    """As JSON: whether it is ready, and the reasons."""
    return json.dumps({"ready": found.ready, "reasons": list(found.reasons)}) + "\n"
