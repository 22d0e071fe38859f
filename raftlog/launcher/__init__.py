"""The one way to start our own Python processes: `command`, and `pool` for several workers.

Our packages have common names, and so have the libraries that they import. A user's `cli.py` or
`click.py` in the working directory or on PYTHONPATH would replace them in a plain `python -m`.
These processes run the same code as this one, whatever else there is; `run` has the search order.
They also make the same choice between plain Python and the `compiled` modules.
"""

from __future__ import annotations

from raftlog.launcher import compiled
from raftlog.launcher.pools import pool
from raftlog.launcher.run import SCRIPT, VARIABLE, choice, command, quorate

__all__ = ["SCRIPT", "VARIABLE", "choice", "command", "compiled", "pool", "quorate"]
