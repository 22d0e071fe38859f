"""The only name that an installed quorate claims; its packages are installed inside this one.

So pip neither overwrites nor removes a user's `cli` or `metadata`, and the entry points do not
depend on those names. `quorate.pth` puts this folder on the search path, where type checkers find
the packages too, and imports this module at every start of Python: keep it small.

PYTEST_DONT_REWRITE: it is imported before pytest.
"""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec

PACKAGES = ("cli", "jepsen", "metadata", "partitions", "raftlog")
ROOT = os.path.dirname(__file__)
"""The folder with the packages."""
if not os.path.isdir(os.path.join(ROOT, "raftlog")):  # an editable installation
    ROOT = os.path.normpath(os.path.join(ROOT, "..", "..", ".."))
__path__ = [ROOT]


def main() -> int:
    """The command `quorate`."""
    from importlib.machinery import SourceFileLoader

    run = type(sys)("run")
    run.__file__ = os.path.join(ROOT, "raftlog", "launcher", "run.py")
    SourceFileLoader(run.__name__, run.__file__).exec_module(run)
    run.prefer_own_modules()
    from cli.main import main

    return main()


class UsersFirst:
    """A finder for the user's modules that have our names, even if they come after ours: later on
    the search path, or from a later finder, as in editable installations."""

    @classmethod
    def find_spec(cls, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """The user's module; None leaves the name to the search path, which has ours."""
        if name not in PACKAGES or sys.path[:1] == [ROOT]:  # our own processes begin with ROOT
            return None
        from importlib.machinery import PathFinder

        others = [each for each in sys.path if each != ROOT and not str(each).endswith(__name__)]
        for finder in sys.meta_path[sys.meta_path.index(cls) + 1 :]:
            if hasattr(finder, "find_spec"):
                spec = finder.find_spec(name, others if finder is PathFinder else None)
                if spec is not None and _has_code(spec):
                    return spec
        return None


def _has_code(spec: ModuleSpec) -> bool:
    """Python takes any folder for a namespace package, also `metadata/` with data."""
    if spec.origin is not None:
        return True
    from glob import escape, iglob

    return any(
        any(iglob(os.path.join(escape(folder), pattern)))
        for folder in spec.submodule_search_locations or ()
        for pattern in ("*.py", "*/*.py")
    )


def yield_names() -> None:
    """Put `UsersFirst` before the finder of the search path, once."""
    names = [getattr(finder, "__name__", "") for finder in sys.meta_path]
    if UsersFirst not in sys.meta_path and "PathFinder" in names:
        sys.meta_path.insert(names.index("PathFinder"), UsersFirst)
