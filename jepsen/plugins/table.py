"""Looks up systems and workloads by name, and imports a user's own from `module:attribute`."""

import sys
from importlib import import_module
from importlib.machinery import PathFinder
from importlib.util import find_spec
from pathlib import Path
from traceback import walk_tb
from types import ModuleType

from jepsen.clients.client import Unsuitable

PROJECT = "_working_directory"


def _import(module: str, here: str) -> ModuleType:
    """Import a module, preferring the one in the directory `here` to an installed one of that
    name."""
    top = module.partition(".")[0]
    users = PathFinder.find_spec(top, [here])
    if (
        users is None
        or users.origin is None
        or users.origin == getattr(find_spec(top), "origin", None)
    ):
        return import_module(module)
    sys.modules.setdefault(PROJECT, ModuleType(PROJECT)).__path__ = [here]
    return import_module(f"{PROJECT}.{module}")


def _reason(error: BaseException, module: str) -> str:
    """Describe why a module could not be imported, with the line in it that raised the error."""
    said = f"{type(error).__name__}: {error}"
    if isinstance(error, SyntaxError):
        return said
    for frame, line in reversed(list(walk_tb(error.__traceback__))):
        if frame.f_globals.get("__name__") in (module, f"{PROJECT}.{module}"):
            return f"{Path(frame.f_code.co_filename).name}:{line} raised {said}"
    return str(error)


class PluginTable[T](dict[str, T]):
    """A dictionary from names to the built-in classes of systems under test, or of workloads.
    Looking up a name of the form `module:attribute` imports a user's own class, for example from
    the working directory.

    The lookup raises Unsuitable if that class cannot be imported.
    """

    def __missing__(self, name: str) -> T:
        module, _, attribute = name.partition(":")
        if not attribute:
            raise KeyError(name)
        if module.endswith(".py") and Path(module).is_file():
            said = f"name its module, as in {Path(module).stem}:{attribute}, in the file's folder"
            raise Unsuitable(f"{name}: {module} is a file; {said}")
        here = str(Path.cwd())
        if here not in sys.path:
            sys.path.append(here)
        try:
            found: T = getattr(_import(module, here), attribute)
        except (Exception, SystemExit) as error:
            raise Unsuitable(f"{name}: {_reason(error, module)}") from error
        if not isinstance(found, type):
            raise Unsuitable(f"{name} is not a class")
        return found

    def __contains__(self, name: object) -> bool:
        return super().__contains__(name) or (":" in str(name) and self[str(name)] is not None)
