"""Finds out which kinds of bugs a live run had no chance to show, for a line beside its verdict.

That line changes no verdict: whoever only kills nodes has not asked for a test of partitions.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from jepsen.checkers.expectations import expects_of
from jepsen.checkers.total_queue import ABANDON
from jepsen.histories.operation import INVOKE, OK
from jepsen.live.user_errors import is_built_in
from jepsen.workloads.total_queue import TotalQueue
from jepsen.workloads.workload import Invocation, Workload

NOT_TRIED: Final = "not tried"
"""The key of the line in a run's statistics (`Verdict.figures`)."""
_STALE: Final = "so a deposed leader's stale reads could not show"
NO_NODE_CUT_OFF: Final = (
    f"no read was tried at a cut-off node, {_STALE}: add --nemesis partition:one"
)
NO_WRITE_DURING_CUT: Final = (
    f"no read was tried at a cut-off node after the others had accepted a write, {_STALE}"
)
FEW_READERS: Final = (
    "not every node had a client that only reads, so reads at a cut-off node may have waited "
    "behind writes: leave out --clients, or give at least two for each node"
)
NO_LONG_HOLD: Final = "no hold outlasted a fault, so a holder that misses its loss could not show"
NO_ABANDONED_MESSAGE: Final = (
    "no message stayed unacknowledged, so the loss of such messages could hardly show: that needs "
    f"the optional operation `{ABANDON}`"
)
NO_TIME: Final = "did not fit into --time-limit: leave that option out"
IN_TURN: Final = "did not run with --each: add them to --nemesis"
HURRIED: Final = "lasted less than a failover: lower --pace"
NO_LEADER: Final = (
    "may have missed the leader, because none was known: let the adapter's leader() name it, or "
    "add them to --nemesis, which then hits each node in turn"
)
NO_SEQUENCE: Final = (
    "not all sequences ran in which the leader dies while a follower is behind: leave out "
    "--time-limit and --each"
)
NO_WRITE_IN_SEQUENCE: Final = (
    "the leader did not die while a follower was behind, since no write succeeded without the "
    "follower: lower --pace"
)


class NotTried:
    """Follows the operations and faults of a run."""

    def __init__(self, workload: Workload, nodes: int, *, lacks_readers: bool) -> None:
        self.of_sequences = ""
        """Says why the sequences of faults have tested too little, if they have."""
        self._workload = workload
        self._expects = expects_of(workload)
        self._nodes = nodes
        self._lacks_readers = lacks_readers
        self._cut_off: Collection[int] = ()
        self._was_any_cut_off = False
        self._reading: dict[int, int] = {}
        """The node of each process that is waiting for a read."""
        self._writing_since_cut: set[int] = set()
        self._has_written_since_cut = False
        self._has_read = False
        self._has_read_at_cut_off_node = False
        self._holders: set[int] = set()
        self._holders_since_fault: set[int] = set()
        self._has_held_through_fault = False
        self._has_abandoned = False
        self._left_out: dict[str, str] = {}

    def leave_out(self, aimed: Sequence[str], reason: str) -> None:
        """Note aimed faults that the run does not inject, or only for too short a time."""
        self._left_out |= dict.fromkeys(aimed, reason)

    def make_up_for(self, aimed: str) -> None:
        """Note that an aimed fault gets its full time after all."""
        self._left_out.pop(aimed, None)

    def fault_began(self, cut_off: Collection[int]) -> None:
        """Note a fault. `cut_off` has the nodes that now cannot reach a majority."""
        self._cut_off = cut_off
        self._was_any_cut_off |= bool(cut_off)
        self._holders_since_fault = set(self._holders)

    def heal_began(self) -> None:
        self._has_held_through_fault |= bool(self._holders_since_fault)
        self._holders_since_fault = set()
        self._cut_off = ()
        self._writing_since_cut.clear()
        self._has_written_since_cut = False

    def note(self, kind: str, process: int, node: int, wanted: Invocation) -> None:
        """Note an invocation or a completion of a process whose client connects to `node`."""
        f, value = wanted
        self._follow_reads(kind, process, node, wanted)
        self._follow_holds(kind, process, f)
        self._has_abandoned |= kind == OK and f == ABANDON and value is not None

    def _follow_reads(self, kind: str, process: int, node: int, wanted: Invocation) -> None:
        """Look for a read at a cut-off node after a write that this node cannot know.

        A read that is still waiting counts too, since a correct node makes it wait.
        """
        if kind != INVOKE:
            self._reading.pop(process, None)
            self._has_written_since_cut |= kind == OK and process in self._writing_since_cut
            self._writing_since_cut.discard(process)
        elif self._expects.written(*wanted):
            if self._cut_off:
                self._writing_since_cut.add(process)
        elif any(name in self._expects.reads for name in self._expects.names(*wanted)):
            self._reading[process] = node
            self._has_read = True
        if self._has_written_since_cut and not self._has_read_at_cut_off_node:
            self._has_read_at_cut_off_node = any(n in self._cut_off for n in self._reading.values())

    def _follow_holds(self, kind: str, process: int, f: str) -> None:
        """Look for a hold that lasts through a fault, or until the holder is told of its loss."""
        if kind == OK and f == "acquire":
            self._holders.add(process)
        elif f == "release" or kind not in (INVOKE, OK):
            self._has_held_through_fault |= f == "use" and process in self._holders_since_fault
            self._holders.discard(process)
            self._holders_since_fault.discard(process)

    def figures(self) -> dict[str, str]:
        """Return the line for `Verdict.figures`, or nothing if the run has tried all."""
        sentences = "; ".join(self._sentences())
        return {NOT_TRIED: sentences} if sentences else {}

    def _sentences(self) -> Iterator[str]:
        for reason in dict.fromkeys(self._left_out.values()):
            names = (name for name, why in self._left_out.items() if why == reason)
            yield f"the aimed faults {', '.join(names)} {reason}"
        if self.of_sequences:
            yield self.of_sequences
        workload = self._workload
        if workload.client in ("lock", "semaphore"):
            if not self._has_held_through_fault:
                yield NO_LONG_HOLD
        elif isinstance(workload, TotalQueue):
            if not self._has_abandoned:
                yield NO_ABANDONED_MESSAGE
        elif self._has_reads_at_nodes():
            if not self._has_read_at_cut_off_node:
                yield NO_WRITE_DURING_CUT if self._was_any_cut_off else NO_NODE_CUT_OFF
            if self._lacks_readers:
                yield FEW_READERS

    def _has_reads_at_nodes(self) -> bool:
        """Return whether it matters at which node a client reads. Kafka's clients choose theirs."""
        is_users = not is_built_in(self._workload)
        has_reads = hasattr(self._workload, "next_read") or (is_users and self._has_read)
        return has_reads and self._nodes > 1
