"""Parses an Avro schema into a graph of types, and writes it back as Avro for Java would.

fastavro keeps neither the order of attributes nor the links between named types. The stored text
needs the order, and the compatibility rules need the links.
"""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Any, Final, Literal

from partitions.clients.registry.formats.errors import InvalidSchema, brief
from partitions.clients.registry.formats.json_text import compact
from partitions.clients.registry.formats.limits import Budget

PRIMITIVES: Final = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")
_INNER: Final = {"array": "items", "map": "values"}
_CONTENT: Final = {"record": "fields", "error": "fields", "enum": "symbols", "fixed": "size"}
_OF_NAMED: Final = ("type", "name", "namespace", "doc", "aliases")
_OF_FIELD: Final = ("name", "type", "doc", "default", "order", "aliases")
_RESERVED: Final = (*_OF_NAMED, *_INNER.values(), *_CONTENT.values())
"""Attributes that have a meaning only for certain types, as `items` has for arrays. Avro for Java
drops them from all other types."""
_NAME: Final = re.compile(r"[^\W\d]\w*")
_DIGITS_MAX: Final = 4000  # Python converts no longer integers to text.


@dataclass(eq=False, slots=True)
class Type:
    kind: str
    source: dict[str, Any] = field(default_factory=dict)
    name: str = ""  # This is the full name of a record, an enum or a fixed.
    aliases: list[str] = field(default_factory=list)
    fields: list[AvroField] = field(default_factory=list)
    symbols: list[str] = field(default_factory=list)
    inner: list[Type] = field(default_factory=list)  # These are branches, items or values.
    size: int = 0

    @property
    def label(self) -> str:
        """Return the name that identifies this type among the branches of a union."""
        return self.name or self.kind

    @property
    def short_name(self) -> str:
        return self.name.rpartition(".")[2]

    @property
    def is_optional(self) -> bool:
        """Return whether this type is a union of null and one other type."""
        return len(self.inner) == 2 and "null" in (self.inner[0].kind, self.inner[1].kind)

    @property
    def decimal(self) -> tuple[int, int] | None:
        """Return the precision and scale if this type is a valid decimal, and otherwise None.

        Avro ignores an invalid logical type, so that is no error.
        """
        if self.source.get("logicalType") != "decimal" or self.kind not in ("bytes", "fixed"):
            return None
        precision, scale = self.source.get("precision"), self.source.get("scale", 0)
        if type(precision) is not int or type(scale) is not int:
            return None
        is_valid = 0 <= scale <= precision and 0 < precision <= _DIGITS_MAX
        return (precision, scale) if is_valid else None


@dataclass(eq=False, slots=True)
class AvroField:
    name: str
    type: Type
    aliases: list[str]
    source: dict[str, Any]


