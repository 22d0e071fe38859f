"""Forwards a request's items, such as topics or ACLs, to the controller, and copies its reply into
their results.

Every change is recorded in the audit log, even if the client does not wait for it.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple, Protocol

from partitions.broker.api.framework.context import (
    Answer,
    CancellablePending,
    RequestContext,
    guarded,
)
from partitions.broker.api.framework.gather import TIMEOUT_MS_MAX
from partitions.broker.api.framework.services import Configs, ControllerReply, ControllerRequests
from partitions.broker.security import AuditLog
from partitions.broker.security.quotas import Allowance, ClientQuotas
from partitions.protocol.errors import ErrorCode
from raftlog.seams import Reactor
from raftlog.timeouts import Timeouts

QUOTA_MESSAGE = (
    "the quota of created and deleted partitions is used up (controller_mutation_rate): try again "
    "after throttle_time_ms"
)


class Result(Protocol):
    """A response, or its part for one item, that has an error code and an error message."""

    error_code: int
    error_message: str | None


type Show[A: Result] = Callable[[A, Mapping[str, Any]], None]
"""Copies the controller's values for a successful item, such as a topic's id, into its result."""


class RequestItems[A: Result]:
    """The items of an admin request, such as topics or ACLs, and which go to the controller.

    `answers` has every item's result, in the order of the request. `open`, `asked` and `subjects`
    are parallel lists with the result, the arguments and the audit log's text of each item to
    forward.
    """

    __slots__ = ("answers", "asked", "open", "subjects")

    def __init__(self) -> None:
        self.answers: list[A] = []
        self.open: list[A] = []
        self.asked: list[dict[str, Any]] = []
        self.subjects: list[str] = []

    def ask(self, answer: A, item: dict[str, Any], subject: str) -> None:
        """Queue `item` for the controller, with `answer` as its part of the response.

        `subject` describes the change for the audit log, and must not contain secrets.
        """
        self.answers.append(answer)
        self.subjects.append(subject)
        self.open.append(answer)
        self.asked.append(item)

    def refuse(self, answer: A, code: ErrorCode, message: str | None) -> None:
        """Give one item of an admin request, such as a topic to create, this error without
        forwarding it to the controller. `answer` is its part of the response."""
        fail(answer, code, message)
        self.answers.append(answer)

    def refuse_after(self, allowed: int, code: ErrorCode, message: str) -> None:
        """Limit the request's items (such as topics) that go to the controller to the first
        `allowed`. The others get this error as their result, and are not forwarded."""
        for answer in self.open[allowed:]:
            fail(answer, code, message)
        for some in (self.open, self.asked, self.subjects):
            del some[allowed:]


def fail(answer: Result, code: ErrorCode, message: str | None) -> None:
    """Write an error code and message into a response, or into its part for one item."""
    answer.error_code = code.value
    answer.error_message = message


class Mutations(NamedTuple):
    """How a request that creates or deletes partitions counts for `controller_mutation_rate`."""

    partitions: Callable[[Mapping[str, Any]], int]
    """Returns how many partitions an item creates or deletes, given the controller's arguments."""
    strict_since: int
    """From this version of the request, a client that is over its `controller_mutation_rate` gets
    THROTTLING_QUOTA_EXCEEDED. With older versions, the request is carried out, and the client is
    only throttled."""


