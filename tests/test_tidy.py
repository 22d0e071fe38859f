"""The house rules that a linter does not know, held as tests. Failures list every offender."""

import ast
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import cache
from importlib.util import resolve_name
from pathlib import Path
from typing import NamedTuple

import pytest
from grimp import ImportGraph

from tests.import_rules import circles
from tests.releases import interface

ROOT = Path(__file__).resolve().parent.parent
PACKAGES = ("raftlog", "metadata", "partitions", "cli", "jepsen")
PACKAGES_AND_TESTS = (*PACKAGES, "tests", "bench", "docs/generators")

# Spelled in two halves so that this file does not find itself.
UNSAFE_MODULES = {"pick" + "le", "cpick" + "le", "mar" + "shal", "shel" + "ve", "di" + "ll"}
COPIES_MEMORY = ROOT / "metadata/syncobj/states.py"
"""Reads nothing but what it wrote a moment ago; that is six times as fast as CBOR."""
LEFTOVER = re.compile(r"\b(TO" + r"DO|FIX" + r"ME|XX" + r"X)\b")

KEEP_THEIR_NAMES = {
    "jepsen.faults.schedule.Fault",
    "metadata.cluster.errors.ErrorCode",
    "partitions.clients.kafka.client.Client",
    "partitions.protocol.errors.ErrorCode",
    "partitions.clients.tools.errors.Failed",
}
"""Each shares its name only with a public class, and has the best claim to the field's term.
The two `ErrorCode` are both Kafka's codes: by name in the metadata, and by number on the wire."""
PRINTED_BY_NAME = {
    "partitions.testing.copies.Violation",
    "raftlog.testing.invariants.history.Violation",
}
"""The suite reports an exception that ends a run as an anomaly of its name."""


def python_files(*tops: str) -> list[Path]:
    """Python files below the named directories, sorted."""
    return sorted(path for top in tops for path in (ROOT / top).rglob("*.py"))


class Outline(NamedTuple):
    """What the tests ask of a file. Syntax trees of them all would take gigabytes."""

    imports: set[str]
    """Top-level names of all modules that are imported, wherever in the file."""
    sleeps: list[int]
    """Lines that name `time.sleep` outside of any loop, or import it by name."""
    classes: list[str]
    """Those that it defines, outside of functions and classes."""
    borrowed: set[str]
    """Full names of what it imports, and of the classes that it takes from imported modules."""
    from_tests: set[str]
    """What it imports from `tests`, named relative to that package."""


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """`ast.walk` without expressions, which are nine tenths of a tree."""
    yield node
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        for inner in getattr(node, field, ()):
            yield from statements(inner)


def imported_tests(tree: ast.AST, folder: Path) -> set[str]:
    names = []
    for node in statements(tree):
        if isinstance(node, ast.Import):
            names += [each.name for each in node.names]
        elif isinstance(node, ast.ImportFrom):
            names += [
                "." * node.level + f"{node.module or ''}.{each.name}".lstrip(".")
                for each in node.names
            ]
    package = ".".join(folder.relative_to(ROOT).parts)
    full = (resolve_name(each, package) for each in names)
    return {each.removeprefix("tests.") for each in full if each.startswith("tests.")}


@cache
def outline(path: Path) -> Outline:
    """The file, parsed once for all tests."""
    text = path.read_text(encoding="utf-8")
    tree = ast.parse(text, str(path))
    found = Outline(set(), [], [], set(), imported_tests(tree, path.parent))
    found.classes.extend(node.name for node in tree.body if isinstance(node, ast.ClassDef))
    attributes = set(re.findall(r"\b([a-z_]\w*)\.([A-Z][a-z]\w*)", text))
    loops = []
    for node in ast.walk(tree) if "sleep" in text else statements(tree):  # outer ones first
        match node:
            case ast.While() | ast.For():
                loops.append(range(node.lineno, node.end_lineno + 1))
            case ast.Import():
                found.imports.update(alias.name.split(".")[0] for alias in node.names)
            case ast.ImportFrom(level=0):
                found.imports.add((node.module or "").split(".")[0])
                names = {each.asname or each.name: each.name for each in node.names}
                inner = [f"{names[base]}.{name}" for base, name in attributes if base in names]
                found.borrowed.update(f"{node.module}.{each}" for each in (*names.values(), *inner))
                if node.module == "time" and any(alias.name == "sleep" for alias in node.names):
                    found.sleeps.append(node.lineno)
            case ast.Attribute(value=ast.Name(id="time"), attr="sleep") if not any(
                node.lineno in loop for loop in loops
            ):
                found.sleeps.append(node.lineno)
    return found


def report(offenders: list[str]) -> str:
    """One offender per line."""
    return "\n" + "\n".join(offenders)


def test_nothing_that_runs_code_from_bytes_is_imported() -> None:
    offenders = [
        f"{path.relative_to(ROOT)} imports {module}"
        for path in python_files(*PACKAGES_AND_TESTS)
        for module in sorted(outline(path).imports)
        if module.lower() in UNSAFE_MODULES and path != COPIES_MEMORY
    ]
    assert not offenders, report(offenders)


