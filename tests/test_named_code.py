"""Modules and functions that are named in strings exist. No type checker follows those."""

import ast
import pkgutil
import re
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from pathlib import Path

import pytest

from bench.counts.tally import EVENTS
from cli.main import COMMANDS
from jepsen.mutants import MUTANTS
from tests.raftlog.sim.mutants import MUTANTS as RAFT_MUTANTS
from tests.releases import PACKAGES, ROOT
from tests.releases.protection import protected_modules
from tests.releases.spellings import sources

DOTTED = rf"(?:{'|'.join((*PACKAGES, 'tests', 'bench', 'docs.generators'))})(?:\.\w+)+"
NO_CODE = re.compile(
    r"metadata\.(authentication|authorizer|broker|log|max|name|recovery|request|version)\b"
    r"|.*\.(py|md|edn|json|jsonl|toml|yaml|txt|html|properties|librdkafka)$"
    r"|partitions\.(api|coordinators|replicas|server)$"
    r"|.*\.(gone|more|small|replicasomething)$"
)
"""Settings, files and loggers, and what tests make up."""


@cache
def texts(*patterns: str) -> dict[str, str]:
    paths = sorted(path for pattern in patterns for path in ROOT.glob(pattern))
    return {str(path.relative_to(ROOT)): path.read_text(encoding="utf-8") for path in paths}


def python_texts() -> dict[str, str]:
    found = texts(*(f"{top}/**/*.py" for top in (*PACKAGES, "tests", "bench", "packaging")))
    return {name: text for name, text in found.items() if ROOT / name != Path(__file__)}


def is_module(name: str) -> bool:
    path = ROOT.joinpath(*name.split("."))
    return path.with_suffix(".py").is_file() or (path / "__init__.py").is_file()


def exists(name: str) -> bool:
    try:
        return is_module(name) or pkgutil.resolve_name(name) is not None
    except ImportError, AttributeError:
        return False


def matches(pattern: str, files: dict[str, str]) -> Iterator[tuple[str, str]]:
    found = {(file, name) for file, text in files.items() for name in re.findall(pattern, text)}
    assert found
    return (each for each in sorted(found) if not NO_CODE.match(each[1]))


def test_a_string_that_is_a_dotted_name_names_something() -> None:
    files = python_texts() | texts("pyproject.toml")
    named = matches(rf'"({DOTTED}(?::\w+)?)"', files)
    assert [(file, name) for file, name in named if not exists(name)] == []


def test_the_import_contracts_name_modules_that_exist() -> None:
    named = matches(DOTTED, texts(".importlinter"))
    assert [name for _, name in named if not exists(name)] == []


def test_what_is_run_with_python_m_exists() -> None:
    others = texts("Makefile", "*.md", "docs/**/*.md", "packaging/**/Dockerfile")
    named = matches(rf'-m"?,?\s+"?({DOTTED})', python_texts() | others)
    assert [(file, name) for file, name in named if not is_module(name)] == []


def test_compiled_and_protected_modules_exist() -> None:
    listed = (ROOT / "packaging/compiler/modules.txt").read_text()
    compiled, protected = re.findall(r"^\w\S+", listed, re.MULTILINE), protected_modules(sources())
    assert compiled and protected
    assert [name for name in compiled + protected if not is_module(name)] == []


def test_commands_and_lazy_names_can_be_imported() -> None:
    named = [f"{entry.module}:{entry.attribute}" for entry in COMMANDS.values()]
    for module, text in sources():
        if "__getattr__ = " in text:
            named += [f"{module}:{name}" for name in import_module(module).__all__]
    aliases = ast.parse((ROOT / "packaging/site/quorate/_aliases.py").read_text())
    (members,) = [each for each in aliases.body if ast.unparse(each).startswith("MEMBERS = ")]
    named += [f"{home}:{name}" for name, home in ast.literal_eval(members.value).items()]
    assert [name for name in named if not exists(name)] == []


def test_mutants_replace_only_what_exists() -> None:
    """A process that runs a mutant uses the built-in `setattr`, which would add the attribute."""
    failures = []
    for name, mutant in (*MUTANTS.items(), *RAFT_MUTANTS.items()):
        with pytest.MonkeyPatch.context() as patch:
            try:
                mutant.patch(patch)
            except AttributeError as error:
                failures.append(f"{name}: {error}")
    assert failures == []


def test_the_functions_whose_calls_are_counted_exist() -> None:
    """A renamed one would count as never called."""
    files = [text for _, text in sources()]
    for name in EVENTS:
        owner, _, function = name.rpartition(".")
        homes = [text for text in files if not owner or re.search(rf"class {owner}\b", text)]
        assert any(f"def {function}(" in text for text in homes), name


def test_what_tests_replace_by_name_is_named_somewhere_else() -> None:
    """A rename is noticed at once, also in tests that seldom run."""
    call = r'\b(?:setattr|patch\.object)\(\s*[\w.]+,\s*"(\w+)"'
    files = python_texts()
    words = set(re.findall(r"\w+", re.sub(call, "", "\n".join(files.values()))))
    assert [(file, name) for file, name in matches(call, files) if name not in words] == []
