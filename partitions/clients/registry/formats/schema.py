"""Defines the interface that parsed Avro, Protobuf and JSON schemas have in common."""

import warnings
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import ClassVar, NamedTuple, Self

from partitions.clients.registry.formats.comparison import Break, Sides
from partitions.clients.registry.formats.errors import InvalidData, OverLimit

Warn = Callable[[str], object]
"""A function that shows a sentence to the user."""


class DecodedValue(NamedTuple):
    value: object  # It consists of JSON's types, and a Decimal where a float would lose digits.
    name: str | None  # This is the name of the record or message, if it has one.


class ParsedSchema(ABC):
    """A parsed schema together with its references. It is immutable, so threads may share it."""

    schema_type: ClassVar[str]
    canonical: str
    """The text as it is stored by default. It is the same for inputs that differ only in
    whitespace, comments or some equivalent spellings."""
    normalized: str
    """The text as it is stored with `normalize=true`. It is also the same for inputs that differ
    only in an order that has no meaning."""

    def formatted(self, name: str | None) -> str:
        """Return the schema's text in the output format that the REST parameter `format` names.

        As in Confluent's registry, an unknown format gives the canonical text.
        """
        return self.canonical

    def text_to_store(self, *, normalized: bool) -> str:
        """Return the text that a registry stores if it does not have this schema yet."""
        return self.normalized if normalized else self.canonical

    def former_texts(self, *, normalized: bool) -> list[str]:
        """Return the texts that earlier releases stored for this schema, where they differ from
        today's."""
        return []

    def sorted_text(self) -> str:
        """Return the canonical text with the keys of all JSON objects sorted."""
        return self.canonical

    @abstractmethod
    def breaks(self, writer: Self, sides: Sides) -> list[Break]:
        """Return the reasons why this schema cannot read all data written with the schema
        `writer`."""

    def decode(self, payload: bytes) -> DecodedValue:
        """Decode the bytes that follow the schema id in a key or value, or raise InvalidData."""
        try:
            return self._decode(payload)
        except RecursionError:
            raise InvalidData("The data is nested too deeply.") from None

    def encode(self, text: bytes, message: str | None = None, warn: Warn = warnings.warn) -> bytes:
        """Encode JSON `text` as the bytes that follow the schema id, or raise InvalidData.

        `message` is one of `type_names`. The default is the first Protobuf message, or the first
        branch of an Avro union that fits. `warn` is told of values that may not read back as given.
        """
        try:
            return self._encode(text, message, warn)
        except RecursionError:
            raise InvalidData("The data is nested too deeply.") from None
        except UnicodeEncodeError:
            raise InvalidData("The data has half of a surrogate pair in a string.") from None
        except OverLimit as error:
            raise InvalidData(str(error)) from None

    def message_names(self) -> list[str]:
        """Return the names of the Protobuf messages that `encode` accepts; other formats have
        none."""
        return []

    @abstractmethod
    def type_names(self) -> list[str]:
        """Return the types that a whole value can have: messages, Avro's names, or titles."""

    def type_aliases(self) -> dict[str, str]:
        """Return the current name for each former name of one of `type_names`."""
        return {}

    def nested_aliases(self) -> dict[str, str]:
        """Return the current name for each former name of any type, however deeply nested."""
        return {}

    @abstractmethod
    def type_name(self, payload: bytes) -> str | None:
        """Return the type of the value that starts with `payload`, or raise InvalidData."""

    def has_unknown_fields(self, payload: bytes) -> bool:
        """Return whether `decode` leaves out fields of a valid payload, as Protobuf permits."""
        return False

    def indexes_size(self, payload: bytes) -> int:
        """Return how many bytes at the start of `payload` are Protobuf's message indexes."""
        return 0

    @abstractmethod
    def _decode(self, payload: bytes) -> DecodedValue: ...

    @abstractmethod
    def _encode(self, text: bytes, message: str | None, warn: Warn) -> bytes: ...
