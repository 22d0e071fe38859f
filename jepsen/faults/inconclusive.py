"""The messages that explain why a test is inconclusive because its faults were not injected or had
no effect. Each one advises the user what to change."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

NOT_INJECTABLE: Final = "not injectable"
UNTESTED: Final = "untested"
"""Under this key, a run's statistics (`Verdict.figures`) list the reasons why its faults did not
really test the system. They are stored because they cannot be derived from the recorded
operations."""
LEADERS: Final = "leaders"
"""A run's statistics (`Verdict.figures`) have a remark under this key if no leader was seen to
change during the run."""

_LONGER: Final = "raise --time-limit, or inject each fault in turn with --each 15"
NO_FAULT: Final = "none of the requested faults is supported"
NONE_INJECTED: Final = f"no fault was injected: {_LONGER}"
NO_EFFECT: Final = f"no fault had an effect: {_LONGER}"
NO_EFFECT_SEEN: Final = (
    f"neither the system nor its clients showed an effect of any fault: {_LONGER}"
)
BYPASSED: Final = (
    "no node reached another one through the links, so faults between nodes did nothing: give "
    "nodes the addresses of for_peers() or for_clients(), or select --nemesis partition:clients"
)
NO_LEADER: Final = (
    "the adapter has a failover_s, but its leader() named no node to isolate: let it return one"
)
_EACH: Final = "try --nemesis partition:one --each SECONDS, with three times the failover time"
SAME_LEADERS: Final = (
    f"no leader changed, so no failover was tested: give the adapter a failover_s, or {_EACH}"
)
UNKNOWN_LEADERS: Final = (
    f"no failover was seen, because the adapter has no leader() that names one: add it, or {_EACH}"
)


def never_ran(faults: Sequence[str]) -> str:
    """Return the message for a run that is inconclusive because these requested faults were never
    injected. Only `--fail-fast` can cause that."""
    return f"{', '.join(faults)} never ran: run again without --fail-fast"


def stopped_nothing(fault: str) -> str:
    """Return the message for a run that is inconclusive because its `kill` or `pause` fault never
    stopped a node. The adapter then probably signals the wrong processes."""
    return (
        f"{fault} never stopped a node: let command() stay in the foreground, or override the "
        f"adapter's {fault}() and process_state()"
    )