class AvroSchemaReader:
    """Parses one Avro schema, which may use the `known` named types and adds its own to them."""

    def __init__(self, known: dict[str, Type], checks_names: bool, budget: Budget) -> None:
        self._known = known
        self._checks_names = checks_names
        self._budget = budget
        self._primitives = {kind: Type(kind) for kind in PRIMITIVES}
        self.defined: dict[str, Type] = {}

    def read(self, document: Any, namespace: str = "", where: str = "The schema") -> Type:
        self._budget.step()
        if isinstance(document, str):
            return self._named(document, namespace, where)
        if isinstance(document, list):
            return self._union(document, namespace, where)
        kind = document.get("type") if isinstance(document, dict) else None
        if not isinstance(kind, str):
            raise InvalidSchema(f"{where} lacks a type name in {brief(compact(document), 80)}.")
        if kind in PRIMITIVES:
            return Type(kind, document)
        if kind in _INNER:
            inner = _required(document, _INNER[kind], object, where)
            return Type(kind, document, inner=[self.read(inner, namespace, where)])
        if kind in _CONTENT:
            return self._definition(document, namespace, where)
        return self._named(kind, namespace, where)

    def _named(self, name: str, namespace: str, where: str) -> Type:
        found = (
            self._primitives.get(name)
            or self._known.get(_qualified(name, namespace))
            or self._known.get(name)
        )
        if found is None:
            raise InvalidSchema(
                f"{where} has the type {brief(name)}, which is not one of Avro's, and is defined "
                "neither before it nor in a reference."
            )
        return found

    def _union(self, document: list[Any], namespace: str, where: str) -> Type:
        branches = [self.read(branch, namespace, where) for branch in document]
        if any(branch.kind == "union" for branch in branches):
            raise InvalidSchema(f"{where} has a union directly in a union.")
        _check_distinct((branch.label for branch in branches), f"{where} has a union with")
        return Type("union", inner=branches)

    def _definition(self, document: dict[str, Any], namespace: str, where: str) -> Type:
        if isinstance(document.get("namespace"), str):
            namespace = document["namespace"]
        name = _qualified(_required(document, "name", str, where), namespace)
        namespace, _, short_name = name.rpartition(".")
        self._check_names(name.split("."), where)
        if name in self.defined or name in PRIMITIVES or not short_name:
            raise InvalidSchema(f"The name {brief(name)} is taken, and cannot be defined again.")
        kind = "record" if document["type"] == "error" else document["type"]
        where = f"The {kind} {brief(name)}"
        aliases = [_qualified(alias, namespace) for alias in _strings(document, "aliases", where)]
        new = Type(kind, document, name, list(dict.fromkeys(aliases)))
        earlier = self._known.get(name)
        self._known[name] = self.defined[name] = new
        self._fill(new, namespace, where)
        if earlier and write(earlier, "bare", self._budget) != write(new, "bare", self._budget):
            raise InvalidSchema(f"{where} is defined differently in a reference.")
        return new

    def _fill(self, new: Type, namespace: str, where: str) -> None:
        if new.kind == "record":
            for source in _required(new.source, "fields", list, where):
                new.fields.append(self._field(source, new, namespace))
            _check_distinct((one.name for one in new.fields), f"{where} has the field")
        elif new.kind == "enum":
            _required(new.source, "symbols", list, where)
            new.symbols = _strings(new.source, "symbols", where)
            self._check_names(new.symbols, where)
            _check_distinct(new.symbols, f"{where} has the symbol")
            if new.source.get("default") not in [None, *new.symbols]:
                raise InvalidSchema(f"{where} has a default that is not one of its symbols.")
        else:
            new.size = _required(new.source, "size", int, where)
            if isinstance(new.size, bool) or not 0 <= new.size < 2**31:
                raise InvalidSchema(f"{where} has an invalid size.")

    def _field(self, source: Any, record: Type, namespace: str) -> AvroField:
        where = f"A field of {brief(record.name)}"
        if not isinstance(source, dict):
            raise InvalidSchema(f"{where} is not an object.")
        name = _required(source, "name", str, where)
        self._check_names([name], where)
        where = f"The field {brief(record.short_name)}.{brief(name)}"
        if str(source.get("order", "ignore")).lower() not in ("ascending", "descending", "ignore"):
            raise InvalidSchema(f"{where} has an order other than ascending, descending or ignore.")
        inner = self.read(_required(source, "type", object, where), namespace, where)
        return AvroField(
            name, inner, list(dict.fromkeys(_strings(source, "aliases", where))), source
        )

    def _check_names(self, names: Iterable[str], where: str) -> None:
        for name in names:
            if self._checks_names and not _NAME.fullmatch(name):
                raise InvalidSchema(
                    f'{where} has the name "{brief(name)}". A name consists of letters, digits '
                    "and _, and does not start with a digit."
                )


def _qualified(name: str, namespace: str) -> str:
    return name.removeprefix(".") if "." in name or not namespace else f"{namespace}.{name}"


def _required(document: dict[str, Any], key: str, kind: type, where: str) -> Any:
    if key not in document:
        raise InvalidSchema(f'{where} lacks "{key}".')
    if not isinstance(document[key], kind):
        expected = {str: "a string", list: "an array", int: "an integer"}[kind]
        raise InvalidSchema(f'{where} has a "{key}" that is not {expected}.')
    return document[key]


def _strings(document: dict[str, Any], key: str, where: str) -> list[str]:
    found = document.get(key, [])
    if not isinstance(found, list) or not all(isinstance(one, str) for one in found):
        raise InvalidSchema(f'{where} has "{key}" that are not an array of strings.')
    return found


