"""Counts the memory of all groups' members on a broker."""

from collections.abc import Hashable

HELD_BYTES_MAX = 256 * 1024 * 1024
"""The members of all groups on a broker may take this much memory. Further members get
GROUP_MAX_SIZE_REACHED."""


class MemberMemory:
    """The bytes that the members of all groups use, shared by a broker's coordinators.

    It keeps each group's size itself, so that the sum stays right if a coordinator fails halfway
    through a change.
    """

    def __init__(self) -> None:
        self.limit = HELD_BYTES_MAX
        self.used = 0
        self._sizes: dict[Hashable, dict[Hashable, int]] = {}

    def count(self, coordinator: Hashable, group: Hashable, size: int) -> None:
        """Replace the size of a coordinator's group. With 0, the group is forgotten."""
        sizes = self._sizes.setdefault(coordinator, {})
        self.used += size - sizes.pop(group, 0)
        if size:
            sizes[group] = size

    def release(self, coordinator: Hashable) -> None:
        """Forget all groups of a coordinator."""
        self.used -= sum(self._sizes.pop(coordinator, {}).values())
