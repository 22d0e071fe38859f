"""Starts quorate's own Python subprocesses so that they run the same code as this process.

Our packages have common names, and so have the libraries that they import. With a plain
`python -m`, a user's `cli.py` or `click.py` in the working directory or on PYTHONPATH would replace
them. So always use `command` for one process, and `pool` for several workers.

- `run` builds the command line, and sets the child's module search order.
- `pools` starts pools of workers.
- `compiled` loads the compiled modules. A child makes the same choice between them and plain Python
  as its parent.
"""

from raftlog.launcher import compiled
from raftlog.launcher.pools import pool
from raftlog.launcher.run import SCRIPT, VARIABLE, choice, command, quorate

__all__ = ["SCRIPT", "VARIABLE", "choice", "command", "compiled", "pool", "quorate"]
