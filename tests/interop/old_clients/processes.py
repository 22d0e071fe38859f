"""Runs the programs that drive the libraries."""

import subprocess
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import chain
from tempfile import NamedTemporaryFile
from typing import IO, NamedTuple

from tests.interop.old_clients.clients import Client
from tests.kits.live.waiting import wait_for

PATIENCE_S = 60.0
LOGGED = 900
PASSWORD = "alice-secret"


class Access(NamedTuple):
    """How a program connects."""

    brokers: str
    mechanism: str = "none"
    password: str = PASSWORD


class Message(NamedTuple):
    """A record and its place; the offset is -1 until it is acknowledged."""

    topic: str
    partition: int
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None

    def __repr__(self) -> str:
        return f"{self[:5]} with {self.value and self.value[:20]!r}"


def produce(
    client: Client, access: Access, groups: Sequence[tuple[str, Sequence[Message]]]
) -> list[Message]:
    """Send each group of messages with its codec; returns them with their offsets."""
    paragraphs = [
        "\n".join(
            f"{codec} {m.topic} {m.partition} {m.timestamp} {_text(m.key)} {_text(m.value)}"
            for m in messages
        )
        for codec, messages in groups
    ]
    done = subprocess.run(
        [*client.command(), "produce", *access],
        input="\n\n".join(paragraphs),
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
        check=False,
    )
    assert done.returncode == 0, f"the producer failed: {_ends(done.stderr)}"
    sent = chain(*[messages for _, messages in groups])
    return [m._replace(offset=int(n)) for m, n in zip(sent, done.stdout.split(), strict=True)]


class Member:
    """A consumer in a group."""

    def __init__(self, process: subprocess.Popen[bytes], output: IO[bytes], log: IO[bytes]):
        self._process = process
        self._output = output
        self._log = log
        self._messages: list[Message] = []
        self._rest = b""

    def read(self) -> list[Message]:
        """All that it has got so far."""
        assert not self._process.poll(), f"the consumer failed: {self.log()}"
        *lines, self._rest = (self._rest + self._output.read()).split(b"\n")
        for line in lines:
            topic, *numbers, key, value = line.decode().split(" ")
            self._messages.append(Message(topic, *map(int, numbers), _data(key), _data(value)))
        return self._messages

    def wait_for(self, messages: Iterable[Message]) -> None:
        """Wait until it has got the last of these in each partition."""
        last = {m[:2]: m[:3] for m in sorted(messages, key=place)}.values()
        try:
            wait_for(lambda: {*last} <= {*map(place, self.read())}, PATIENCE_S, "the records")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log()}") from None

    def leave(self) -> list[Message]:
        """Let it commit and end; returns all that it has got."""
        self._process.communicate(timeout=PATIENCE_S)
        return self.read()

    def log(self) -> str:
        self._log.seek(0)
        return _ends(self._log.read().decode(errors="replace"))


@contextmanager
def member(
    client: Client, access: Access, group: str, *topics: str, variables: Mapping[str, str] = {}
) -> Iterator[Member]:
    """A consumer that is gone after the block. `variables` are added to its environment."""
    environment = [f"{name}={value}" for name, value in variables.items()]
    command = ["env", *environment, *client.command(), "consume", *access, group, *topics]
    with (
        NamedTemporaryFile("ab") as output,
        NamedTemporaryFile("a+b") as log,
        open(output.name, "rb", buffering=0) as printed,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=log) as process,
    ):
        try:
            yield Member(process, printed, log)
        finally:
            process.kill()


def place(message: Message) -> tuple[str, int, int]:
    """Topic, partition and offset."""
    return message[:3]


def compare(found: Iterable[Message], expected: Collection[Message], what: str) -> None:
    """Each partition must have exactly the expected messages, in the order of their offsets."""
    assert expected, f"{what}: nothing is expected"
    got, wanted = sorted(found, key=lambda m: m[:2]), sorted(expected, key=place)
    for one, other in zip(got, wanted, strict=False):
        assert one == other, f"{what}: {one} instead of {other}"
    assert len(got) == len(wanted), f"{what}: {len(got)} records instead of {len(wanted)}"


def _ends(log: str) -> str:
    return log if len(log) <= LOGGED else f"{log[: LOGGED // 3]}\n...\n{log[-2 * LOGGED // 3 :]}"


def _text(data: bytes | None) -> str:
    return "null" if data is None else data.hex()


def _data(text: str) -> bytes | None:
    return None if text == "null" else bytes.fromhex(text)
