"""The rules of delay topics, whose records are delivered to a target when they are due.

A delay topic stays one until it is deleted, so no change of settings abandons records that wait.
The broker that takes the request checks the client's permissions, and that the topic is empty.
"""

from collections.abc import Mapping

from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import DELAY_TOPIC_STATE, require_level
from metadata.cluster.image import MetadataImage, Topic
from metadata.cluster.settings.delays import DELAY_DEFAULT, DELAY_MAX, DELAY_TARGET, DELAY_TARGET_ID
from metadata.cluster.settings.effective import BrokerLayers, topic_config
from metadata.cluster.settings.kinds import DELAY_TOPIC, PartitionWriter, kind_of
from metadata.cluster.settings.topics import IMPORT_SOURCE


def target_of(image: MetadataImage, configs: Mapping[str, str]) -> Topic | None:
    """Return the target of the delay topic with these settings, or None if there is no such
    topic."""
    return image.topics.get(bytes.fromhex(configs.get(DELAY_TARGET_ID, "")))


def delay_topics_of(image: MetadataImage, target: Topic) -> list[Topic]:
    """Return the delay topics whose records end up in `target`, also by way of other ones."""
    by_target: dict[str, list[str]] = {}
    for resource, configs in image.configs.items():
        if DELAY_TARGET_ID in configs:
            by_target.setdefault(configs[DELAY_TARGET_ID], []).append(resource.name)
    chain = [target]
    for each in chain:
        names = sorted(by_target.pop(each.topic_id.hex(), ()))
        chain += filter(None, map(image.topic, names))
    return chain[1:]


def bound_id(image: MetadataImage, target: str) -> str:
    """Return the topic id, in hex, of the topic named `target`, to which a delay topic is to
    deliver its due records. The id is stored as the delay topic's `delay.target.id`.

    Raises INVALID_CONFIG if that topic does not exist, or does not accept deliveries.
    """
    found = image.topic(target)
    if found is None:
        raise _invalid(f"there is no topic {target}: create it first")
    kind = kind_of(target, image.topic_config(target))
    if PartitionWriter.DELIVERY not in kind.writers:
        raise _invalid(f"{target} cannot be a target of a delay topic: it is {kind.name}")
    return found.topic_id.hex()


def is_copy(
    image: MetadataImage, present: Mapping[str, str], changes: Mapping[str, str | None]
) -> bool:
    """Return whether, after these changes, the delay topic is being filled by a restore or a
    mirror.

    Such a copy is not bound to its target, which need not exist yet. Raises UNSUPPORTED_VERSION if
    the feature level does not allow copies of delay topics.
    """
    if present.get(IMPORT_SOURCE) or changes.get(IMPORT_SOURCE):
        require_level(image, DELAY_TOPIC_STATE, "copies of delay topics")
    return bool(changes.get(IMPORT_SOURCE, present.get(IMPORT_SOURCE)))


def check_delay_topic(
    image: MetadataImage, name: str, after: Mapping[str, str], broker: BrokerLayers
) -> None:
    """Validate the settings, `after`, of a delay topic (one that delivers its records to a target
    topic when they are due). Other topics pass.

    Raises INVALID_CONFIG if the default delay exceeds the maximum, or if delay topics would deliver
    to each other in a cycle.
    """
    if kind_of(name, after) is not DELAY_TOPIC:
        return
    config = topic_config(after, broker)
    if config.delay_default_ms > config.delay_max_ms:
        text = f"{DELAY_DEFAULT} is {config.delay_default_ms}, above {DELAY_MAX}"
        raise MetadataError(ErrorCode.INVALID_CONFIG, f"{text} ({config.delay_max_ms})")
    _check_no_circle(image, name, after)


def check_delay_topic_partitions(
    image: MetadataImage, configs: Mapping[str, str], count: int, code: ErrorCode
) -> None:
    """Raise `code` if a delay topic with `count` partitions would have more than its target."""
    target = target_of(image, configs)
    if target is not None and count > len(target.partitions):
        raise MetadataError(
            code,
            f"a delay topic with {count} partitions needs as many in its target, and "
            f"{target.name} has {len(target.partitions)}: add partitions to {target.name} first",
        )


def _check_no_circle(image: MetadataImage, name: str, configs: Mapping[str, str]) -> None:
    """Raise INVALID_CONFIG if the chain of targets leads back to topic `name`. The existing delay
    topics form no cycle, so the loop terminates."""
    path = [name]
    while (target := target_of(image, configs)) is not None:
        path.append(target.name)
        if target.name == name:
            raise _invalid(f"delay topics would form a cycle: {' -> '.join(path)[:1000]}")
        configs = image.topic_config(target.name)


def _invalid(text: str) -> MetadataError:
    return MetadataError(ErrorCode.INVALID_CONFIG, f"{DELAY_TARGET}: {text}")
