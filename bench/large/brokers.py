"""Brokers with default settings that are stopped, killed and started one by one."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from threading import Event
from types import MappingProxyType

from bench.cluster import metrics_at, topic_on
from bench.frames import Connection, metadata
from bench.large.report import Pause
from jepsen.systems.quorate import Quorate
from jepsen.systems.quorate_nodes import QUORATE
from partitions.clients.kafka import ClientError
from partitions.protocol import wire
from raftlog import free_ports

PATIENCE_S = 120.0
SCRAPE_S, PAUSE_WINDOW_S = 2.0, 5.0
KEPT_FOR_EVER = MappingProxyType({"retention.ms": "-1"})
ELECTIONS = "quorate_raft_elections_total"
_PAUSES = [f'quorate_event_loop_pause{kind}_max_seconds{{window="5s"}}' for kind in ("", "_cpu")]
_NEEDED = ("node.id", "listeners", "advertised.", "peer.", "unsafe.open.peers", "log.dirs")


class Brokers(Quorate):
    """`heal` starts those that do not run."""

    def __init__(self, directory: Path, count: int, settings: Mapping[str, str | int]) -> None:
        super().__init__(directory, nodes=range(1, count + 1))
        self._more = settings
        self.patience_s = PATIENCE_S
        ports = free_ports.pick(count)
        self._metrics_at = {node: f"127.0.0.1:{ports[node - 1]}" for node in self.nodes}

    def settings(self, node: int) -> dict[str, str | int]:
        needed = {k: v for k, v in super().settings(node).items() if k.startswith(_NEEDED)}
        return {**needed, "admin.listener": self._metrics_at[node], **self._more}

    def data(self, node: int) -> Path:
        """Its `log.dirs`."""
        return self.directory / str(node)

    def connect(self, node: int) -> closing[Connection]:
        """A connection to one broker."""
        return closing(Connection(self.address(node)))

    def wait_for(self, what: str, condition: Callable[[], bool], poll_s: float = 0.02) -> None:
        """Raises TimeoutError, or ChildProcessError if a broker has ended."""
        end = time.monotonic() + self.patience_s
        while time.monotonic() < end:
            try:
                if condition():
                    return
            except OSError, ClientError:  # a broker that starts
                pass
            for node, how in self.ended():
                raise ChildProcessError(f"broker {node} {how}")
            time.sleep(poll_s)
        raise TimeoutError(f"waited {self.patience_s:g} s for {what}")

    def partitions(self, node: int, topic: str) -> list[wire.metadata.MetadataResponsePartition]:
        """A topic's partitions, as one broker describes them."""
        return list(metadata(self.address(node), [topic]).topics[0].partitions)

    def wait_until_led(self, topic: str, poll_s: float = 0.02) -> None:
        """Until every running broker names a running leader for each partition."""
        asked = self.running()

        def is_led() -> bool:
            while asked:
                leaders = {each.leader_id for each in self.partitions(asked[-1], topic)}
                if not leaders or not leaders.issubset(self.running()):
                    return False
                asked.pop()
            return True

        self.wait_for(f"the leaders of {topic}", is_led, poll_s)

    def create_topic(self, topic: str, partitions: int) -> None:
        """With replicas on all brokers, and leaders."""
        topic_on(self.bootstrap(), topic, partitions, len(self.nodes), KEPT_FOR_EVER)
        self.wait_until_led(topic, 0.1)

    def shut_down(self, nodes: Sequence[int]) -> None:
        """SIGTERM to all of them at once. Raises unless they end cleanly."""
        processes = [self._running[node] for node in nodes]
        for process in processes:
            process.signal("SIGTERM")
        for node, process in zip(nodes, processes, strict=True):
            process.wait(self.patience_s)
            if process.poll() != 0:
                raise ChildProcessError(f"broker {node} stopped with {process.poll()}")
            self.kill(node)

    def metric(self, name: str) -> list[float]:
        """The value on each running broker."""
        return [float(metrics_at(self._metrics_at[node])[name]) for node in self.running()]

    def _longest_pause(self) -> Pause:
        found = [metrics_at(self._metrics_at[node]) for node in self.running()]
        return Pause(*(1000 * max(float(each[name]) for each in found) for name in _PAUSES))

    @contextmanager
    def pauses(self) -> Iterator[list[Pause]]:
        """Collects the longest pauses during the block, and in up to five seconds before it."""
        found: list[Pause] = []
        ended = Event()

        def scrape() -> None:
            while not ended.wait(SCRAPE_S):
                found.append(self._longest_pause())
            found.append(self._longest_pause())

        with ThreadPoolExecutor(1) as thread:
            scraping = thread.submit(scrape)
            try:
                yield found
            finally:
                ended.set()
            scraping.result()


@contextmanager
def running(
    directory: Path,
    count: int,
    settings: Mapping[str, str | int] = MappingProxyType({}),
    program: Sequence[str] = QUORATE,
) -> Iterator[Brokers]:
    """A new cluster that serves. It is killed at the end."""
    directory.mkdir(exist_ok=True)
    brokers = Brokers(directory, count, settings)
    brokers.program = program
    try:
        brokers.begin()
        brokers.wait_for(
            "all brokers",
            lambda: all(
                len(metadata(brokers.address(n), []).brokers) == count for n in brokers.nodes
            ),
        )
        yield brokers
    except Exception as error:
        for log in sorted(directory.glob("*.log")):
            error.add_note(f"the end of {log.name}:\n{log.read_text(errors='replace')[-1500:]}")
        raise
    finally:
        for node in brokers.nodes:
            brokers.kill(node)
        brokers.stop()


def process_figure(pid: int, file: str, name: str) -> int:
    """A line's number in a file of /proc/PID."""
    lines = Path(f"/proc/{pid}/{file}").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))


def heap_mib(pid: int) -> float:
    """Resident memory that belongs to no file."""
    return process_figure(pid, "status", "RssAnon") / 1024
