"""Copies the state of delay topics (which records are delivered or cancelled), and decides where
the copies deliver.

A delay topic delivers nothing while it is being filled. It is *bound* to its target topic when it
is opened to producers. An open delay topic that is not bound holds its records until somebody sets
its target again.
"""

from collections.abc import Callable, Collection, Iterable, Mapping

from msgspec.structs import replace

from metadata.cluster.settings.delays import DELAY_TARGET, DELAY_TARGET_ID
from partitions.clients.copy.findings import CopyFinding, FindingKind, command, difference
from partitions.clients.copy.model import CopyUnavailable, DelayState, SourceTopic
from partitions.clients.copy.phases import for_each
from partitions.clients.kafka import Client, ClientError, TopicPartition, configs, delays, imports
from partitions.protocol.errors import ErrorCode

Exported = Mapping[TopicPartition, bytes | ClientError]


async def with_states(
    client: Client, topics: list[SourceTopic], before: Exported, ids: Collection[str]
) -> list[SourceTopic]:
    """Return `topics`, with each delay topic's delivery state (which of its records are delivered
    or cancelled) filled in from `before`.

    `before` must have been exported from the brokers before the topics' end offsets were read.
    `ids` are the ids of all topics in the cluster.
    """
    known = {partition: data for partition, data in before.items() if isinstance(data, bytes)}
    said = await client.gather({p: delays.describe(client, *p) for p in known})
    busy = {p for p, own in said.items() if isinstance(own, ClientError) or own.overdue}
    after = await delays.export_state(client, list(known))
    # If a partition was delivering meanwhile, the target topic's copy may have records that the
    # state does not count as delivered. Those may be delivered twice.
    states = {p: DelayState(data, p in busy or after[p] != data) for p, data in known.items()}

    def delay_topic(topic: SourceTopic) -> SourceTopic:
        partitions = [TopicPartition(topic.name, number) for number in range(len(topic.partitions))]
        is_too_old = all(
            isinstance(error := before[partition], ClientError)
            and error.code is ErrorCode.UNSUPPORTED_VERSION
            for partition in partitions
        )
        # A delay topic on a standby is not bound yet, but is meant to be.
        is_bound = imports.SOURCE in topic.settings or topic.effective.get(DELAY_TARGET_ID) in ids
        return replace(
            topic,
            delay_states=[] if is_too_old else [states.get(p) for p in partitions],
            is_bound=is_bound,
        )

    return [delay_topic(topic) if topic.delay_target else topic for topic in topics]


async def write_states(client: Client, states: Mapping[TopicPartition, bytes]) -> None:
    """Tell the brokers which records of each delay topic's partition are already delivered or
    cancelled. A mirror or restore must still be filling these topics. Raises CopyUnavailable."""
    for topic_partition, error in (await delays.import_state(client, states)).items():
        if error is not None:
            raise CopyUnavailable(
                f"{topic_partition.topic}-{topic_partition.partition} "
                f"did not accept the delay topic's delivery state: {error}"
            )


async def open_topics(
    client: Client, names: Iterable[str], targets: Mapping[str, str]
) -> list[CopyFinding]:
    """Open mirrored or restored topics to producers, and let the delay topics among them start
    delivering. `targets` maps each delay topic to the topic that receives its due records.

    One request opens a delay topic and sets its target, so an interruption cannot leave it without
    one. Returns a warning for each delay topic whose target was refused.
    """

    async def bind(name: str) -> CopyFinding | None:
        change = {imports.SOURCE: None, DELAY_TARGET: targets[name]}
        try:
            await configs.alter(client, configs.ConfigOwnerType.TOPIC, {name: change})
        except ClientError as error:
            if error.retriable or error.unknown:
                raise
            return unbound(name, targets[name], error.reason)
        return None

    names = list(names)
    refused = await for_each(client, [name for name in names if name in targets], bind)
    await imports.open_topics(client, names)
    return [finding for finding in refused if finding is not None]


def unbound(delay_topic: str, target: str, why: str) -> CopyFinding:
    """Return the warning for a delay topic that is opened without a target, and so delivers
    nothing."""
    cure = command("topic alter", delay_topic, "--config", f"{DELAY_TARGET}={target}")
    return difference(FindingKind.DELAY_UNBOUND, delay_topic, cure, why=why)


def stateless(delay_topic: str, *, redelivers: bool) -> CopyFinding:
    """Return the warning for a delay topic whose copy does not say which records were already
    delivered."""
    effect = (
        "all its records are delivered, so some may arrive twice or though they were cancelled"
        if redelivers
        else "it delivers only new records; --redeliver delivers all the old ones too"
    )
    return difference(FindingKind.DELAY_STATELESS, delay_topic, effect=effect)


def repeats(delay_topic: str, target: str) -> CopyFinding:
    """Return the warning that a restored or mirrored delay topic may deliver some records twice.
    That happens if its list of delivered records was read before the last deliveries that were
    copied with its target topic."""
    return difference(FindingKind.DELAY_REPEATS, delay_topic, target=target)


def for_restore(
    topics: list[SourceTopic],
    new_names: Mapping[str, str],
    *,
    is_asked: bool,
    keeps_target: bool,
    redelivers: bool,
    is_cut: bool,
    differs: Callable[[CopyFinding], None],
) -> list[SourceTopic]:
    """Return the topics to restore, with each delay topic set to deliver its due records into the
    restored copy of its target topic.

    - `new_names` maps the old name of every restored topic to its new one.
    - `is_asked` means that the user allows delivery into topics that are not part of this restore.
    - `keeps_target` means that the user has named the target topic, so it is not renamed.
    - `redelivers` means that a delay topic delivers all its records again if the backup does not
      say which were delivered.
    - `is_cut` means that the restored records end between two recovery points.
    - `differs` is called with each warning.
    """

    def restored(delay_topic: SourceTopic) -> SourceTopic:
        target = delay_topic.delay_target
        is_brought = delay_topic.is_bound and target in new_names
        target = target if keeps_target else new_names.get(target, target)
        if not is_brought and not is_asked:
            why = (
                "this restore does not bring its target"
                if delay_topic.is_bound
                else "it had lost its target before the backup"
            )
            differs(unbound(delay_topic.name, target, why))
        states = delay_topic.delay_states + [None] * (
            len(delay_topic.partitions) - len(delay_topic.delay_states)
        )
        has_records = any(span and span.start < span.end for span in delay_topic.partitions)
        if has_records and (not delay_topic.delay_states or None in delay_topic.delay_states):
            differs(
                stateless(delay_topic.name, redelivers=redelivers or bool(delay_topic.delay_states))
            )
        elif has_records and (is_cut or delay_topic.may_repeat or (is_asked and not is_brought)):
            differs(repeats(delay_topic.name, target))
        return replace(
            delay_topic,
            settings=delay_topic.settings | {DELAY_TARGET: target},
            delay_states=[each or DelayState(b"") for each in states]
            if delay_topic.delay_states or redelivers
            else [],
            is_bound=is_brought or is_asked,
        )

    return [restored(topic) if topic.delay_target else topic for topic in topics]
