"""The base class of systems whose nodes are processes, here or on other machines."""

import signal
import time
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from random import Random
from typing import ClassVar, Final

from jepsen.clients.client import Failed, Unknown, Unsuitable
from jepsen.clients.subprocess_client import SubprocessClient
from jepsen.disks.disks import Disks
from jepsen.disks.volumes import Volumes
from jepsen.hosts.host import Host, LocalHost, NodeProcess
from jepsen.hosts.process_reaper import Reaper
from jepsen.hosts.process_tree import State
from jepsen.links.links import Links
from jepsen.links.relay import PassThrough, Relay
from jepsen.systems.clocks import Clocks
from jepsen.systems.system import NODES
from raftlog import free_ports

READY_S: Final = 60.0
STARTING_S: Final = 8.0
STOP_S: Final = 15.0
POLL_S: Final = 0.1
LOG_END_BYTES: Final = 1000
LOG_END_LINES: Final = 5


class Processes:
    """The base class for an adapter whose nodes are processes.

    It implements `System`, except for `start` and `client`. A subclass provides those, and
    `command`. The output of all starts of a node goes to one log file.
    """

    separate_clients: ClassVar[frozenset[str]] = frozenset()
    no_clock_faults: ClassVar[str] = ""
    """Why clock faults are impossible; empty if they are possible."""
    no_disk_faults: ClassVar[str] = "the suite cannot replace its file system"
    """Why disk faults are impossible; empty if they are possible. With `data_directory`, the faults
    `power`, `rot` and `truncated` are possible anyway."""
    no_transfers: ClassVar[str] = "it has no command to transfer leadership"
    """Why leadership transfers are impossible; empty if they are possible."""
    no_replacements: ClassVar[str] = "it cannot change its members"
    """Why nodes cannot be replaced; empty if they can."""
    no_reassignments: ClassVar[str] = "it has no partitions that can move"
    """Why partitions cannot move to other nodes; empty if they can."""
    stop_signal: ClassVar[signal.Signals] = signal.SIGTERM
    """The signal for a graceful shutdown."""
    _poll_s = POLL_S
    start_timeout_s = READY_S
    """How long nodes may take to serve after their start; `--start-timeout` sets it."""
    failover_s: float | None = None
    """The number of seconds that the system needs to replace a leader that is cut off. A run with
    network partitions begins by isolating the leader for three times as long."""

    @classmethod
    def node_count(cls, asked: int | None) -> int:
        """Return the number of nodes: what `--nodes` asks for, or else three."""
        return asked or NODES

    @classmethod
    def promised_model(cls, kind: str) -> str | None:
        """Return None, so that each workload checks its default consistency model."""
        return None

    def __init__(
        self, directory: Path, links: Links | None = None, nodes: Sequence[int] = (1, 2, 3)
    ) -> None:
        self.directory = directory.resolve()
        self.links = links or Links()
        self.nodes = nodes
        self._running: dict[int, NodeProcess] = {}
        self._stopped: set[int] = set()
        self._lost: set[int] = set()
        """The nodes that a fault has killed in order to replace them by empty ones, and whose
        replacement has not finished. They must not be restarted with their old files."""
        self.client_processes: list[SubprocessClient] = []
        elsewhere = "" if self.links.is_local else "only on this machine"
        self.clocks = Clocks(self.directory, self.no_clock_faults or elsewhere)
        self.disks = Disks(self.directory, nodes, self.no_disk_faults or elsewhere)
        if self.no_disk_faults:
            self.disks.volumes = Volumes(self.directory, nodes, self.__data_directory, elsewhere)
        self._reaper = Reaper()
        self.__hosts: dict[int, Host] = {}
        self.__closed: set[int] = set()

    def host_of(self, node: int) -> Host:
        """Return the `Host` for the local or remote machine on which the node runs."""
        if node not in self.__hosts:
            log = self.directory / f"{node}.log"
            local = LocalHost(self._reaper, self.directory, log, self.links.enter(node))
            self.__hosts[node] = self.links.host(node, self.directory) or local
        return self.__hosts[node]

    @cached_property
    def clients(self) -> dict[int, int]:
        """The client port of each node."""
        return self._ports()

    @cached_property
    def peers(self) -> dict[int, int]:
        """The port on which each node listens for the other nodes, for systems that do not use the
        client port for that."""
        return self._ports()

    def prepare_frames(self) -> str:
        return "only requests of Kafka's protocol can be reordered"

    def _ports(self, relay: Callable[[], Relay] = PassThrough, port: int = 0) -> dict[int, int]:
        """Return a port for each node: a free one, or `port` if it is given. Each is registered
        with the test's network layer, so that network faults apply to it."""
        picked = [port] * len(self.nodes) if port else free_ports.pick(len(self.nodes))
        ports = dict(zip(self.nodes, picked, strict=True))
        for node, each in ports.items():
            self.links.publish(node, each, relay)
        return ports

    def free_port(self) -> int:
        """Pick an additional free port on this machine, which no network fault affects."""
        return free_ports.pick(1)[0]

    def for_clients(self, node: int) -> str:
        """Return the `host:port` that clients must use to reach this node, so that network faults
        apply to their traffic."""
        return f"{self.links.address(node)}:{self.clients[node]}"

    def for_peers(self, node: int) -> str:
        """Return the `host:port` that other nodes must use to reach this node, so that network
        faults apply to their traffic."""
        return f"{self.links.address(node)}:{self.peers[node]}"

    def command(self, node: int) -> Sequence[str]:
        """Return the command that starts a node. It is used for every restart too."""
        raise NotImplementedError

    def data_directory(self, node: int) -> Path | None:
        """Return the directory in which the node keeps its data, which must be below
        `self.directory`. The faults `power`, `rot` and `truncated` need it."""
        return None

    def __data_directory(self, node: int) -> Path | None:
        if not callable(self.data_directory):
            raise Unsuitable("the adapter's data_directory must be a method that takes a node")
        found: object = self.data_directory(node)
        if found is not None and not isinstance(found, str | Path):
            raise Unsuitable(f"the adapter's data_directory() returned {found!r:.80}, not a path")
        return None if found is None else Path(found)

    def _start(self, node: int) -> None:
        if node in self._running:  # its first process has ended, but children may be left
            self._running[node].kill()
        environment = self.clocks.environment(node)
        command = _words(self.command(node))
        if self.disks.volumes is not None:
            self.disks.volumes.provide(node)
        self._running[node] = self.host_of(node).launch(command, environment)
        self.links.started(node, self._running[node].pid)

    @property
    def pids(self) -> tuple[int, ...]:
        """The process ids of the started nodes. This is empty if they run on other machines."""
        return tuple(process.pid for process in self._running.values() if self.links.is_local)

    def running(self) -> list[int]:
        """List the nodes that are neither down nor paused."""
        return [node for node in self.nodes if self._runs(node) and node not in self._stopped]

    def _runs(self, node: int) -> bool:
        process = self._running.get(node)
        return process is not None and process.poll() is None

    def wait_until(self, serves: Callable[[int], bool]) -> None:
        """Poll `serves` until it is true for every node. Raise Unsuitable if one exits or takes too
        long, unless a fault has damaged its files."""
        deadline = time.monotonic() + self.start_timeout_s
        for node in self.nodes:
            patience = time.monotonic() + STARTING_S
            while not serves(node):
                is_lost = not self._runs(node) or time.monotonic() > min(patience, deadline)
                if node == self.disks.damaged and is_lost:
                    break
                if not self._runs(node):
                    raise Unsuitable(f"node {node} does not serve: {self._last_words(node)}")
                if time.monotonic() > deadline:
                    waited = f"after {self.start_timeout_s:g} s (--start-timeout gives it more)"
                    said = f"does not serve {waited}: {self._last_words(node)}"
                    raise Unsuitable(f"node {node} {said}")
                time.sleep(self._poll_s)  # other processes have no event to wait for

    def _last_words(self, node: int) -> str:
        path, lines = self.directory / f"{node}.log", []
        with suppress(OSError), path.open("rb") as log:
            log.seek(max(0, path.stat().st_size - LOG_END_BYTES))
            lines = log.read(LOG_END_BYTES).decode(errors="replace").strip().splitlines()
        end = " | ".join([line.strip() for line in lines if line.strip()][-LOG_END_LINES:])
        return f"see {path}, which ends: {end}" if end else f"see {path}"

    def leader(self) -> int | None:
        return None

    def current_leaders(self) -> Mapping[Hashable, int | None]:
        """Return the whole system's leader under the key None. A system with partitions overrides
        this."""
        return {None: self.leader()}

    def current_replicas(self) -> Mapping[Hashable, Collection[int]]:
        """Return the nodes that hold each partition. By default, a system has no partitions."""
        return {}

    def process_state(self, node: int) -> State | None:
        """Return whether the node's processes are running, paused or down; None if that is
        unknown."""
        process = self._running.get(node)
        return "down" if process is None else process.state()

    def ended(self) -> list[tuple[int, str]]:
        codes = [(node, process.poll()) for node, process in self._running.items()]
        return [(node, f"ended with exit code {code}") for node, code in codes if code is not None]

    def kill(self, node: int) -> None:
        if node in self._running:
            process = self._running.pop(node)
            if not process.kill():
                self._running[node] = process
                return
        self._stopped.discard(node)

    def terminate(self, node: int) -> None:
        if self._runs(node):
            self._go_on()
            self._signal(node, self.stop_signal)
            self._running[node].wait(STOP_S)
        self.kill(node)

    def pause(self, node: int) -> None:
        if node in self._running:
            self._running[node].pause()
            self._stopped.add(node)

    def resume(self, node: int) -> None:
        if node in self._running:
            self._running[node].resume()
        self._stopped.discard(node)

    def _signal(self, node: int, number: signal.Signals) -> None:
        """Send a signal to the node's process group."""
        if self._runs(node):
            self._running[node].signal(number.name)

    def hand_over(self, node: int | None) -> None:
        """Transfer the node's leaderships to other nodes. A subclass that supports this overrides
        the method, and sets `no_transfers` to ""."""
        raise NotImplementedError

    def replace(self, node: int) -> None:
        # A node is only given up if all nodes have their data. From then on it is in `_lost`, so
        # that `heal` does not restart it with its old files, but retries this replacement. The
        # files are erased only after the change of members has succeeded.
        if node not in self._lost:
            if len(self.running()) == len(self.nodes):  # one of them may still be starting
                self.repeat(self._require_complete, STARTING_S)
            else:
                self._require_complete()
            self._lost.add(node)
            self.kill(node)
        self.change_members(node)
        self.disks.erase(node)
        self.host_of(node).erase(self.directory / str(node))
        self._lost.remove(node)
        self.start_empty(node)

    def _require_complete(self) -> None:
        """Raise Failed or Unknown unless all nodes have their data, so that the cluster can lose
        one."""
        if self._lost or not self.is_complete():
            raise Failed(
                "this fault is not injected now, because another node does not have all data yet"
            )

    def start_empty(self, node: int) -> None:
        """Start the replacement for a lost node, whose files have been deleted."""
        self._start(node)

    def is_complete(self) -> bool:
        """Return whether all nodes have joined the cluster with their data. May raise Failed or
        Unknown."""
        raise NotImplementedError

    def change_members(self, node: int) -> None:
        """Make the other nodes accept a new member at this node's address. This must be safe to
        repeat.

        It is only called if nodes can be replaced, and may raise Failed or Unknown.
        """
        raise NotImplementedError

    def reassign(self, random: Random) -> None:
        """Move some partitions to random nodes. A subclass that supports this overrides the method,
        and sets `no_reassignments` to ""."""
        raise NotImplementedError

    def heal(self, but: Collection[int] = ()) -> None:
        """Resume paused nodes, restart stopped ones and finish replacements, except for the nodes
        in `but`."""
        self._go_on(but)
        for node in self.nodes:
            if node not in but and node not in self._lost and not self._runs(node):
                self._start(node)
        for node in self._lost.difference(but):
            self.repeat(partial(self.replace, node))

    def repeat(self, change: Callable[[], None], limit_s: float | None = None) -> None:
        """Call `change`, an administrative request, until it raises neither Failed nor Unknown.
        Retries are needed because nodes may still be starting.

        After `limit_s` seconds, by default the time that nodes get to start, raise its last error.
        """
        deadline = time.monotonic() + (limit_s or self.start_timeout_s)
        while True:
            try:
                return change()
            except Failed, Unknown:
                if time.monotonic() > deadline:
                    raise
                time.sleep(POLL_S)

    def _go_on(self, but: Collection[int] = ()) -> None:
        for node in self._stopped.difference(but):
            self.resume(node)

    def dump(self) -> None:
        """Send SIGQUIT: Python with `faulthandler`, Java and Go then write stack traces."""
        for node in self.nodes:
            self._signal(node, signal.SIGQUIT)

    def stop(self) -> None:
        try:
            self._go_on()
            for node in self._running:
                self._signal(node, self.stop_signal)
            deadline = time.monotonic() + STOP_S
            for node, process in list(self._running.items()):
                process.wait(max(0.0, deadline - time.monotonic()))
                self.kill(node)
        finally:
            Processes._close_hosts(self)

    def _close_hosts(self) -> None:
        """Kill the nodes that are left, without a call of any method that an adapter overrides."""
        self._reaper.close()
        for node, host in list(self.__hosts.items()):
            if node not in self.__closed:
                self.__closed.add(node)
                host.close()


def _words(command: object) -> list[str]:
    """Convert the command line that an adapter returned for starting a node to a list of strings.
    Raise Unsuitable if it is a single string, or not iterable."""
    if isinstance(command, str) or not isinstance(command, Iterable):
        what = "None" if command is None else f"a {type(command).__name__}"
        raise Unsuitable(f"the adapter's command() returned {what}, not a list of strings")
    return [str(word) if isinstance(word, int | float) else word for word in command]
