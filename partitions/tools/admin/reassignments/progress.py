"""How far partitions are that move: bytes left, rate, and time left.

The new replicas' sizes are compared with the leader's, as DescribeLogDirs reports them. Compacted
partitions have different sizes on different brokers, so their numbers are estimates.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from metadata.cluster.decisions.balance import TopicAndPartition
from partitions.client import Client
from partitions.tools.admin import log_dirs
from partitions.tools.admin.cluster_description import brokers, metadata
from partitions.tools.admin.connecting import ask_each
from partitions.tools.notices import note
from partitions.tools.target import step_s

ASK_S = 5.0
PROGRESS_S = 5.0
"""How often the bytes are counted while a command waits."""

Sizes = Mapping[int, Mapping[TopicAndPartition, int]]
"""Bytes of each partition, by broker."""


class MoveSample(NamedTuple):
    """The state of some partitions at one time."""

    at_s: float
    left: Mapping[TopicAndPartition, int]
    """Bytes that the new replicas lack; without partitions whose leader's size is not known."""
    copied: Mapping[TopicAndPartition, int]
    """Bytes that the new replicas have."""


class Pace(NamedTuple):
    """How fast partitions catch up, all together."""

    bytes_left: int
    bytes_per_s: int | None
    """What the new replicas received; None before there are two samples."""
    seconds_left: int | None
    """None if they do not come closer to their leaders."""


def compare(
    at_s: float,
    adding: Mapping[TopicAndPartition, Iterable[int]],
    leaders: Mapping[TopicAndPartition, int],
    sizes: Sizes,
) -> MoveSample:
    """What the new replicas have and lack."""
    left, copied = {}, {}
    for partition, nodes in adding.items():
        whole = sizes.get(leaders.get(partition, -1), {}).get(partition)
        if whole is not None:
            have = [sizes.get(node, {}).get(partition, 0) for node in nodes]
            left[partition] = sum(max(0, whole - size) for size in have)
            copied[partition] = sum(have)
    return MoveSample(at_s, left, copied)


def pace(
    before: MoveSample | None, now: MoveSample, partitions: Iterable[TopicAndPartition]
) -> Pace:
    """The pace of these partitions between two samples. A partition that is missing in `now` has
    arrived."""
    partitions = list(partitions)
    left = sum(now.left.get(partition, 0) for partition in partitions)
    if before is None or now.at_s <= before.at_s:
        return Pace(left, None, None)
    took_s = now.at_s - before.at_s
    came = closer = 0
    for partition in partitions:
        if partition in before.left:
            arrived = before.copied[partition] + before.left[partition]
            came += max(0, now.copied.get(partition, arrived) - before.copied[partition])
            closer += before.left[partition] - now.left.get(partition, 0)
    seconds = None if left and closer <= 0 else round(left * took_s / closer) if left else 0
    return Pace(left, round(came / took_s), seconds)


async def leaders(client: Client) -> dict[TopicAndPartition, int]:
    """The leader of each partition, or -1."""
    return {
        (topic.name or "", part.partition_index): part.leader_id
        for topic in (await metadata(client)).topics
        for part in topic.partitions
    }


async def sample(client: Client, adding: Mapping[TopicAndPartition, Iterable[int]]) -> MoveSample:
    """Ask the brokers. Those that do not answer have nothing."""
    addresses, led = await brokers(client), await leaders(client)
    answers = await ask_each(client, addresses, step_s(ASK_S, client.timeout_s), log_dirs.ask)
    sizes = {node: log_dirs.sizes(answer) for node, answer in answers.items()}
    return compare(client.network.now_s(), adding, led, sizes)


def in_words(found: Pace) -> str:
    """Like "120.5 MB left, 10.0 MB/s, 12 s"."""
    words = [f"{found.bytes_left / 1e6:.1f} MB left"]
    if found.bytes_per_s is not None:
        words.append(f"{found.bytes_per_s / 1e6:.1f} MB/s")
        if found.seconds_left is not None:
            words.append(f"{found.seconds_left} s")
    return ", ".join(words)


class ProgressNotes:
    """Tells on stderr how far some partitions are, while a command waits for them."""

    def __init__(self, client: Client, partitions: set[TopicAndPartition]) -> None:
        self._client = client
        self._topic_partitions = partitions
        self._last: MoveSample | None = None
        self._told = (-1, "")

    async def tell(
        self, left: int, adding: Mapping[TopicAndPartition, Iterable[int]], problem: str
    ) -> None:
        """Print a line if something has changed, or if it is time to count the bytes."""
        total, last = max(left, len(self._topic_partitions)), self._last
        words = [f"{total - left} of {total} partitions are in place"]
        is_time = last is None or self._client.network.now_s() >= last.at_s + PROGRESS_S
        if any(adding.values()) and is_time:
            self._last = await sample(self._client, adding)
            words.append(in_words(pace(last, self._last, self._topic_partitions)))
        if (left, problem) != self._told or len(words) > 1:
            self._told = left, problem
            note(f"quorate: {', '.join(words)}" + (f"; {problem}" if problem else ""))
