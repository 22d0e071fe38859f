"""The one contract that import-linter lacks: its own do not see a circle through an `__init__`."""

from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, output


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


class NoCircles(Contract):
    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        found = list(circles(graph))
        return ContractCheck(kept=not found, metadata={"found": found})

    def render_broken_contract(self, check: ContractCheck) -> None:
        for line in check.metadata["found"]:
            output.print_error(line, bold=False)
