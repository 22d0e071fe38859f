"""Runs a helper process that kills the nodes under test if the test process dies without stopping
them."""

from __future__ import annotations

import secrets
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import IO, Final

from jepsen.hosts import process_tree
from jepsen.hosts.process_tree import MARKER, ProcessTree

_REAPER: Final = """
while read -r what pids; do
  case $what in
    also) nodes="$nodes $pids" ;;
    only) nodes=$pids ;;
    gone) nodes=$(for node in $nodes; do [ "$node" = "$pids" ] || echo "$node"; done) ;;
  esac
done
[ -z "$nodes" ] || "$@" $nodes || for node in $nodes; do kill -9 "-$node"; done
"""
_NODE: Final = f'mark=$(($1 + $$)); shift; {MARKER}; echo "also $$" >&0; exec "$@" </dev/null'


class Reaper:
    """A helper process that kills the remaining nodes when the run's process exits.

    The helper reads a pipe from the run, and acts when the pipe closes. A new node holds this pipe
    open too, until it has registered itself. So no node can survive, at whatever moment the run is
    killed.
    """

    def __init__(self, base: int = 0) -> None:
        self._base = base or (1 + secrets.randbits(29)) << 32
        """Each node's processes are tagged with a number, by which orphans can be found (see
        `process_tree`). The tag is this base plus the id of the node's first process."""
        kill = [sys.executable, "-I", process_tree.__file__, str(self._base)]
        self._process = subprocess.Popen(
            ["/bin/sh", "-c", _REAPER, "sh", *kill],
            stdin=subprocess.PIPE,
            start_new_session=True,
            text=True,
        )

    def start(
        self,
        command: Sequence[str],
        log: IO[bytes] | None = None,
        directory: Path | None = None,
        environment: Mapping[str, str] | None = None,
    ) -> subprocess.Popen[bytes]:
        """Start a node under test in its own process group, so that Ctrl-C only reaches the test
        runner, and not the node."""
        return subprocess.Popen(
            ["sh", "-c", _NODE, "sh", str(self._base), *command],
            stdin=self._process.stdin,
            stdout=log,
            stderr=subprocess.STDOUT if log else None,
            cwd=directory,
            env=environment,
            start_new_session=True,
        )

    def include(self, pid: int) -> None:
        """Treat the leader of a process group as a node, although `start` has not started it."""
        self._tell(f"also {pid}")

    def tree(self, pid: int) -> ProcessTree:
        """Return the tree of all processes of a node, given the id of the process that `start`
        returned."""
        return ProcessTree(pid, self._base + pid)

    def keep(self, nodes: Iterable[int]) -> None:
        """Set the process ids of the nodes that the reaper (a helper process) will kill if the test
        runner dies. This replaces all earlier ids."""
        self._tell(" ".join(["only", *map(str, nodes)]))

    def forget(self, node: int) -> None:
        """Drop a node that has exited from the reaper's list, since another process may get its
        id."""
        self._tell(f"gone {node}")

    def _tell(self, line: str) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(f"{line}\n")
        self._process.stdin.flush()

    def close(self) -> None:
        """Kill the nodes that are still running."""
        self._process.communicate()
