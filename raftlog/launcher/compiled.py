"""Lets a process run the compiled modules of the hot path instead of their sources.

`packaging/compiler` makes one library of them, and an index beside it. The library is only loaded
if every source that it was made from is unchanged, so work on the sources needs no build.

Compiled code checks annotations, and its functions and methods cannot be replaced. So a process
runs plain Python unless it calls `use`, as the commands that serve or simulate do.
"""

import os
import sys
from collections.abc import Iterable, Sequence
from importlib.machinery import EXTENSION_SUFFIXES, ExtensionFileLoader, ModuleSpec
from importlib.util import module_from_spec, source_hash
from types import ModuleType
from typing import Any, Final, NamedTuple

from raftlog.launcher.run import ROOT, VARIABLE, choice

FOLDER: Final = os.path.join(ROOT, "build", "compiled")
INDEX: Final = f"index{EXTENSION_SUFFIXES[0]}.txt"
"""The name of the text file that describes mypyc's shared library. It differs for each version of
Python and each platform."""
GROUP: Final = "_quorate_hot"
"""mypyc compiles all modules of the hot path into one library, under this group name."""


class NotCompiled(Exception):
    """QUORATE_COMPILED is invalid, or demands the compiled modules although they cannot be used."""


class Index(NamedTuple):
    """Describes the shared library into which mypyc has compiled quorate's hot modules: the modules
    in it, and the source files it was built from."""

    key: str
    """A hash of the sources from which the modules were built, which shows whether they have
    changed since."""
    recipe: str
    """A hash of the build scripts, the list of modules and the options."""
    modules: Sequence[str]
    sources: Sequence[str]
    """The paths of the compiled modules, and of the modules that they import, whose constants and
    types are compiled in."""
    content: str = ""
    """A hash of the shared library. It is checked before loading, because a truncated library would
    crash the process."""

    @property
    def library(self) -> str:
        """The file name of the shared library that holds the compiled modules."""
        return f"{self.key}-{self.recipe}{EXTENSION_SUFFIXES[0]}"

    def text(self) -> str:
        """Serialize this description of the compiled modules, for the text file that is stored
        beside their shared library."""
        lists = " ".join(self.modules), " ".join(self.sources)
        return "\n".join([self.key, self.recipe, *lists, self.content])


def digest(root: str, paths: Iterable[str]) -> str:
    """Return one hash over the content of the files `paths` below `root`. Raises OSError."""
    hashes = []
    for path in paths:
        with open(f"{root}/{path}", "rb", buffering=0) as file:
            hashes.append(source_hash(file.readall()))
    return source_hash(b"".join(hashes)).hex()


def current(folder: str = FOLDER, root: str = ROOT) -> Index | None:
    """Return the description of the compiled modules in `folder`, or None if they are missing or
    damaged, or their sources under `root` have changed."""
    try:
        with open(os.path.join(folder, INDEX), encoding="utf-8") as file:
            key, recipe, modules, sources, content = file.read().split("\n")
        index = Index(key, recipe, modules.split(), sources.split(), content)
        is_intact = digest(folder, [index.library]) == content
        return index if is_intact and digest(root, index.sources) == key else None
    except OSError, ValueError:
        return None


def available() -> bool:
    """Return whether there is an intact compiled build of the present sources for this Python."""
    return current() is not None


def active() -> bool:
    """Return whether this process runs the compiled modules instead of their sources."""
    return any(isinstance(finder, _Finder) for finder in sys.meta_path)


def use() -> bool:
    """Import the compiled modules from now on, if there is a current build. Returns `active()`.

    Call it first: a process that has imported the source of one of them stays plain Python.
    Raises NotCompiled if QUORATE_COMPILED is 1 and the process would stay plain Python, or if it
    is neither 0 nor 1.
    """
    if not choice() and (value := os.environ.get(VARIABLE)):
        raise NotCompiled(f"{VARIABLE} is {value!r}: set it to 0 or 1, or leave it out")
    if active() or choice() == "0":
        return active()
    index, problem = current(), "there is no intact build of these sources for this Python"
    if index is not None:
        if early := [name for name in index.modules if name in sys.modules]:
            if choice() == "1":
                raise NotCompiled(f"{VARIABLE} is 1, but {early[0]} is imported already")
            return False
        try:
            sys.meta_path.insert(0, _Finder(index, os.path.join(FOLDER, index.library)))
        except ImportError as error:  # made on another system
            problem = f"the build cannot be loaded ({error}). Remove {FOLDER}"
        else:
            return True
    if choice() == "1":
        raise NotCompiled(f"{VARIABLE} is 1, but {problem}; `make compiled` makes one")
    return False


class _Finder:
    """An import hook that loads quorate's mypyc-compiled modules from the one shared library that
    holds them all."""

    def __init__(self, index: Index, path: str) -> None:
        self._modules = frozenset(index.modules)
        self._path = path
        self._library = _extension(f"{GROUP}__mypyc", path)
        self._initialize = _extension(f"{GROUP}_loader", path).initialize

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        if name not in self._modules:
            return None
        loader: Any = self  # `importlib.abc.Loader` takes long to import
        return ModuleSpec(name, loader, origin=self._path)

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        capsule = getattr(self._library, f"init_{spec.name.replace('.', '___')}")
        module: ModuleType = self._initialize(capsule)
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Do nothing, because `create_module` has already run the module's code."""


def _extension(name: str, path: str) -> ModuleType:
    """Load the C extension module `name` from the shared library at `path`, which holds quorate's
    compiled code. It has two such modules: mypyc's, and the one built from `loader.c`."""
    spec = ModuleSpec(name, ExtensionFileLoader(name, path), origin=path)
    module = sys.modules[name] = module_from_spec(spec)
    module.__file__ = path
    return module
