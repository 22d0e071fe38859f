"""Work of several requests to the object store, written as a coroutine.

It needs no task: the callback of each request goes on with it, on the event loop.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator
from functools import partial
from typing import Any, Generic, TypeVar

from partitions.object_stores.seam import Listing, ObjectStore, ObjectStoreError

T = TypeVar("T")


class Call(Generic[T]):
    """`await Call(partial(store.delete, keys))` is the result, or raises the ObjectStoreError."""

    def __init__(self, begin: Callable[[Callable[[T | ObjectStoreError], None]], object]) -> None:
        """`begin(done)` makes the request."""
        self.begin = begin

    def __await__(self) -> Generator[Call[T], T | ObjectStoreError, T]:
        result = yield self
        if isinstance(result, ObjectStoreError):
            raise result
        return result


def run(work: Coroutine[Any, Any, T], done: Callable[[T | ObjectStoreError], None]) -> None:
    """Begin `work`, which awaits only calls. If it awaits none, `done` is called at once. An
    exception of a call's `begin` is raised in `work`, where it awaits the call."""
    steps = 0

    def step(resume: Callable[[Any], Call[Any]], value: object) -> None:
        nonlocal steps
        steps += 1
        try:
            call = resume(value)
        except StopIteration as end:
            outcome = end.value
        except ObjectStoreError as error:
            outcome = error
        else:
            begin(call)
            return
        done(outcome)

    def begin(call: Call[Any]) -> None:
        before = steps
        try:
            call.begin(partial(step, work.send))
        except Exception as error:
            if steps != before:
                raise  # the call has answered at once, and the work has gone on
            step(work.throw, error)

    step(work.send, None)


async def page_of(store: ObjectStore, folder: str, after: str) -> tuple[list[str], bool]:
    """The keys of a page of a listing, and whether there are more."""
    page = await Call[Listing](partial(store.list, folder, after))
    return [each.key for each in page.objects], page.more
