"""The interface of a system under test."""

from __future__ import annotations

from collections.abc import Collection, Hashable, Mapping, Sequence
from pathlib import Path
from random import Random
from typing import ClassVar, Final, Protocol

from jepsen.clients.client import Client
from jepsen.clients.subprocess_client import SubprocessClient
from jepsen.disks.disks import Disks
from jepsen.hosts.process_tree import State
from jepsen.links.links import Links
from jepsen.systems.clocks import Clocks

NODES: Final = 3


class System(Protocol):
    """A system whose nodes have numbers. Methods block; only `client` is called by several threads.

    A call of `leader` or `current_leaders` may overlap with the steps and the end of a fault.

    Faults may overlap, so each method may be called for a node that is already down or paused.
    `heal` ends both states.

    A system may lack `node_count` and `promised_model`, and the methods that show the effects of
    faults: `process_state`, `current_leaders` and `current_replicas`. `jepsen.options` has options.

    It may also have the class method `refuses(fault)`, which returns why a fault must not be
    injected, or ""; `own_fault(nodes, begins=...)`, which begins and ends the fault `command`; and
    `left_behind`, sentences on what `stop` could not remove. `failover_s` is that of `Processes`.
    """

    kinds: ClassVar[frozenset[str]]
    """The supported kinds of clients."""
    nodes: Sequence[int]
    separate_clients: ClassVar[frozenset[str]]
    """Kinds of clients that are processes of their own."""
    client_processes: list[SubprocessClient]
    """These processes. Some may have ended."""
    links: Links
    clocks: Clocks
    disks: Disks
    no_transfers: ClassVar[str]
    """Why leadership transfers are impossible; empty if they are possible."""
    no_replacements: ClassVar[str]
    """Why nodes cannot be replaced; empty if they can."""
    no_reassignments: ClassVar[str]
    """Why partitions cannot move to other nodes; empty if they can."""

    def __init__(self, directory: Path, links: Links, nodes: Sequence[int]) -> None:
        """The system keeps all files in `directory`, with the log of node 1 in `1.log`."""

    @classmethod
    def node_count(cls, asked: int | None) -> int:
        """The number of nodes, given `--nodes`. Raises Unsuitable."""

    @classmethod
    def promised_model(cls, kind: str) -> str | None:
        """The default of `--consistency-model` for a kind of client; None is the workload's."""

    def prepare_frames(self) -> str:
        """Let the links distinguish the requests of clients. Call it before `start`.

        Returns the reason if that is impossible.
        """

    def start(self) -> None:
        """Start all nodes, and return when they serve. Raises Unsuitable."""

    def stop(self) -> None:
        """Stop all processes, even after a failed `start`."""

    def client(self, kind: str, node: int) -> Client:
        """Create a client of one of the `kinds`, which prefers this node."""

    def leader(self) -> int | None:
        """The current leader, if known."""

    def current_leaders(self) -> Mapping[Hashable, int | None]:
        """The leader of each partition. Raises Failed and Unknown."""

    def current_replicas(self) -> Mapping[Hashable, Collection[int]]:
        """The nodes of each partition. Raises Failed and Unknown."""

    def process_state(self, node: int) -> State | None:
        """What the operating system says of the node's processes; None if it cannot be asked."""

    def ended(self) -> list[tuple[int, str]]:
        """The nodes that stopped by themselves and are still down, with their exit reasons."""

    def kill(self, node: int) -> None:
        """Kill the node like `kill -9`, and return when it has ended."""

    def terminate(self, node: int) -> None:
        """Shut the node down, and return when it has ended."""

    def pause(self, node: int) -> None:
        """Pause the node, like `kill -STOP`."""

    def hand_over(self, node: int | None) -> None:
        """Transfer the node's leaderships to other nodes; None allows all nodes to lead again.

        The nodes continue to run. Raises Failed and Unknown.
        """

    def replace(self, node: int) -> None:
        """Kill the node, delete its files, and let a new one take its place.

        Raises Failed and Unknown; `heal` then completes the replacement.
        """

    def reassign(self, random: Random) -> None:
        """Move some partitions to a few random nodes. Raises Failed and Unknown.

        `heal` moves them back to as many nodes as at first.
        """

    def resume(self, node: int) -> None:
        """Resume the node, like `kill -CONT`."""

    def heal(self) -> None:
        """Start the killed nodes, and resume the paused ones."""

    def dump(self) -> None:
        """Make the nodes of a stuck system write debug information. They may end after that."""
