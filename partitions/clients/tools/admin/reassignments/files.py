"""Reads and writes reassignment plans in the JSON format of `kafka-reassign-partitions`."""

from collections.abc import Mapping, Sequence
from typing import Any, TypedDict

from metadata.cluster.decisions.balance import TopicAndPartition
from metadata.input.files import PLAN, InvalidFile, Source, read_json

_EXAMPLE = '{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,2,3]}]}'


class ReassignmentEntry(TypedDict):
    """The replicas that a reassignment file assigns to one partition."""

    topic: str
    partition: int
    replicas: list[int]
    log_dirs: list[str]


class ReassignmentFile(TypedDict):
    """The JSON document of a reassignment file, as `kafka-reassign-partitions` reads it."""

    version: int
    partitions: list[ReassignmentEntry]


def to_document(plan: Mapping[TopicAndPartition, Sequence[int]]) -> ReassignmentFile:
    """Convert `plan`, the new brokers of each partition, to the JSON format of
    `kafka-reassign-partitions`."""
    partitions: list[ReassignmentEntry] = [
        {"topic": topic, "partition": number, "replicas": [*ids], "log_dirs": ["any"] * len(ids)}
        for (topic, number), ids in sorted(plan.items())
    ]
    return {"version": 1, "partitions": partitions}


def read_plan(source: Source) -> dict[TopicAndPartition, list[int]]:
    """Read a reassignment file, and return the brokers of each partition. Raises InvalidFile.

    The values of `log_dirs` are ignored, because a broker has one data directory.
    """
    document = read_json(source, PLAN)
    entries = document.get("partitions") if isinstance(document, dict) else None
    if not isinstance(entries, list) or not entries:
        raise InvalidFile(source, f"there are no partitions; a reassignment is like {_EXAMPLE}")
    if document.get("version", 1) != 1:
        raise InvalidFile(source, "the file's version is not supported; only version 1 is")
    plan: dict[TopicAndPartition, list[int]] = {}
    for position, entry in enumerate(entries, 1):
        try:
            partition, replicas = _entry(entry)
            if partition in plan:
                raise ValueError(f"{partition[0]!r} partition {partition[1]} is given twice")
        except ValueError as error:
            raise InvalidFile(source, f"entry {position} of partitions: {error}") from None
        plan[partition] = replicas
    return plan


def _entry(entry: Any) -> tuple[TopicAndPartition, list[int]]:
    if not isinstance(entry, dict) or not isinstance(entry.get("topic"), str):
        raise ValueError("the entry has no topic")
    replicas, directories = entry.get("replicas"), entry.get("log_dirs")
    if not _is_id(entry.get("partition")):
        raise ValueError("partition is not a whole number of 0 or more")
    if not isinstance(replicas, list) or not replicas or not all(map(_is_id, replicas)):
        raise ValueError("replicas is not a list of broker ids")
    if len(set(replicas)) < len(replicas):
        raise ValueError("replicas has a broker twice")
    if directories is not None and (
        not isinstance(directories, list) or len(directories) != len(replicas)
    ):
        raise ValueError("log_dirs does not have one directory for each replica")
    return (entry["topic"], entry["partition"]), replicas


def _is_id(value: object) -> bool:
    return type(value) is int and 0 <= value < 2**31
