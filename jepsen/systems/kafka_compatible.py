"""The adapter for any broker with Kafka's protocol, given by shell commands or by its addresses."""

import os
import secrets
import subprocess
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Final

from jepsen.clients.client import Client, Unsuitable
from jepsen.clients.kafka import NAME, ONCE
from jepsen.hosts.host import RUN_S
from jepsen.hosts.process_tree import State
from jepsen.links.links import Links
from jepsen.plugins.options import Option
from jepsen.systems.brokers import BrokerSystem
from jepsen.systems.kafka_clients import KafkaClients
from jepsen.systems.processes import POLL_S
from jepsen.systems.system import NODES
from jepsen.workloads import share
from partitions.clients.kafka import Address, ClientError, FailureStage, configs
from partitions.clients.kafka.sockets import run
from raftlog.addresses import InvalidAddress, split

REPLICAS: Final = 3
ASK_S: Final = 3.0
NEEDS: Final = {
    "kill": ("kill",),
    "restart": ("stop",),
    "pause": ("pause",),
    "pause-kill": ("pause", "kill"),
    "partition-kill": ("kill",),
    "freeze": ("pause",),
    "command": ("fault",),
}
"""Maps each fault to the options in which the user must supply shell commands for it. This applies
if the brokers are not child processes of the test, which could simply send them signals."""
PAIRS: Final = (("pause", "resume"), ("fault", "heal"))
OF_CLIENTS: Final = ("kill-clients", "pause-clients")
"""Faults that hit only the test's own client processes, and so are possible even on a cluster that
the test does not control."""


