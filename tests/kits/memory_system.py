"""Systems in memory: a correct one, and several that sometimes make errors."""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from random import Random
from threading import Lock
from typing import Any, ClassVar, Final

from jepsen.clients.client import Client, Failed, Unknown
from jepsen.clients.key_value import CLIENTS, Found
from jepsen.clients.subprocess_client import SubprocessClient
from jepsen.disks.disks import Disks
from jepsen.links.links import Links
from jepsen.systems.clocks import Clocks

LEADER: Final = 2
SELDOM: Final = 25
"""Faulty systems make an error after this many operations."""


class Memory:
    """`Keys` shared by all clients."""

    def __init__(self) -> None:
        self.rows: Found = {}
        self.revision = 0
        self._lock = Lock()

    def get(self, keys: Sequence[str]) -> Found:
        with self._lock:
            return {key: self.rows[key] for key in keys if key in self.rows}

    def put(self, values: Mapping[str, str], revisions: Mapping[str, int] | None = None) -> bool:
        with self._lock:
            for key, revision in (revisions or {}).items():
                if self.rows.get(key, ("", 0))[1] != revision:
                    return False
            self.revision += 1
            self.write(values)
            return True

    def write(self, values: Mapping[str, str]) -> None:
        self.rows = self.rows | {key: (value, self.revision) for key, value in values.items()}

    def close(self) -> None:
        """Nothing to close."""


class Forgetful(Memory):
    """Acknowledges writes without storing them."""

    def write(self, values: Mapping[str, str]) -> None:
        if self.revision % SELDOM:
            super().write(values)


class Torn(Memory):
    """Stores only a part of a transaction."""

    def write(self, values: Mapping[str, str]) -> None:
        super().write(values if self.revision % SELDOM else dict([*values.items()][:1]))


class Stale(Memory):
    """Returns outdated values."""

    def __init__(self) -> None:
        super().__init__()
        self._old: Found = {}
        self._reads = 0

    def get(self, keys: Sequence[str]) -> Found:
        self._reads += 1
        if self._reads % SELDOM:
            return super().get(keys)
        old, self._old = self._old, self.rows
        return {key: old[key] for key in keys if key in old}


class Forgotten(Memory):
    """Restarts its token counter."""

    def write(self, values: Mapping[str, str]) -> None:
        super().write(values)
        self.revision %= SELDOM


class LockClient:
    """A client for locks. The holder is stored as a value, whose revision is the token."""

    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self._token = 0

    def invoke(self, f: str, value: Any) -> Any:
        holder, revision = self._memory.get(["lock"]).get("lock", ("", 0))
        if f == "acquire":
            if holder or not self._memory.put({"lock": "held"}, {"lock": revision}):
                raise Failed("somebody has it")
            self._token = self._memory.get(["lock"])["lock"][1]
        elif f == "release":
            self._memory.put({"lock": ""})
        return self._token

    def close(self) -> None:
        """Nothing to close."""


class SemaphoreClient:
    """A client for a semaphore with two places, each of which is a key."""

    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self._place, self._token = "", 0

    def invoke(self, f: str, value: Any) -> Any:
        if f == "acquire":
            places = {"a": ("", 0), "b": ("", 0)} | self._memory.get(["a", "b"])
            self._place = place = min(places, key=places.__getitem__)
            holder, revision = places[place]
            if holder or not self._memory.put({place: "held"}, {place: revision}):
                raise Failed("it is full")
            self._token = self._memory.get([place])[place][1]
        elif f == "release":
            self._memory.put({self._place: ""})
        return self._token

    def close(self) -> None:
        """Nothing to close."""


class Logs:
    """The brokers' records by key."""

    def __init__(self) -> None:
        self.records: defaultdict[int, list[int]] = defaultdict(list)
        self.committed: defaultdict[int, int] = defaultdict(int)
        self._lock = Lock()

    def send(self, key: int, value: int) -> int:
        with self._lock:
            self.records[key].append(value)
            return len(self.records[key]) - 1

    def read(self, key: int, offset: int, end: int) -> list[list[int]]:
        return [[at, value] for at, value in enumerate(self.records[key][:end]) if at >= offset]


class Truncated(Logs):
    """Loses the last record after it was acknowledged, and reuses its offset."""

    def send(self, key: int, value: int) -> int:
        offset = super().send(key, value)
        if value % SELDOM == 0:
            self.records[key].pop()
        return offset


class Skipping(Logs):
    """Skips a record for some consumers."""

    def read(self, key: int, offset: int, end: int) -> list[list[int]]:
        return super().read(key, offset + (offset % SELDOM == 1), end)