class ControllerCall[A: Result, R](CancellablePending[R]):
    """The pending response to a forwarded request, until the controller's reply or the timeout."""

    __slots__ = ("_body", "_items", "_record", "_show", "_show_error", "_timeout")

    def __init__(
        self,
        body: R,
        items: RequestItems[A],
        show: Show[A] | None,
        record: Callable[[ControllerReply], None],
        timeouts: Timeouts,
        when_us: int,
        show_error: Callable[[A], None] | None = None,
    ) -> None:
        super().__init__()
        self._show_error = show_error
        self._record = record
        self._body = body
        self._items = items
        self._show = show
        self._timeout = timeouts.add(when_us, self._expire)

    def limit(self, ask: Callable[[], None], allowed: int) -> None:
        """Apply the client's `controller_mutation_rate`, which allows only the first `allowed`
        topics of the request.

        The others get THROTTLING_QUOTA_EXCEEDED. If any topics remain, call `ask` to forward them
        to the controller; otherwise respond at once.
        """
        if self.done:
            return
        self._items.refuse_after(allowed, ErrorCode.THROTTLING_QUOTA_EXCEEDED, QUOTA_MESSAGE)
        if self._items.asked:
            ask()
        else:
            self._timeout.cancel()
            self.resolve(self._body)

    def cancel(self) -> None:
        """Stop waiting, because the client has disconnected. The controller may still carry out the
        request."""
        self._timeout.cancel()
        self.done = True

    def replied(self, reply: ControllerReply) -> None:
        """Record the controller's reply in the audit log, and respond unless the request has timed
        out or was cancelled."""
        self._timeout.cancel()
        self._record(reply)
        if self.done:
            return
        self.resolve_with(lambda: self._filled(reply))

    def _filled(self, reply: ControllerReply) -> R:
        if reply.error is not ErrorCode.NONE:
            self._fail_all(reply.error, reply.message)
            return self._body
        for answer, outcome in zip(self._items.open, reply.items, strict=True):
            if outcome.error is not ErrorCode.NONE:
                fail(answer, outcome.error, outcome.message)
                if self._show_error is not None:
                    self._show_error(answer)
            elif self._show is not None:
                self._show(answer, outcome.values)
        return self._body

    def _expire(self) -> None:
        text = "the controller did not respond in time; the request may still take effect"
        self.resolve_with(lambda: self._filled(ControllerReply(ErrorCode.REQUEST_TIMED_OUT, text)))

    def _fail_all(self, code: ErrorCode, message: str | None) -> None:
        for answer in self._items.open:
            fail(answer, code, message)


@dataclass(frozen=True, slots=True)
class ControllerCalls:
    """Forwards admin requests to the controller, and enforces `controller_mutation_rate`."""

    reactor: Reactor
    timeouts: Timeouts
    controller: ControllerRequests
    configs: Configs
    quotas: ClientQuotas
    audit: AuditLog

    def forward[A: Result, R](
        self,
        context: RequestContext,
        operation: str,
        extra: Mapping[str, Any],
        items: RequestItems[A],
        body: R,
        timeout_ms: int,
        show: Show[A] | None = None,
        mutations: Mutations | None = None,
        show_error: Callable[[A], None] | None = None,
    ) -> Answer[R]:
        """Send the `items` of an admin request (such as its topics or ACLs) to the controller, and
        respond with `body` once their results are filled in. If no item is to be forwarded, respond
        at once. `show_error` adds to the result of an item that the controller has refused."""
        if not items.asked:
            return body
        is_trial = extra.get("validate_only")
        when_us = context.received_us + max(0, min(timeout_ms, TIMEOUT_MS_MAX)) * 1000

        def record(reply: ControllerReply) -> None:
            if not is_trial:
                outcomes = reply.items or [reply] * len(items.subjects)
                names = [outcome.error.name for outcome in outcomes]
                self.audit.changed(context, zip(items.subjects, names, strict=False))

        def ask() -> None:
            replied = guarded(context, call.replied)
            self.controller.call(operation, {"items": items.asked, **extra}, replied, when_us)

        call = ControllerCall(body, items, show, record, self.timeouts, when_us, show_error)
        if mutations is None or is_trial or self.mutation_quota(context) is None:
            ask()
        else:
            counts = [mutations.partitions(item) for item in items.asked]
            strict = context.api_version >= mutations.strict_since
            user, client_id = context.principal.name, context.client_id or ""
            limit = guarded(context, partial(call.limit, ask))
            self.controller.use_mutations(user, client_id, counts, strict, limit)
        return call

    def mutation_quota(self, context: RequestContext) -> Allowance | None:
        """Return the client's quota of created and deleted partitions, or None if it has none."""
        if not self.quotas.active:
            return None
        limits = self.quotas.of(context.principal.name, context.client_id, self.reactor.now_us())
        return None if limits is None else limits.mutations

    def default_partitions(self) -> int:
        """Return `num.partitions`, the size of a new topic for which the client specifies none."""
        return int(self.configs.of_broker()["num.partitions"].text or 1)
