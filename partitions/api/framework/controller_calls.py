"""Forwards a request's items to the controller and copies its reply into the answers.

All that they change is recorded in the audit log, also if the client does not wait for it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from partitions.api.framework.context import Answer, Body, CancellablePending, RequestContext
from partitions.api.framework.services import ControllerReply, Services
from partitions.errors import ErrorCode
from partitions.security.quotas import Allowance

TIMEOUT_MS_MAX = 120_000
"""Upper limit of a client's time-out."""
QUOTA_MESSAGE = (
    "the quota of created and deleted partitions is used up (controller_mutation_rate): try again "
    "after throttle_time_ms"
)

Show = Callable[[Any, Mapping[str, Any]], None]
"""Writes the values of a successful outcome into its answer."""


class Items:
    """The answers of a request, in order, and the items among them for the controller."""

    __slots__ = ("answers", "asked", "open", "subjects")

    def __init__(self) -> None:
        self.answers: list[Any] = []
        self.open: list[Any] = []
        self.asked: list[dict[str, Any]] = []
        self.subjects: list[str] = []

    def ask(self, answer: Any, item: dict[str, Any], subject: str) -> None:
        """Add an item for the controller. `subject` says in the audit log what it changes: it must
        not contain secrets."""
        self.answers.append(answer)
        self.subjects.append(subject)
        self.open.append(answer)
        self.asked.append(item)

    def refuse(self, answer: Any, code: ErrorCode, message: str | None) -> None:
        """Refuse the item without asking the controller."""
        fail(answer, code, message)
        self.answers.append(answer)

    def refuse_after(self, allowed: int, code: ErrorCode, message: str) -> None:
        """Refuse all items for the controller but the first `allowed`."""
        for answer in self.open[allowed:]:
            fail(answer, code, message)
        for some in (self.open, self.asked, self.subjects):
            del some[allowed:]


def fail(answer: Any, code: ErrorCode, message: str | None) -> None:
    """Write an error into an answer with the usual two fields."""
    answer.error_code = code.value
    answer.error_message = message


class Mutations(NamedTuple):
    """For requests that create or delete partitions, which the client's quota may limit."""

    partitions: Callable[[Services, Mapping[str, Any]], int]
    """The number of partitions of an item."""
    strict_since: int
    """The first version whose clients know THROTTLING_QUOTA_EXCEEDED. Others only have to wait."""


class ControllerCall(CancellablePending):
    """Resolves with `body` when the controller has replied, or at the time-out."""

    __slots__ = ("_body", "_record", "_timeout", "_open", "_show")

    def __init__(
        self,
        body: Body,
        open_answers: list[Any],
        show: Show | None,
        record: Callable[[ControllerReply], None],
    ) -> None:
        super().__init__()
        self._record = record
        self._body = body
        self._open = open_answers
        self._show = show

    def start(
        self, services: Services, operation: str, arguments: Mapping[str, Any], when_us: int
    ) -> None:
        """Call the controller. New partitions have half of the time to elect leaders: the client,
        whose time-out started earlier, must still receive the response."""
        self._timeout = services.timeouts.add(when_us, self._expire)
        self._call(services, operation, arguments, when_us)

    def start_limited(
        self,
        services: Services,
        context: RequestContext,
        operation: str,
        arguments: Mapping[str, Any],
        when_us: int,
        items: Items,
        mutations: Mutations,
    ) -> None:
        """Like `start`, but only with the items that the client's quota allows."""
        self._timeout = services.timeouts.add(when_us, self._expire)

        def counted(allowed: int) -> None:
            if self.done:
                return
            items.refuse_after(allowed, ErrorCode.THROTTLING_QUOTA_EXCEEDED, QUOTA_MESSAGE)
            if items.asked:
                self._call(services, operation, arguments, when_us)
            else:
                self._timeout.cancel()
                self.resolve(self._body)

        counts = [mutations.partitions(services, item) for item in items.asked]
        strict = context.api_version >= mutations.strict_since
        user, client_id = context.principal.name, context.client_id or ""
        services.controller.use_mutations(user, client_id, counts, strict, counted)

    def _call(
        self, services: Services, operation: str, arguments: Mapping[str, Any], when_us: int
    ) -> None:
        now_us = services.reactor.now_us()
        services.controller.call(operation, arguments, self._replied, (now_us + when_us) // 2)

    def cancel(self) -> None:
        """The client has left; the controller may still carry out the request."""
        self._timeout.cancel()
        self.done = True

    def _replied(self, reply: ControllerReply) -> None:
        self._timeout.cancel()
        self._record(reply)
        if self.done:
            return
        self.resolve_with(lambda: self._filled(reply))

    def _filled(self, reply: ControllerReply) -> Body:
        if reply.error is not ErrorCode.NONE:
            self._fail_all(reply.error, reply.message)
            return self._body
        for answer, outcome in zip(self._open, reply.items, strict=True):
            if outcome.error is not ErrorCode.NONE:
                fail(answer, outcome.error, outcome.message)
            elif self._show is not None:
                self._show(answer, outcome.values)
        return self._body

    def _expire(self) -> None:
        self._fail_all(
            ErrorCode.REQUEST_TIMED_OUT,
            "the controller did not respond in time; the request may still take effect",
        )
        self.resolve(self._body)

    def _fail_all(self, code: ErrorCode, message: str | None) -> None:
        for answer in self._open:
            fail(answer, code, message)


def forward(
    services: Services,
    context: RequestContext,
    operation: str,
    extra: Mapping[str, Any],
    items: Items,
    body: Body,
    timeout_ms: int,
    show: Show | None = None,
    mutations: Mutations | None = None,
) -> Answer:
    """Answer with `body` when the controller has replied; at once if no item is forwarded."""
    if not items.asked:
        return body

    def record(reply: ControllerReply) -> None:
        if not extra.get("validate_only"):
            outcomes = reply.items or [reply] * len(items.subjects)
            names = [outcome.error.name for outcome in outcomes]
            services.audit.changed(context, zip(items.subjects, names, strict=False))

    call = ControllerCall(body, items.open, show, record)
    when_us = context.received_us + max(0, min(timeout_ms, TIMEOUT_MS_MAX)) * 1000
    arguments = {"items": items.asked, **extra}
    if extra.get("validate_only") or mutation_quota(services, context) is None:
        mutations = None
    if mutations is None:
        call.start(services, operation, arguments, when_us)
    else:
        call.start_limited(services, context, operation, arguments, when_us, items, mutations)
    return call


def mutation_quota(services: Services, context: RequestContext) -> Allowance | None:
    """The client's quota of created and deleted partitions, if it has one."""
    if not services.quotas.active:
        return None
    now_us = services.reactor.now_us()
    limits = services.quotas.of(context.principal.name, context.client_id, now_us)
    return None if limits is None else limits.mutations


def default_partitions(services: Services) -> int:
    """The number of partitions of a new topic for which the client gives none."""
    return int(services.configs.of_broker()["num.partitions"].text or 1)
