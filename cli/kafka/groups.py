"""Groups of all kinds: members, offsets and lag."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from enum import Enum
from typing import TYPE_CHECKING, Any, cast

from cli.exits import CommandFailed
from cli.kafka import clients
from cli.kafka.cluster_description import running_brokers
from cli.kafka.connection import NoAnswer, attempt_all, first_answer, refused, silent
from cli.kafka.group_coordinator import ask_coordinator
from cli.kafka.group_lists import SHARE, STREAMS, Listed, ask
from cli.kafka.topic_partitions import Place, positions
from cli.shared_options import Target
from cli.terminal.output import note
from metadata.input.text import hint
from partitions import wire
from partitions.client_connection import Connection

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient, ConsumerGroupDescription

DEAD = "Dead"
"""The state of a group that does not exist."""
INACTIVE = ("Empty", DEAD)
"""States without members: offsets may be changed then."""
UNKNOWN = "Unknown"
"""librdkafka does not know the states of groups whose partitions the broker assigns."""
_STATES = {
    "PREPARING_REBALANCING": "PreparingRebalance",
    "COMPLETING_REBALANCING": "CompletingRebalance",
}


def state_name(state: Enum) -> str:
    """Kafka's name of a state."""
    return _STATES.get(state.name, state.name.capitalize())


def listing(target: Target) -> tuple[list[dict[str, Any]], list[str]]:
    """A row per group, by name, and the brokers that did not answer, with the reasons."""
    places = first_answer(target, running_brokers)
    answers = attempt_all(places, target.timeout_s, lambda _, connection: ask(connection))
    found = {
        listed.group: listed
        for some in answers.values()
        if not isinstance(some, NoAnswer)
        for listed in some
    }
    return [found[group]._asdict() for group in sorted(found)], silent(places, answers)


def find(group: str, target: Target) -> Listed | None:
    """The group's kind and state, if it exists."""
    doing = f"looking for group {group!r}"
    found = ask_coordinator(group, target, doing, ask)
    return next((each for each in found if each.group == group), None)


def description(client: AdminClient, group: str, target: Target) -> ConsumerGroupDescription:
    """Its state and members; state Dead when there is no such group."""
    future = client.describe_consumer_groups([group], request_timeout=target.timeout_s)[group]
    found: ConsumerGroupDescription = clients.result_of(
        future, target, f"describing group {group!r}", changes=False
    )
    return found


def committed(client: AdminClient, group: str, target: Target) -> dict[Place, int]:
    """Every offset that the group has committed.

    Without their metadata strings: the client library reads those beyond their end.
    """
    from confluent_kafka import ConsumerGroupTopicPartitions

    doing = f"asking for the offsets of group {group!r}"
    future = client.list_consumer_group_offsets(
        [ConsumerGroupTopicPartitions(group)], request_timeout=target.timeout_s
    )[group]
    answer = clients.result_of(future, target, doing, changes=False)
    found: dict[Place, int] = {}
    for each in answer.topic_partitions or ():
        if each.error is not None:
            clients.fail(each.error, target, f"{doing}, {each.topic} {each.partition}")
        if each.offset >= 0:  # librdkafka's -1001: no committed offset
            found[each.topic, each.partition] = each.offset
    return found


def describe(client: AdminClient, group: str, target: Target) -> dict[str, Any]:
    """The whole of one group of any kind as a document; CommandFailed when it does not exist.

    `failures` has the partitions whose end offset is unknown, with the reasons.
    """
    about = description(client, group, target)
    state, node = state_name(about.state), cast("Any", about.coordinator)
    coordinator = None if node is None else node.id
    if state in (DEAD, UNKNOWN):
        listed = find(group, target)
        if listed is None:
            raise no_group(group)
        if listed.type in _DESCRIBED:
            return _DESCRIBED[listed.type](client, group, coordinator, target)
        state = listed.state
    members = [_member_row(member) for member in about.members]
    owners = {
        (topic, number): member
        for member in members
        for topic, numbers in member["assignment"].items()
        for number in numbers
    }
    return {
        "group": group,
        "type": about.type.name.capitalize(),
        "state": state,
        "assignor": about.partition_assignor or None,
        "coordinator": coordinator,
        **progress(client, committed(client, group, target), owners, target, group),
        "members": members,
    }


def _describe_share_group(
    client: AdminClient, group: str, coordinator: int | None, target: Target
) -> dict[str, Any]:
    from cli.kafka.share_groups.description import describe

    return describe(client, group, coordinator, target)


