"""Selects how a test injects network faults on one machine: with network namespaces or with TCP
proxies."""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import Final, NamedTuple

from jepsen.clients.client import Unsuitable
from jepsen.links import namespaces, proxies
from jepsen.links.links import Effect, Links


class Kind(NamedTuple):
    missing: Callable[[], str | None]
    """Returns why this machine cannot use this kind of links, or None if it can."""
    lacks: Callable[[], Mapping[Effect, str]]
    """Returns the faults (such as `loss`) that these links cannot inject, each with the reason. It
    creates no links."""
    between: Callable[[int], AbstractContextManager[Links]]
    """Sets up the links between a given number of nodes."""


KINDS: Final = {
    namespaces.Switch.kind: Kind(namespaces.missing, namespaces.lacks, namespaces.open_switch),
    proxies.Proxies.kind: Kind(proxies.missing, proxies.lacks, proxies.open_proxies),
}
"""The ways to inject network faults on one machine, by name: network namespaces and TCP proxies. By
default, a run uses the one that supports most of its faults, or the first in a tie."""


@contextmanager
def open_links(kind: str | None, nodes: int, effects: Collection[Effect] = ()) -> Iterator[Links]:
    """Set up a network for this many nodes into which faults can be injected. `kind` is
    `namespaces` or `proxies`; None selects the one that supports most of the network faults
    `effects`.

    Raise Unsuitable if this machine does not support `kind`. If it supports neither, and none is
    named, yield a plain network that cannot have faults, and says why.
    """
    reasons = {name: KINDS[name].missing() for name in (KINDS if kind is None else [kind])}
    able = [name for name, reason in reasons.items() if reason is None]
    if able:
        best = min(able, key=lambda name: len(KINDS[name].lacks().keys() & effects))
        with KINDS[best].between(nodes) as links:
            yield links
    elif kind is not None:
        raise Unsuitable(
            f"the faults need --links {kind}, which cannot be set up: {reasons[kind]}. Without "
            "--links, the run takes what this machine has"
        )
    else:
        yield Links("; ".join(f"{name}: {reason}" for name, reason in reasons.items()))
