"""Two contracts for import-linter, which `pyproject.toml` names."""

from __future__ import annotations

import re
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, output

ROOT = Path(__file__).resolve().parent.parent
_ROW = re.compile(r"^\| `(\w+)\.(\w+)` \|(.*)\|$", re.MULTILINE)


def circles(graph: ImportGraph) -> Iterator[str]:
    """Modules that import each other, directly or through others."""
    imports = {
        each: graph.find_modules_directly_imported_by(each) for each in sorted(graph.modules)
    }
    while True:
        try:
            TopologicalSorter(imports).prepare()
        except CycleError as error:
            circle = error.args[1][::-1]
            yield " -> ".join(circle)
            imports[circle[0]].remove(circle[1])
        else:
            return


def unlisted(graph: ImportGraph, packages: list[str], page: str) -> Iterator[str]:
    """Imports inside a package that the table on the page does not allow."""
    rows = {
        f"{package}.{folder}": {f"{package}.{name}" for name in re.findall(r"\w+", cell)}
        for package, folder, cell in _ROW.findall(page)
    }
    for package in packages:
        parts = graph.find_children(package)
        folders = {part for part in parts if graph.find_children(part)}
        guarded = folders | {
            module
            for module in parts - folders
            if any(_part(each) in folders for each in graph.find_upstream_modules(module))
        }
        for folder in sorted(folders):
            if folder not in rows:
                yield f"{folder} has no row"
                continue
            forbidden = guarded - rows[folder] - {folder}
            for module in sorted({folder, *graph.find_descendants(folder)}):
                imported = sorted(graph.find_modules_directly_imported_by(module))
                yield from (f"{module} -> {each}" for each in imported if _part(each) in forbidden)


def _part(module: str) -> str:
    return ".".join(module.split(".")[:2])


class _Listing(Contract):
    def render_broken_contract(self, check: ContractCheck) -> None:
        for line in check.metadata["found"]:
            output.print_error(line, bold=False)


class NoCircles(_Listing):
    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        found = list(circles(graph))
        return ContractCheck(kept=not found, metadata={"found": found})


class Folders(_Listing):
    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        page = (ROOT / "ARCHITECTURE.md").read_text(encoding="utf-8")
        found = list(unlisted(graph, self.session_options["root_packages"], page))
        return ContractCheck(kept=not found, metadata={"found": found})
