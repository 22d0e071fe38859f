"""Makes the Metadata responses that have many partitions: one at a time, over several passes.

In one pass, a response with tens of thousands of partitions would take longer than an election
time-out. Equal requests share a response, unless it was begun before they came: it might lack a
topic that their client has just created.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Generator, Hashable
from functools import partial
from typing import NamedTuple, TypeAlias

from partitions.api.framework.context import CancellablePending, EncodedBody, FailedResponse
from raftlog.seams import Reactor

PAUSE_US = 1_000
"""Between two steps."""
Steps: TypeAlias = Generator[None, None, EncodedBody]


class _Job(NamedTuple):
    steps: Steps
    answers: list[CancellablePending[EncodedBody]]


class MetadataQueue:
    """One per broker."""

    __slots__ = ("_is_busy", "_waiting")

    def __init__(self) -> None:
        self._waiting: OrderedDict[Hashable, _Job] = OrderedDict()
        """By question: the responses that are not begun."""
        self._is_busy = False

    def add(
        self, reactor: Reactor, question: Hashable, steps: Steps
    ) -> CancellablePending[EncodedBody]:
        """`steps` make the response to `question`, and yield where others may run."""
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
    """Take one step. Returns True if the job has ended, or all its clients have left."""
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
