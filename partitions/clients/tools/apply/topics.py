"""Compares the groups and topics that a file of `quorate apply` declares with those of a cluster,
and yields the changes to make. The cluster validates each change beforehand."""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from metadata.cluster.feature_levels import DELAY_TOPICS
from metadata.cluster.settings.consistency import DEAD_LETTERS
from metadata.cluster.settings.delays import DELAY_TARGET
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.retention import deletes_more
from metadata.cluster.settings.table import group_definition, topic_definition
from metadata.input.text import hint
from partitions.clients.kafka import ANY, Client, ClientError, queues, topics
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.tools.admin import configs, delays, growth, two_replicas
from partitions.clients.tools.admin.cluster_description import levels
from partitions.clients.tools.admin.configs import GROUP, TOPIC, ConfigOwner
from partitions.clients.tools.admin.connecting import complete
from partitions.clients.tools.admin.topic_partitions import require_not_hidden, why_unlisted
from partitions.clients.tools.admin.topics import described
from partitions.clients.tools.apply.declarations import (
    ApplyStep,
    Declarations,
    DeclaredSettings,
    DeclaredTopic,
    Difference,
    at,
)
from partitions.clients.tools.apply.overlapping import for_all
from partitions.clients.tools.errors import AlreadyExists, Failed
from partitions.clients.tools.words import counted
from partitions.protocol.errors import ErrorCode

POLL_S: Final = 0.1
LAG_S: Final = 5.0
"""After the controller has made a change, such as creating a topic, `quorate apply` waits up to
this many seconds for it to appear in a broker's metadata."""


def _by_depth(topics: Sequence[DeclaredTopic]) -> list[list[DeclaredTopic]]:
    """Return the plain topics, then their delay topics, then the delay topics of those, and so on.

    In `topics`, a declared target comes before its delay topics.
    """
    depths: dict[str, int] = {}
    stages: dict[int, list[DeclaredTopic]] = {}
    for topic in topics:
        depth = depths.get(topic.target, 0) + 1 if topic.target else 0
        depths[topic.name] = depth
        stages.setdefault(depth, []).append(topic)
    return [stages[depth] for depth in sorted(stages)]


