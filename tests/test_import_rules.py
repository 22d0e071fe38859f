"""The project's own contracts for import-linter find what they are meant to."""

from __future__ import annotations

import tomllib

from grimp import ImportGraph

from tests.import_rules import ROOT, circles, unlisted

PAGE = "| `p.high` | low |\n| `p.low` | |\n"


def graph_of(*imports: str) -> ImportGraph:
    graph = ImportGraph()
    for module in ("p", "p.high", "p.high.a", "p.low", "p.low.b", "p.errors"):
        graph.add_module(module)
    for each in imports:
        importer, imported = each.split()
        graph.add_import(importer=importer, imported=imported)
    return graph


def test_a_circle_is_named_in_the_order_of_its_imports() -> None:
    assert not list(circles(graph_of("a b", "b c", "a c")))
    (circle,) = circles(graph_of("a b", "b c", "c a"))
    assert circle in "a -> b -> c -> a -> b -> c"


def test_a_folder_imports_only_what_its_row_names() -> None:
    allowed = "p.high.a p.low.b", "p.low.b p.errors"
    assert not list(unlisted(graph_of(*allowed), ["p"], PAGE))
    assert list(unlisted(graph_of("p.low.b p.high"), ["p"], PAGE)) == ["p.low.b -> p.high"]
    assert list(unlisted(graph_of(), ["p"], "| `p.low` | |")) == ["p.high has no row"]


def test_a_module_is_no_way_around_the_table() -> None:
    graph = graph_of("p.low.b p.errors", "p.errors p.high.a")
    assert list(unlisted(graph, ["p"], PAGE)) == ["p.low.b -> p.errors"]


def test_imports_for_types_count() -> None:
    options = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]
    assert "exclude_type_checking_imports" not in options
