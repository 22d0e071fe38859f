"""What `quorate group describe` shows of a streams group."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from cli.kafka import clients
from cli.kafka.connection import refused
from cli.kafka.group_coordinator import ask_coordinator
from cli.kafka.group_lists import STREAMS
from cli.kafka.groups import committed, progress
from cli.kafka.topic_partitions import Place
from cli.shared_options import Target
from partitions import wire
from partitions.client_connection import Connection

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

NOT_READY = "NotReady"
_INTERNAL = ("repartition_sources", "changelogs")


def ask(group: str, target: Target) -> Any:
    """StreamsGroupDescribe's group, from its coordinator; CommandFailed without an answer."""
    doing = f"describing group {group!r}"
    return ask_coordinator(group, target, doing, lambda broker: _ask(broker, group))


def _ask(connection: Connection, group: str) -> Any:
    key = wire.ApiKey.STREAMS_GROUP_DESCRIBE
    question = wire.messages(key).StreamsGroupDescribeRequest(group_ids=[group])
    (found,) = connection.call(key, 0, question).groups
    if found.error_code:
        raise refused(found.error_code, found.error_message)
    return found


def source_topics(about: Any) -> set[str]:
    """Topics that the application reads, without its own ones."""
    return {topic for part in _subtopologies(about) for topic in part.source_topics}


def _subtopologies(about: Any) -> list[Any]:
    return (about.topology and about.topology.subtopologies) or []


def describe(
    client: AdminClient, group: str, coordinator: int | None, target: Target
) -> dict[str, Any]:
    """Like `cli.kafka.groups.describe`. Members have tasks in place of partitions."""
    about = ask(group, target)
    existing = clients.metadata(client, target).topics
    members = [_member_row(member) for member in about.members]
    topology = [_subtopology_row(part) for part in _subtopologies(about)]
    return {
        "group": group,
        "type": STREAMS,
        "state": about.group_state,
        "problem": "; ".join(_problems(about, topology, existing)) or None,
        "epoch": about.group_epoch,
        "assignment_epoch": about.assignment_epoch,
        "topology_epoch": None if about.topology is None else about.topology.epoch,
        "coordinator": coordinator,
        **progress(
            client,
            committed(client, group, target),
            _owners(topology, existing, members),
            target,
            group,
        ),
        "members": members,
        "topology": topology,
    }


def _owners(
    topology: list[dict[str, Any]], existing: Mapping[str, Any], members: list[dict[str, Any]]
) -> dict[Place, dict[str, Any] | None]:
    """The partitions that the application reads, with the members that have the tasks."""
    workers = {
        (part, number): member
        for member in members
        for part, numbers in member["active"].items()
        for number in numbers
    }
    return {
        (topic, number): workers.get((part["subtopology"], number))
        for part in topology
        for topic in part["source_topics"] + part["repartition_sources"]
        if topic in existing
        for number in existing[topic].partitions
    }


def _problems(
    about: Any, topology: list[dict[str, Any]], existing: Mapping[str, Any]
) -> Iterator[str]:
    """What an operator has to change. Only members get the broker's own words, and they stop soon
    without source topics."""
    sources = source_topics(about) - existing.keys()
    if sources:
        yield f"missing source topics: {', '.join(sorted(sources))}"
    elif about.group_state == NOT_READY:
        internal = {name for part in topology for key in _INTERNAL for name in part[key]}
        missing = ", ".join(sorted(internal - existing.keys()))
        yield (
            f"missing internal topics: {missing}"
            if missing
            else "numbers of partitions do not match: the application's log says of which topics"
        )
    epochs = [each.topology_epoch for each in about.members]
    old = [epoch for epoch in epochs if about.topology and epoch < about.topology.epoch]
    if old:
        yield f"{len(old)} of {len(about.members)} members have an old topology: restart them"


def _subtopology_row(part: Any) -> dict[str, Any]:
    return {
        "subtopology": part.subtopology_id,
        "source_topics": list(part.source_topics),
        "repartition_sources": [topic.name for topic in part.repartition_source_topics],
        "repartition_sinks": list(part.repartition_sink_topics),
        "changelogs": [topic.name for topic in part.state_changelog_topics],
    }


def _member_row(member: Any) -> dict[str, Any]:
    """Tasks are numbers of partitions by subtopology."""
    tasks = member.assignment
    return {
        "member": member.member_id,
        "instance_id": member.instance_id,
        "client_id": member.client_id,
        "host": member.client_host,
        "process": member.process_id,
        "epoch": member.member_epoch,
        "active": _by_subtopology(tasks.active_tasks),
        "standby": _by_subtopology(tasks.standby_tasks),
        "warmup": _by_subtopology(tasks.warmup_tasks),
    }


def _by_subtopology(tasks: list[Any]) -> dict[str, list[int]]:
    return {each.subtopology_id: sorted(each.partitions) for each in tasks}
