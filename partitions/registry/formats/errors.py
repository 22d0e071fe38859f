"""What the formats raise. The text of each error is a sentence for the user."""

from __future__ import annotations


class InvalidSchema(Exception):
    """The text is not a schema of its type."""


class OverLimit(InvalidSchema):
    """A schema is too large or too deep, or the work on it takes too long."""


class InvalidData(Exception):
    """A value does not fit its schema."""


class MissingLibrary(Exception):
    """A format's packages are not installed."""


def brief(text: object, length_max: int = 200) -> str:
    """Users' text for a sentence: on one line, and of a bounded length."""
    line = " ".join(str(text)[: 4 * length_max].split())
    return line if len(line) <= length_max else line[:length_max] + "..."
