"""Reads what a program has written: for every key the numbers 1, 2, 3 and so on."""

import re
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from jepsen.clients.kafka import silent

POLL_S = 0.2
POLLED_MAX = 10_000
SHOWN = 10
KEYS = ("apple", "cherry", "fig", "grape", "lemon", "pear", "plum")
LINE = re.compile(rf"({'|'.join(KEYS)}) (\d+)")


class Output:
    """The numbers of each key, in their order. Unless `exactly_once`, they may be repeated."""

    exactly_once = True

    def __init__(self, name: str) -> None:
        self.name = name
        self.seen: dict[str, list[int]] = defaultdict(list)

    def read(self) -> bool:
        """Read what is new, or a part of it; False if nothing is."""
        return False

    def close(self) -> None:
        """Stop reading."""

    def has(self, fed: Mapping[str, int]) -> bool:
        """Whether the last number of every key is there."""
        return all(max(self.seen[key], default=0) >= last for key, last in fed.items())

    def check(self, fed: Mapping[str, int]) -> None:
        """Raises AssertionError if numbers are missing, repeated, in a wrong order, or too high."""
        for key, seen in self.seen.items():
            numbers = seen if self.exactly_once else sorted(set(seen))
            for before, number in enumerate(numbers):
                shown = numbers[before : before + SHOWN]
                assert number == before + 1, f"{self.name}: after {before} x {key} come {shown}"
            assert len(numbers) <= fed[key], f"{self.name}: {len(numbers)} x {key}, not {fed[key]}"


def as_text(key: bytes, value: bytes) -> tuple[str, int]:
    """Key and number of a record with both in decimal text."""
    return key.decode(), int(value)


def in_line(_: bytes, value: bytes) -> tuple[str, int]:
    """Key and number of a record whose value has both."""
    key, number = value.decode().split()
    return key, int(number)


class Topic(Output):
    """The committed records of a topic, whose keys are in one partition each."""

    def __init__(
        self,
        bootstrap: str,
        name: str,
        partitions: int,
        decode: Callable[[bytes, bytes], tuple[str, int]] = as_text,
        further: Sequence[str] = (),
    ) -> None:
        """`further` topics continue this one. None has to exist yet."""
        super().__init__(name)
        self._decode = decode
        settings = {
            "bootstrap.servers": bootstrap,
            "group.id": "unused",
            "enable.auto.commit": False,
            "isolation.level": "read_committed",
            "topic.metadata.refresh.interval.ms": 1000,
        }
        self._consumer = Consumer(settings, logger=silent)
        self._consumer.assign(
            [
                TopicPartition(topic, each, OFFSET_BEGINNING)
                for topic in (name, *further)
                for each in range(partitions)
            ]
        )

    def read(self) -> bool:
        messages = self._consumer.consume(POLLED_MAX, POLL_S)
        for message in messages:
            if message.error() is None:
                key, number = self._decode(message.key() or b"", message.value() or b"")
                self.seen[key].append(number)
        return bool(messages)

    def close(self) -> None:
        self._consumer.close()


class Recounted(Topic):
    """Counts that are kept at least once: words that came shortly before a kill count again."""

    again_max = 400

    def check(self, fed: Mapping[str, int]) -> None:
        for key, seen in self.seen.items():
            last = max(seen, default=0)
            assert last <= fed[key] + self.again_max, f"{self.name}: {last} x {key}, not {fed[key]}"


class File(Output):
    """Lines with a key and a number. They are repeated when the writer did not commit them."""

    exactly_once = False

    def __init__(self, path: Path) -> None:
        super().__init__(path.name)
        self._path = path
        self._size = 0

    def read(self) -> bool:
        text = self._path.read_text() if self._path.exists() else ""
        # A line that a killed writer left unfinished has no end, so the next one follows at once.
        self.seen.clear()
        for key, number in LINE.findall(text):
            self.seen[key].append(int(number))
        before, self._size = self._size, len(text)
        return self._size > before
