"""Building and loading compiled modules, in a tree with one small module.

`compiled_build.py` tests the real ones.
"""

import ast
import os
import re
import runpy
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from hatchling.metadata.core import ProjectMetadata
from hatchling.plugin.manager import PluginManager

from raftlog import launcher
from raftlog.launcher import compiled
from tests.installation.small_tree import LIMITS, build, python, tree
from tests.kits.live.cluster import ROOT

__all__ = ["tree"]

LOOKS = """"A module that looks up names."
import time
from typing import Any

LIMIT = 1

def limit() -> int:
    return LIMIT

def clock() -> Any:
    return time.time

def size(of: Any) -> Any:
    return of.size

def count(of: Any) -> Any:
    return of.count(0)
"""
CHANGES = """
from raftlog.launcher import compiled
compiled.use()
import struct, time, types
from raftlog import small

def show(look, *arguments):
    for _ in range(3):
        try:
            print(look(*arguments))
        except AttributeError:
            print("none")

class Slots:
    __slots__ = ("other", "size")
class Shifted:
    __slots__ = ("size",)
class Constants:
    size = 3
class Closed(list):
    __slots__ = ()
class Open(list):
    pass

slots, shifted, module, with_dict = Slots(), Shifted(), types.ModuleType("module"), Open()
slots.other, slots.size, shifted.size, module.size = 0, 1, 2, 4
for of, change in [
    (struct.Struct("i"), "of.__init__('q')"),
    (slots, "of.size = 5"),
    (shifted, "del of.size"),
    (slots, "Slots.size = 6"),
    (Constants, "of.size = 7"),
    (Constants(), "of.size = 8"),
    (Constants, "del of.size"),
    (module, "of.size = 9"),
    (module, "del of.size"),
]:
    show(small.size, of), exec(change), show(small.size, of)
for of, change in [
    ((0, 0), "of = [0]"),
    (Closed(), "Closed.count = lambda self, item: 10"),
    (with_dict, "of.count = lambda item: 11"),
]:
    show(small.count, of), exec(change), show(small.count, of)
show(small.limit), show(small.clock)
small.LIMIT, time.time = 12, 13
show(small.limit), show(small.clock)
"""
USE = "from raftlog.launcher import compiled; print(compiled.use())"


def pretend_to_build(tree: Path) -> str:
    """The library is no library. Returns the folder."""
    sources = ["raftlog/limits.py", "raftlog/small.py"]
    index = compiled.Index(compiled.digest(str(tree), sources), "0", ["raftlog.small"], sources)
    folder = tree / "build/compiled"
    folder.mkdir(parents=True)
    (folder / index.library).write_text("of another system")
    index = index._replace(content=compiled.digest(str(folder), [index.library]))
    (folder / compiled.INDEX).write_text(index.text())
    return str(folder)


@pytest.mark.parametrize("name", ["small", "limits"])
def test_a_build_is_stale_after_any_change_of_its_sources(tree, name):
    folder, path = pretend_to_build(tree), tree / f"raftlog/{name}.py"
    (tree / "raftlog/user.py").write_text("")
    assert compiled.current(folder, str(tree))
    before = path.stat()
    path.write_text(path.read_text().replace("FACTOR", "FAKTOR"))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert compiled.current(folder, str(tree)) is None
    path.unlink()
    assert compiled.current(folder, str(tree)) is None


@pytest.mark.parametrize("content", [b"", b"a\nb", b"\xff\n\n\n"])
def test_a_damaged_index_is_no_build(tree, content):
    folder = pretend_to_build(tree)
    Path(folder, compiled.INDEX).write_bytes(content)
    assert compiled.current(folder, str(tree)) is None


def test_a_library_that_is_cut_short_is_no_build(tree):
    folder = pretend_to_build(tree)
    os.truncate(Path(folder, compiled.current(folder, str(tree)).library), 3)
    assert compiled.current(folder, str(tree)) is None


def test_the_variable_is_0_or_1(tree):
    assert "is 'off': set it to 0 or 1" in python(tree, "-c", USE, QUORATE_COMPILED="off").stderr


def test_a_library_that_does_not_load_is_an_error_only_if_it_is_demanded(tree):
    pretend_to_build(tree)
    assert python(tree, "-c", USE).stdout == "False\n"
    assert "is 1, but the build cannot be loaded" in (
        python(tree, "-c", USE, QUORATE_COMPILED="1").stderr
    )


@pytest.mark.parametrize(
    ("variables", "reason"),
    [({"CC": "no-such-cc"}, "no C compiler"), ({"QUORATE_COMPILED": "0"}, "QUORATE_COMPILED is 0")],
)
def test_one_line_of_notice_instead_of_a_build(tree, variables, reason):
    done = build(tree, "--if-possible", **variables)
    (line,) = (done.stdout + done.stderr).splitlines()
    assert done.returncode == 0 and "plain Python" in line and reason in line
    assert build(tree, **variables).returncode == 1


def test_subprocesses_get_the_choice_without_the_environment(monkeypatch, tmp_path):
    (tmp_path / "tell.py").write_text("from raftlog.launcher.run import choice; print(choice())")
    monkeypatch.setenv(compiled.VARIABLE, "0")
    command, environment = launcher.command("tell"), {"PYTHONPATH": str(tmp_path)}
    assert subprocess.check_output(command, env=environment) == b"0\n"


