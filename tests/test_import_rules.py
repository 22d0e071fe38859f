"""Our contracts for import-linter find what they should, and the manual shows the layers."""

import re
from pathlib import Path

import pytest
from grimp import ImportGraph
from importlinter.api import read_configuration
from importlinter.contracts.layers import LayersContract

from tests.import_rules import circles

ROOT = Path(__file__).parents[1]
OPTIONS = read_configuration(str(ROOT / ".importlinter"))
CONTRACTS = {each["id"]: each for each in OPTIONS["contracts_options"]}


def graph_of(*imports: str) -> ImportGraph:
    graph = ImportGraph()
    for each in imports:
        importer, imported = each.split()
        graph.add_import(importer=importer, imported=imported)
    return graph


def test_a_circle_is_named_in_the_order_of_its_imports() -> None:
    assert not list(circles(graph_of("a b", "b c", "a c")))
    (circle,) = circles(graph_of("a b", "b c", "c a"))
    assert circle in "a -> b -> c -> a -> b -> c"


def is_kept(contract: str, *imports: str) -> bool:
    """Check a contract of layers on these imports alone."""
    options = CONTRACTS[contract]
    graph = graph_of(*imports)
    (package,) = options["containers"]
    graph.add_module(package)
    for name in re.findall(r"\w+", " ".join(options["layers"])):
        graph.add_module(f"{package}.{name}")
    checked = LayersContract(contract, OPTIONS["session_options"], options)
    return checked.check(graph, verbose=False).kept


@pytest.mark.parametrize(
    ("contract", "planted"),
    [
        ("partitions", "partitions.clients.copy partitions.broker.storage"),
        ("partitions", "partitions.broker.assembly partitions.clients.registry"),
        ("partitions", "partitions.protocol.schemas partitions.clients.kafka"),
        ("metadata", "metadata.store.host metadata.cluster.settings"),
    ],
)
def test_an_import_between_separate_programs_is_refused(contract: str, planted: str) -> None:
    assert is_kept(contract)
    assert not is_kept(contract, planted)


def test_the_architecture_shows_the_layers_that_are_checked() -> None:
    page = (ROOT / "ARCHITECTURE.md").read_text()
    for contract in OPTIONS["contracts_options"]:
        for package in contract.get("containers", ()):
            folder = ROOT / package.replace(".", "/")
            layers = [
                [name for name in re.findall(r"\w+", layer) if (folder / name).is_dir()]
                for layer in contract["layers"]
            ]
            shown = " > ".join(", ".join(folders) for folders in layers if folders)
            assert f"| `{package}` | {shown} |" in page


def test_imports_for_types_count() -> None:
    assert "exclude_type_checking_imports" not in OPTIONS["session_options"]
