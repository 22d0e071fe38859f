"""Checks JSON for the values that Google's parser would change on their way into a message.

That parser skips what is not base64 in `bytes`, reads integers with a point or an exponent through
a double, rounds floats and times, and takes `true` for a number. All other mistakes are left to it.
"""

import base64
import re
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.descriptor_pool import DescriptorPool

from partitions.clients.registry.formats import floats
from partitions.clients.registry.formats.errors import InvalidData, location, mismatch
from partitions.clients.registry.formats.schema import Warn

_FLOATS: Final = {Field.TYPE_FLOAT: "float", Field.TYPE_DOUBLE: "double"}
_FREE_FORM: Final = {f"google.protobuf.{name}" for name in ("Struct", "Value", "ListValue")}
_TIMES: Final = {"google.protobuf.Timestamp", "google.protobuf.Duration"}
_ANY: Final = "google.protobuf.Any"
_FIELD_MASK: Final = "google.protobuf.FieldMask"
_WRAPPERS: Final = {
    f"google.protobuf.{name}Value"
    for name in ("Double", "Float", "Int64", "UInt64", "Int32", "UInt32", "Bool", "String", "Bytes")
}
_WITH_OWN_JSON: Final = {*_FREE_FORM, *_TIMES, *_WRAPPERS, _ANY, _FIELD_MASK}
_BELOW_NANOSECONDS: Final = re.compile(r"\.[0-9]{9}0*[1-9]")
_STANDARD_BASE64: Final = str.maketrans("-_", "+/", "\r\n")


class ValueChecker:
    """Turns JSON with exact numbers into the input of `ParseDict`, or raises InvalidData."""

    def __init__(self, pool: DescriptorPool, warn: Warn) -> None:
        self._pool = pool
        self._warn = warn

    def message(self, descriptor: Any, value: Any, path: str = "") -> Any:
        name = descriptor.full_name
        if value is None or name == _FIELD_MASK:
            return value
        if name in _FREE_FORM:
            return self._free_form(value, path)
        if name in _WRAPPERS:
            return self._single(descriptor.fields[0], value, path)
        if name in _TIMES:
            if isinstance(value, str) and _BELOW_NANOSECONDS.search(value):
                raise mismatch(path, value, "a time with at most nine digits after the point")
            return value
        if value == []:  # PHP and Lua write an empty object so.
            return value
        if not isinstance(value, dict):
            raise mismatch(path, value, f"an object with the fields of {name}")
        return self._any(value, path) if name == _ANY else self._fields(descriptor, value, path)

    def _fields(self, descriptor: Any, value: dict[str, Any], path: str) -> dict[str, Any]:
        by_json_name = {field.json_name: field for field in descriptor.fields}
        names: dict[int, str] = {}
        checked = dict(value)
        for name, inner in value.items():
            field = by_json_name.get(name) or descriptor.fields_by_name.get(name)
            if field is None and name.startswith("["):
                with suppress(KeyError):
                    field = self._pool.FindExtensionByName(name[1:-1])
            if field is None:
                continue
            first = names.setdefault(field.number, name)
            if first != name and value[first] != inner:
                raise InvalidData(f"{location(f'{path}.{name}')} has another value as {first}.")
            checked[name] = self._field(field, inner, f"{path}.{name}")
        return checked

    def _any(self, value: dict[str, Any], path: str) -> dict[str, Any]:
        try:
            descriptor = self._pool.FindMessageTypeByName(str(value["@type"]).rpartition("/")[2])
        except KeyError:
            return value
        if descriptor.full_name not in _WITH_OWN_JSON:
            return self._fields(descriptor, value, path)
        if value.keys() != {"@type", "value"}:
            raise mismatch(path, value, 'one with only "@type" and "value"')
        return value | {"value": self.message(descriptor, value["value"], path)}

    def _field(self, field: Any, value: Any, path: str) -> Any:
        if not field.is_repeated:
            return self._single(field, value, path)
        is_map = field.message_type and field.message_type.GetOptions().map_entry
        if is_map and isinstance(value, dict):
            entry = field.message_type.fields_by_number
            checked = {
                self._single(entry[1], key, path): self._single(entry[2], item, f"{path}.{key}")
                for key, item in value.items()
            }
            if len(checked) < len(value):
                raise InvalidData(f"{location(path)} has two spellings of one key.")
            return checked
        if not is_map and isinstance(value, list):
            return [self._single(field, item, f"{path}[{n}]") for n, item in enumerate(value)]
        return value

    def _single(self, field: Any, value: Any, path: str) -> Any:
        if field.message_type:
            return self.message(field.message_type, value, path)
        if field.type == Field.TYPE_BYTES and value is not None:
            return _base64(value, path)
        if field.type in (Field.TYPE_STRING, Field.TYPE_BOOL):
            return value
        if isinstance(value, bool):
            raise mismatch(path, value, "a value of its enum" if field.enum_type else "a number")
        number = None if field.enum_type and isinstance(value, str) else _number(value)
        if number is None:
            return value
        if field.type in _FLOATS:
            return floats.nearest(number, _FLOATS[field.type], path, self._warn)
        if not -(2**63) <= number < 2**64 or number != int(number):
            raise mismatch(path, value, "an integer in the range of its type")
        return int(number)

    def _free_form(self, value: Any, path: str) -> Any:
        if isinstance(value, dict):
            return {key: self._free_form(item, f"{path}.{key}") for key, item in value.items()}
        if isinstance(value, list):
            return [self._free_form(item, f"{path}[{n}]") for n, item in enumerate(value)]
        if type(value) in (int, Decimal):
            return floats.nearest(value, "double", path, self._warn)
        return value


def _number(value: Any) -> int | Decimal | None:
    """Return a finite number, which may be in quotes, or None for any other value."""
    if isinstance(value, str):
        with suppress(ValueError):
            return int(value)
        with suppress(ArithmeticError):
            value = Decimal(value)
    if isinstance(value, int) or (isinstance(value, Decimal) and value.is_finite()):
        return value
    return None


def _base64(value: Any, path: str) -> str:
    """Check base64, which may be URL-safe, lack its padding, or be broken into lines.

    The result is URL-safe, because Google's parser uses that decoder, which warns of `+` and `/`.
    """
    if isinstance(value, str):
        text = value.strip().translate(_STANDARD_BASE64).rstrip("=")
        text += "=" * (-len(text) % 4)
        with suppress(ValueError):
            data = base64.b64decode(text)
            if base64.b64encode(data).decode() == text:
                return base64.urlsafe_b64encode(data).decode()
    raise mismatch(path, value, "bytes in base64")
