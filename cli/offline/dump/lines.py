"""Define one line of `quorate log dump`, and format it as text or JSON."""

import base64
import dataclasses
import json
from collections.abc import Mapping
from enum import Enum
from typing import Any, NamedTuple

TEXT_MAX = 200
"""Text output truncates a value to this many characters. JSON has the full value."""


class DumpLine(NamedTuple):
    """A dump line describes what was found at one position of a file."""

    file: str
    at: int | None
    """The byte position in the file, or None if the line is about the whole file."""
    what: str
    facts: Mapping[str, Any]
    damage: str | None = None
    """What is damaged at this position, if anything."""

    def document(self) -> dict[str, Any]:
        """Return the line as a JSON object."""
        found = {"file": self.file, "at": self.at, "what": self.what, **self.facts}
        return {**found, "damage": self.damage}

    def text(self) -> str:
        """Return the line as text, indented to stand below its file's name."""
        facts = " ".join(f"{key}={_shown(value)}" for key, value in self.facts.items())
        position = "" if self.at is None else str(self.at)
        said = f"{position:>10}  {self.what:<10}  {facts}".rstrip()
        return said if self.damage is None else f"{said}  DAMAGED: {self.damage}"


def plain(value: Any) -> Any:
    """Convert a value to JSON's types: bytes become hexadecimal, and structures become objects."""
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, bytes):
        return value.hex()
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {each.name: plain(getattr(value, each.name)) for each in dataclasses.fields(value)}
    if isinstance(value, tuple) and hasattr(value, "_asdict"):
        return {key: plain(each) for key, each in value._asdict().items()}
    if isinstance(value, list | tuple):
        return [plain(each) for each in value]
    if isinstance(value, frozenset):
        return [plain(each) for each in sorted(value)]
    return value


def content(data: bytes | None) -> Any:
    """Return a client's bytes as UTF-8 text, or else as {"base64": ...}, like `quorate consume`."""
    if data is None:
        return None
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def _shown(value: Any) -> str:
    if value is None:
        return "-"
    if isinstance(value, str):
        text = value if value.isprintable() and " " not in value and value else json.dumps(value)
    elif isinstance(value, dict | list):
        text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    else:
        text = str(value)
    return text if len(text) <= TEXT_MAX else f"{text[:TEXT_MAX]}..."
