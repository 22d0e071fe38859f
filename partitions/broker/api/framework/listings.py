"""Builds the responses that list all of a broker's groups, transactional ids or clients.

Unused ids stay for days before they expire, so there may be hundreds of thousands. A long listing
is therefore built and encoded in steps (`response_queue`). It has every id that exists from its
first step to its last, in the state that the id had at one of these steps.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Protocol, cast

from partitions.broker.api.framework.context import Answer, EncodedBody, RequestContext
from partitions.broker.api.framework.response_queue import ResponseQueue, Steps, encode_body
from partitions.broker.api.framework.services import BaseServices
from partitions.broker.coordinators.runtime.coordinator import (
    CoordinatorState,
    PartitionCoordinator,
)
from partitions.broker.coordinators.runtime.coordinators import Coordinators
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire.varints import write_uvarint
from raftlog.thresholds import threshold
from raftlog.time_slices import slices

IDS_PER_STEP = threshold(1_000, tiny=(2,))
"""A listing examines this many ids before it lets other work run on the event loop."""

type Rows[M: wire.Message] = Iterator[M | None]
"""The rows of a listing, with None for each id that was examined without giving a row, so that this
work counts towards a step too. May raise KafkaError."""


class _HasErrorCode(Protocol):
    error_code: int


class PartialListing(KafkaError):
    """Raised after a listing's last row. The response has both the rows and the error."""


def working[C: PartitionCoordinator](coordinators: Coordinators[C]) -> Iterator[C]:
    """Yield the active coordinators like `while_active`, and then raise PartialListing if another
    has failed. That may last long, and must not keep a backup from finding the other groups."""
    by_state = coordinators.by_state()
    if by_state[CoordinatorState.FAILED]:
        yield from while_active(by_state[CoordinatorState.ACTIVE])
        raise PartialListing(ErrorCode.COORDINATOR_NOT_AVAILABLE, "a coordinator has failed")
    yield from while_active(coordinators.all())


def while_active[C: PartitionCoordinator](coordinators: Iterable[C]) -> Iterator[C]:
    """Yield each coordinator, and raise KafkaError if it has closed by the time the caller has read
    it. A closed coordinator has dropped its members, so its groups would look empty."""
    for coordinator in coordinators:
        yield coordinator
        if coordinator.state is not CoordinatorState.ACTIVE:
            # Clients repeat a listing after this error, but not after NOT_COORDINATOR.
            text = "a coordinator has moved to another broker during the listing"
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, text)


def answer_listing[R: wire.Response, M: wire.Message](
    services: BaseServices,
    queue: ResponseQueue,
    context: RequestContext,
    request: wire.Request[R],
    rows: Callable[[], Rows[M]],
    respond: Callable[[list[M]], R],
) -> Answer[R]:
    """Return the response at once if one step is enough, and otherwise as a pending response.

    `respond` builds the response from the rows, which must be its last field. A long listing
    starts again when it is its turn, so that it holds no memory while it waits.
    """
    with suppress(PartialListing):  # The steps handle that.
        first = list(islice(rows(), IDS_PER_STEP + 1))
        if len(first) <= IDS_PER_STEP:
            return respond([row for row in first if row is not None])
    question = context.api_version, services.access.authorizer.scope(context), repr(request)
    steps = _steps(context.api_version, respond([]), rows())
    # The session takes an encoded body wherever it takes a response.
    return cast("Answer[R]", queue.add(services.reactor, question, steps))


def _steps[M: wire.Message](version: int, empty: wire.Response, rows: Rows[M]) -> Steps:
    count, parts = 0, []

    def all_rows() -> Rows[M]:
        try:
            yield from rows
        except PartialListing as error:
            cast(_HasErrorCode, empty).error_code = error.code.value

    try:
        for some in slices(all_rows(), IDS_PER_STEP):
            encoded = [wire.encode_data(row, version) for row in some if row is not None]
            count += len(encoded)
            parts.append(b"".join(encoded))
            yield
    except KafkaError as error:
        refuse: Callable[..., wire.Response] = type(empty)
        return encode_body(version, refuse(error_code=error.code.value))
    return _with_rows(version, empty, count, parts)


def _with_rows(version: int, empty: wire.Response, count: int, parts: list[bytes]) -> EncodedBody:
    """Encode the response `empty`, with `count` encoded rows in place of the empty array at its
    end.

    That array is an int32 of zero. In flexible versions (KIP-482) it is a varint of one byte, and
    one more byte follows for the empty list of tagged fields.
    """
    body = encode_body(version, empty)
    if version < empty.SCHEMA.flexible:
        return body._replace(tail=b"".join([body.tail[:-4], count.to_bytes(4, "big"), *parts]))
    head = bytearray(body.tail[:-2])
    write_uvarint(head, count + 1)
    return body._replace(tail=b"".join([head, *parts, body.tail[-1:]]))
