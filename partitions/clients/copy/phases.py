"""Lets long work say what it is doing, for a command that shows that from time to time, and runs
the items of one step concurrently."""

from collections.abc import Awaitable, Callable, Collection

from partitions.clients.copy.model import CopyError
from partitions.clients.kafka import Client, ClientError
from partitions.clients.kafka.pipeline import IN_FLIGHT_MAX


class Phase:
    """The name of the current step of some work, and a count of what that step has done."""

    def __init__(self) -> None:
        self.name = ""
        self.done = 0
        self.total: int | None = None
        """The count at which the step ends, if that is known."""

    def begin(self, name: str, total: int | None = None) -> None:
        """Begin the next step. `name` says what it counts, as in "reading recovery points"."""
        self.name, self.done, self.total = name, 0, total

    def advance(self, count: int = 1) -> None:
        """Count items that the step has finished."""
        self.done += count

    def sentence(self) -> str | None:
        """Return the text for the user, or None before the first step."""
        if not self.name:
            return None
        if self.total is None and not self.done:
            return self.name
        if self.total is None:
            return f"{self.name}: {self.done:,} so far"
        return f"{self.name}: {self.done:,} of {self.total:,}"


async def for_each[K, T](
    client: Client,
    items: Collection[K],
    work: Callable[[K], Awaitable[T]],
    phase: Phase | None = None,
    *,
    at_once: int = IN_FLIGHT_MAX,
) -> list[T]:
    """Call `work` for the items concurrently, count each in `phase`, and return the results in
    order.

    After a ClientError or CopyError no further call begins. It is raised when the others have
    ended.
    """

    async def counted(item: K) -> T | CopyError:
        try:
            result = await work(item)
        except CopyError as error:
            return error
        if phase is not None:
            phase.advance()
        return result

    works, found = dict(enumerate(map(counted, items))), []
    for result in (await client.gather(works, at_once=at_once, until_error=True)).values():
        if isinstance(result, ClientError | CopyError):
            raise result
        found.append(result)
    return found
