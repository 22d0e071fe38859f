"""The steps that concern queues and share groups."""

from random import Random
from typing import Final

from jepsen.simulated.life import checks, topics
from jepsen.simulated.life.model import ModelledTopic, RecordFate
from jepsen.simulated.life.state import Life, Trouble
from partitions.clients.kafka import configs, queues
from partitions.clients.kafka.groups import descriptions, resets
from partitions.clients.kafka.groups.share_consumer import ACCEPT, REJECT, ShareConsumer
from partitions.clients.tools.admin.queues import deletion, settings
from partitions.clients.tools.admin.queues.lookup import DEAD_LETTER_SETTING, PREFIX
from partitions.testing.command import SimCommand
from partitions.testing.copies import Violation

OTHER_GROUP: Final = "workers"
"""A share group that has the name of no topic."""
FETCH_S: Final = 0.2
NO_GROUP: Final = "no group fits"


async def _configure(life: Life, group: str, changes: dict[str, str | None]) -> None:
    await configs.alter(life.client, configs.ConfigOwnerType.GROUP, {group: changes})


async def _set_dead_letters(life: Life, group: str) -> None:
    own = settings.OF_MESSAGES | settings.OF_DEAD_LETTERS
    async with life.changing():
        await life.client.create_topic(PREFIX + group, 1, topics.REPLICAS, own)
        await _configure(life, group, {**settings.of_workers(group)})
    life.model.set_dead_letters(group)


async def _unset_dead_letters(life: Life, group: str) -> None:
    async with life.changing():
        await _configure(life, group, {DEAD_LETTER_SETTING: None})
    life.model.unset_dead_letters(group)


async def _delete_group(life: Life, group: str) -> None:
    async with life.changing():
        if error := (await descriptions.delete(life.client, [group]))[group]:
            raise error
    life.model.delete_group(group)


async def _work(life: Life, topic: ModelledTopic, group: str, random: Random) -> str:
    """Run a worker that accepts most jobs, and may reject or drop one."""
    model, name = life.model, f"worker-{next(life.serials)}"
    if group not in model.share_groups:
        await _configure(life, group, {"share.auto.offset.reset": "earliest"})
    worker = ShareConsumer(life.client, group, name, topic.name, lambda error: None)
    async with life.changing():
        jobs = await worker.fetch(100, FETCH_S)
        while not await checks.has_topic(life, group, topic.name):
            jobs += await worker.fetch(100, FETCH_S)
        while more := await worker.fetch(100, FETCH_S):
            jobs += more
    reader = model.join(group, topic)
    kinds: list[int | None] = [ACCEPT] * len(jobs)
    if jobs:
        position = random.randrange(len(jobs))
        # A job is dropped only once, so that it never runs out of deliveries.
        may_drop = jobs[position].deliveries == 1 and life.trouble is not Trouble.FULL_DISKS
        kinds[position] = random.choice((ACCEPT, REJECT, None)) if may_drop else REJECT
    for job, kind in zip(jobs, kinds, strict=True):
        if kind is None:
            continue
        value = job.record.value or b""
        model.apply_rules()
        is_kept = any(
            each.value == value and model.fate(topic, each) is RecordFate.MUST_EXIST
            for each in topic.records()
        )
        reader.perhaps_finished.add(value)
        if kind == REJECT:
            life.dead_letters.add(value)
        if await worker.acknowledge(job, kind) is None:
            reader.finished.add(value)
            if kind == REJECT and reader.is_queue:
                await checks.dead_letter(life, PREFIX + group, value, is_required=is_kept)
    await worker.close()
    said = f"{kinds.count(REJECT)} rejected and {kinds.count(None)} dropped"
    return f"{group} got {len(jobs)} jobs of {topic.name}, {said}"


def _queues(life: Life) -> list[tuple[ModelledTopic, str]]:
    return [
        (topic, group)
        for topic in life.model.topics.values()
        for group, reader in topic.readers.items()
        if reader.is_queue
    ]


# --- steps


async def create(life: Life, random: Random) -> str:
    """Create a queue, and send jobs to it. In half of all cases, a worker comes at once."""
    name = await topics.free_name(life, random)
    await _set_dead_letters(life, name)
    own = random.choice(({}, {}, {}, {}, topics.SHORT, topics.SMALL))
    topic = await topics.add(life, name, {**settings.OF_MESSAGES, **own}, random)
    async with life.changing():
        await queues.record(life.client, name, [name])
    life.model.create_queue(name)
    said = f"{name} with {topic.settings}"
    if random.random() < 0.5:
        await topics.fill(life, topic, random)
        said += f"; {await _work(life, topic, name, random)}"
    await topics.fill(life, topic, random)
    return said


