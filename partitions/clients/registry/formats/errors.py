"""Defines the exceptions of the schema formats. Each message is a sentence for the user."""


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


def location(path: str) -> str:
    """Return the subject of a sentence about the field at `path`, such as `.items[0].price`."""
    return f"The field {brief(path.removeprefix('.'))}" if path else "It"


def mismatch(path: str, value: object, expected: str) -> InvalidData:
    """Return the error for a JSON value that its field cannot hold."""
    shown = {dict: "an object", list: "an array", type(None): "null"}.get(type(value))
    if isinstance(value, str):
        shown = f'"{brief(value, 60)}"'
    shown = shown or brief(value, 60).lower()
    return InvalidData(f"{location(path)} is {shown}, but must be {brief(expected, 300)}.")
