"""Finds the first element of a changing set, in the order of `values.in_order`, without sorting."""

from collections import Counter
from heapq import heapify, heappop, heappush
from typing import Any, Final

from metadata.syncobj import values

SLACK: Final = 64
"""A heap is dropped once it has this many entries more than twice the set's size."""
SCANS_MAX: Final = 4
"""An index costs several scans, so one that `rawData` has ended is only rebuilt after this many."""


def first_of(data: set[Any]) -> Any:
    """Scan a set, which must not be empty, for its first element."""
    return min(data) if set(map(type, data)) in values.SORTABLE else min(data, key=values.encode)


class SetOrder:
    """An index of a set. It is no replicated state, and can be built again at any time."""

    def __init__(self, data: set[Any]) -> None:
        self._data = data
        self._elements = {each: each for each in data}
        """Each element as the set has it: 1, 1.0 and True are equal, but sort differently."""
        self._types = Counter(map(type, data))
        self._heaps: dict[type | None, list[tuple[Any, Any]]] = {}
        """Pairs of sort key and element, also of elements that have gone. A type's heap has its
        elements by their values. The heap of None has all elements by their encodings."""

    def describes(self, data: set[Any]) -> bool:
        """Return False if the set was replaced, or has changed its size without `note`."""
        return data is self._data and len(data) == len(self._elements)

    def note(self, element: Any) -> None:
        """Take note that an element may have been added or removed. After TypeError or ValueError,
        the index is unusable."""
        if element in self._elements and element not in self._data:
            self._types -= Counter([type(self._elements.pop(element))])
        elif element in self._data and element not in self._elements:
            self._elements[element] = element
            self._types[type(element)] += 1
            for kind, heap in [*self._heaps.items()]:
                if len(heap) > 2 * len(self._elements) + SLACK:
                    del self._heaps[kind]
                elif kind in (None, type(element)):
                    heappush(heap, _entry(kind, element))

    def first(self) -> Any:
        """Return the first element of the set, which must not be empty."""
        kind = next(iter(self._types)) if set(self._types) in values.SORTABLE else None
        if kind not in self._heaps:
            entries = [_entry(kind, each) for each in self._elements]
            heapify(entries)
            self._heaps[kind] = entries
        heap = self._heaps[kind]
        while self._elements.get(heap[0][1], self) is not heap[0][1]:
            heappop(heap)
        return heap[0][1]


def _entry(kind: type | None, element: Any) -> tuple[Any, Any]:
    return element if kind else values.encode(element), element
