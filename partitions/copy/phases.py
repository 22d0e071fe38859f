"""Lets long work say what it is doing, for a command that shows that from time to time."""

from __future__ import annotations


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
