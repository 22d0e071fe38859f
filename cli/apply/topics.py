"""Compares declared groups, topics and rooms with a cluster, which validates each step."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial

from cli.apply.declarations import (
    Declarations,
    DeclaredSettings,
    DeclaredTopic,
    Difference,
    Step,
    at,
)
from cli.errors import AlreadyExists
from cli.kafka import configs, delays, two_replicas
from cli.kafka.configs import GROUP, TOPIC, Owner
from cli.kafka.connecting import complete
from cli.kafka.topic_partitions import why_unlisted
from cli.kafka.topics import described
from metadata.settings.errors import InvalidConfig
from metadata.settings.table import group_definition, topic_definition
from partitions.client import ANY, Client, topics
from partitions.client.configs import ResourceType


class TopicComparison:
    """One look at the cluster."""

    def __init__(self, client: Client, declared: Declarations) -> None:
        self._client, self._declared = client, declared
        self._present = complete(described(client))
        self._counts = {name: len(partitions) for name, partitions in self._present.items()}
        """The partitions that each topic has after the steps so far; -1 is the default."""
        self._own = self._settings(GROUP, declared.groups)
        self._own |= self._settings(TOPIC, [x for x in declared.topics if x.name in self._present])
        has_rooms = any(each.target for each in declared.topics)
        self._rooms = {x.name: x for x in (complete(delays.all_rooms(client)) if has_rooms else ())}

    def steps(self) -> Iterator[Step]:
        """Groups come first, so that no worker of a queue begins with the default settings."""
        for group in self._declared.groups:
            with at(group.place):
                yield from self._altering(Owner(GROUP, group.name), group)
        for topic in self._declared.topics:
            with at(topic.place):
                count = self._room_partitions(topic) if topic.target else topic.partitions
                self._counts[topic.name] = max(count, self._counts.get(topic.name, -1))
                if topic.name in self._present:
                    yield from self._resizing(topic, count)
                    yield from self._altering(Owner(TOPIC, topic.name), topic)
                else:
                    yield self._creating(topic, count)

    def _settings(
        self, kind: ResourceType, some: Sequence[DeclaredSettings]
    ) -> dict[Owner, dict[str, str]]:
        names, found = [x.name for x in some if x.config or x.defaults], {}
        for first in range(0, len(names), delays.TOPICS_PER_REQUEST):
            asked = names[first : first + delays.TOPICS_PER_REQUEST]
            for name, rows in complete(configs.given(self._client, kind, asked, ANY)).items():
                own = [row for row in rows if row["source"] == kind.name.lower()]
                found[Owner(kind, name)] = {row["name"]: row["value"] or "" for row in own}
        return found

    def _room_partitions(self, room: DeclaredTopic) -> int:
        """A room grows with its target, so that a key stays in one partition."""
        if room.target not in self._counts:
            raise complete(why_unlisted(self._client, room.target))
        if room.name in self._present:
            found = self._rooms.get(room.name)
            if found is None or found.target != room.target:
                raise AlreadyExists(f"the topic exists, and is no waiting room of {room.target}")
            delays.require_bound(found)
        return self._counts[room.target]

    def _creating(self, topic: DeclaredTopic, count: int) -> Step:
        client, name, config = self._client, topic.name, {**topic.defaults, **topic.config}
        factor = 1 if topic.target else topic.replication_factor
        create = partial(topics.create, client, name, count, factor, config, exist_ok=True)
        complete(create(validate_only=True))
        rows = [Difference("topic", name, "create", "partitions", None, _number(count))]
        rows += [Difference("topic", name, "set", key, None, x) for key, x in topic.config.items()]

        def create_and_warn() -> None:
            complete(create())
            complete(two_replicas.warn(client, [name], factor))

        if not topic.target:
            return Step(topic.place, rows, create_and_warn)
        rows[0] = Difference("room", name, "create", "target", None, topic.target)
        room = partial(delays.create, client, topic.target, name, config, if_not_exists=True)
        return Step(topic.place, rows, lambda: complete(room()))

    def _resizing(self, topic: DeclaredTopic, count: int) -> Iterator[Step]:
        name, present = topic.name, self._present[topic.name]
        row = Difference("topic", name, "grow", "partitions", str(len(present)), str(count))
        if count > len(present):
            grow = partial(topics.grow, self._client, name, count)
            if not topic.target:
                complete(grow(validate_only=True))
            yield Step(topic.place, [row], lambda: complete(grow()))
        elif 1 < count < len(present):
            yield Step(topic.place, [row], None)
        factor = min((len(each.replica_nodes) for each in present), default=-1)
        if topic.replication_factor not in (-1, factor):
            numbers = str(factor), str(topic.replication_factor)
            yield Step(topic.place, [Difference("topic", name, "move", "replicas", *numbers)], None)

    def _altering(self, owner: Owner, wanted: DeclaredSettings) -> Iterator[Step]:
        own = self._own.get(owner, {})
        missing = {key: value for key, value in wanted.defaults.items() if key not in own}
        rows = [
            Difference(owner.kind.name.lower(), owner.name, "set", key, own.get(key), value)
            for key, value in {**missing, **wanted.config}.items()
            if not _has(owner, own, key, value)
        ]
        if rows:
            changes = [configs.Change("set", row.setting or "", row.after) for row in rows]
            alter = partial(configs.alter, self._client, owner, changes)
            complete(alter(validate_only=True))
            yield Step(wanted.place, rows, lambda: complete(alter()))


def _number(count: int) -> str:
    return "default" if count == -1 else str(count)


def _has(owner: Owner, own: Mapping[str, str], key: str, value: str) -> bool:
    """Brokers may spell a value differently, as `1.0` for `1`."""
    if key not in own:
        return False
    with suppress(InvalidConfig):
        definition = (topic_definition if owner.kind == TOPIC else group_definition)(key)
        if not any(definition.lesser_effect(each) for each in (own[key], value)):
            return definition.parse(own[key]) == definition.parse(value)
    return own[key].lower() == value.lower()
