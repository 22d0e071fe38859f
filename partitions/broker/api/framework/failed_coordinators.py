"""Logs who sent a request that made a coordinator fail, so that an operator can stop the sender.

The coordinator's guard logs the traceback, but knows neither the request nor its client.
"""

from collections.abc import Callable, Sequence
from typing import Final, Protocol

from partitions.broker.api.framework.context import RequestContext
from partitions.protocol.wire import ApiKey
from raftlog.logs import get_logger

log = get_logger()

_IDS: Final = ("group_id", "transactional_id")


class _CountsFailures(Protocol):
    failure_count: int


def naming_senders[Q, T](
    handler: Callable[[RequestContext, Q], T], kinds: Sequence[_CountsFailures]
) -> Callable[[RequestContext, Q], T]:
    """Wrap a handler, so that it logs its request's sender if a coordinator fails in the call."""

    def handle(context: RequestContext, request: Q) -> T:
        before = sum([kind.failure_count for kind in kinds])
        try:
            return handler(context, request)
        finally:
            if sum([kind.failure_count for kind in kinds]) != before:
                log.error(
                    "a request has made a coordinator fail",
                    api=ApiKey(context.api_key).name,
                    **{key: getattr(request, key) for key in _IDS if hasattr(request, key)},
                    client_id=context.client_id,
                    user=context.principal.name,
                    peer=context.peer,
                )

    return handle