def listed() -> list[str]:
    lines = (ROOT / "packaging/compiler/modules.txt").read_text().splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def test_the_command_imports_no_listed_module_before_it_chooses():
    done = python(ROOT, "-c", "import sys, cli.main; print(*sys.modules)")
    assert done.returncode == 0 and not set(listed()) & set(done.stdout.split())


def test_it_is_an_error_to_demand_the_build_too_late(tree):
    pretend_to_build(tree)
    done = python(tree, "-c", f"import raftlog.small; {USE}", QUORATE_COMPILED="1")
    assert "raftlog.small is imported already" in done.stderr


def test_the_listed_modules_exist_and_have_no_logger():
    """Levels go by the module of the calling frame, and compiled code has no frames."""
    for name in listed():
        assert "get_logger" not in (ROOT / f"{name.replace('.', '/')}.py").read_text(), name


def test_no_variable_for_a_compiled_exception_takes_another():
    """It has the type of its first `except`, so the second would raise TypeError."""
    trees = [ast.parse((ROOT / f"{name.replace('.', '/')}.py").read_text()) for name in listed()]
    nodes = [node for tree in trees for node in ast.walk(tree)]
    classes = {node.name for node in nodes if isinstance(node, ast.ClassDef)}
    for function in nodes:
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            first = {}
            handlers = [
                n for n in ast.walk(function) if isinstance(n, ast.ExceptHandler) and n.name
            ]
            for handler in sorted(handlers, key=lambda each: each.lineno):
                caught = ast.unparse(handler.type)
                earlier = first.setdefault(handler.name, caught) if handler.name else caught
                is_compiled = earlier.rpartition(".")[2] in classes
                assert caught == earlier or not is_compiled, function.name


def test_every_way_installs_the_same_compiler():
    wanted = runpy.run_path(str(ROOT / "packaging/compiler/hook.py"))["MYPY"]
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert wanted in project["optional-dependencies"]["dev"]
    release = re.fullmatch(r"mypy>=([\d.]+),.*", wanted)[1]
    assert (
        f'MYPY_RELEASE: Final = "{release}"' in (ROOT / "packaging/compiler/build.py").read_text()
    )


def test_an_older_python_is_named_before_it_meets_newer_syntax(monkeypatch, tmp_path):
    source = ROOT / "packaging/compiler/hook.py"
    ast.parse(source.read_text(), feature_version=(3, 10))
    metadata = ProjectMetadata(str(ROOT), PluginManager())
    hook = runpy.run_path(str(source))["CompilerHook"](
        str(ROOT), {}, None, metadata, str(tmp_path), "wheel"
    )
    monkeypatch.setattr(sys, "version_info", (3, 11, 7, "final", 0))
    with pytest.raises(SystemExit, match=r"needs Python >=3\.\d+, and .* is 3\.11\.7"):
        hook.dependencies()


@pytest.mark.guard
def test_a_build_is_used_until_a_source_changes(tree):
    if build(tree, "--probe").returncode:
        pytest.skip("there is no C compiler, or Python's headers are missing")
    done = build(tree, CFLAGS="-O0")
    assert done.returncode == 0, done.stderr
    assert build(tree, CFLAGS="-O0").stderr == ""
    assert python(tree, "program.py").stdout == "True True True Pair(first=10, second=7)\n"
    plain = python(tree, "program.py", QUORATE_COMPILED="0")
    assert plain.stdout == "False False False Pair(first=10, second=7)\n"
    assert python(tree, "-c", f"import raftlog.small; {USE}").stdout == "False\n"
    (tree / "raftlog/limits.py").write_text(LIMITS.format(3))
    assert python(tree, "program.py").stdout == "False False False Pair(first=15, second=7)\n"


@pytest.mark.guard
def test_remembered_look_ups_notice_every_change(tree):
    if build(tree, "--probe").returncode:
        pytest.skip("there is no C compiler, or Python's headers are missing")
    (tree / "raftlog/small.py").write_text(LOOKS)
    done = build(tree, CFLAGS="-O0")
    assert done.returncode == 0, done.stderr
    plain, fast = (python(tree, "-c", CHANGES, QUORATE_COMPILED=each) for each in "01")
    assert plain.stdout.endswith("13\n") and fast.stdout == plain.stdout, fast.stderr
    assert not python(tree, "packaging/compiler/translate.py", "hot", "raftlog.small").stderr
    written = "".join(path.read_text() for path in tree.glob("c/*.c"))
    assert len(set(re.findall(r"SEEN\((\w+)", written))) == 2, "mypyc writes other calls now"


@pytest.mark.soak
def test_sources_that_do_not_compile_are_tried_once(tree):
    if build(tree, "--probe").returncode:
        pytest.skip("there is no C compiler, or Python's headers are missing")
    (tree / "raftlog/small.py").write_text('"""Refused."""\nlazy = (n for n in range(3))\n')
    assert "mypyc refuses" in build(tree, "--if-possible").stderr
    (line,) = build(tree, "--if-possible").stderr.splitlines()
    assert "has failed before" in line
    done = build(tree, "--check")
    assert done.returncode == 1 and "raftlog/small.py:1" in done.stderr
