"""Asks mypy which named tuples, dataclasses and enums are stored, sent or printed by name."""

import os
from collections.abc import Iterator

from mypy import build, main, nodes, types
from mypy.server.subexpr import get_subexpressions

from tests.releases import PACKAGES

CONVERT_DEEPLY = {"asdict", "plain"}
"""`dataclasses.asdict`, and what `log dump` prints with."""


def printed(*packages: str) -> set[str]:
    """The full names of these classes. This takes as long as mypy without its cache."""
    paths, options = main.process_options([*(packages or PACKAGES), "--cache-dir", os.devnull])
    options.preserve_asts = options.export_types = True
    result = build.build(paths, options)
    found: set[str] = set()
    for module in (each.module for each in paths):
        for node in get_subexpressions(result.files[module]):
            for info in _converted(node, result.types):
                found.add(info.fullname)
    return found


def _converted(node: nodes.Expression, known: dict) -> Iterator[nodes.TypeInfo]:
    if isinstance(node, nodes.MemberExpr) and node.name in ("_asdict", "name"):
        for info in _classes(known.get(node.expr)):
            if info.is_enum or node.name == "_asdict":
                yield info
    elif isinstance(node, nodes.CallExpr) and node.args:
        if getattr(node.callee, "name", "") in CONVERT_DEEPLY:
            yield from _reached(known.get(node.args[0]))
        elif getattr(node.callee, "fullname", "").startswith("msgspec"):
            yield from _dataclasses(known.get(node.args[0]))
    elif isinstance(node, nodes.DictExpr):  # It may be a JSON document.
        for key, value in node.items:
            if isinstance(key, nodes.StrExpr):
                yield from _dataclasses(known.get(value), deep=False)


def _dataclasses(kind: types.Type | None, *, deep: bool = True) -> list[nodes.TypeInfo]:
    """msgspec encodes these by name, and named tuples by position."""
    return [each for each in (_reached if deep else _classes)(kind) if "dataclass" in each.metadata]


def _classes(kind: types.Type | None) -> Iterator[nodes.TypeInfo]:
    """The classes that a value of this type is, or is a collection of."""
    kind = types.get_proper_type(kind)
    inner = []
    if isinstance(kind, types.TupleType) and kind.partial_fallback.type.is_named_tuple:
        yield kind.partial_fallback.type
    elif isinstance(kind, types.UnionType | types.TupleType):
        inner = kind.items
    elif isinstance(kind, types.LiteralType):
        inner = [kind.fallback]
    elif isinstance(kind, types.Instance):
        yield kind.type
        inner = kind.args
    for each in inner:
        yield from _classes(each)


def _reached(kind: types.Type | None) -> set[nodes.TypeInfo]:
    """The same, with the classes of their fields."""
    found, waiting = set(), list(_classes(kind))
    while waiting:
        info = waiting.pop()
        if info not in found and info.fullname.startswith(PACKAGES):
            found.add(info)
            for symbol in info.names.values():
                if isinstance(symbol.node, nodes.Var) and not symbol.node.name.startswith("_"):
                    waiting += _classes(symbol.node.type)
    return found
