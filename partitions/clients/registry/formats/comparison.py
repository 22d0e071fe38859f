"""Walks a reader's and a writer's schema side by side, for the compatibility rules of any format.

A rule is a generator that looks at one pair of types. It yields each pair of inner types that it
needs a verdict on, and returns the incompatibilities (`Break`). Each pair is judged once, so a
schema that names a type in exponentially many places costs no more than its text. The walk uses an
explicit stack, so chains of types may be long.
"""

from collections.abc import Callable, Generator, Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from partitions.clients.registry.formats.limits import REASONS_MAX, Budget

NEW_FIELD: Final = "Keep the field as it was, and add another one"


class Break(NamedTuple):
    kind: str  # Confluent's errorType
    field: str  # It is empty until a rule further out knows the field.
    cause: str  # It continues a sentence that starts with the field.
    cure: str = ""
    """What to do instead. Only the strict rules give one: those that refuse what other registries
    or earlier releases accept, so that a subject's history may already break them."""


@dataclass(frozen=True)
class Sides:
    """Describes one direction of a compatibility check: how error messages name the reader's and
    the writer's schema, and the limit on CPU time."""

    reader: str
    writer: str
    budget: Budget
    lenient: bool = False
    strict: bool = True  # Whether a `Break` with a cure counts.
    aliases: Mapping[str, str] = field(default_factory=dict)
    """The later names of the writer's types, for a reader that no longer has the alias."""


type Steps[T: Hashable] = Generator[tuple[T, T], Sequence[Break], list[Break]]


def compare[T: Hashable](
    rule: Callable[[T, T], Steps[T]], reader: T, writer: T, sides: Sides
) -> list[Break]:
    """Return why the type `reader` cannot read data of the type `writer`, or an empty list.

    A recursive pair of types is assumed to be compatible while it is being checked. If it then
    proves incompatible, other verdicts may rest on the false assumption, so the walk is repeated
    with what is known to be incompatible.
    """
    broken: dict[tuple[T, T], list[Break]] = {}
    while True:
        assumed = _walk(rule, (reader, writer), broken, sides)
        if (reader, writer) in broken or assumed.isdisjoint(broken):
            return broken.get((reader, writer), [])


def _walk[T: Hashable](
    rule: Callable[[T, T], Steps[T]],
    root: tuple[T, T],
    broken: dict[tuple[T, T], list[Break]],
    sides: Sides,
) -> set[tuple[T, T]]:
    """Apply the compatibility `rule` to `root`, a pair of a reader's and a writer's type, and to
    all pairs of types nested in it. Add the incompatible pairs to `broken`.

    Returns the recursive pairs that were assumed to be compatible before their result was known.
    """
    assumed = set()
    is_done = {root: False}
    stack = [(root, rule(*root))]
    verdict: Sequence[Break] | None = None
    while stack:
        sides.budget.step()
        pair, steps = stack[-1]
        try:
            inner = next(steps) if verdict is None else steps.send(verdict)
        except StopIteration as end:
            counted = (one for one in end.value if sides.strict or not one.cure)
            verdict = list(dict.fromkeys(counted))[:REASONS_MAX]
            if verdict:
                broken[pair] = verdict
            is_done[pair] = True
            stack.pop()
            continue
        verdict = broken.get(inner)
        if verdict is None and inner in is_done:
            verdict = ()
            if not is_done[inner]:
                assumed.add(inner)
        elif verdict is None:
            is_done[inner] = False
            stack.append((inner, rule(*inner)))
    return assumed
