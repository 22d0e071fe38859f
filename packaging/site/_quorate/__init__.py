"""The folder in which quorate's packages are installed. Users import `quorate`.

So pip neither overwrites nor removes a user's `cli` or `metadata`, and the entry points do not
depend on those names. `quorate.pth` puts this folder on the search path, where type checkers find
the packages too, and imports this module at every start of Python: keep it small.

PYTEST_DONT_REWRITE: it is imported before pytest.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from importlib.readers import FileReader

PACKAGES = ("cli", "jepsen", "metadata", "partitions", "raftlog")
FOLDERS_MAX = 1000
"""An import looks into so many of the user's folders for code."""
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
    from cli.main import run_process

    return run_process()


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
        data: ModuleSpec | None = None
        for finder in sys.meta_path[sys.meta_path.index(cls) + 1 :]:
            if hasattr(finder, "find_spec"):
                spec = finder.find_spec(name, others if finder is PathFinder else None)
                if spec is not None and _has_code(spec):
                    return spec
                data = data or spec
        return None if data is None else _with_resources(data)


def _has_code(spec: ModuleSpec) -> bool:
    """Python takes any folder for a namespace package, also `metadata/` with data."""
    if spec.origin is not None:
        return True
    folders = list(spec.submodule_search_locations or ())
    for folder in folders:
        _, below, files = next(os.walk(folder), ("", [], []))
        if any(each.endswith(".py") for each in files):
            return True
        importable = [os.path.join(folder, each) for each in below if each.isidentifier()]
        folders += importable[: max(0, FOLDERS_MAX - len(folders))]
    return False


def _with_resources(data: ModuleSpec) -> ModuleSpec | None:
    """Our package, with the user's folders as its resources. Nothing tells whether a program wants
    the store, which keeps its data in `metadata/`, or its own files there: so it gets both."""
    from importlib.machinery import SourceFileLoader
    from importlib.util import spec_from_file_location

    folders = list(data.submodule_search_locations or ())

    class Loader(SourceFileLoader):
        def get_resource_reader(self, name: str | None = None) -> FileReader:
            users = SourceFileLoader(data.name, os.path.join(folders[0], "__init__.py"))
            return users.get_resource_reader(name)

    own = os.path.join(ROOT, data.name)
    file = os.path.join(own, "__init__.py")
    return spec_from_file_location(
        data.name, file, loader=Loader(data.name, file), submodule_search_locations=[*folders, own]
    )


def yield_names() -> None:
    """Put `UsersFirst` before the finder of the search path, once."""
    names = [getattr(finder, "__name__", "") for finder in sys.meta_path]
    if UsersFirst not in sys.meta_path and "PathFinder" in names:
        sys.meta_path.insert(names.index("PathFinder"), UsersFirst)
