"""The directories in which an adapter's nodes keep their data."""

from collections.abc import Callable, Sequence
from itertools import permutations
from pathlib import Path
from typing import Final

NO_DIRECTORY: Final = "its adapter names no data directory: give it `data_directory(node)`"


class DataDirectories:
    """Asks an adapter for the directories, and checks that a fault may change them."""

    def __init__(
        self,
        directory: Path,
        nodes: Sequence[int],
        data_directory: Callable[[int], Path | None],
        reason: str = "",
    ) -> None:
        """`directory` is the run's, and `data_directory` the adapter's method. `reason` says why
        the files of these nodes cannot be reached in any case."""
        self.paths: dict[int, Path] = {}
        self._directory = directory
        self._nodes = nodes
        self._data_directory = data_directory
        self._reason = reason

    def locate(self) -> str:
        """Set `paths`, with links resolved as they are now. Return why that fails, or else ""."""
        if self._reason:
            return self._reason
        paths = {}
        for node in self._nodes:
            if (named := self._data_directory(node)) is None:
                return NO_DIRECTORY
            paths[node] = (self._directory / named).resolve()
        if reason := self._misplaced(paths):
            return reason
        self.paths = paths
        return ""

    def _misplaced(self, paths: dict[int, Path]) -> str:
        for node, path in paths.items():
            if self._directory not in path.parents:
                return f"the data directory of node {node}, {path}, is not below {self._directory}"
        for one, other in permutations(paths, 2):
            if paths[one].is_relative_to(paths[other]):
                return f"nodes {one} and {other} share the data directory {paths[other]}"
        return ""
