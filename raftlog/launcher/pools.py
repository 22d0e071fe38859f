"""Starts pools of worker processes that run the same code and the same build as this process."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from raftlog.launcher import compiled

if TYPE_CHECKING:
    from multiprocessing.pool import Pool


@contextmanager
def pool(
    processes: int | None,
    initializer: Callable[[], object] | None = None,
    tasks_max: int | None = None,
) -> Iterator[Pool]:
    """Yield a pool of newly spawned workers, each of which is replaced after `tasks_max` tasks.

    multiprocessing imports modules before it adopts the parent's search order, and only the
    environment takes effect that early. So this process's environment is changed during the block.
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
    """An argument for a worker process that, when unpickled, makes the worker use the compiled
    modules if this process does.

    The worker's initializer would be too late for that, because unpickling it already imports
    modules.
    """

    def __reduce__(self) -> tuple[Callable[[], bool], tuple[()]]:
        return compiled.use if compiled.active() else compiled.active, ()


def _begin(_build: object, initializer: Callable[[], object] | None) -> None:
    if initializer is not None:
        initializer()
