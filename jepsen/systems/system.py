"""The interface of a system under test."""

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
    """The adapter through which the suite starts a system of numbered nodes, and injects faults.

    Methods block. Only `client` is called by several threads, but a call of `leader` or
    `current_leaders` may overlap with the steps and the end of a fault. Faults may overlap, so each
    method may be called for a node that is already down or paused. `heal` ends both states.
    Every call has a deadline (docs/reference/limits.md).

    An adapter may omit `node_count` and `promised_model`, and the methods that show the effects of
    faults: `process_state`, `current_leaders` and `current_replicas`. It may also have:

    - options for the command line (`jepsen.plugins.options`);
    - the class method `refuses(fault)`, which returns why a fault must not be injected, or "";
    - `own_fault(nodes, begins=...)`, which begins and ends the fault `command`;
    - `left_behind`, sentences on what `stop` could not remove;
    - `failover_s`, as described in `Processes`;
    - `optional_operations`, the names of the optional operations that its clients have: `abandon`.
    """

    kinds: ClassVar[frozenset[str]]
    """The names of the kinds of test clients that this adapter can create, such as `queue` or
    `register`. A workload can only run on the system if the kind that it needs is listed."""
    nodes: Sequence[int]
    separate_clients: ClassVar[frozenset[str]]
    """The names of the kinds of test clients, such as `txn`, that run in processes of their own, so
    that faults can kill or pause them."""
    client_processes: list[SubprocessClient]
    """The clients that were started in processes of their own. Some may have exited."""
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
        """Return how many nodes to run, given `--nodes` or None. Raise Unsuitable if that is
        impossible."""

    @classmethod
    def promised_model(cls, kind: str) -> str | None:
        """Return the consistency model that the system promises to test clients of this `kind`,
        such as `append`. It is the default of `--consistency-model`. With None, the workload checks
        its own default model."""

    def prepare_frames(self) -> str:
        """Prepare for the fault that reorders requests: make the proxies between clients and nodes
        split the byte stream into whole requests.

        Call this before `start`. Return the reason if it is impossible, and else "".
        """

    def start(self) -> None:
        """Start all nodes, and return when they serve. Raises Unsuitable."""

    def stop(self) -> None:
        """Stop all processes, even after a failed `start`."""

    def client(self, kind: str, node: int) -> Client:
        """Create a test client that connects to `node` first. `kind` says which workload's
        operations it executes, such as `queue` or `register`, and is one of those that the adapter
        lists in `kinds`."""

    def leader(self) -> int | None:
        """Return the node that currently leads, or None if that is unknown. An exception, or a call
        that takes too long, counts as None."""

    def current_leaders(self) -> Mapping[Hashable, int | None]:
        """Return the leader of each partition. Raise Failed or Unknown if the system cannot be
        asked."""

    def current_replicas(self) -> Mapping[Hashable, Collection[int]]:
        """Return the nodes that hold each partition. Raise Failed or Unknown if the system cannot
        be asked."""

    def process_state(self, node: int) -> State | None:
        """Return whether the node's processes are running, paused or down; None if that is
        unknown."""

    def ended(self) -> list[tuple[int, str]]:
        """List the nodes that stopped by themselves and are still down, with their exit reasons."""

    def kill(self, node: int) -> None:
        """Kill the node like `kill -9`, and return when it has exited."""

    def terminate(self, node: int) -> None:
        """Shut the node down gracefully, and return when it has exited."""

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
        """Make the nodes of a stuck system write debug information. They may exit as a result."""
