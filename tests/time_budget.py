"""The plugin of `make quick`: it shares a number of seconds among the named test modules."""

import time
from collections import deque


def pytest_addoption(parser):
    parser.addoption("--seconds", type=float, help="begin no test after this time")
    parser.addoption("--whole", type=int, default=0, help="leading modules that have no limit")


def scheduled(modules, seconds, now=time.monotonic, whole=0):
    """Take tests from the queues in `modules` until the time is up.

    The first `whole` modules have no limit. Of the rest, an earlier one gets a larger share, but a
    slow one cannot use up the time of the others. What fast modules leave over is shared again.
    """
    end = now() + seconds
    for tests in modules[:whole]:
        while tests:
            yield tests.popleft()
    while now() < end and (modules := [tests for tests in modules if tests]):
        weights = [(rank + 3) ** -1.5 for rank in range(len(modules))]
        for rank, tests in enumerate(modules):
            until = min(end, now() + (end - now()) * weights[rank] / sum(weights[rank:]))
            while tests and now() < until:
                yield tests.popleft()


def select(session, failed):
    """Yield the tests to run, until a process reports a failure by creating the file `failed`."""
    config = session.config
    by_path = {config.rootpath / name: deque() for name in config.args}
    for item in session.items:
        by_path[item.path].append(item)
    modules = list(by_path.values())
    for item in scheduled(modules, config.option.seconds, whole=config.option.whole):
        yield item
        if session.testsfailed:
            failed.touch()
        if failed.exists():
            break
    config.hook.pytest_deselected(items=[item for tests in modules for item in tests])
