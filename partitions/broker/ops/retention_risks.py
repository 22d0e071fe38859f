"""Builds the health warnings about groups whose unread records retention deletes."""

from collections.abc import Iterator
from typing import Final

from metadata.input.partition_names import some_of
from metadata.input.text import shell_word
from partitions.protocol.health_causes import HealthCause, HealthWarning

WARNINGS_MAX: Final = 20
"""A broker has at most this many warnings of each kind."""
_Partitions = dict[tuple[str, str], list[int]]
"""Partitions' numbers, by group and topic."""


class RetentionRisks:
    """The findings of one check of `lag_watch`."""

    def __init__(self) -> None:
        self._endangered: _Partitions = {}
        self._overtaken: _Partitions = {}
        self._overtaken_shares: _Partitions = {}

    def add_endangered(self, group_id: str, topic: str, partition: int) -> None:
        _add(self._endangered, group_id, topic, partition)

    def add_overtaken(self, group_id: str, topic: str, partition: int, *, is_share: bool) -> None:
        _add(self._overtaken_shares if is_share else self._overtaken, group_id, topic, partition)

    def warnings(self) -> Iterator[HealthWarning]:
        for group, topic, numbers in _sorted(self._endangered):
            text = (
                f"retention will soon delete records of {_names(topic, numbers)} that group "
                f"{group} has not finished; start or speed up its consumers, or raise retention.ms "
                f"and retention.bytes with `quorate topic alter {shell_word(topic)}`. If the group "
                f"is gone for good, run `quorate group delete {shell_word(group)}`"
            )
            yield HealthWarning(HealthCause.GROUP_ENDANGERED, text, [topic])
        for group, topic, numbers in _sorted(self._overtaken):
            chosen = f"{topic}:{','.join(map(str, numbers))}"
            text = (
                f"records of {_names(topic, numbers)} were deleted before group {group} had read "
                "them. A consumer with auto.offset.reset=latest would now skip all that are left; "
                "to prevent that, stop the consumers and run `quorate group reset-offsets "
                f"{shell_word(group)} --topic {shell_word(chosen)} --to-earliest --execute`"
            )
            yield HealthWarning(HealthCause.GROUP_OVERTAKEN, text, [topic])
        for group, topic, numbers in _sorted(self._overtaken_shares):
            text = (
                f"records of {_names(topic, numbers)} were deleted before share group {group} had "
                "finished them; start its workers, which go on with those that are left"
            )
            yield HealthWarning(HealthCause.GROUP_OVERTAKEN, text, [topic])


def _add(found: _Partitions, group_id: str, topic: str, partition: int) -> None:
    if (group_id, topic) in found or len(found) < WARNINGS_MAX:
        found.setdefault((group_id, topic), []).append(partition)


def _sorted(found: _Partitions) -> list[tuple[str, str, list[int]]]:
    return [(*key, sorted(numbers)) for key, numbers in sorted(found.items())]


def _names(topic: str, numbers: list[int]) -> str:
    return some_of([f"{topic}-{number}" for number in numbers])
