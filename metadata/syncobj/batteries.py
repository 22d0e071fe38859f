"""PySyncObj's ready-made replicated types, such as `ReplDict` and `ReplQueue`. `ReplList`,
`ReplSet` and `ReplLockManager` are subclasses that fix bugs."""

from collections.abc import Callable, Iterable
from typing import Any

from pysyncobj import batteries
from pysyncobj.batteries import ReplCounter, ReplDict, ReplPriorityQueue, ReplQueue
from pysyncobj.syncobj import replicated

from metadata.syncobj.lock_manager import ReplLockManager
from metadata.syncobj.set_order import SCANS_MAX, SetOrder, first_of
from raftlog.interruptions import raise_if_from_signal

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

    def __init__(self) -> None:
        self.__order: SetOrder | None = None
        """It is set before the base's constructor, to stay local."""
        self.__scans = 0
        """How many calls of `pop` still do without an index, since a method has had the set."""
        super().__init__()

    def rawData(self) -> Any:
        """Return the set itself, which only a replicated method may change."""
        if getattr(self._syncObj, "_is_applying", True):
            self.__order, self.__scans = None, SCANS_MAX
        return super().rawData()

    @replicated  # type: ignore[untyped-decorator]
    def add(self, item: Any) -> None:
        self.__change(set.add, item)

    @replicated  # type: ignore[untyped-decorator]
    def remove(self, item: Any) -> None:
        self.__change(set.remove, item)

    @replicated  # type: ignore[untyped-decorator]
    def discard(self, item: Any) -> None:
        self.__change(set.discard, item)

    @replicated  # type: ignore[untyped-decorator]
    def update(self, other: Iterable[Any]) -> None:
        if self.__valid_order() is None:
            super().rawData().update(other)
        else:
            for item in other:
                self.__change(set.add, item)

    @replicated  # type: ignore[untyped-decorator]
    def pop(self) -> Any:
        data: set[Any] = super().rawData()
        if not data:
            raise KeyError("pop from an empty set")
        if self.__scans:
            self.__scans -= 1
            element = first_of(data)
        else:
            self.__order = self.__valid_order() or SetOrder(data)
            element = self.__order.first()
        self.__change(set.remove, element)
        return element

    def __valid_order(self) -> SetOrder | None:
        if self.__order is not None and not self.__order.describes(super().rawData()):
            self.__order = None
        return self.__order

    def __change(self, change: Callable[[set[Any], Any], None], item: Any) -> None:
        order = self.__valid_order()
        change(super().rawData(), item)
        try:
            if order is not None:
                order.note(item)
        except (TypeError, ValueError) as error:  # A member without an index gets no error either.
            raise_if_from_signal(error)
            self.__order = None