def _check_distinct(names: Iterable[str], start: str) -> None:
    seen = set()
    for name in names:
        if name in seen:
            raise InvalidSchema(f"{start} {brief(name)} twice.")
        seen.add(name)


Style = Literal["canonical", "normalized", "bare"]


def write(
    root: Type,
    style: Style,
    budget: Budget,
    referenced: Collection[str] = (),
    *,
    as_formerly: bool = False,
) -> Any:
    """Return an Avro type as a JSON document, in which `referenced` types appear only by name.

    The style `bare` keeps only what determines the encoding of values. `as_formerly` reproduces the
    text of earlier releases, which kept a type's properties as they were sent.
    """
    return _Writer(style, set(referenced), budget, as_formerly).type(root, "")


@dataclass
class _Writer:
    style: Style
    written: set[str]
    budget: Budget
    as_formerly: bool

    def type(self, one: Type, namespace: str) -> Any:
        self.budget.step()
        if one.kind == "union":
            return [self.type(branch, namespace) for branch in one.inner]
        if one.name in self.written:
            return one.name if self.style == "bare" else _relative(one.name, namespace)
        if one.name:
            return self._definition(one, namespace)
        document = {"type": one.kind}
        if one.inner:
            document[_INNER[one.kind]] = self.type(one.inner[0], namespace)
        document |= self._properties(one.source, document if self.as_formerly else _RESERVED)
        return document if len(document) > 1 else one.kind

    def _definition(self, one: Type, outer: str) -> dict[str, Any]:
        self.written.add(one.name)
        namespace = one.name.rpartition(".")[0]
        document: dict[str, Any] = {"type": one.source["type"], "name": one.short_name}
        if namespace != outer:
            document["namespace"] = namespace
        doc = one.source.get("doc")
        if isinstance(doc, str) and self.style != "bare" and (doc or self.style == "canonical"):
            document["doc"] = doc
        if one.kind == "record":
            document["fields"] = [self._field(each, namespace) for each in one.fields]
        else:
            document[_CONTENT[one.kind]] = one.source[_CONTENT[one.kind]]
        reserved = [*_OF_NAMED, _CONTENT[one.kind]] if self.as_formerly else [*_RESERVED]
        if one.kind == "enum":
            reserved.append("default")
            if one.source.get("default") is not None and self.style != "bare":
                document["default"] = one.source["default"]
        document |= self._properties(one.source, reserved)
        return document | self._aliases(one.aliases, namespace)

    def _field(self, one: AvroField, namespace: str) -> dict[str, Any]:
        document = {"name": one.name, "type": self.type(one.type, namespace)}
        if self.style == "bare":
            return document
        if isinstance(one.source.get("doc"), str):
            document["doc"] = one.source["doc"]
        if "default" in one.source:
            document["default"] = one.source["default"]
        if (order := one.source.get("order", "ascending").lower()) != "ascending":
            document["order"] = order
        return document | self._aliases(one.aliases, "") | self._properties(one.source, _OF_FIELD)

    def _aliases(self, aliases: list[str], namespace: str) -> dict[str, Any]:
        if not aliases or self.style == "bare":
            return {}
        ordered = sorted(aliases) if self.style == "normalized" else aliases
        return {"aliases": [_relative(name, namespace, mark=".") for name in ordered]}

    def _properties(self, source: dict[str, Any], reserved: Collection[str]) -> dict[str, Any]:
        keys = [key for key in source if key not in reserved and self.style != "bare"]
        if self.style != "normalized":
            return {key: source[key] for key in keys}
        first = ["logicalType"]
        if source.get("logicalType") == "decimal":
            first += ["precision", "scale"] if source.get("scale") else ["precision"]
        keys.sort(key=lambda key: (key not in first, key))
        return {key: source[key] if self.as_formerly else _sorted(source[key]) for key in keys}


def _sorted(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _sorted(value[key]) for key in sorted(value)}
    return [_sorted(each) for each in value] if isinstance(value, list) else value


def _relative(name: str, namespace: str, mark: str = "") -> str:
    own, _, short_name = name.rpartition(".")
    if own == namespace and not (own and short_name in PRIMITIVES):
        return short_name
    return name if own else mark + name
