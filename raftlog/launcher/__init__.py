"""The one way to start our own Python processes: `command`, and `pool` for several workers.

Our packages have common names, and so have the libraries that they import. A user's `cli.py` or
`click.py` in the working directory or on PYTHONPATH would replace them in a plain `python -m`.
These processes run the same code as this one, whatever else there is; `run` has the search order.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from multiprocessing.pool import Pool

SCRIPT: Final = os.path.join(os.path.dirname(os.path.abspath(__file__)), "run.py")


def command(module: str, *arguments: str) -> list[str]:
    """The command line to use instead of `python -m module`. It needs no environment."""
    return [sys.executable, "-P", SCRIPT, module, *arguments]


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
        with context.Pool(processes, initializer, maxtasksperchild=tasks_max) as workers:
            yield workers
    finally:
        for name in wanted:
            del os.environ[name]
        os.environ.update(before)
