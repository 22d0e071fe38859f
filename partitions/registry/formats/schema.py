"""What a parsed schema of any format offers."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import ClassVar, NamedTuple, Self

from partitions.registry.formats.comparison import Break, Sides
from partitions.registry.formats.errors import InvalidData, OverLimit


class DecodedValue(NamedTuple):
    value: object  # It consists of JSON's types.
    name: str | None  # This is the name of the record or message, if it has one.


class ParsedSchema(ABC):
    """A schema with its references. It does not change, so threads may share it."""

    schema_type: ClassVar[str]
    canonical: str
    """The text that a registry stores: spacing, comments and some spellings make no difference."""
    normalized: str
    """The text for `normalize=true`: neither does an order that has no meaning."""

    def formatted(self, name: str | None) -> str:
        """The text for the parameter `format`. As in Confluent's, unknown names are ignored."""
        return self.canonical

    def former_texts(self, *, normalized: bool) -> list[str]:
        """What earlier releases have stored for it, if that is another text."""
        return []

    def sorted_text(self) -> str:
        """The canonical text with the keys of all JSON objects sorted."""
        return self.canonical

    @abstractmethod
    def breaks(self, writer: Self, sides: Sides) -> list[Break]:
        """Why a reader with this schema cannot read all that `writer` permits."""

    def decode(self, payload: bytes) -> DecodedValue:
        """Reads what follows the schema's id in a key or value."""
        try:
            return self._decode(payload)
        except RecursionError:
            raise InvalidData("It is nested too deeply.") from None

    def encode(self, text: bytes, message: str | None = None) -> bytes:
        """What follows the schema's id, from JSON. `message` chooses among Protobuf's messages."""
        try:
            return self._encode(text, message)
        except RecursionError:
            raise InvalidData("It is nested too deeply.") from None
        except UnicodeEncodeError:
            raise InvalidData("It has half of a surrogate pair in a string.") from None
        except OverLimit as error:
            raise InvalidData(str(error)) from None

    def message_names(self) -> list[str]:
        """The messages that `encode` can choose among."""
        return []

    @abstractmethod
    def _decode(self, payload: bytes) -> DecodedValue: ...

    @abstractmethod
    def _encode(self, text: bytes, message: str | None) -> bytes: ...
