"""Finds the marks for faults in a project's source, without importing it.

The result is a prediction, which `fixed_port` checks after the collection. So a file that is past
a limit or cannot be parsed is skipped, and pytest reports its errors.
"""

import ast
import os
from collections.abc import Iterator
from contextlib import suppress
from fnmatch import fnmatch
from glob import glob
from itertools import islice
from pathlib import Path

import pytest

from .marks import ARGUMENTS, BROKERS, FOR_FAULTS, KEYWORDS

FOLDERS_MAX = FILES_MAX = 20_000
FILE_BYTES_MAX = 1024 * 1024


def predicted_size(config: pytest.Config) -> int:
    """Return how many brokers the tests with faults will share, or 0 if there seem to be none."""
    sizes: list[object] = []
    for file in set(islice(_files(config), FILES_MAX)):
        with suppress(OSError, SyntaxError, ValueError, RecursionError, MemoryError):
            if file.is_file() and file.stat().st_size <= FILE_BYTES_MAX:
                source = file.read_bytes()
                if any(name.encode() in source for name in FOR_FAULTS):
                    sizes += _sizes(ast.parse(source, file))
    valid = [size for size in sizes if type(size) is int and size > 0]
    return max(valid, default=BROKERS if sizes else 0)


def _files(config: pytest.Config) -> Iterator[Path]:
    """Yield the files that pytest will collect, and the places of their conftest.py files."""
    options = config.known_args_namespace
    # The values of options that a conftest.py has yet to declare are among these arguments.
    paths = [each.partition("::")[0] for each in options.file_or_dir]
    paths = [each for each in paths if each.endswith(".py") or os.path.isdir(each)]
    if not paths and Path.cwd() == config.rootpath:
        paths = [path for each in config.getini("testpaths") for path in glob(each, recursive=True)]
    wanted, skipped = config.getini("python_files"), config.getini("norecursedirs")
    ignored = list(map(os.path.abspath, (options.ignore or []) + (options.ignore_glob or [])))
    for root in (Path(os.path.abspath(each)) for each in paths or ["."]):
        yield root
        yield from (up / "conftest.py" for up in root.parents if up not in config.rootpath.parents)
        for folder, folders, names in islice(os.walk(root), FOLDERS_MAX):
            if folder != str(root) and ("pyvenv.cfg" in names or "conda-meta" in folders):
                folders.clear()
                continue
            folders[:] = [each for each in folders if not _matches(folder, each, skipped + ignored)]
            yield Path(folder, "conftest.py")
            for name in names:
                if _matches(folder, name, wanted) and not _matches(folder, name, ignored):
                    yield Path(folder, name)


def _matches(folder: str, name: str, patterns: list[str]) -> bool:
    """Match as pytest does: a pattern with a folder applies to the path, any other to the name."""
    path = os.path.join(folder, name)
    with_folder = [os.path.join("*", each) for each in patterns if os.path.dirname(each)]
    return any(fnmatch(name, p) for p in patterns) or any(fnmatch(path, p) for p in with_folder)


def _sizes(node: ast.AST) -> Iterator[object]:
    """Yield for each mark for faults its literal `brokers`, or None. Skip a mark, test, class or
    module with `settings` or `secure`, because it gets its own cluster."""
    marks = [node, *getattr(node, "decorator_list", ())]
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.Assign) and ast.unparse(child.targets[0]) == "pytestmark":
            marks += ast.walk(child.value)
    if any(_mark(each)[1].keys() & KEYWORDS for each in marks):
        return
    name, arguments = _mark(node)
    if name in FOR_FAULTS:
        yield getattr(arguments.get("brokers"), "value", None)
    for child in ast.iter_child_nodes(node):
        yield from _sizes(child)


def _mark(node: ast.AST) -> tuple[str, dict[str | None, ast.expr]]:
    """Return the name and the arguments of a mark. Both are empty for other code."""
    match node:
        case ast.Attribute(ast.Name("mark") | ast.Attribute(attr="mark"), name):
            return name, {}
        case ast.Call(function, values, keywords) if (name := _mark(function)[0]) in ARGUMENTS:
            by_position = zip(ARGUMENTS[name], values, strict=False)
            return name, dict([*by_position, *((each.arg, each.value) for each in keywords)])
    return "", {}
