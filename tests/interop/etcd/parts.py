"""Everything that is run, by its name, and its results on each system."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import NamedTuple

from jepsen.clients.client import Unsuitable
from tests.interop.etcd import environment, etcdctl, failover, patroni, suites
from tests.interop.etcd.servers import Servers, running
from tests.interop.results import ERRORS, FAILED, Result, failed


class Part(NamedTuple):
    """Results have names that begin with the part's."""

    name: str
    install: Callable[[], None]
    """Raises `kafka_jars.MissingTool`."""
    run: Callable[[Servers], dict[str, Result]]


PARTS = (
    *(
        Part(f"etcd/{each.name}", environment.install, partial(suites.run, each))
        for each in suites.SUITES
    ),
    Part("etcd/etcdctl", etcdctl.install, etcdctl.run),
    Part("etcd/patroni", patroni.install, failover.run),
)


def run(
    parts: Iterable[Part], systems: Sequence[type[Servers]]
) -> Iterator[tuple[str, list[Result]]]:
    """Each test, call and program, and what became of it on new members of each system."""
    for part in parts:
        found = [attempt(part, system) for system in systems]
        for name in dict.fromkeys(chain(*found)):
            results = [each.get(name, Result(FAILED, "not begun")) for each in found]
            yield f"{part.name}: {name}", results


def attempt(part: Part, system: type[Servers]) -> dict[str, Result]:
    """Results on one system; if its members do not start, that is the only one."""
    try:
        with running(system) as servers:
            return part.run(servers)
    except Unsuitable as error:
        return {"start": Result(FAILED, str(error))}
    except ERRORS:
        return {"run": failed()}
