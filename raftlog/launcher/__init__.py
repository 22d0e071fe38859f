"""The one way to start our own Python processes: `command`, and `pool` for several workers.

Our packages have common names, and so have the libraries that they import. A user's `cli.py` or
`click.py` in the working directory or on PYTHONPATH would replace them in a plain `python -m`.
These processes run the same code as this one, whatever else there is; `run` has the search order.
They also make the same choice between plain Python and the `compiled` modules.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from raftlog.launcher import compiled
from raftlog.launcher.run import SCRIPT, VARIABLE, choice, command

if TYPE_CHECKING:
    from multiprocessing.pool import Pool

__all__ = ["SCRIPT", "VARIABLE", "choice", "command", "compiled", "pool", "quorate"]


def quorate(*arguments: str) -> list[str]:
    """The command line to use instead of `quorate`."""
    return command("cli.main", *arguments)


@contextmanager
def pool(
    processes: int | None,
    initializer: Callable[[], object] | None = None,
    tasks_max: int | None = None,
) -> Iterator[Pool]:
    """A pool of new processes, each of which is replaced after `tasks_max` tasks.

    multiprocessing imports modules before it adopts the parent's search order, and only the
    environment reaches that far. So this process's environment is changed during the block.
    """
    import multiprocessing

    wanted = {"PYTHONSAFEPATH": "1", "PYTHONPATH": os.pathsep.join(sys.path)}
    before = {name: os.environ[name] for name in wanted if name in os.environ}
    os.environ.update(wanted)
    try:
        context = multiprocessing.get_context("spawn")
        begin = partial(_begin, _SameBuild(), initializer)
        with context.Pool(processes, begin, maxtasksperchild=tasks_max) as workers:
            yield workers
    finally:
        for name in wanted:
            del os.environ[name]
        os.environ.update(before)


class _SameBuild:
    """Makes a worker use the compiled modules if this process does. It acts while the worker
    receives it, because receiving the initializer, which comes next, already imports modules."""

    def __reduce__(self) -> tuple[Callable[[], bool], tuple[()]]:
        return compiled.use if compiled.active() else compiled.active, ()


def _begin(_build: object, initializer: Callable[[], object] | None) -> None:
    if initializer is not None:
        initializer()
