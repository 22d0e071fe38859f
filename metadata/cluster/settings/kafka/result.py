"""Holds the result of translating a Kafka broker's settings: those used, ignored and refused."""

from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass(slots=True)
class Translation:
    """The result of translating a Kafka broker's settings: quorate's equivalent settings, the ones
    that were ignored or refused, and notes for the operator."""

    settings: dict[str, str] = field(default_factory=dict)
    """By quorate's names. Malformed values are kept, so that loading reports them."""
    sources: dict[str, str] = field(default_factory=dict)
    """The original setting from which each translated one comes."""
    ignored: list[str] = field(default_factory=list)
    """The original settings that have no effect in quorate."""
    refused: dict[str, str] = field(default_factory=dict)
    """The original settings that prevent the broker's start, each with the reason."""
    notes: list[str] = field(default_factory=list)
    """Messages for the operator about what works differently than in Kafka."""

    def put(self, name: str, text: str, source: str = "") -> None:
        """Set quorate's setting `name`, and record that it comes from the original setting
        `source`."""
        self.settings[name], self.sources[name] = text, source or name

    def problems(self, spelled: Callable[[str], str] = str) -> list[str]:
        """Return a message for each refused setting. `spelled` returns a name as the user wrote
        it."""
        return [f"{spelled(name)}: {reason}" for name, reason in self.refused.items()]

    def warnings(self, spelled: Callable[[str], str] = str) -> list[str]:
        """Return one warning that lists all ignored settings, followed by the notes."""
        names = ", ".join(sorted(map(spelled, self.ignored)))
        return [*([f"without effect in quorate: {names}"] if names else []), *self.notes]
