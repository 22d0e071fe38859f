"""Checks the defaults in an Avro schema, which have none of the forms for people of `avro_data`."""

import io
import math
import struct
from contextlib import suppress
from typing import Any, Final

import fastavro

from partitions.clients.registry.formats import avro_types, floats
from partitions.clients.registry.formats.avro_data import expected
from partitions.clients.registry.formats.avro_types import AvroField, Type
from partitions.clients.registry.formats.avro_writers import AvroOutput
from partitions.clients.registry.formats.errors import InvalidData, brief, location, mismatch
from partitions.clients.registry.formats.limits import Budget

_CLASSES: Final = {"null": type(None), "boolean": bool, "string": str, "enum": str}


def datum(one: Type, value: Any, budget: Budget, path: str = "") -> object:
    """Convert a default to the Python value that fastavro's writer takes, or raise InvalidData.

    That writer must be given the schema in the style `bare` of `avro_types.write`. The value of a
    union is paired with the label of its branch.
    """
    budget.step()
    if one.kind == "union":
        return _branch(one, value, budget, path)
    if one.kind == "record" and isinstance(value, dict):
        return {x.name: _field(x, value, budget, f"{path}.{x.name}") for x in one.fields}
    if one.kind == "map" and isinstance(value, dict):
        return {k: datum(one.inner[0], v, budget, f"{path}.{k}") for k, v in value.items()}
    if one.kind == "array" and isinstance(value, list):
        return [datum(one.inner[0], v, budget, f"{path}[{i}]") for i, v in enumerate(value)]
    with suppress(ValueError, ArithmeticError):
        return _scalar(one, value)
    raise mismatch(path, value, expected(one))


def _field(one: AvroField, record: dict[str, Any], budget: Budget, path: str) -> object:
    if one.name not in record and "default" not in one.source:
        raise InvalidData(f"{location(path)} is missing, and has no default.")
    return datum(one.type, record.get(one.name, one.source.get("default")), budget, path)


def _branch(union: Type, value: Any, budget: Budget, path: str) -> tuple[str, object]:
    errors = []
    for branch in union.inner:
        try:
            return branch.label, datum(branch, value, budget, path)
        except InvalidData as error:
            if branch.kind != "null":
                errors.append(error)
    if len(errors) == 1:
        raise errors[0]
    raise mismatch(path, value, " or ".join(branch.label for branch in union.inner))


def _scalar(one: Type, value: Any) -> object:
    """Raises ValueError. Numbers in quotes and bytes of another size pass, as in Avro for Java."""
    kind = one.kind
    if kind in ("int", "long"):
        limit = 2**31 if kind == "int" else 2**63
        fits = type(value) is int and -limit <= value < limit
    elif kind in ("float", "double") and type(value) in (int, float, str):
        is_finite, value = value not in floats.NOT_FINITE.values(), float(value)
        struct.pack("<f" if kind == "float" else "<d", value)  # It raises if too large.
        fits = math.isfinite(value) == is_finite
    elif kind in ("bytes", "fixed") and isinstance(value, str):
        value = value.encode("latin-1", errors="replace")
        if one.size:
            value = value[: one.size].ljust(min(one.size, 1 << 20), b"\0")
        fits = kind == "bytes" or len(value) == one.size
    else:
        fits = type(value) is _CLASSES.get(kind)
    if not fits:
        raise ValueError(value)
    return value


class DefaultWriter:
    """Writes a field's default. It is encoded at its first use, because a registry may hold schemas
    with invalid defaults."""

    def __init__(self, field: AvroField) -> None:
        self._field = field
        self._encoded: bytes | None = None

    def __call__(self, output: AvroOutput) -> None:
        if self._encoded is None:
            one, budget, file = self._field.type, output.budget(), io.BytesIO()
            value = datum(one, self._field.source["default"], budget, output.path())
            try:
                fastavro.schemaless_writer(file, avro_types.write(one, "bare", budget), value)
            except ValueError as error:
                output.failures.append(brief(error))
                return
            self._encoded = file.getvalue()
        output.parts.append(self._encoded)