class TopicComparison:
    """Compares the groups and topics that a file of `quorate apply` declares with one snapshot of
    the cluster.

    Each resulting change also succeeds if a concurrent `quorate apply` has made it in the meantime.
    """

    def __init__(self, client: Client, declared: Declarations) -> None:
        self._client, self._declared = client, declared
        self._present = complete(described(client))
        unlisted = {each.name for each in declared.topics} - self._present.keys()
        complete(require_not_hidden(client, unlisted))
        self._counts = {name: len(partitions) for name, partitions in self._present.items()}
        """Each topic's partition count after the changes planned so far; -1 for the cluster's
        default."""
        self._effective: dict[ConfigOwner, dict[str, str]] = {}
        """The settings that do not have their built-in default, also by the brokers' values."""
        self._own = self._settings(GROUP, declared.groups)
        self._own |= self._settings(TOPIC, [x for x in declared.topics if x.name in self._present])
        delay_topics = [each.name for each in declared.topics if each.target]
        self._levels = complete(levels(client)) if delay_topics else None
        existing = [each for each in declared.topics if each.name in self._counts]
        likely = delay_topics + [x.name for x in existing if x.partitions > self._counts[x.name]]
        found = complete(delays.search(client, likely)).found if likely else []
        self._delay_topics = {each.name: each for each in found}
        named = set(delay_topics)
        self._undeclared = [each for each in found if each.name not in named]

    def steps(self) -> Iterator[ApplyStep]:
        """Yield the changes that make the cluster's groups and topics match the declared ones.

        Groups' settings come before the topics' creation, so that no share consumer starts reading
        a new topic with the default settings. Delay topics come after their targets.
        """
        declared = self._declared
        yield from self._stage("groups", declared.groups, self._of_group)
        for depth, some in enumerate(_by_depth(declared.topics)):
            yield from self._stage(f"topics {depth}", some, self._of_topic)
        yield from self._recording_queues()

    def _recording_queues(self) -> Iterator[ApplyStep]:
        """Yield the steps that record the topic of each queue, so that retention spares it.

        Such a step is only listed if the queue's topic and settings exist already.
        """
        groups = self._declared.groups
        recorded = complete(queues.recorded(self._client, [each.name for each in groups]))
        for group in groups:
            name = group.name
            record = partial(queues.record, self._client, name, [name])
            own = self._own.get(ConfigOwner(GROUP, name), {})
            if name not in self._present or not own.get(DEAD_LETTERS):
                yield ApplyStep(group.location, [], record, stage="queues")
            elif name in recorded and name not in recorded[name]:
                row = Difference("queue", name, "set", "topic", None, name)
                yield ApplyStep(group.location, [row], record, stage="queues")

    def _stage[D: DeclaredSettings](
        self, stage: str, some: Sequence[D], plan: Callable[[D], Awaitable[list[ApplyStep]]]
    ) -> list[ApplyStep]:
        """Plan and validate the changes of declarations that do not depend on each other."""

        async def planned(number: int) -> list[ApplyStep]:
            with at(some[number].location):
                return await plan(some[number])

        found = complete(for_all(self._client, range(len(some)), planned))
        return [step._replace(stage=stage) for own in found.values() for step in own]

    async def _of_group(self, group: DeclaredSettings) -> list[ApplyStep]:
        return await self._altering(ConfigOwner(GROUP, group.name), group)

    async def _of_topic(self, topic: DeclaredTopic) -> list[ApplyStep]:
        count = await self._delay_topic_partitions(topic) if topic.target else topic.partitions
        self._counts[topic.name] = max(count, self._counts.get(topic.name, -1))
        if topic.name not in self._present:
            return [await self._creating(topic, count)]
        resizing = await self._resizing(topic, count)
        return resizing + await self._altering(ConfigOwner(TOPIC, topic.name), topic)

    def _settings(
        self, kind: ConfigOwnerType, some: Sequence[DeclaredSettings]
    ) -> dict[ConfigOwner, dict[str, str]]:
        names, found = [x.name for x in some if x.config or x.defaults], {}
        for first in range(0, len(names), delays.TOPICS_PER_REQUEST):
            asked = names[first : first + delays.TOPICS_PER_REQUEST]
            for name, rows in complete(configs.given(self._client, kind, asked, ANY)).items():
                self._effective[ConfigOwner(kind, name)] = {
                    row["name"]: row["value"] or "" for row in rows
                }
                own = [row for row in rows if row["source"] == kind.name.lower()]
                found[ConfigOwner(kind, name)] = {row["name"]: row["value"] or "" for row in own}
        return found

    async def _delay_topic_partitions(self, delay_topic: DeclaredTopic) -> int:
        """Validate a declared delay topic, and return the partition count to give it. That equals
        the count of the topic to which it delivers its due records, so that a key stays in one
        partition."""
        self._require_delay_topics()
        if delay_topic.target not in self._counts:
            raise await why_unlisted(self._client, delay_topic.target)
        if delay_topic.name in self._present:
            found = self._delay_topics.get(delay_topic.name)
            if found is None or found.target != delay_topic.target:
                raise AlreadyExists(
                    f"the topic exists, and is not a delay topic of {delay_topic.target}"
                )
            delays.require_bound(found)
        return self._counts[delay_topic.target]

    def _require_delay_topics(self) -> None:
        """Fail unless the cluster is upgraded far enough to support delay topics, which hold
        records until they are due and then deliver them to a target topic.

        This is checked here because the cluster cannot validate a delay topic whose target does not
        exist yet.
        """
        if self._levels is None:
            raise Failed(
                "this cluster has no delay topics: they need brokers of quorate at feature level "
                f"{DELAY_TOPICS}, and Apache Kafka has none"
            )
        if self._levels.present < DELAY_TOPICS:
            raise Failed(
                f"delay topics need feature level {DELAY_TOPICS}, and the cluster has "
                f"{self._levels.present}",
                "upgrade all brokers, and run `quorate cluster upgrade`",
            )

    async def _creating(self, topic: DeclaredTopic, count: int) -> ApplyStep:
        client, name = self._client, topic.name
        config = {**topic.initial, **topic.defaults, **topic.config}
        factor = 1 if topic.target else topic.replication_factor
        request = partial(topics.create, client, name, exist_ok=True, or_minimum=bool(topic.target))
        create = partial(request, count, factor, config)
        if topic.target in self._present:
            bound = config | {DELAY_TARGET: topic.target}
            await request(-1, 1, bound, validate_only=True)
        else:
            await create(validate_only=True)
        rows = [Difference("topic", name, "create", "partitions", None, _number(count))]
        rows += [Difference("topic", name, "set", key, None, x) for key, x in topic.config.items()]

        async def create_and_warn() -> None:
            await create()
            await two_replicas.warn(client, [name], factor)
            await configs.warn_of_effects(client, TOPIC, topic.config)

        if not topic.target:
            return ApplyStep(topic.location, rows, create_and_warn)
        rows[0] = Difference("delay_topic", name, "create", "target", None, topic.target)
        return ApplyStep(
            topic.location, rows, partial(self._create_delay_topic, topic, count, config)
        )

    async def _create_delay_topic(
        self, delay_topic: DeclaredTopic, count: int, config: dict[str, str]
    ) -> None:
        create = partial(
            delays.create, self._client, delay_topic.target, delay_topic.name, config, True
        )
        # The delay topic copies its target's partition count, so wait until the broker shows it.
        await self._shows(delay_topic.target, count)
        try:
            await create()
        except AlreadyExists:
            if not await self._shows(delay_topic.name, 1):
                raise
            await create()

    async def _grow(self, name: str, count: int, *, validate_only: bool = False) -> bool:
        """Grow a topic to `count` partitions. Return False if it already has them, which the
        controller reports as an error."""
        try:
            await topics.grow(
                self._client, name, count, validate_only=validate_only, idempotent=True
            )
        except ClientError as error:
            may_be_done = error.code is ErrorCode.INVALID_PARTITIONS or error.unknown
            if not (may_be_done and await self._shows(name, count)):
                raise
            return False
        return True

    async def _shows(self, name: str, count: int) -> bool:
        """Wait for at most LAG_S until the topic exists with at least `count` partitions."""
        network = self._client.network
        deadline = network.now_s() + LAG_S
        while True:
            found = (await self._client.metadata([name])).topics
            if any(len(each.partitions) >= max(1, count) for each in found):
                return True
            if network.now_s() >= deadline:
                return False
            await network.sleep(POLL_S)

    async def _resizing(self, topic: DeclaredTopic, count: int) -> list[ApplyStep]:
        name, present = topic.name, self._present[topic.name]
        row = Difference("topic", name, "grow", "partitions", str(len(present)), str(count))
        steps = []
        if count > len(present):
            # A delay topic is refused for as long as its target has fewer partitions.
            must_wait = topic.target and len(self._present.get(topic.target, ())) < count
            if must_wait or await self._grow(name, count, validate_only=True):
                if not self._declared.accepts_moved_keys:
                    await growth.require_no_moved_keys(self._client, name, len(present))
                steps.append(ApplyStep(topic.location, [row], partial(self._grow, name, count)))
                steps += await self._growing_delay_topics(topic, count)
        elif 1 < count < len(present):
            steps.append(_staying(topic, "partitions", len(present), count, "none can be removed"))
        # A partition that is being reassigned already lists the replicas that it gains.
        factor = min((len(each.replica_nodes) for each in present), default=-1)
        wanted = topic.replication_factor
        cure = hint("quorate topic reassign", name, options=f"--replication-factor {wanted}")
        if 0 <= factor < wanted:
            text = (
                f"{name} has {counted(factor, 'replica')}, not {wanted}: {cure} adds the rest, "
                f"and --max-replicas {factor} accepts a small cluster"
            )
            steps.append(ApplyStep(topic.location, [], None, shortfall=text))
        elif wanted not in (-1, factor):
            steps.append(_staying(topic, "replicas", factor, wanted, f"{cure} changes that"))
        return steps

    async def _growing_delay_topics(self, topic: DeclaredTopic, count: int) -> list[ApplyStep]:
        """Return the steps that grow the topic's delay topics which the file does not declare."""
        steps = []
        for each in await growth.delay_topics_behind(
            self._client, self._undeclared, topic.name, count
        ):
            self._counts[each.name] = count
            row = Difference(
                "topic", each.name, "grow", "partitions", str(each.partitions), str(count)
            )
            steps.append(ApplyStep(topic.location, [row], partial(self._grow, each.name, count)))
        return steps

    async def _altering(self, owner: ConfigOwner, wanted: DeclaredSettings) -> list[ApplyStep]:
        own = self._own.get(owner, {})
        missing = {key: value for key, value in wanted.defaults.items() if key not in own}
        values, staying = {**missing, **wanted.config}, []
        for key in sorted(wanted.never_shortens & values.keys()):
            setting = topic_definition(key)
            present = self._effective.get(owner, {}).get(key, setting.default or "")
            if deletes_more(setting, values[key], present):
                warning = (
                    f"{key} of {owner.name} stays {present}, not {values.pop(key)}: a restart does "
                    "not shorten a retention, but `quorate apply` and a change of the value do"
                )
                staying.append(ApplyStep(wanted.location, [], None, warning))
        rows = [
            Difference(owner.kind.name.lower(), owner.name, "set", key, own.get(key), value)
            for key, value in values.items()
            if not _has(owner, own, key, value)
        ]
        if not rows:
            return staying
        changes = [configs.SettingChange("set", row.setting or "", row.after) for row in rows]
        alter = partial(configs.alter, self._client, owner, changes)
        await alter(validate_only=True)

        async def alter_and_warn() -> None:
            await alter()
            changed = {each.name: values[each.name] for each in changes}
            await configs.warn_of_effects(self._client, owner.kind, changed)

        return [*staying, ApplyStep(wanted.location, rows, alter_and_warn)]


def _staying(topic: DeclaredTopic, what: str, present: int, wanted: int, why: str) -> ApplyStep:
    warning = f"the number of {what} of {topic.name} stays {present}, not {wanted}: {why}"
    return ApplyStep(topic.location, [], None, warning)


def _number(count: int) -> str:
    return "default" if count == -1 else str(count)


def _has(owner: ConfigOwner, own: Mapping[str, str], key: str, value: str) -> bool:
    """Return whether a setting already has `value`. Parsed values are compared, because brokers may
    spell them differently, such as `1.0` for `1`."""
    if key not in own:
        return False
    with suppress(InvalidConfig):
        definition = (topic_definition if owner.kind == TOPIC else group_definition)(key)
        if not any(definition.lesser_effect(each) for each in (own[key], value)):
            return definition.parse(own[key]) == definition.parse(value)
    return own[key].lower() == value.lower()
