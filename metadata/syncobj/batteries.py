"""PySyncObj's ready-made replicated types, such as `ReplDict` and `ReplQueue`. `ReplList` and
`ReplSet` are subclasses that fix bugs in `pop`."""

from typing import Any

from pysyncobj import batteries
from pysyncobj.batteries import (
    ReplCounter,
    ReplDict,
    ReplLockManager,
    ReplPriorityQueue,
    ReplQueue,
)
from pysyncobj.syncobj import replicated

from metadata.syncobj.values import in_order

__all__ = [
    "ReplCounter",
    "ReplDict",
    "ReplList",
    "ReplLockManager",
    "ReplPriorityQueue",
    "ReplQueue",
    "ReplSet",
]


class ReplList(batteries.ReplList):  # type: ignore[misc]
    """A replicated list whose `pop` defaults to the last item, which PySyncObj only documents."""

    @replicated  # type: ignore[untyped-decorator]
    def pop(self, position: int | None = None) -> Any:
        return self.rawData().pop(-1 if position is None else position)


class ReplSet(batteries.ReplSet):  # type: ignore[misc]
    """A replicated set whose `pop` removes the same element on every member, unlike PySyncObj's."""

    @replicated  # type: ignore[untyped-decorator]
    def pop(self) -> Any:
        data: set[Any] = self.rawData()
        if not data:
            raise KeyError("pop from an empty set")
        element = in_order(data)[0]
        data.remove(element)
        return element
