"""Selects the kind of links for a run."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import Final, NamedTuple

from jepsen.links import namespaces, proxies
from jepsen.links.links import Effect, Links


class Kind(NamedTuple):
    missing: Callable[[], str | None]
    """Returns the reason if this machine cannot have such links, else None."""
    lacks: Callable[[], Mapping[Effect, str]]
    """This function returns the network faults (such as `loss`) that this implementation of links
    cannot inject, each with the reason. It creates no links."""
    between: Callable[[int], AbstractContextManager[Links]]
    """Creates links between this many nodes, as a context manager."""


KINDS: Final = {
    namespaces.Switch.kind: Kind(namespaces.missing, namespaces.lacks, namespaces.open_switch),
    proxies.Proxies.kind: Kind(proxies.missing, proxies.lacks, proxies.open_proxies),
}
"""The ways to inject network faults on one machine, by name: network namespaces and TCP proxies. By
default, a run uses the one that supports most of its faults, or the first in a tie."""


@contextmanager
def open_links(kind: str | None, nodes: int, effects: Collection[Effect] = ()) -> Iterator[Links]:
    """Create links of this kind, or of the best kind for these effects.

    If no kind is possible, the links cannot be disturbed, and give the reason.
    """
    reasons = {name: KINDS[name].missing() for name in (KINDS if kind is None else [kind])}
    able = [name for name, reason in reasons.items() if reason is None]
    if able:
        best = min(able, key=lambda name: len(KINDS[name].lacks().keys() & effects))
        with KINDS[best].between(nodes) as links:
            yield links
    else:
        yield Links("; ".join(f"{name}: {reason}" for name, reason in reasons.items()))