class Twice(Logs):
    """Duplicates some records."""

    def send(self, key: int, value: int) -> int:
        if value % SELDOM == 0:
            super().send(key, value)
        return super().send(key, value)


class LogsClient:
    """A client for logs."""

    def __init__(self, logs: Logs) -> None:
        self._logs = logs
        self._next: dict[int, int] = {}
        self._keys: list[int] = []
        self._ends: dict[int, int] = {}
        """The end offsets before the current operation, whose own records it does not poll."""

    def invoke(self, f: str, value: Any) -> Any:
        self._ends = {key: len(records) for key, records in self._logs.records.items()}
        if f in ("assign", "subscribe"):
            self._keys = value
            return value
        if f == "copy":
            return self._copy(value)
        return [self._poll() if what == "poll" else self._send(*rest) for what, *rest in value]

    def _send(self, key: int, value: int) -> list[Any]:
        return ["send", key, [self._logs.send(key, value), value]]

    def _copy(self, shift: int) -> list[Any]:
        """Any member may copy any key, because operations do not overlap."""
        committed = self._logs.committed
        self._next |= {key: committed[key] for key in self._keys}
        polled = self._poll()
        committed.update(self._next)
        records = [(key + shift, value) for key, found in polled[1].items() for _, value in found]
        return [polled, *(self._send(*each) for each in records)]

    def _poll(self) -> list[Any]:
        found = {
            key: self._logs.read(key, self._next.get(key, 0), self._ends.get(key, 0))
            for key in self._keys
        }
        found = {key: records for key, records in found.items() if records}
        self._next |= {key: records[-1][0] + 1 for key, records in found.items()}
        return ["poll", found]

    def close(self) -> None:
        """Nothing to close."""


State = Memory | Logs


def opener(state: State) -> Callable[[str], Client]:
    """Creates clients for all workloads."""
    if isinstance(state, Logs):
        return lambda kind: LogsClient(state)
    clients = {**CLIENTS, "lock": LockClient, "semaphore": SemaphoreClient}
    return lambda kind: clients[kind](state)


class RefusingClient:
    def invoke(self, f: str, value: Any) -> Any:
        raise Failed("no leader")

    def close(self) -> None:
        """Nothing to close."""


class ServedClient:
    """Works while any node of the system is up."""

    def __init__(self, client: Client, system: MemorySystem) -> None:
        self._client, self._system = client, system

    def invoke(self, f: str, value: Any) -> Any:
        if self._system.down >= set(self._system.nodes):
            raise Failed("all nodes are down")
        return self._client.invoke(f, value)

    def close(self) -> None:
        self._client.close()


class MemorySystem:
    """A `System` that needs only one of its nodes."""

    kinds: ClassVar[frozenset[str]] = frozenset(CLIENTS)
    separate_clients: ClassVar[frozenset[str]] = frozenset()
    nodes: Sequence[int] = (1, 2, 3)
    links: Links = Links()
    clocks = Clocks(Path(), "they have none")
    disks = Disks(Path(), nodes, "they have none")
    no_transfers: ClassVar[str] = ""
    no_replacements: ClassVar[str] = ""
    no_reassignments: ClassVar[str] = ""
    state: Callable[[], State] = Memory

    def __init__(
        self, directory: Path = Path(), links: Links | None = None, nodes: Sequence[int] = nodes
    ) -> None:
        self.links = links or self.links
        self.open = opener(type(self).state())
        self.client_processes: list[SubprocessClient] = []
        self.down = set[int]()
        self.relieved: list[int | None] = []
        """The nodes whose leaderships were transferred."""
        self.replaced: list[int] = []
        self.reassigned = 0
        """The number of times that partitions moved."""
        self.running = False

    def prepare_frames(self) -> str:
        return "there are none"

    def start(self) -> None:
        self.running = True

    def stop(self) -> None:
        self.running = False

    def client(self, kind: str, node: int) -> Client:
        return ServedClient(self.open(kind), self)

    def leader(self) -> int | None:
        return LEADER

    def ended(self) -> list[tuple[int, str]]:
        return []

    def kill(self, node: int) -> None:
        self.down.add(node)

    terminate = pause = kill

    def hand_over(self, node: int | None) -> None:
        if self.down:
            raise Unknown("no answer")
        self.relieved.append(node)

    def replace(self, node: int) -> None:
        if self.down:
            raise Failed("other members are down")
        self.replaced.append(node)

    def reassign(self, random: Random) -> None:
        if self.down:
            raise Unknown("no answer")
        self.reassigned += 1

    def resume(self, node: int) -> None:
        self.down.discard(node)

    def heal(self) -> None:
        self.down.clear()

    def dump(self) -> None:
        """No debug information."""
