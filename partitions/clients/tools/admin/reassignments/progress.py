"""Measures the progress of partition moves: the bytes left, the rate, and the time left.

The new replicas' sizes are compared with the leader's, as DescribeLogDirs reports them. Compacted
partitions have different sizes on different brokers, so their numbers are estimates.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from metadata.cluster.decisions.balance import TopicAndPartition
from partitions.clients.kafka import Client
from partitions.clients.tools.admin import log_dirs
from partitions.clients.tools.admin.cluster_description import brokers, metadata
from partitions.clients.tools.admin.connecting import ask_each
from partitions.clients.tools.notices import note
from partitions.clients.tools.target import step_s

ASK_S = 5.0
PROGRESS_S = 5.0
"""While a command waits for partition reassignments, it measures the replicas' sizes at this
interval, in seconds."""

Sizes = Mapping[int, Mapping[TopicAndPartition, int]]
"""The bytes of each replica, by broker."""


class MoveSample(NamedTuple):
    """One measurement of running partition reassignments: how many bytes the new replicas have
    copied, and how many remain."""

    at_s: float
    left: Mapping[TopicAndPartition, int]
    """The bytes that each moving partition's new replicas still have to copy. A partition is left
    out if its size on its leader is unknown."""
    copied: Mapping[TopicAndPartition, int]
    """The bytes that they have copied so far."""


class Pace(NamedTuple):
    """The combined progress of some partition reassignments: the bytes left to copy, the rate of
    copying, and the estimated time left."""

    bytes_left: int
    bytes_per_s: int | None
    """How fast the new replicas receive data; None until their sizes have been measured twice."""
    seconds_left: int | None
    """An estimate; None until the sizes have been measured twice, or if the new replicas are not
    gaining on their leaders."""


def compare(
    at_s: float,
    adding: Mapping[TopicAndPartition, Iterable[int]],
    leaders: Mapping[TopicAndPartition, int],
    sizes: Sizes,
) -> MoveSample:
    """Compare the sizes of the new replicas in `adding` with those of their leaders."""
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
    """Compute the bytes left, rate and time left of the reassignments of `partitions`, from two
    measurements of their replicas' sizes. A partition that is missing from `now` has finished its
    move."""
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


def falling_behind(before: MoveSample, now: MoveSample, partition: TopicAndPartition) -> str | None:
    """Return a reason if a partition has grown by more than its new replicas have copied."""
    if partition not in before.left or partition not in now.left:
        return None
    # A broker that does not respond counts as having copied nothing.
    is_measured = now.copied[partition] >= before.copied[partition]
    if is_measured and now.left[partition] > before.left[partition]:
        return "records are written faster than they are copied; raise any throttle, or write less"
    return None


async def leaders(client: Client) -> dict[TopicAndPartition, int]:
    """Return the id of each partition's leader, or -1 if it has none."""
    return {
        (topic.name or "", part.partition_index): part.leader_id
        for topic in (await metadata(client)).topics
        for part in topic.partitions
    }


async def sample(client: Client, adding: Mapping[TopicAndPartition, Iterable[int]]) -> MoveSample:
    """Measure how many bytes the new replicas of moving partitions have copied, and how many
    remain. `adding` has the brokers of those replicas; one that does not respond counts as having
    copied nothing."""
    addresses, led = await brokers(client), await leaders(client)
    answers = await ask_each(client, addresses, step_s(ASK_S, client.timeout_s), log_dirs.ask)
    sizes = {node: log_dirs.sizes(answer) for node, answer in answers.items()}
    return compare(client.network.now_s(), adding, led, sizes)


def in_words(found: Pace) -> str:
    """Format the progress of partition reassignments, as in "120.5 MB left, 10.0 MB/s, 12 s"."""
    words = [f"{found.bytes_left / 1e6:.1f} MB left"]
    if found.bytes_per_s is not None:
        words.append(f"{found.bytes_per_s / 1e6:.1f} MB/s")
        if found.seconds_left is not None:
            words.append(f"{found.seconds_left} s")
    return ", ".join(words)


class ProgressNotes:
    """Shows the user the progress of partition reassignments while a command waits for them."""

    def __init__(self, client: Client, partitions: set[TopicAndPartition]) -> None:
        self._client = client
        self._topic_partitions = partitions
        self._last: MoveSample | None = None
        self._told = (-1, "")

    async def tell(
        self, left: int, adding: Mapping[TopicAndPartition, Iterable[int]], problem: str
    ) -> None:
        """Show the user how many of the moving partitions are finished. `left` counts the
        unfinished ones, and `problem` says what blocks them.

        A line is shown only if one of these has changed, or if it is time to measure again the
        bytes that the new replicas in `adding` have copied.
        """
        total, last = max(left, len(self._topic_partitions)), self._last
        words = [f"{total - left} of {total} partitions are in place"]
        is_time = last is None or self._client.network.now_s() >= last.at_s + PROGRESS_S
        if any(adding.values()) and is_time:
            self._last = await sample(self._client, adding)
            words.append(in_words(pace(last, self._last, self._topic_partitions)))
        if (left, problem) != self._told or len(words) > 1:
            self._told = left, problem
            note(f"quorate: {', '.join(words)}" + (f"; {problem}" if problem else ""))
