"""The steps that concern consumer groups.

A member behaves like librdkafka's: it asks for its offsets at each rebalance, and commits only in
the partitions from which it got records. It sends no heartbeats, since its session outlasts a life.
"""

from collections.abc import Collection
from random import Random
from typing import Final

from jepsen.simulated.life import brokers, checks, topics
from jepsen.simulated.life.group_model import ResetPolicy
from jepsen.simulated.life.model import ModelledTopic
from jepsen.simulated.life.state import NEVER_COMMITS, POLICIES, Life
from partitions.clients.kafka import ClientError, CoordinatorDestination, TopicPartition, offsets
from partitions.clients.kafka.groups import descriptions, resets
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.testing.copies import Violation
from partitions.testing.reading import bounds

SESSION_MS: Final = 1_800_000
JOINS_MAX: Final = 5
SKIPPED_MS: Final = 20 * 60_000
LATEST: Final = [name for name, policy in POLICIES.items() if policy is ResetPolicy.LATEST]
_JOIN_AGAIN: Final = (
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.REBALANCE_IN_PROGRESS,
)


async def _coordinator_epoch(life: Life) -> int:
    """Return the leader epoch of the only partition of `__consumer_offsets`."""
    await offsets.committed(life.client, NEVER_COMMITS)  # It waits for a coordinator.
    (topic,) = (await life.client.metadata([CONSUMER_OFFSETS])).topics
    return topic.partitions[0].leader_epoch


async def _join(life: Life, group: str, names: Collection[str]) -> None:
    life.groups.rebalance(group, names, await _coordinator_epoch(life))
    subscription = wire.consumer_protocol_subscription.ConsumerProtocolSubscription(
        topics=sorted(names)
    )
    metadata = bytes(2) + wire.encode_data(subscription, 0)
    for _ in range(JOINS_MAX):
        try:
            await _rebalance(life, group, metadata)
            return
        except ClientError as error:
            if error.code not in _JOIN_AGAIN:
                raise
            if error.code is ErrorCode.UNKNOWN_MEMBER_ID:
                life.members.pop(group, None)
    raise Violation("unsettled", f"no member can join the group {group}")


async def _rebalance(life: Life, group: str, metadata: bytes) -> None:
    join = wire.join_group.JoinGroupRequest(
        group_id=group,
        session_timeout=SESSION_MS,
        rebalance_timeout=1000,
        member_id=life.members.get(group, offsets.CommittingMember()).member,
        protocol_type="consumer",
        protocols=[wire.join_group.JoinGroupRequestProtocol(name="range", metadata=metadata)],
    )
    coordinator = CoordinatorDestination(group)
    joined = await life.client.request(coordinator, join, version=3, idempotent=True)
    life.members[group] = offsets.CommittingMember(joined.member_id, joined.generation_id)
    sync = wire.sync_group.SyncGroupRequest(
        group_id=group, generation_id=joined.generation_id, member_id=joined.member_id
    )
    await life.client.request(coordinator, sync, version=3, idempotent=True)


async def _stop(life: Life, group: str) -> None:
    if (member := life.members.pop(group, None)) is not None:
        life.groups.rebalance(group, None, await _coordinator_epoch(life))
        request = wire.leave_group.LeaveGroupRequest(group_id=group, member_id=member.member)
        await life.client.request(CoordinatorDestination(group), request, version=2)


async def _consume(life: Life, group: str, random: Random, *wanted: ModelledTopic) -> str:
    """Rebalance or start the group's member, which subscribes to `wanted` and usually to its former
    topics. Let it read to their ends."""
    former = [name for name in life.model.topics if name in life.groups.groups[group].readings]
    names = sorted({*[x.name for x in wanted], *[x for x in former if random.random() < 0.8]})
    # A coordinator may look at the partitions as soon as the member has joined.
    spans = {
        TopicPartition(name, number): await bounds(life.client, name, number)
        for name in names
        for number in range(len(life.model.topics[name].partitions))
    }
    await _join(life, group, names)
    answers = await offsets.committed(life.client, group, spans)
    epoch, commits = await _coordinator_epoch(life), {}
    for name in names:
        empty = [n for (topic, n), (start, end) in spans.items() if topic == name and start == end]
        for number, demanded in enumerate(life.groups.start(group, name, empty, epoch)):
            at = TopicPartition(name, number)
            (start, end), position = spans[at], answers[at].offset
            if not start <= position <= end:
                position = start if POLICIES[group] is ResetPolicy.EARLIEST else end
            # A commit that retention has overtaken is lost with `latest`, as in Kafka.
            is_overtaken = 0 < demanded.owed_from < start and group in LATEST
            if await checks.delivery(
                life, group, at, position, demanded, is_overtaken=is_overtaken
            ):
                commits[at] = end
    if commits and group != NEVER_COMMITS:
        await offsets.commit(life.client, group, commits, life.members[group])
        for at, offset in commits.items():
            life.groups.commit(group, *at, offset)
    return f"{group} reads {names}"


