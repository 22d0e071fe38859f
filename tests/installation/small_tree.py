"""A small copy of the project, to compile."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from raftlog.launcher import compiled
from tests.kits.live.cluster import ROOT

COPIED = ("raftlog/launcher", "raftlog/system", "packaging/compiler")
LIMITS = "from typing import Final\n\nFACTOR: Final = {}\n"
SMALL = '''"""A module to compile."""

from dataclasses import dataclass, field
from typing import NamedTuple

from raftlog.limits import FACTOR


class Pair(NamedTuple):
    first: int
    second: int = 7


@dataclass(slots=True)
class Box:
    """A dataclass."""

    number: int = 3
    items: list[int] = field(default_factory=list)


class Base[T: tuple[int, ...]]:
    def size(self) -> int:
        return 1

    def scaled(self) -> Pair:
        return Pair(first=self.size() * FACTOR)


def is_compiled() -> bool:
    assert Box() == Box(3, []) != Box(items=[1]) and Box().items is not Box().items
    return not __file__.endswith(".py")
'''
PROGRAM = """
from raftlog import launcher
if __name__ == "__main__":
    used = launcher.compiled.use()
    from raftlog.user import Sub, is_compiled
    with launcher.pool(1, is_compiled) as pool:
        print(used, is_compiled(), pool.apply(is_compiled), Sub().scaled())
"""
USER = """
from raftlog.small import Base, is_compiled
class Sub(Base):
    def size(self):
        return 5
"""


@pytest.fixture
def tree(tmp_path):
    for folder in COPIED:
        shutil.copytree(ROOT / folder, tmp_path / folder, ignore=shutil.ignore_patterns("*.pyc"))
    shutil.copy(ROOT / "raftlog/types.py", tmp_path / "raftlog")  # for raftlog.system
    texts = {"__init__": "", "limits": LIMITS.format(2), "small": SMALL, "user": USER}
    for name, text in texts.items():
        (tmp_path / f"raftlog/{name}.py").write_text(text)
    (tmp_path / "packaging/compiler/modules.txt").write_text("raftlog.small\n")
    (tmp_path / "program.py").write_text(PROGRAM)
    return tmp_path


def python(tree: Path, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, compiled.VARIABLE: "", **variables}
    command = [sys.executable, "-B", *arguments]
    return subprocess.run(
        command, cwd=tree, env=environment, capture_output=True, text=True, check=False
    )


def build(tree: Path, *options: str, **variables: str) -> subprocess.CompletedProcess[str]:
    return python(tree, "packaging/compiler/build.py", *options, **variables)