def test_tests_wait_for_conditions_and_not_for_time() -> None:
    """A test may sleep between two looks, or where a comment says why the delay is the point.

    Commands and threads may sleep. ruff keeps sleeps out of async functions, and import-linter
    keeps the clock out of state machines.
    """
    offenders = [
        f"{path.relative_to(ROOT)}:{line}"
        for path in python_files("tests")
        for line in outline(path).sleeps
        if "  # " not in path.read_text(encoding="utf-8").splitlines()[line - 1]
    ]
    assert not offenders, report(offenders)


def misplaced_imports(imports: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Judge pairs of a module and a name that it imports, both relative to `tests`.

    A module directly in `tests` counts as a folder of its own.
    """
    folders = ImportGraph()
    for importer, name in imports:
        ours, theirs = importer.split(".")[0], name.split(".")[0]
        if ".test_" in f".{name}":
            yield f"{importer} imports {name}: move that into a kit"
        elif ours == "kits" != theirs:
            yield f"{importer} imports {name}: move that into tests/kits"
        elif ours != theirs:
            folders.add_import(importer=ours, imported=theirs)
    for circle in circles(folders):
        yield f"{circle}: move what these folders share into tests/kits"


def test_tests_share_code_through_kits() -> None:
    offenders = list(
        misplaced_imports(
            (".".join(path.relative_to(ROOT / "tests").with_suffix("").parts), name)
            for path in python_files("tests")
            for name in sorted(outline(path).from_tests)
        )
    )
    assert not offenders, report(offenders)


@pytest.mark.parametrize(
    "planted",
    [
        ("pages.test_a", "pages.test_b.helper"),
        ("pages.kit", "pages.test_b"),
        ("pages.kit", "test_levels"),
        ("kits.a", "fuzz.store"),
        ("kits.a", "levels.ROOT"),
        ("live.b", "pages.b"),
        ("releases.a", "pages.b"),
    ],
)
def test_a_misplaced_import_is_found(planted: tuple[str, str]) -> None:
    sound = [
        ("pages.test_a", "pages.kit"),
        ("pages.test_a", "live.a"),
        ("live.test_a", "releases.ROOT"),
        ("live.test_a", "kits.a"),
        ("kits.a", "kits.b"),
    ]
    assert list(misplaced_imports(sound)) == []
    assert len(list(misplaced_imports([*sound, planted]))) == 1


def test_imports_from_tests_are_found_in_every_form() -> None:
    tree = ast.parse(
        "import os, tests.pages.a; from tests.pages import b; from . import c\n"
        "def inner(): from .d import x; from ..pages.e import y; from cli import f"
    )
    names = ("a", "b", "c", "d.x", "e.y")
    assert imported_tests(tree, ROOT / "tests/pages") == {f"pages.{x}" for x in names}


def test_nothing_was_left_for_later_in_a_comment() -> None:
    offenders = [
        f"{path.relative_to(ROOT)}:{number} {line.strip()}"
        for path in python_files(*PACKAGES_AND_TESTS)
        for number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), start=1)
        if LEFTOVER.search(line)
    ]
    assert not offenders, report(offenders)


def test_the_tools_print_nothing() -> None:
    """They report through `partitions.clients.tools.notices`. import-linter keeps click out."""
    prints = re.compile(r"\bp?print(_exc)?\(|\bsys\.(__)?std(out|err)|from sys import")
    offenders = [
        f"{path.relative_to(ROOT)}:{number} {line.strip()}"
        for path in python_files("partitions/clients/tools")
        for number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), start=1)
        if prints.search(line)
    ]
    assert not offenders, report(offenders)


def test_every_directory_of_tests_is_a_package() -> None:
    """Without its `__init__`, tests/raftlog would shadow the raftlog that is tested."""
    directories = {path.parent for path in python_files("tests")}
    parents = {parent for path in directories for parent in (path, *path.parents)}
    tests = ROOT / "tests"
    offenders = [
        str(directory.relative_to(ROOT))
        for directory in sorted(parents)
        if directory.is_relative_to(tests) and not (directory / "__init__.py").exists()
    ]
    assert not offenders, report(offenders)


def test_a_package_defines_nothing_in_its_init() -> None:
    """Nobody looks there for code: it has the package's docstring and its exported names."""
    offenders = [
        f"{path.relative_to(ROOT)}: {node.name}"
        for path in python_files("raftlog", "metadata", "partitions")
        if path.name == "__init__.py"
        for node in ast.parse(path.read_text(encoding="utf-8")).body
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef)
        and node.name != "__getattr__"
    ]
    assert not offenders, report(offenders)


def test_a_class_that_other_modules_use_has_a_name_of_its_own() -> None:
    """A search for the name then finds this class. Public names stay, and so do Kafka's in the
    stubs of its protocol, which are no `.py` files."""
    paths = python_files(*PACKAGES)
    modules = {path: ".".join(path.relative_to(ROOT).with_suffix("").parts) for path in paths}
    classes = {f"{modules[path]}.{name}": name for path in paths for name in outline(path).classes}
    counts = Counter(classes.values())
    borrowed = {name for path in paths for name in outline(path).borrowed}
    shared = {full for full, name in classes.items() if counts[name] > 1 and full in borrowed}
    public = [each for _, each in interface.public_names() if isinstance(each, type)]
    shared -= {f"{each.__module__}.{each.__name__}" for each in public} | PRINTED_BY_NAME
    assert sorted(shared) == sorted(KEEP_THEIR_NAMES)
