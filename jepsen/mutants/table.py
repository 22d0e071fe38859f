"""The registry of all mutants (deliberate bugs), and the decorator that adds one to it."""

from collections.abc import Callable
from functools import wraps
from typing import Any, Final, NamedTuple, Protocol

from raftlog.core import invariants


class Patch(Protocol):
    """An object whose `setattr` replaces parts of quorate's code, to plant a deliberate bug.

    Pass pytest's MonkeyPatch to have the changes undone after a test, or the module `builtins` to
    make them permanent.
    """

    def setattr(self, target: Any, name: str, value: Any, /) -> None:
        """Replace an attribute of `target`, like the built-in function `setattr`."""


Break = Callable[[Patch], None]


class Mutant(NamedTuple):
    """A deliberate bug, whose `patch` changes quorate's code in the running process."""

    name: str
    patch: Break
    fault: int
    """The number under which this mutant's kind of bug, such as "checksums not verified", appears
    in the list of bugs that the tests must detect (`BUGS`). It is 0 if it is not listed."""


MUTANTS: Final[dict[str, Mutant]] = {}
"""All mutants by name, in the order of their definition."""

BUGS: Final = {
    1: "acknowledged before it is synced",
    2: "acknowledged before a quorum has it",
    3: "term or vote not persisted",
    4: "entries of old terms committed by counting",
    5: "votes for candidates with incomplete logs",
    6: "truncation to the local high watermark",
    7: "no truncation where terms differ",
    8: "high watermark served before the commit",
    9: "stale reads from a deposed leader",
    10: "producer sequences lost on failover",
    11: "transaction marker lost on one partition",
    12: "transaction without a new epoch, ended by a delayed request",
    13: "last stable offset ignored, or aborted records served",
    14: "compaction drops the latest value of a key, or a tombstone too early",
    15: "offset commit lost, or accepted from a former member",
    16: "checksums not verified",
    17: "membership changed in one step",
    18: "appends during the installation of a snapshot",
}
"""The classic bugs of replicated logs that the Jepsen tests must be able to detect, by number. Each
deliberate bug (mutant) of one of these kinds is registered with that number."""


def unasserted(bug: Break) -> Break:
    """Wrap a bug so that it also turns off the Raft core's checks of its own invariants.

    A mutant has to show that a test notices the consequences of the bug, not that an assertion
    does.
    """

    def both(patch: Patch) -> None:
        patch.setattr(invariants, "check", lambda replica: None)
        bug(patch)

    return wraps(bug)(both)


def mutant(fault: int = 0) -> Callable[[Break], Break]:
    """Return a decorator that registers a function as a mutant (a deliberate bug), under the
    function's name with hyphens for underscores. `fault` is the number of its kind in the list of
    bugs that the tests must detect, or 0."""

    def enter(patch: Break) -> Break:
        name = patch.__name__.replace("_", "-")
        MUTANTS[name] = Mutant(name, unasserted(patch), fault)
        return patch

    return enter
