"""A simple, correct broker, whose clients create random histories.

Sends take the next offset immediately, and the end of a transaction takes another one. Consumers
get committed records in the order of the log, up to the first open transaction.
"""

from collections import defaultdict
from random import Random
from typing import Any

from jepsen.checkers.queue import IDLE_POLLS
from jepsen.histories.operation import FAIL, INFO, INVOKE, OK, Op

KEYS = (0, 1, 2)
CLIENTS = 4
OPEN, THERE, GONE = "open", "there", "gone"


class Entry:
    """A record, or the end of a transaction."""

    def __init__(self, value: int | None, state: str) -> None:
        self.value = value
        self.state = state


class Client:
    """A process and its current operation."""

    def __init__(self, process: int) -> None:
        self.process = process
        self.keys: list[int] = []
        self.subscribed = False
        self.places: defaultdict[int, int] = defaultdict(int)
        """The next offset to poll by key, if the current operation succeeds."""
        self.before: dict[int, int] = {}
        """The same if it does not."""
        self.f = ""
        self.todo: list[Any] = []
        self.done: list[Any] = []
        self.sent: list[Entry] = []


class Run:
    """Generates a history."""

    def __init__(self, random: Random, subscribed: bool) -> None:
        self.history: list[Op] = []
        self._random = random
        self._subscribed = subscribed
        self._logs: dict[int, list[Entry]] = {key: [] for key in KEYS}
        self._clients = [Client(process) for process in range(CLIENTS)]
        self._values = 0
        self._undecided: list[list[Entry]] = []
        """Sends with an unknown outcome, which take effect at any later time, or never."""

    def go(self, steps: int) -> list[Op]:
        """The whole history, with a final read."""
        for _ in range(steps):
            number = self._random.randrange(CLIENTS)
            self._step(number, self._clients[number])
            if self._undecided and self._happens(0.1):
                self._decide(self._undecided.pop(0), committed=self._happens(0.5))
        for client in self._clients:
            self._decide(client.sent, committed=self._happens(0.5) and not client.todo)
        for sent in self._undecided:
            self._decide(sent, committed=self._happens(0.5))
        self._read_everything(Client(-1))
        return self.history

    def _happens(self, probability: float) -> bool:
        return self._random.random() < probability

    def _say(self, kind: str, client: Client, value: Any) -> None:
        self.history.append(Op(kind, client.process, client.f, value, len(self.history)))

    def _step(self, number: int, client: Client) -> None:
        if not client.f:
            self._begin(client)
        elif client.todo:
            client.done += self._do(client, client.todo.pop(0))
        else:
            outcome = self._random.choices((OK, FAIL, INFO), (8, 1, 1))[0]
            self._end(client, outcome)
            if outcome == INFO or client.f == "crash":
                self._clients[number] = Client(client.process + CLIENTS)
            client.f = ""

    def _begin(self, client: Client) -> None:
        moves = ("assign", "subscribe") if self._subscribed else ("assign",)
        move = self._random.choice(moves)
        client.f = self._random.choices(("send", "poll", "txn", move, "crash"), (8, 8, 4, 2, 1))[0]
        if not client.keys and client.f == "poll":
            client.f = move
        client.before = dict(client.places)
        client.done, client.sent, client.todo = [], [], []
        if client.f in moves:
            client.done = self._random.sample(KEYS, self._random.randint(1, len(KEYS)))
        elif client.f != "crash":
            length = self._random.randint(2, 4) if client.f == "txn" else 1
            client.todo = [self._micro(client.f) for _ in range(length)]
        self._say(INVOKE, client, client.todo[:] or client.done)

    def _micro(self, f: str) -> list[Any]:
        if f == "poll" or (f == "txn" and self._happens(0.5)):
            return ["poll"]
        self._values += 1
        return ["send", self._random.choice(KEYS), self._values]

    def _do(self, client: Client, micro: list[Any]) -> list[Any]:
        if micro[0] == "poll":
            return self._poll(client)
        _, key, value = micro
        client.sent.append(Entry(value, OPEN))
        self._logs[key].append(client.sent[-1])
        return [["send", key, [len(self._logs[key]) - 1, value]]]

    def _poll(self, client: Client) -> list[Any]:
        moved = [key for key in client.keys if client.subscribed and self._happens(0.2)]
        for key in moved:
            client.places[key] = self._random.randint(0, len(self._logs[key]))
        found = {}
        for key in client.keys:
            if records := self._visible(key, client.places[key]):
                found[str(key)] = records
                client.places[key] = records[-1][0] + 1
        return [["rebalance", moved], ["poll", found]] if moved else [["poll", found]]

    def _visible(self, key: int, start: int) -> list[list[Any]]:
        """Some of the next visible records."""
        found = []
        for offset, entry in enumerate(self._logs[key]):
            if entry.state == OPEN:
                break
            if entry.state == THERE and offset >= start:
                found.append([offset, entry.value])
        return found[: self._random.randint(0, 5)]

    def _end(self, client: Client, outcome: str) -> None:
        if outcome == INFO:
            self._undecided.append(client.sent)
        else:
            self._decide(client.sent, committed=outcome == OK)
        client.sent = []
        if client.f == "txn":
            self._logs[self._random.choice(KEYS)].append(Entry(None, GONE))
        if outcome != OK:
            client.places = defaultdict(int, client.before)
        elif client.f in ("assign", "subscribe"):
            self._move(client)
        self._say(outcome, client, client.done)

    def _move(self, client: Client) -> None:
        """Assign logs. The consumer keeps its position in old ones, and has a random one in
        others."""
        for key in set(client.done) - set(client.keys):
            client.places[key] = self._random.randint(0, len(self._logs[key]))
        client.keys, client.subscribed = client.done, client.f == "subscribe"

    def _decide(self, sent: list[Entry], *, committed: bool) -> None:
        for entry in sent:
            entry.state = THERE if committed else GONE

    def _read_everything(self, client: Client) -> None:
        client.f, client.keys = "assign", list(KEYS)
        self._say(INVOKE, client, client.keys)
        self._say(OK, client, client.keys)
        client.f = "poll"
        while any(self._left(client, key) for key in KEYS):
            self._read(client)
        for _ in range(IDLE_POLLS):
            self._read(client)

    def _read(self, client: Client) -> None:
        self._say(INVOKE, client, [["poll"]])
        self._say(OK, client, self._poll(client))

    def _left(self, client: Client, key: int) -> bool:
        there = [offset for offset, entry in enumerate(self._logs[key]) if entry.state == THERE]
        return bool(there) and there[-1] >= client.places[key]
