"""Builds large responses one at a time, over several iterations of the event loop.

In one iteration, a Metadata response with tens of thousands of partitions, or a listing of as many
groups, would take longer than an election timeout. Equal requests share a response, unless it was
begun before they arrived: it might then lack a topic or a group that their client has just created.
"""

from collections import OrderedDict
from collections.abc import Generator, Hashable
from functools import partial
from typing import NamedTuple

from partitions.broker.api.framework.context import CancellablePending, EncodedBody, FailedResponse
from partitions.protocol import wire
from raftlog.seams import Reactor

PAUSE_US = 1_000
"""A large response is built a piece at a time. The broker waits this long between two pieces, so
that other work can run."""
_HEAD_BYTES = 8
"""The first this many bytes of an encoded response are its size and correlation id, which the
connection writes for each request."""
type Steps = Generator[None, None, EncodedBody]


def encode_body(version: int, response: wire.Response) -> EncodedBody:
    """Encode a response without its size and correlation id, so that several requests can share
    it. If the response has `throttle_time_ms`, that must be its first field."""
    key, schema = response.API_KEY, response.SCHEMA
    throttle_at = None
    if schema.fields(schema.response, version)[0].name == "throttle_time":
        # In flexible versions, the header ends with one byte for its empty list of tagged fields.
        throttle_at = 1 if version >= schema.flexible else 0
    encoded = b"".join(wire.encode_response(key, version, 0, response))
    return EncodedBody(encoded[_HEAD_BYTES:], wire.error_finder(key)(response), throttle_at)


class _Job(NamedTuple):
    steps: Steps
    answers: list[CancellablePending[EncodedBody]]


class ResponseQueue:
    """A queue of large responses, which are built one after the other."""

    __slots__ = ("_is_busy", "_waiting")

    def __init__(self) -> None:
        self._waiting: OrderedDict[Hashable, _Job] = OrderedDict()
        """Responses not yet begun, by what is asked. Requests with the same key share one."""
        self._is_busy = False

    def add(
        self, reactor: Reactor, question: Hashable, steps: Steps
    ) -> CancellablePending[EncodedBody]:
        """Queue the building of a large response, and return it as a pending response.

        The generator `steps` builds it, and yields wherever other work may run. `question`
        identifies what the request asks for; queued requests with an equal `question` share one
        response.
        """
        answer = CancellablePending[EncodedBody]()
        self._waiting.setdefault(question, _Job(steps, [])).answers.append(answer)
        if not self._is_busy:
            self._is_busy = True
            self._later(reactor, None)
        return answer

    def _later(self, reactor: Reactor, job: _Job | None) -> None:
        reactor.call_at(reactor.now_us() + PAUSE_US, partial(self._step, reactor, job))

    def _step(self, reactor: Reactor, job: _Job | None) -> None:
        job = job or self._waiting.popitem(last=False)[1]
        if not _advance(job):
            self._later(reactor, job)
        elif self._waiting:
            self._later(reactor, None)
        else:
            self._is_busy = False


def _advance(job: _Job) -> bool:
    """Run the next step of building a response, and if that finishes it, send it to all clients
    that wait for it. Return True if it is finished, or all those clients have disconnected."""
    if all(answer.done for answer in job.answers):
        return True
    body: EncodedBody | FailedResponse
    try:
        next(job.steps)
    except StopIteration as end:
        body = end.value
    except Exception as error:
        body = FailedResponse(error)
    else:
        return False
    for answer in job.answers:
        answer.resolve(body)
    return True
