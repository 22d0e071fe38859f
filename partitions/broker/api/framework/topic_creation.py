"""Creates topics automatically when requests need them. Clients do not learn why a creation fails,
so the reason is logged."""

from collections.abc import Callable, Collection, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

import structlog

from metadata.cluster.quorum.controller_operations import CREATE_TOPICS
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.api.framework.controller_calls import ControllerCalls
from partitions.broker.api.framework.services import ControllerReply, ItemOutcome
from partitions.protocol.errors import ErrorCode
from raftlog.boundary import boundary_of

log = structlog.get_logger()

BY_DEFAULT: Final = -1
"""As a number of partitions or a replication factor, this selects the controller's default."""
MAKING_MAX: Final = 10_000
"""One `TopicCreation` waits for the automatic creation of at most this many topics at a time, over
all clients."""
REPEAT_US: Final = 60_000_000
"""If the automatic creation of topics keeps failing with the same error, that is logged again only
after this interval."""


def new_topic(
    name: str,
    partitions: int = BY_DEFAULT,
    replication_factor: int = BY_DEFAULT,
    configs: Mapping[str, str] = MappingProxyType({}),
) -> dict[str, Any]:
    """Describe a topic to create, in the form that `TopicCreation.begin` takes."""
    return {
        "name": name,
        "partitions": partitions,
        "replication_factor": replication_factor,
        "assignments": [],
        "configs": dict(configs),
    }


class TopicCreation:
    """Asks the controller for topics that requests need, such as unknown ones in Metadata.

    It asks only once for each topic, even if concurrent requests need it.
    """

    def __init__(self, calls: ControllerCalls, problem: str, **details: str) -> None:
        """`problem` and `details` are the message and the fields to log if a creation fails."""
        self._calls = calls
        self._problem = problem
        self._details = details
        self._making: set[str] = set()
        self._logged = ("", 0)
        """The last error that was logged, and when."""

    @property
    def making(self) -> Collection[str]:
        """Return the names of the topics that are being created automatically, including those that
        exist but whose leaders are not known to all brokers yet."""
        return self._making

    def begin(
        self,
        topics: Sequence[dict[str, Any]],
        context: RequestContext | None = None,
        refused: Callable[[str, str], None] = lambda name, reason: None,
        done: Callable[[], None] = lambda: None,
    ) -> None:
        """Create the topics, except those that are already being created.

        `context` is the request that names them, for its client's quota and the audit log.
        `refused` is called with the name of each topic that the controller does not create, and the
        reason. `done` is called when the controller has replied, or at once if nothing is sent to
        it.
        """
        topics = [topic for topic in topics if topic["name"] not in self._making]
        if (
            not topics
            or len(self._making) + len(topics) > MAKING_MAX
            or (context is not None and not self._count_partitions(context, topics))
        ):
            done()
            return
        names = [topic["name"] for topic in topics]
        self._making.update(names)

        def note(reply: ControllerReply) -> None:
            outcomes: Sequence[ItemOutcome | ControllerReply] = reply.items
            if reply.error is not ErrorCode.NONE:
                outcomes = [reply] * len(topics)
            if context is not None:
                self._record(context, names, outcomes)
            for name, outcome in zip(names, outcomes, strict=True):
                if outcome.error not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
                    refused(name, outcome.message or outcome.error.name)
                    self._log(name, outcome, self._calls.reactor.now_us())

        def replied(reply: ControllerReply) -> None:
            boundary_of(self._calls.reactor).run("request CREATE_TOPICS", note, reply)
            self._making.difference_update(names)
            done()

        arguments = {"items": topics, "validate_only": False}
        self._calls.controller.call(CREATE_TOPICS, arguments, replied)

    def decline(self, topic: str, reason: str) -> None:
        """Log that a topic is not created automatically."""
        outcome = ItemOutcome(ErrorCode.INVALID_TOPIC_EXCEPTION, reason)
        self._log(topic, outcome, self._calls.reactor.now_us())

    def _log(self, topic: str, outcome: ItemOutcome | ControllerReply, now_us: int) -> None:
        """Log why a topic could not be created. The same error code is logged again only after
        `REPEAT_US`, because every client request may cause it anew."""
        error, last_us = self._logged
        if error != outcome.error.name or now_us >= last_us + REPEAT_US:
            self._logged = (outcome.error.name, now_us)
            reason = outcome.message or outcome.error.name
            log.warning(self._problem, topic=topic, reason=reason, **self._details)

    def _record(
        self,
        context: RequestContext,
        names: Sequence[str],
        outcomes: Sequence[ItemOutcome | ControllerReply],
    ) -> None:
        """Record the created topics in the audit log. Failures are left out, because clients keep
        repeating those requests."""
        made = [
            (f"topic:{name}", outcome.error.name)
            for name, outcome in zip(names, outcomes, strict=True)
            if outcome.error is ErrorCode.NONE
        ]
        self._calls.audit.changed(context, made)

    def _count_partitions(self, context: RequestContext, topics: Sequence[dict[str, Any]]) -> bool:
        """Charge the partitions of the `topics` to be created to the client's
        `controller_mutation_rate` quota. Return False, and charge nothing, if the quota is
        exhausted."""
        quota = self._calls.mutation_quota(context)
        if quota is None:
            return True
        if quota.wait_us(self._calls.reactor.now_us()):
            return False
        default = self._calls.default_partitions()
        counts = [default if t["partitions"] == BY_DEFAULT else t["partitions"] for t in topics]
        user, client_id = context.principal.name, context.client_id or ""
        self._calls.controller.use_mutations(user, client_id, counts, False, lambda allowed: None)
        return True
