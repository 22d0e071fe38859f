"""The rows of the old clients in the table of `make interop`."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial

from jepsen.systems.brokers import BrokerSystem
from tests.interop.old_clients.checks import CHECKS
from tests.interop.old_clients.clients import OLD, Client
from tests.interop.old_clients.cluster import running
from tests.interop.results import ERRORS, PASSED, Result, failed


def names(client: Client) -> dict[str, str]:
    """The check of each row."""
    if client not in OLD:
        return {}
    return {f"old clients: {client.name}: {check}": check for check in CHECKS}


def attempt(check: Callable[[], None]) -> Result:
    try:
        check()
    except ERRORS:
        return failed()
    return Result(PASSED, "")


def run(
    only: str, clients: Sequence[Client], systems: Sequence[type[BrokerSystem]]
) -> Iterator[tuple[str, list[Result]]]:
    """Each check, and what became of it on one cluster of each system."""
    rows = [(c, name, check) for c in clients for name, check in names(c).items() if only in name]
    if not rows:
        return
    with ExitStack() as stack:
        clusters = [stack.enter_context(running(system)) for system in systems]
        for number, (client, name, check) in enumerate(rows):
            calls = [partial(CHECKS[check], client, each, f"old-{number}") for each in clusters]
            yield name, [attempt(call) for call in calls]