async def _new_topic(life: Life, random: Random) -> ModelledTopic:
    return await topics.add(life, await topics.free_name(life, random), {}, random)


async def _meanwhile(life: Life, random: Random) -> None:
    """Let nothing happen, or a check of the coordinator, or perhaps its failover."""
    if (draw := random.random()) < 0.15:
        await brokers.restart(life, random)
    elif draw < 0.4:
        await life.cluster.sleep(brokers.OFFSETS_CHECK_MS * 1000)


async def _skip_minutes(life: Life) -> None:
    life.model.apply_rules()
    life.cluster.reactor.skipped_ms += SKIPPED_MS
    life.groups.skip_time(is_long=False)
    life.model.apply_rules()


# --- steps


async def consume(life: Life, random: Random) -> str:
    """Let each group read, perhaps also a topic that is new to it. Some stop afterwards."""
    said = []
    for group in POLICIES:
        topic = topics.any_of(life.model.topics.values(), random)
        said.append(await _consume(life, group, random, *filter(None, [topic])))
        if random.random() < 0.4:
            await _stop(life, group)
    return "; ".join(said)


async def deploy(life: Life, random: Random) -> str:
    """Restart a service whose topic was empty, and write to all its partitions meanwhile."""
    group = random.choice(LATEST)
    await _stop(life, group)
    topic = await _new_topic(life, random)
    await _consume(life, group, random, topic)
    if random.random() < 0.7:
        await topics.send(life, topic, 0, b"")
        await _consume(life, group, random, topic)
    await _stop(life, group)
    if random.random() < 0.3:
        await _skip_minutes(life)
    await _meanwhile(life, random)
    await topics.fill(life, topic, random)
    return await _consume(life, group, random, topic)


async def subscribe(life: Life, random: Random) -> str:
    """Write to a new topic while some groups run. All subscribe to it, soon or too late."""
    for group in POLICIES:
        await (_consume(life, group, random) if random.random() < 0.6 else _stop(life, group))
    topic = await _new_topic(life, random)
    await topics.fill(life, topic, random)
    await _meanwhile(life, random)
    if random.random() < 0.4:
        await _skip_minutes(life)
    return "; ".join([await _consume(life, group, random, topic) for group in POLICIES])


async def grow(life: Life, random: Random) -> str:
    """Add a partition while the groups read all topics."""
    for group in LATEST:
        await _consume(life, group, random, *life.model.topics.values())
    said = await topics.add_partition(life, random)
    await _meanwhile(life, random)
    for group in LATEST:
        await _consume(life, group, random, *life.model.topics.values())
    return said


async def forget(life: Life, random: Random) -> str:
    """Let a group read a new topic. Then delete the group, or some or all of its offsets there."""
    group = random.choice([name for name in POLICIES if name != NEVER_COMMITS])
    await _consume(life, group, random)
    topic = await _new_topic(life, random)
    await topics.fill(life, topic, random)
    await _consume(life, group, random, topic)
    await _stop(life, group)
    size = len(topic.partitions)
    if random.random() < 0.4:
        said = await _delete_group(life, group)
    else:
        numbers = random.sample(range(size), random.randint(1, size))
        said = await _delete_offsets(life, group, topic.name, numbers)
    await _meanwhile(life, random)
    return f"{said}; {await _consume(life, group, random, topic)}"


async def _delete_group(life: Life, group: str) -> str:
    if (error := (await descriptions.delete(life.client, [group]))[group]) is None:
        life.groups.delete_group(group)
    elif error.code is ErrorCode.GROUP_ID_NOT_FOUND:
        life.groups.lose_group(group)
    else:
        raise error
    return f"deleted {group}"


async def _delete_offsets(life: Life, group: str, topic: str, numbers: list[int]) -> str:
    try:
        partitions = [TopicPartition(topic, number) for number in numbers]
        codes = await resets.delete_offsets(life.client, group, partitions)
    except ClientError as error:
        if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        life.groups.lose_group(group)
        return f"{group} has expired"
    if any(codes.values()):
        raise Violation("refused-command", f"deleting the offsets of {group}: {codes}")
    life.groups.delete_offsets(group, topic, numbers)
    return f"deleted the offsets of {group} in {topic}: {numbers}"


async def watch(life: Life, random: Random) -> str:
    """Rebalance the group that never commits a few times, over more than 15 minutes."""
    await _consume(life, NEVER_COMMITS, random)
    topic = await _new_topic(life, random)
    await topics.fill(life, topic, random)
    said = await _consume(life, NEVER_COMMITS, random, topic)
    for _ in range(2):
        await _skip_minutes(life)
        said = await _consume(life, NEVER_COMMITS, random, topic)
    return said
