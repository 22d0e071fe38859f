"""The audit log, with one line for each unauthorized request, failed authentication and
administrative request.

The lines have the logger name `audit`, and say who did what, from where and on what. They have only
names, and never secrets. Unauthorized requests and failed authentications are rate-limited for each
principal or address, and in total; a line at the end of each 10 s period says how many were left
out. A request that has changed something is always logged.

Request handlers refuse requests through `partitions.broker.api.framework.authorization`, which
writes here. Authentication uses `services.audit.authentication_failed(peer, listener, mechanism,
user, reason)`.
"""

from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Final

import structlog

from metadata.input.partition_names import shortened
from partitions.broker.security.authorizer import Caller, Operation, Resource
from partitions.protocol.wire import ApiKey
from raftlog.logs import LineLimit
from raftlog.seams import Reactor

log = structlog.get_logger()

NAME: Final = "audit"

CAUSE_LINES_MAX: Final = 50
"""Within 10 s, the audit log gets at most this many lines about one principal's unauthorized
requests, or about failed authentications from one address."""
LINES_MAX: Final = 200
SUCCESSES: Final = ("NONE", "STARTED")
"""Administrative requests with these outcomes are logged without a rate limit."""
RESOURCES_MAX: Final = 100
"""One line of the audit log names at most this many resources. Further ones go to another line."""
GROUPS_MAX: Final = 20
"""One line names at most this many of the user's groups, and counts the others."""
CHARACTERS_MAX: Final = 255
"""Names are truncated to this length in the audit log, because clients choose them."""


class AuditLog:
    """A broker's audit log, with rate limits on the lines that clients can provoke."""

    def __init__(self, reactor: Reactor) -> None:
        self._refusals = LineLimit(reactor, CAUSE_LINES_MAX, LINES_MAX, _REFUSALS)
        self._authentications = LineLimit(reactor, CAUSE_LINES_MAX, LINES_MAX, _AUTHENTICATIONS)
        self.failed_authentications: Counter[str] = Counter()
        """By listener, including those that the rate limit kept out of the log."""

    def refused(self, caller: Caller, operation: Operation, resource: Resource) -> None:
        """Log that the authorizer has refused a request, or a part of one."""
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
        """Count and log a failed authentication. `user` is the name that the client claimed, or
        empty. `reason` is a sentence for the operator, and must not contain the client's
        secrets."""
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
        """Log an administrative request that was carried out.

        `outcomes` pairs each resource that it tried to change (without secrets) with the name of
        the error code. Resources with the same outcome share a line. Failures are rate-limited like
        refusals.
        """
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
    """Make a client's text safe to log: truncate it, and escape it if it has unprintable
    characters."""
    name = name if len(name) <= CHARACTERS_MAX else f"{name[:CHARACTERS_MAX]}..."
    return name if name.isprintable() else ascii(name)


def _who(caller: Caller) -> dict[str, str]:
    who = {
        "logger": NAME,
        "principal": shown(str(caller.principal)),
        "peer": caller.peer,
        "listener": caller.listener,
        "api": ApiKey(caller.api_key).name,
    }
    if groups := caller.principal.groups:
        who["groups"] = shortened([shown(each) for each in sorted(groups)], 0, "group", GROUPS_MAX)
    return who


def _sum_up(event: str, left_out: Counter[str]) -> None:
    (most, lines), *_ = left_out.most_common(1)
    log.warning(event, logger=NAME, lines=left_out.total(), most_from=shown(most), most_lines=lines)


_REFUSALS = partial(_sum_up, "refusals left out")
_AUTHENTICATIONS = partial(_sum_up, "failed logins left out")