class KafkaCompatible(BrokerSystem):
    """A cluster of any brokers with Kafka's protocol. See docs/jepsen/brokers.md.

    Without the option `stop`, the command `start` stays in the foreground, and its node is a child
    process that gets signals like a built-in one. With `stop`, nodes are controlled only through
    the user's commands.
    """

    kinds = KafkaClients.kinds
    no_reassignments = "the suite moves only the partitions of its built-in brokers"
    no_clock_faults = "the suite changes only the clocks of programs that it knows"

    start_command = Option("", "starts node $NODE", name="start")
    stop_command = Option(
        "", "shuts the node down, if `start` runs it in the background", name="stop"
    )
    kill_command = Option("", "kills node $NODE", name="kill")
    pause_command = Option("", "pauses node $NODE", name="pause")
    resume_command = Option("", "resumes node $NODE after a pause", name="resume")
    fault_command = Option("", "begins your own fault, for --nemesis command", name="fault")
    heal_command = Option("", "ends your own fault on node $NODE", name="heal")
    servers = Option("", "HOST:PORT of each node of a running cluster", name="bootstrap")
    port = Option(0, "the port for clients on every machine; 0 picks free ones")
    peer_port = Option(0, "the port for peers on every machine; 0 picks free ones")
    acks = Option("all", "the acks of producers without transactions", choices=("all", "1"))
    replication_factor = Option(
        0, f"replicas per partition; 0 means {REPLICAS}, or all brokers if there are fewer"
    )
    topic_settings = Option("", "settings of the topics, as NAME=VALUE separated by spaces")

    @classmethod
    def _commands(cls) -> dict[str, str]:
        names = ("start", "stop", "kill", "pause", "resume", "fault", "heal")
        return {name: text for name in names if (text := getattr(cls, f"{name}_command"))}

    @classmethod
    def _given_addresses(cls) -> Sequence[Address]:
        try:
            return [Address(*split(each)) for each in cls.servers.replace(",", " ").split()]
        except InvalidAddress as error:
            raise Unsuitable(f"The option bootstrap: {error}") from error

    @classmethod
    def node_count(cls, asked: int | None) -> int:
        """Return the number of nodes. This is called before a run, so it also refuses conflicting
        options."""
        given, count = cls._commands(), len(cls._given_addresses())
        if not count and "start" not in given:
            raise Unsuitable(
                "Give the command that starts a node, -O start=COMMAND, or the addresses of a "
                "running cluster, -O bootstrap=HOST:PORT,... (docs/jepsen/brokers.md)"
            )
        for pair in PAIRS:
            if len(given.keys() & pair) == 1:
                raise Unsuitable(f"The options {' and '.join(pair)} must be given together.")
        if given.keys() & {"stop", "kill"} and "start" not in given:
            raise Unsuitable("The options stop and kill need start, to bring the node back.")
        if count and "start" in given and "stop" not in given:
            raise Unsuitable("With bootstrap, the option start needs stop.")
        if not count and "stop" not in given and given.keys() & {"kill", "pause"}:
            raise Unsuitable(
                "The options kill and pause need stop: without that option, a node is "
                "a child process, which is killed and paused with signals."
            )
        if count and asked not in (None, count):
            raise Unsuitable(
                f"The option bootstrap has {count} addresses, not {asked}: give one for each node."
            )
        cls._topic_settings()
        return count or asked or NODES

    @classmethod
    def _topic_settings(cls) -> dict[str, str]:
        pairs = [each.partition("=") for each in cls.topic_settings.split()]
        if not all(name and equals for name, equals, _ in pairs):
            raise Unsuitable(
                "The option topic-settings must be NAME=VALUE pairs, separated by spaces."
            )
        return {name: value for name, _, value in pairs}

    @classmethod
    def _are_children(cls) -> bool:
        return not cls.servers and not cls.stop_command

    @classmethod
    def refuses(cls, fault: str) -> str:
        """Return why this fault cannot be injected with the given options, or "" if it can."""
        needed = ("fault",) * (fault == "command") if cls._are_children() else NEEDS.get(fault, ())
        if missing := [name for name in needed if name not in cls._commands()]:
            return f"no command was given: -O {missing[0]}=COMMAND"
        is_by_commands = fault in NEEDS and fault not in ("partition-kill", "freeze")
        if cls.servers and not is_by_commands and fault not in OF_CLIENTS:
            return "a running cluster only gets faults from your commands: see --nemesis command"
        if fault in ("power", "rot", "truncated") and not cls._are_children():
            return "the nodes must be the suite's child processes, so omit -O stop=COMMAND"
        return ""

    def __init__(
        self, directory: Path, links: Links | None = None, nodes: Sequence[int] = (1, 2, 3)
    ) -> None:
        super().__init__(directory, links, nodes)
        self._name = f"{NAME}-{secrets.token_hex(4)}"
        self._up: set[int] = set()
        """The nodes that were started and not stopped since. This matters if they are not child
        processes."""
        self._found_running: set[int] = set()
        """The nodes that were running before the run began, and so must be left running after
        it."""
        self._starters: list[subprocess.Popen[bytes]] = []
        self._starting: dict[int, subprocess.Popen[bytes]] = {}
        """For each node, the process of the latest shell command that the user supplied to start
        it, until the node is stopped. If that command stays in the foreground, its process is the
        broker itself."""
        self._has_topics = False
        self._brokers = len(nodes)

    # --- clients

    @cached_property
    def clients(self) -> dict[int, int]:
        if self.servers:
            return {node: self.address(node).port for node in self.nodes}
        return self._ports(self.relay, self.port)

    @cached_property
    def peers(self) -> dict[int, int]:
        return self._ports(port=self.peer_port)

    def address(self, node: int) -> Address:
        return self._given_addresses()[node - 1] if self.servers else super().address(node)

    def topic_configs(self) -> Mapping[str, str]:
        return self._topic_settings()

    def kafka_clients(self) -> KafkaClients:
        return replace(
            super().kafka_clients(),
            replicas=self.replication_factor or min(REPLICAS, self._brokers),
            name=self._name,
            producer_settings=ONCE if self.acks == "1" else {},
        )

    def client(self, kind: str, node: int) -> Client:
        if kind == "share" and self._unfit_for_share:
            raise Unsuitable(f"The workload share needs brokers with {self._unfit_for_share}.")
        return super().client(kind, node)

    @cached_property
    def _unfit_for_share(self) -> str:
        """A description of the broker settings that the share group workload needs and the cluster
        lacks, or "" if it has them all.

        Without short acquisition locks and a dead-letter topic, the workload would report records
        as lost.
        """
        with closing(self.kafka_clients().connect(self.addresses(1), self.start_timeout_s)) as ask:
            try:
                broker = run(ask.metadata([])).brokers[0]
                name, at = str(broker.node_id), Address(broker.host, broker.port)
                kind = configs.ConfigOwnerType.BROKER
                found = run(configs.describe(ask, kind, [name], list(share.SETTINGS), at))[name]
            except ClientError as error:
                return f"settings that can be read: {error.reason}"
        values = {name: each.value for name, each in found.items()}
        return ", ".join(f"{k}={v}" for k, v in share.SETTINGS.items() if values.get(k) != v)

    # --- the run

    def start(self) -> None:
        if self.servers:
            may_be_down = bool(self.start_command)
            self._found_running = {n for n in self.nodes if not may_be_down or self.listens(n)}
            self._up |= self._found_running
        self.heal()
        self.wait_until(self._serves)
        self._has_topics = True
        self.kafka_clients().create_topics(self.addresses(1), self.start_timeout_s)

    def _serves(self, node: int) -> bool:
        """Return whether the node serves. Raise Unsuitable if waiting longer cannot help."""
        self.check_commands()
        with closing(self.kafka_clients().connect([self.address(node)], ASK_S)) as client:
            try:
                self._brokers = len(run(client.metadata([])).brokers)
            except ClientError as error:
                is_refused = any(e.failure is FailureStage.SETTINGS for e in (error, *error.causes))
                if node in self._found_running or (is_refused and self.servers):
                    raise Unsuitable(f"node {node} at {self.address(node)}: {error}") from error
                return False
        return bool(self.servers) or self._brokers >= len(self.nodes)

    def stop(self) -> None:
        """Delete the topics that the test created, and stop the nodes that it started. If one of
        these steps fails, the others still run."""
        # The steps run in reverse order: first the heal, because deleting the topics needs running
        # brokers, and only then are nodes stopped.
        with ExitStack() as steps:
            steps.callback(super().stop)
            steps.callback(self._forget_starters)
            if not self._are_children():
                for node in set(self.nodes) - self._found_running:
                    steps.callback(self.terminate, node)
            if self._has_topics:
                steps.callback(self.await_starts)
                steps.callback(self._remove_topics)
                steps.callback(self.heal)

    def _remove_topics(self) -> None:
        if not self._are_children():  # the data of children goes with the run's directory
            self.left_behind = self.kafka_clients().remove(self.addresses(1))

    def await_starts(self) -> None:
        """Wait briefly for the user's shell commands that most recently started nodes, and raise
        Unsuitable if one fails.

        A command that keeps running is taken to be the broker itself.
        """
        deadline = time.monotonic() + ASK_S
        for process in list(self._starting.values()):
            with suppress(subprocess.TimeoutExpired):
                process.wait(max(0.0, deadline - time.monotonic()))
        self.check_commands()

    def _forget_starters(self) -> None:
        for process in self._starters:
            if process.poll() is None:  # it is the node, which has to outlive this run
                process.returncode = 0

    # --- nodes

    def data_directory(self, node: int) -> Path:
        return self.directory / str(node)

    def command(self, node: int) -> list[str]:
        return self._words("start", node)

    def _words(self, name: str, node: int) -> list[str]:
        """Build the command line for one of the user's commands.

        The user's text reaches the shell unchanged, and all values are passed in environment
        variables.
        """
        host, port = self.address(node)
        variables = {"NODE": node, "HOST": host, "PORT": port}
        if not self.servers:
            variables |= {
                "LISTEN": self.links.listens(node),
                "PEER_PORT": self.peers[node],
                "PEERS": ",".join(f"{each}@{self.for_peers(each)}" for each in self.nodes),
                "DATA": self.data_directory(node),
            }
        here = str(Path.cwd()) if self.links.is_local else "."
        words = ["sh", "-c", 'cd "$0" && exec sh -c "$1"', here, self._commands()[name]]
        return ["env", *(f"{name}={value}" for name, value in variables.items()), *words]

    def _do(self, name: str, node: int) -> None:
        """Run one of the user's commands and wait for it. Raise Unsuitable if it fails or times
        out."""
        if self.links.is_local:
            process = self._detached(name, node)
            try:
                code = process.wait(RUN_S)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, self.stop_signal)
                raise Unsuitable(f"{name} of node {node} did not finish in {RUN_S:g} s") from None
        else:
            code, output = self.host_of(node).execute(self._words(name, node))
            with (self.directory / f"{node}.log").open("a") as log:
                log.write(output)
        if code:
            said = f"ended with exit code {code}: {self._last_words(node)}"
            raise Unsuitable(f"the command {name} of node {node} {said}")

    def _detached(self, name: str, node: int) -> subprocess.Popen[bytes]:
        """Start the user's shell command `name` (such as `start` or `stop`) for a node, without
        waiting for it. It gets its own session, so that a broker that it starts can outlive the
        test."""
        with (self.directory / f"{node}.log").open("ab") as log:
            return subprocess.Popen(
                [*self.links.enter(node), *self._words(name, node)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def _start(self, node: int) -> None:
        self._up.add(node)
        if not (self.servers and self.links.is_local):
            super()._start(node)
            return
        process = self._detached("start", node)
        self._starters.append(process)
        self._starting[node] = process
        time.sleep(POLL_S)
        self.check_commands()

    def check_commands(self) -> None:
        """Raise Unsuitable if one of the user's shell commands that start nodes has failed. They
        run in the background, so a failure would otherwise go unnoticed. Each failure is raised
        only once."""
        for node, process in list(self._starting.items()):
            if (code := process.poll()) and self._starting.pop(node, None) is process:
                said = f"ended with exit code {code}: {self._last_words(node)}"
                raise Unsuitable(f"the command start of node {node} {said}")

    def _take_down(self, name: str, node: int) -> None:
        with ExitStack() as steps:
            steps.callback(self._do, name, node)
            steps.callback(self._starting.pop, node, None)
            self._up.discard(node)
            self.check_commands()

    def _runs(self, node: int) -> bool:
        if self._are_children():
            return super()._runs(node)
        return node in self._up and not (node in self._running and self._running[node].poll())

    def ended(self) -> list[tuple[int, str]]:
        """List the nodes that stopped by themselves, with the reasons. A node does not count if the
        user's start command has merely put the broker in the background and exited with 0."""
        found = super().ended()
        if self._are_children():
            return found
        return [(node, how) for node, how in found if node in self._up and not self._runs(node)]

    def process_state(self, node: int) -> State | None:
        return super().process_state(node) if self._are_children() else None

    def kill(self, node: int) -> None:
        if not self._are_children() and node in self._up:
            self._take_down("kill", node)
        super().kill(node)

    def terminate(self, node: int) -> None:
        if self._are_children():
            super().terminate(node)
        elif node in self._up:
            self._go_on()
            self._take_down("stop", node)

    def pause(self, node: int) -> None:
        if self._are_children():
            super().pause(node)
        elif node in self._up and node not in self._stopped:
            self._stopped.add(node)
            self._do("pause", node)

    def resume(self, node: int) -> None:
        if self._are_children():
            super().resume(node)
        elif node in self._stopped:
            self._stopped.discard(node)
            self._do("resume", node)

    def own_fault(self, nodes: Collection[int], *, begins: bool) -> None:
        """Run the user's shell command `fault` (if `begins`) or `heal` (if not) once for each node.
        A failure on one node does not skip the others."""
        with ExitStack() as steps:
            for node in nodes:
                steps.callback(self._do, "fault" if begins else "heal", node)

    def dump(self) -> None:
        """Do nothing. Other adapters send SIGQUIT here to get stack traces from a stuck system, but
        that would kill a broker that does not handle the signal."""
