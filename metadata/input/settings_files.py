"""Parses a broker's settings file: our TOML, or Kafka's `server.properties`."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from metadata.input import files
from metadata.input.files import InvalidFile
from metadata.input.properties import PROPERTIES_MAX, parse_properties, read_properties

_TOMLLIB_OVERWRITE = "overwrite"
"""tomllib has no error code for a duplicate key, only this word in its message."""
_HINT_OVERWRITE = ' (write a name that begins another one in quotes: "max.connections" = 100)'
_HINT_PROPERTIES = "; text needs quotes, and the name of Kafka's file has to end with .properties"


class SettingsFile(NamedTuple):
    """The settings of one file, and whether it had Kafka's format."""

    values: dict[str, Any]
    """The values are keyed by dotted name. In Kafka's format they are all strings."""
    is_kafkas: bool


def read_settings(source: files.Source) -> str:
    """Read the text of a settings file, or raise InvalidFile."""
    is_javas = files.extension(files.name_of(source)) == ".properties"
    return (read_properties if is_javas else files.read_text)(source, files.SETTINGS)


def parse_settings(text: str, name: str) -> SettingsFile:
    """Parse a settings file, or raise InvalidFile.

    The extension of `name` selects the format. With an unknown one, the content decides.
    """
    extension = files.extension(name)
    if extension == ".properties":
        return SettingsFile(_properties(text, name), is_kafkas=True)
    try:
        table = files.parse_toml(text, name)
    except InvalidFile as error:
        hint = _HINT_OVERWRITE if _TOMLLIB_OVERWRITE in error.cause else ""
        if isinstance(error, files.NotToml) and (found := _plain(text, name)):
            if extension != ".toml":
                return SettingsFile(found, is_kafkas=True)
            hint = hint or _HINT_PROPERTIES
        raise InvalidFile(name, error.cause + hint, error.line) from None
    values: dict[str, Any] = {}
    for key, value in flattened(table):
        if key in values:
            raise InvalidFile(name, f"{key} is already given")
        values[key] = value
    if len(values) > PROPERTIES_MAX:
        raise InvalidFile(name, f"more than {PROPERTIES_MAX} settings")
    return SettingsFile(values, is_kafkas=False)


def as_text(value: object, separator: str = ",") -> str | None:
    """Format a TOML value as Kafka would write it, or return None if no setting could have it."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return str(int(value) if value.is_integer() else value)
    if isinstance(value, int | str):
        with suppress(ValueError):  # thousands of hexadecimal digits
            return str(value)
    if isinstance(value, list):
        parts = [as_text(item) for item in value if not isinstance(item, list)]
        texts = [part for part in parts if part is not None]
        return separator.join(texts) if len(texts) == len(value) else None
    return None


def _properties(text: str, name: str) -> dict[str, str]:
    return {each.name: each.value for each in parse_properties(text, name)}


def _plain(text: str, name: str) -> dict[str, str]:
    """Parse the text as properties, or return {} unless it looks like them.

    It must have a dotted key, and no key or value that begins with TOML's quotes or brackets.
    """
    with suppress(InvalidFile):
        found = _properties(text, name)
        if not any(each.startswith(('"', "'", "[", "{")) for each in (*found, *found.values())):
            return found if any("." in key for key in found) else {}
    return {}


def flattened(table: Mapping[str, Any], above: str = "") -> Iterator[tuple[str, Any]]:
    """Yield each value of nested tables with its dotted name, such as `log.dirs`."""
    for key, value in table.items():
        if isinstance(value, dict):
            yield from flattened(value, f"{above}{key}.")
        else:
            yield above + key, value
