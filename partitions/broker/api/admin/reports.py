"""Answers the requests of `quorate cluster status` that walk over all of a broker's partitions."""

from collections.abc import Generator, Hashable
from typing import cast

from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.response_queue import Steps, encode_body
from partitions.protocol import wire

PARTITIONS_PER_PASS = 2_000
"""With more partitions, a report is built over several iterations of the event loop."""


def answer[R: wire.Response](
    services: AdminServices,
    context: RequestContext,
    name: Hashable,
    steps: Generator[None, None, R],
) -> Answer[R]:
    """Return the response that `steps` builds, which yields wherever other work may run. Waiting
    requests for the report `name` share one response, if they may see the same."""
    if len(services.image().groups) <= PARTITIONS_PER_PASS:
        try:
            while True:
                next(steps)
        except StopIteration as end:
            return cast("R", end.value)

    def encoded() -> Steps:
        return encode_body(context.api_version, (yield from steps))

    scope = services.access.authorizer.scope(context)
    question = name, context.api_version, context.listener, scope
    # The session takes an encoded body wherever it takes a response.
    return cast("Answer[R]", services.report_queue.add(services.reactor, question, encoded()))
