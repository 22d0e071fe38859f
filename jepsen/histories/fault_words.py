"""The names of faults, and their descriptions for people. A report needs these, and not the faults
themselves, which import the systems under test."""

from ast import literal_eval
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any, Final

DEFAULT_FAULTS: Final = ("kill", "pause", "partition", "slow", "loss")
"""The default of `--nemesis`."""
GROUPS: Final[dict[str, Callable[[int], int]]] = {
    "one": lambda nodes: 1,
    "minority": lambda nodes: max(1, (nodes - 1) // 2),
    "majority": lambda nodes: nodes // 2 + 1,
    "all": lambda nodes: nodes,
}
"""Maps each variant of a node fault, as in `kill:minority`, to a function that computes from the
cluster's size how many nodes it affects."""
OF_NODES: Final = {
    "kill": "killed",
    "pause": "paused",
    "pause-kill": "paused, then killed",
    "partition-kill": "cut off, then killed",
    "freeze": "paused, then resumed while cut off",
    "restart": "shut down",
    "transfer": "asked to transfer leaderships",
    "replace": "replaced",
    "reorder": "sent requests out of order",
    "disk-full": "with a full disk",
    "disk-error": "with a failing sync",
    "disk-slow": "with a slow disk",
    "disk-hang": "with a hanging disk",
    "disk-cold": "with an empty page cache",
    "clock-rate": "with a drifting monotonic clock",
    "power": "without power",
    "rot": "with a flipped bit",
    "truncated": "with a truncated file",
    "command": "hit by the system's own fault",
}
OF_LINKS: Final = {
    "partition": "{} cut off from {}",
    "flapping": "{} cut off from {} every other second",
    "swizzle": "{} cut off from {} link by link",
    "slow": "{} on slow links to {}",
    "loss": "{} on lossy links to {}",
}
OF_CLIENTS: Final = {"kill-clients": "killed", "pause-clients": "paused"}


def described(fault: str, whom: Any) -> str:
    """Describe a fault and its targets in words, such as `node 1 cut off from 2 and 3`.

    An unknown fault, as in another program's history, is shown as it was recorded.
    """
    with suppress(TypeError, ValueError, LookupError, AttributeError):
        if said := _described(fault, [whom] if isinstance(whom, int) else whom):
            return said
    return fault if whom is None else f"{fault} {whom}"


def of_row(faults: str, whom: str) -> str:
    """Describe simultaneous faults in words, for one row of a report's table of availability.

    `faults` has the faults' names and `whom` their targets as Python literals, both separated by
    commas. If they cannot be parsed, return `whom` unchanged.
    """
    with suppress(ValueError, SyntaxError, TypeError, RecursionError, MemoryError):
        pairs = zip(faults.split(", "), literal_eval(f"[{whom}]"), strict=True)
        return "; ".join(described(*pair) for pair in pairs)
    return whom


def _described(fault: str, whom: Any) -> str | None:
    if not isinstance(whom, list):
        return None
    if fault in OF_LINKS:
        some, others, remark = _sides(whom[0], whom[1:])
        return OF_LINKS[fault].format(some, others) + remark
    if fault == "clock":
        how, steps = whom
        verb = {"jump": "jumps by {:+g} s", "drift": "drifts by {:+g} s a step"}[how]
        return ", ".join(f"clock of node {n} {verb.format(step)}" for n, step in steps.items())
    if fault in OF_CLIENTS:
        return f"{len(whom)} client{'s' * (len(whom) != 1)} {OF_CLIENTS[fault]}"
    remarks = "".join(f" ({each})" for each in whom if not isinstance(each, int))
    if fault == "reassign":
        return f"partitions asked to move{remarks}"
    return f"{_nodes([each for each in whom if isinstance(each, int)])} {OF_NODES[fault]}{remarks}"


def _sides(shape: str, nodes: Sequence[int]) -> tuple[str, str, str]:
    """Describe a network partition of this shape in three phrases: the nodes on one side, the nodes
    on the other side, and an optional remark such as `, with node 1 as a bridge`."""
    first, others, half = _nodes(nodes[:1]), _listed(nodes[1:]), len(nodes) // 2 + 1
    minority = GROUPS["minority"](len(nodes))
    link = first, _listed(nodes[1:2]), ""
    ring = "each node", f"all but its neighbours in the ring {'-'.join(map(str, nodes))}", ""
    return {
        "one": (first, others, ""),
        "minority": (_nodes(nodes[:minority]), _listed(nodes[minority:]), ""),
        "majority": (f"each of {_nodes(nodes[:half])}", "all other nodes", ""),
        "ring": ring if len(nodes) > 3 else link,
        "bridge": (_nodes(nodes[1:half]), _listed(nodes[half:]), f", with {first} as a bridge"),
        "link": link,
        "unheard": (first, others, ", only for what it sends"),
        "deaf": (first, others, ", only for what it receives"),
        "clients": (first, "the clients", ""),
        "unplugged": (first, _listed(nodes[1:], "the clients"), ""),
        "all": ("each node", "all other nodes", ""),
    }[shape]


def _nodes(nodes: Sequence[int]) -> str:
    return f"node{'s' * (len(nodes) > 1)} {_listed(nodes)}" if nodes else "no node"


def _listed(nodes: Iterable[int], *more: str) -> str:
    *first, last = [*map(str, sorted(nodes)), *more] or ["no node"]
    return f"{', '.join(first)} and {last}" if first else last
