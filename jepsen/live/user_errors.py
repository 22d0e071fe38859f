"""Validates a user's adapter or workload, and explains its mistakes in plain error messages."""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import fields
from pathlib import Path
from traceback import extract_tb, format_exception
from typing import Any, Final

import msgspec

from jepsen.checkers.answers import shown
from jepsen.checkers.expectations import Expects
from jepsen.clients.client import Unsuitable
from jepsen.systems.system import System
from jepsen.workloads.results import ResultShape
from jepsen.workloads.workload import Workload

TRACEBACK: Final = "error.txt"
"""If a user's adapter or workload raises an exception, the traceback is saved under this name in
the directory of the test run."""
PAGE: Final = "docs/jepsen/adapters.md#results"


def check_system(name: str, system: type) -> None:
    """Raise Unsuitable unless the class `system` has the attributes that every adapter of a system
    under test needs: `kinds`, `start`, `stop` and `client`."""
    if lacking := [
        each for each in ("kinds", "start", "stop", "client") if not hasattr(system, each)
    ]:
        said = "An adapter is usually a subclass of quorate.suite.Processes"
        raise Unsuitable(f"{name} lacks {', '.join(lacking)}. {said}: see docs/jepsen/adapters.md")
    if isinstance(getattr(system, "expects", None), Expects) and not hasattr(system, "judge"):
        raise Unsuitable(
            f"{name} is a system, and its `expects` belongs to the workload: move it there"
        )


def is_built_in(system: object) -> bool:
    """Return whether the system's adapter comes with the suite, and has no class of a user's."""
    return all(each.__module__.startswith("jepsen.") for each in type(system).__mro__[:-1])


def failover_of(system: object) -> float | None:
    """Return how many seconds the system under test needs to replace its leader, as its adapter
    declares in `failover_s`. Return None if it declares nothing, and raise Unsuitable if the value
    is invalid."""
    seconds = getattr(system, "failover_s", None)
    if seconds is None:
        return None
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 < seconds <= 3600:
        said = "not a number of seconds above 0 and up to 3600"
        raise Unsuitable(f"the adapter's failover_s is {seconds!r:.80}, {said}")
    return seconds


def leader_of(system: System) -> int | None:
    """Ask the adapter for the leader. Raise Unsuitable if the answer is neither a node nor None."""
    leader = system.leader()
    if leader is not None and leader not in system.nodes:
        said = f"which is not one of the nodes {', '.join(map(str, system.nodes))}, nor None"
        raise Unsuitable(f"the adapter's leader() returned {leader!r:.80}, {said}")
    return leader


def new_workload(name: str, create: Callable[[], Workload]) -> Workload:
    """Create a workload by calling `create`. Raise Unsuitable if that fails, or if the workload
    lacks one of `client`, `next`, `last`, `ended` and `judge`."""
    try:
        workload = create()
    except Unsuitable:
        raise
    except Exception as error:
        raise Unsuitable(f"{name} cannot be created: {type(error).__name__}: {error}") from error
    needed = "client", "next", "last", "ended", "judge"
    if lacking := [each for each in needed if getattr(workload, each, None) is None]:
        raise Unsuitable(f"{name} lacks {', '.join(lacking)}: see docs/jepsen/own-service.md")
    _check_expects(name, getattr(workload, "expects", None))
    return workload


def _check_expects(name: str, declared: object) -> None:
    """Validate a workload's attribute `expects`, which declares the operations that must succeed
    for a test to count. Raise Unsuitable if it looks like a failed attempt to write an `Expects`
    object.

    Workloads that were written before that class existed may use the attribute for something else,
    so any other value only causes a warning.
    """
    if declared is None or isinstance(declared, Expects):
        return
    said = f"the `expects` of {name} is {declared!r:.80}, not an `Expects(writes=[...], ...)`"
    parts = declared if isinstance(declared, tuple | list) else [declared]
    has_fields = isinstance(declared, dict) and any(f.name in declared for f in fields(Expects))
    if has_fields or any(each is Expects or isinstance(each, Expects) for each in parts):
        raise Unsuitable(f"{said}: see docs/jepsen/adapters.md")
    sys.stderr.write(f"Warning: {said}. The run is judged without it.\n")


def check_client(client: object) -> None:
    """Raise Unsuitable unless `client`, which a user's adapter has created, has the methods
    `invoke` and `close`."""
    for method in ("invoke(f, value)", "close()"):
        if not hasattr(client, method.partition("(")[0]):
            what = "None" if client is None else f"a {type(client).__name__}"
            raise Unsuitable(f"the adapter's client() returned {what}, which lacks {method}")


def check_result(results: Mapping[str, ResultShape], f: str, value: Any, result: Any) -> None:
    """Validate the `result` that a client returned for the operation `f`. Raise Unsuitable if it
    lacks the structure that `results` prescribes for `f`, or cannot be written to the history as
    JSON."""
    expected = results.get(f)
    if expected is not None and not expected.has_shape(result):
        remark = f" ({expected.remark})" if expected.remark else ""
        example = f"{f} of {expected.request!r} returns, for example, {expected.example!r}{remark}"
        said = f"which has the wrong shape: {example}. See {PAGE}"
        raise Unsuitable(f"{_came(f, value, result)}, {said}")
    try:
        msgspec.json.encode(result)
    except (TypeError, ValueError, RecursionError, OverflowError) as error:
        said = f"which a history in JSON cannot hold: {error}"
        raise Unsuitable(f"{_came(f, value, result)}, {said}") from error


def _came(f: str, value: Any, result: Any) -> str:
    return f"the client's {f} of {shown(value)} returned {shown(result)}"


@contextmanager
def explained(classes: Iterable[Any], directory: Path) -> Iterator[None]:
    """Turn an exception from a user's code into Unsuitable, which names the file and the line.

    A user's code is any module that defines one of `classes`. The full traceback is saved in
    `directory`. Built-in classes do not count: their errors are our bugs, and propagate unchanged.
    """
    modules = (sys.modules.get(each.__module__) for each in classes)
    ours = Path(__file__).parents[1]
    files = {Path(getattr(module, "__file__", None) or ours) for module in modules}
    files = {path for path in files if not path.is_relative_to(ours)}
    try:
        yield
    except Unsuitable:
        raise
    except Exception as error:
        for leaf in _leaves(error):
            frames = [
                each for each in extract_tb(leaf.__traceback__) if Path(each.filename) in files
            ]
            if frames:
                (directory / TRACEBACK).write_text("".join(format_exception(leaf)))
                location = f"{Path(frames[-1].filename).name}:{frames[-1].lineno}"
                said = f"{location}: {frames[-1].name} raised {type(leaf).__name__}: {leaf}"
                if any(each.name == "invoke" for each in frames):
                    said += ". A client raises Failed if it certainly had no effect, else Unknown"
                raise Unsuitable(f"{said}. See {directory / TRACEBACK}") from error
        raise


def _leaves(error: BaseException) -> Iterator[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        for each in error.exceptions:
            yield from _leaves(each)
    else:
        yield error