async def adopt(life: Life, random: Random) -> str:
    """Make a new topic a queue by a worker and a dead-letter topic, which come in either order."""
    topic = await topics.add(life, await topics.free_name(life, random), {}, random)
    await topics.fill(life, topic, random)
    if random.random() < 0.5:
        await _set_dead_letters(life, OTHER_GROUP)
    said = await _work(life, topic, OTHER_GROUP, random)
    await _set_dead_letters(life, OTHER_GROUP)
    await topics.fill(life, topic, random)
    return said


async def delete(life: Life, random: Random) -> str:
    """Run `quorate queue delete`. Nothing may go but what its plan names."""
    if not _queues(life):
        return NO_GROUP
    topic, group = random.choice(_queues(life))
    client = SimCommand(life.cluster).client(life.cluster)  # It does not wait for deleted topics.
    planned = await deletion.plan(client, f"{topic.name}:{group}", ())
    parts = [part for part in planned.parts if not part.kept_because]
    for part in parts:
        async with life.changing():
            await deletion.delete(client, planned.queue, part)
        match part.kind:
            case deletion.PartKind.TOPIC if part.name == topic.name:
                topics.forget(life, topic)
            case deletion.PartKind.OFFSETS:
                del topic.readers[group]
            case deletion.PartKind.GROUP:
                life.model.delete_group(group)
            case deletion.PartKind.SETTINGS:
                life.model.unset_dead_letters(group)
    client.close()
    return ", ".join(f"{part.kind} {part.name}" for part in parts)


async def work(life: Life, random: Random) -> str:
    """Run a worker, usually of a queue. Any other creates its group if need be."""
    if _queues(life) and (life.trouble or random.random() < 0.6):
        return await _work(life, *random.choice(_queues(life)), random)
    topic = topics.any_of(life.model.topics.values(), random)
    if topic is None or life.trouble:
        return topics.NO_TOPIC
    return await _work(life, topic, random.choice((topic.name, OTHER_GROUP)), random)


async def switch_dead_letters(life: Life, random: Random) -> str:
    """Give a group a dead-letter topic, or unset the one that it has."""
    model = life.model
    group = random.choice(sorted({*model.share_groups, *model.with_dead_letters, OTHER_GROUP}))
    if group in model.with_dead_letters:
        await _unset_dead_letters(life, group)
        return f"off for {group}"
    await _set_dead_letters(life, group)
    return f"on for {group}"


async def delete_group(life: Life, random: Random) -> str:
    """Delete a share group, and leave its settings. That also ends a queue without workers."""
    if not (groups := {*life.model.share_groups, *[group for _, group in _queues(life)]}):
        return NO_GROUP
    group = random.choice(sorted(groups))
    await _delete_group(life, group)
    return group


async def delete_offsets(life: Life, random: Random) -> str:
    """Delete a share group's offsets in one topic."""
    pairs = [
        (topic, group)
        for topic in life.model.topics.values()
        for group, reader in topic.readers.items()
        if reader.has_joined or reader.is_queue
    ]
    if not pairs:
        return NO_GROUP
    topic, group = random.choice(pairs)
    async with life.changing():
        if code := (await resets.forget_topics(life.client, group, [topic.name]))[topic.name]:
            raise Violation("refused-command", f"deleting the offsets of {group}: error {code}")
    del topic.readers[group]
    return f"of {group} in {topic.name}"


async def replace_by_topic(life: Life, random: Random) -> str:
    """Delete a queue, perhaps not all of it, and give its name to a plain topic."""
    named = [topic for topic, group in _queues(life) if group == topic.name]
    if (topic := topics.any_of(named, random)) is None:
        return topics.NO_TOPIC
    name, deleted = topic.name, ["topic"]
    if random.random() < 0.5:
        await _delete_group(life, name)
        deleted.append("group")
    if random.random() < 0.3:
        await _unset_dead_letters(life, name)
        deleted.append("setting")
    await topics.remove(life, topic)
    await topics.fill(life, await topics.add(life, name, {}, random), random)
    return f"{name}, after deleting its {', '.join(deleted)}"
