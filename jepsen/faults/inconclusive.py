"""The messages that explain why a test is inconclusive because its faults were not injected or had
no effect. Each one advises the user what to change."""

from collections.abc import Sequence
from typing import Final, NamedTuple


class Advice(NamedTuple):
    """A message for every user, and an addition for those who have written the adapter."""

    message: str
    in_adapter: str = ""

    def text(self, *, is_built_in: bool) -> str:
        if is_built_in or not self.in_adapter:
            return self.message
        return f"{self.message}. In your adapter, {self.in_adapter}"


NOT_INJECTABLE: Final = "not injectable"
UNTESTED: Final = "untested"
"""Under this key, a run's statistics (`Verdict.figures`) list the reasons why its faults did not
really test the system. They are stored because they cannot be derived from the recorded
operations."""
LEADERS: Final = "leaders"
"""A run's statistics (`Verdict.figures`) have a remark under this key if no leader was seen to
change during the run."""

DAMAGED: Final = "damaged files"
"""Under this key, a run's statistics name the node with damaged files, if the system is not known
to work without that node."""
NO_SERVICE: Final = (
    "the system did not serve again after a node's files were damaged, so a loss could not show. "
    "That is no anomaly: see the node's log, and use at least three nodes with replicas on all"
)
PARTLY_REPLAYED: Final = f"some faults could not be repeated: see `{NOT_INJECTABLE}`"

_LONGER: Final = "raise --time-limit, or inject each fault in turn with --each 15"
NO_FAULT: Final = "none of the requested faults is supported"
NONE_INJECTED: Final = f"no fault was injected: {_LONGER}"
NO_EFFECT: Final = f"no fault had an effect: {_LONGER}"
NO_EFFECT_SEEN: Final = (
    f"neither the system nor its clients showed an effect of any fault: {_LONGER}"
)
BYPASSED: Final = Advice(
    "no node reached another one through the links, so faults between nodes did nothing: check "
    "the addresses that the nodes use, or select --nemesis partition:clients",
    "give nodes the addresses of for_peers() or for_clients()",
)
NO_PARTITION: Final = Advice(
    "no partition between the nodes had an effect by itself: if they rarely talk to each other, "
    "try --nemesis partition:one --each 60"
)
CANNOT_PARTITION: Final = (
    f"the network could not be partitioned: remove the cause (see `{NOT_INJECTABLE}`), or "
    "select other faults, as with `run --nemesis kill,pause`"
)
NO_LEADER: Final = Advice(
    "no leader was found to isolate: see the logs of the nodes",
    "let leader() return a node, or remove failover_s",
)
NO_DATA: Final = Advice(
    "power had no effect, because no node that it hit had written to its data directory: let the "
    "nodes keep their data there (with kafka-compatible, in $DATA), outside of containers",
    "let data_directory() return the directory that command() gives to the node",
)
_EACH: Final = "try --nemesis partition:one --each SECONDS, with three times the failover time"
SAME_LEADERS: Final = Advice(
    f"no leader changed, so no failover was tested: {_EACH}", "you can set or raise failover_s"
)
UNKNOWN_LEADERS: Final = Advice(
    f"no failover was seen, because no leader was known: {_EACH}", "let leader() return a node"
)


def no_failover(fault: str) -> Advice:
    """Return the message for a run in which no partition or pause lasted until the leader was
    replaced. `fault` is the one that should have."""
    return Advice(
        f"no partition or pause outlasted a failover: try --nemesis {fault} --each SECONDS, with "
        "three times the failover time, and at least three nodes",
        "you can set or raise failover_s. If the system never replaces a leader by itself, remove "
        "leader() and failover_s",
    )


def met_no_client(faults: Sequence[str]) -> Advice:
    """Return the message for a run in which no write succeeded before or during these faults."""
    return Advice(
        f"{', '.join(faults)} met no working client, since no write had succeeded after the "
        "previous heal or the start: see the clients' errors in the history, and raise "
        "--start-timeout if the system recovers slowly",
        "let clients connect again after an error",
    )


def never_ran(faults: Sequence[str]) -> Advice:
    """Return the message for a run that is inconclusive because these requested faults were never
    injected. Only `--fail-fast` can cause that."""
    return Advice(f"{', '.join(faults)} never ran: run again without --fail-fast")


def stopped_nothing(fault: str) -> Advice:
    """Return the message for a run that is inconclusive because its `kill` or `pause` fault never
    stopped a node. The adapter then probably signals the wrong processes."""
    return Advice(
        f"{fault} never stopped a node: check that it reaches the processes that serve clients",
        f"let command() stay in the foreground, or override {fault}() and process_state()",
    )
