"""The audit log: one line for each refusal, failed authentication and administrative act.

The lines have the logger name `audit`, and say who did what, from where and on what. They never
have secrets, only names. Refusals and failed authentications are limited for each principal or
address, and in all; a line at the end of the window says how many were left out. What has changed
something is always logged.

Handlers refuse with `partitions.api.framework.authorization`, which writes here. Authentication
uses `services.audit.authentication_failed(peer, listener, mechanism, user, reason)`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Final

import structlog

from partitions.security.authorizer import Caller, Operation, Resource
from partitions.wire import ApiKey
from raftlog.logs import LineLimit
from raftlog.seams import Reactor

log = structlog.get_logger()

NAME: Final = "audit"

CAUSE_LINES_MAX: Final = 50
"""Refusals of one principal, or failed authentications from one address, in a window of 10 s."""
LINES_MAX: Final = 200
SUCCESSES: Final = ("NONE", "STARTED")
"""Outcomes that are always logged."""
RESOURCES_MAX: Final = 100
"""Resources in one line."""
CHARACTERS_MAX: Final = 255
"""Longer names are cut: clients choose them."""


class AuditLog:
    """One per broker."""

    def __init__(self, reactor: Reactor) -> None:
        self._refusals = LineLimit(reactor, CAUSE_LINES_MAX, LINES_MAX, _REFUSALS)
        self._authentications = LineLimit(reactor, CAUSE_LINES_MAX, LINES_MAX, _AUTHENTICATIONS)
        self.failed_authentications: Counter[str] = Counter()
        """By listener, including those without a line."""

    def refused(self, caller: Caller, operation: Operation, resource: Resource) -> None:
        """An authorizer has refused a request, or a part of it."""
        if self._refusals.may(str(caller.principal)):
            log.warning(
                "access refused",
                **_who(caller),
                operation=operation.name,
                resource=f"{resource.kind.name.lower()}:{shown(resource.name)}",
            )

    def authentication_failed(
        self, peer: str, listener: str, mechanism: str, user: str, reason: str
    ) -> None:
        """A client could not authenticate. `user` is what it claims to be, or empty; `reason` is a
        sentence for the operator, without the client's secrets."""
        self.failed_authentications[listener] += 1
        if self._authentications.may(peer.rpartition(":")[0]):
            log.warning(
                "login failed",
                logger=NAME,
                principal=f"User:{shown(user)}",
                peer=peer,
                listener=listener,
                mechanism=shown(mechanism),
                reason=reason,
            )

    def changed(self, caller: Caller, outcomes: Iterable[tuple[str, str]]) -> None:
        """An administrative request was carried out. `outcomes` has what it changed, without
        secrets, and the name of the error code. Resources with the same outcome share a line.
        Failures are limited like refusals."""
        by_outcome: dict[str, list[str]] = {}
        for resource, outcome in outcomes:
            by_outcome.setdefault(outcome, []).append(shown(resource))
        for outcome, resources in by_outcome.items():
            if outcome not in SUCCESSES and not self._refusals.may(str(caller.principal)):
                continue
            for start in range(0, len(resources), RESOURCES_MAX):
                some = ", ".join(resources[start : start + RESOURCES_MAX])
                log.info("administrative request", **_who(caller), resource=some, outcome=outcome)


def shown(name: str) -> str:
    """A client's text on one line of limited length."""
    name = name if len(name) <= CHARACTERS_MAX else f"{name[:CHARACTERS_MAX]}..."
    return name if name.isprintable() else ascii(name)


def _who(caller: Caller) -> dict[str, str]:
    return {
        "logger": NAME,
        "principal": shown(str(caller.principal)),
        "peer": caller.peer,
        "listener": caller.listener,
        "api": ApiKey(caller.api_key).name,
    }


def _sum_up(event: str, left_out: Counter[str]) -> None:
    (most, lines), *_ = left_out.most_common(1)
    log.warning(event, logger=NAME, lines=left_out.total(), most_from=shown(most), most_lines=lines)


_REFUSALS = partial(_sum_up, "refusals left out")
_AUTHENTICATIONS = partial(_sum_up, "failed logins left out")
