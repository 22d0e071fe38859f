"""Defines the exceptions of the schema formats. Each message is a sentence for the user."""

from __future__ import annotations


class InvalidSchema(Exception):
    """A schema's text is not valid Avro, Protobuf or JSON Schema, whichever it claims to be."""


class OverLimit(InvalidSchema):
    """A schema is too large or too deeply nested, or takes too long to process."""


class InvalidData(Exception):
    """A record's key or value cannot be encoded or decoded with its schema."""


class MissingLibrary(Exception):
    """The Python packages that a schema format needs are not installed."""


def brief(text: object, length_max: int = 200) -> str:
    """Shorten a user's text to one line of limited length, to quote it in an error message."""
    line = " ".join(str(text)[: 4 * length_max].split())
    return line if len(line) <= length_max else line[:length_max] + "..."