def _describe_streams_group(
    client: AdminClient, group: str, coordinator: int | None, target: Target
) -> dict[str, Any]:
    from cli.kafka.streams_groups.description import describe

    return describe(client, group, coordinator, target)


_DESCRIBED = {SHARE: _describe_share_group, STREAMS: _describe_streams_group}
"""How groups are described that the client library does not know, by type."""


def progress(
    client: AdminClient,
    places: Mapping[Place, int],
    owners: Mapping[Place, Mapping[str, Any] | None],
    target: Target,
    group: str,
) -> dict[str, Any]:
    """Offsets and lag for a description. `places` are the committed offsets; `owners` has the
    members' rows, and None for partitions that no member reads now."""
    from confluent_kafka.admin import OffsetSpec

    wanted = sorted({*places, *owners})
    ends = positions(client, dict.fromkeys(wanted, OffsetSpec.latest()), target)
    texts = _metadata(group, target) if places else {}
    rows = [
        _offset_row(place, places.get(place), ends.offsets.get(place), owners.get(place))
        | {"metadata": texts.get(place)}
        for place in wanted
    ]
    return {
        "lag": total_lag(rows, ends.failures.keys() & places.keys()),
        "offsets": rows,
        "failures": [failure.message for failure in ends.failures.values()],
    }


def _metadata(group: str, target: Target) -> dict[Place, str | None]:
    """The strings that were committed with the offsets; see `committed`."""
    types = wire.messages(wire.ApiKey.OFFSET_FETCH)
    question = types.OffsetFetchRequest(group_id=group, topics=None)

    def fetch(connection: Connection) -> dict[Place, str | None]:
        answer = connection.call(wire.ApiKey.OFFSET_FETCH, 5, question)
        if answer.error_code:
            raise refused(answer.error_code, "the request was refused")
        return {
            (topic.name, each.partition_index): each.metadata or None
            for topic in answer.topics
            for each in topic.partitions
        }

    doing = f"asking for the metadata of the offsets of group {group!r}"
    try:
        return ask_coordinator(group, target, doing, fetch)
    except CommandFailed as error:  # The offsets themselves are known.
        note(f"quorate: {error}")
        return {}


def _offset_row(
    place: Place, current: int | None, end: int | None, owner: Mapping[str, Any] | None
) -> dict[str, Any]:
    return {
        "topic": place[0],
        "partition": place[1],
        "offset": current,
        "end": end,
        # The end was read after the offset, but a recreated topic may end earlier.
        "lag": None if current is None or end is None else max(0, end - current),
        **{key: None if owner is None else owner[key] for key in ("member", "client_id", "host")},
    }


def total_lag(rows: Iterable[dict[str, Any]], unknown: Collection[Place]) -> int | None:
    """The sum over all partitions; None if it would miss some."""
    lags = [row["lag"] for row in rows if row["lag"] is not None]
    return sum(lags) if lags and not unknown else None


def _member_row(member: Any) -> dict[str, Any]:
    topics: dict[str, list[int]] = {}
    for each in member.assignment.topic_partitions or ():
        topics.setdefault(each.topic, []).append(each.partition)
    names = member.member_id, member.group_instance_id or None, member.client_id, member.host
    return member_row(*names, topics)


def member_row(
    member: str, instance_id: str | None, client_id: str, host: str, topics: dict[str, list[int]]
) -> dict[str, Any]:
    """A member with the partitions that it reads."""
    return {
        "member": member,
        "instance_id": instance_id,
        "client_id": client_id,
        "host": host,
        "partitions": sum(map(len, topics.values())),
        "assignment": {topic: sorted(numbers) for topic, numbers in sorted(topics.items())},
    }


def require_inactive(client: AdminClient, group: str, target: Target) -> Listed | None:
    """The group, None if it does not exist; CommandFailed if it has members.

    A member's next commit would overwrite the new offsets.
    """
    about = description(client, group, target)
    state, count = state_name(about.state), len(about.members)
    found: Listed | None = Listed(group, state, about.type.name.capitalize(), simple=False)
    if state == DEAD:
        found = find(group, target)
    if found is None or found.state in INACTIVE:
        return found
    members = f", with {count} member{'s' if count != 1 else ''}" if count else ""
    users = "the instances of the application" if found.type == STREAMS else "its consumers"
    raise CommandFailed(
        f"group {group!r} is {found.state}{members}: its offsets can be reset only while it has no "
        f"members. Stop {users} first; "
        f"{hint('quorate group describe', group, options='--members')} shows them"
    )


def no_group(group: str) -> CommandFailed:
    """The error for an unknown group."""
    return CommandFailed(f"no such group: {group}; `quorate group list` lists the groups")
