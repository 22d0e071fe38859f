"""Decides for `/readyz` whether clients may use this broker, and gives the reasons if not."""

import json
from typing import NamedTuple


class ReadinessFacts(NamedTuple):
    """The parts of a broker's current state that decide whether it is ready for clients."""

    registered: bool
    """True if the broker's copy of the metadata shows this process as registered and not fenced."""
    controller: int | None
    """The controller's node id; None unless one is known and connected."""
    offline: tuple[str, ...]
    """The broker's offline replicas, each as `topic-partition`."""
    postponed: int
    """The number of new replicas whose creation waits for disk space."""
    draining: tuple[str, ...]
    """Those of the broker's reasons to drain that make it unready."""
    disk_nearly_full: bool
    engine_stuck: bool
    """True if the Raft engine makes no progress although the event loop runs. The process is then
    about to exit."""
    disk_shortage: str = "log.dirs.free.bytes.min"
    """The limit that a nearly full disk has reached."""


class CertificateExpiry(NamedTuple):
    """The times at which the TLS certificates of a listener expire, in seconds since 1970."""

    listener: str
    own: int | None
    """The earliest expiry in the listener's own certificate chain; None without one."""
    trusted: int | None
    """The earliest expiry among the certificates that the listener trusts."""
    problem: str = ""
    """Why renewed files are not in use, if there are any."""


class Readiness(NamedTuple):
    """The result of the readiness check. A broker is ready if there are no reasons against it."""

    reasons: tuple[str, ...]
    """Each entry is a sentence for the operator that explains why the broker is not ready."""

    @property
    def ready(self) -> bool:
        """Return whether clients may be sent to this broker."""
        return not self.reasons


OFFLINE_SHOWN = 5


def readiness(facts: ReadinessFacts) -> Readiness:
    """Return the result of the readiness check, with every reason not to use this broker."""
    reasons = []
    if facts.engine_stuck:
        reasons.append("the engine is stuck, and the process is about to exit")
    if facts.draining:
        reasons.append(f"the broker is draining: {'; '.join(facts.draining)}")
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
        reasons.append(f"the disk of log.dirs is nearly full ({facts.disk_shortage})")
    return Readiness(tuple(reasons))


def as_text(found: Readiness) -> str:
    """Format the body of `/readyz` as text: `ready`, or one line for each reason why the broker is
    not ready."""
    if found.ready:
        return "ready\n"
    return "".join(f"not ready: {reason}\n" for reason in found.reasons)


def as_json(found: Readiness) -> str:
    """Format the body of `/readyz` as a JSON object with the keys `ready` and `reasons`."""
    return json.dumps({"ready": found.ready, "reasons": list(found.reasons)}) + "\n"
