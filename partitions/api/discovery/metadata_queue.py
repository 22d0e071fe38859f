"""Builds Metadata responses with many partitions one at a time, over several iterations of the
event loop.

In one iteration, a response with tens of thousands of partitions would take longer than an election
timeout. Equal requests share a response, unless it was begun before they arrived: it might then
lack a topic that their client has just created.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Generator, Hashable
from functools import partial
from typing import NamedTuple, TypeAlias

from partitions.api.framework.context import CancellablePending, EncodedBody, FailedResponse
from raftlog.seams import Reactor

PAUSE_US = 1_000
"""A large Metadata response is built a piece at a time. The broker waits this long between two
pieces, so that other work can run."""
Steps: TypeAlias = Generator[None, None, EncodedBody]


class _Job(NamedTuple):
    steps: Steps
    answers: list[CancellablePending[EncodedBody]]


class MetadataQueue:
    """This is a broker's queue of large Metadata responses, which are built one after the other."""

    __slots__ = ("_is_busy", "_waiting")

    def __init__(self) -> None:
        self._waiting: OrderedDict[Hashable, _Job] = OrderedDict()
        """These are the queued Metadata responses whose building has not begun, keyed by what the
        request asks for. Requests with the same key share one response."""
        self._is_busy = False

    def add(
        self, reactor: Reactor, question: Hashable, steps: Steps
    ) -> CancellablePending[EncodedBody]:
        """Queue the building of a large Metadata response, and return it as a pending response.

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
    """Run the next step of building a Metadata response, and if that finishes it, send it to all
    clients that wait for it. Return True if it is finished, or all those clients have
    disconnected."""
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
