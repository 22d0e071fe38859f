"""What became of each of Kafka's settings."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass(slots=True)
class Translation:
    """Settings for `load_settings`, and what the operator has to know about the rest."""

    settings: dict[str, str] = field(default_factory=dict)
    """By quorate's names. A malformed value is still in here: loading reports it."""
    sources: dict[str, str] = field(default_factory=dict)
    """For each of `settings`, the given name that it comes from."""
    ignored: list[str] = field(default_factory=list)
    """Given names that have no effect."""
    refused: dict[str, str] = field(default_factory=dict)
    """Given names that must stop the start, each with the reason."""
    notes: list[str] = field(default_factory=list)
    """Sentences on what works differently than in Kafka."""

    def put(self, name: str, text: str, source: str = "") -> None:
        """Set `name`, because of the given setting `source`."""
        self.settings[name], self.sources[name] = text, source or name

    def problems(self, spelled: Callable[[str], str] = str) -> list[str]:
        """One sentence for each refused setting. `spelled` gives a name as the user wrote it."""
        return [f"{spelled(name)}: {reason}" for name, reason in self.refused.items()]

    def warnings(self, spelled: Callable[[str], str] = str) -> list[str]:
        """One sentence with all ignored names, and the notes."""
        names = ", ".join(sorted(map(spelled, self.ignored)))
        return [*([f"without effect in quorate: {names}"] if names else []), *self.notes]
