"""A system in memory whose links record their faults."""

from jepsen.links.links import Effect, Link, Links
from tests.kits.memory_system import MemorySystem


class NotedLinks(Links):
    """Links that record their faults."""

    def __init__(self) -> None:
        super().__init__()
        self.seen: list[frozenset[Link]] = []

    def affected(self, effect: Effect) -> frozenset[Link]:
        return self._all(effect)

    def _apply(self) -> None:
        self.seen.append(self._all("cut"))


class LinkedSystem(MemorySystem):
    def __init__(self) -> None:
        super().__init__()
        self.links = self.noted = NotedLinks()
