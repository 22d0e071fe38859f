"""The rules of waiting rooms: topics whose records are delivered to a target when they are due.

A room stays one until it is deleted, so no change of settings abandons records that wait. The
broker that takes the request checks the client's rights, and that the topic is empty.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from metadata.cluster.decisions.imports import IMPORT_SOURCE
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.image import MetadataImage, Topic
from metadata.cluster.internal_topics import is_internal
from metadata.settings.delays import DELAY_DEFAULT, DELAY_MAX, DELAY_TARGET, DELAY_TARGET_ID
from metadata.settings.effective import BrokerLayers, topic_config
from metadata.settings.tiering import RESTORE_FROM

OF_A_ROOM: Final = (DELAY_TARGET, DELAY_TARGET_ID)
"""A request that replaces all settings keeps these."""


def target_of(image: MetadataImage, configs: Mapping[str, str]) -> Topic | None:
    """The topic to which these settings are bound, if it exists."""
    return image.topics.get(bytes.fromhex(configs.get(DELAY_TARGET_ID, "")))


def bound_id(image: MetadataImage, target: str) -> str:
    """The value of `delay.target.id` for a target's name. Raises INVALID_CONFIG."""
    found = image.topic(target)
    if found is None:
        raise _invalid(f"there is no topic {target}: create it first")
    if is_internal(target):
        raise _invalid(f"the brokers store their state in {target}")
    return found.topic_id.hex()


def check_room(
    image: MetadataImage,
    name: str,
    before: Mapping[str, str],
    after: Mapping[str, str],
    broker: BrokerLayers,
) -> None:
    """Check a topic's own settings. Raises INVALID_CONFIG."""
    if not after.get(DELAY_TARGET):
        if before.get(DELAY_TARGET):
            raise _invalid(
                f"{name} stays a waiting room, because records may wait in it: give it another "
                "target, or delete the topic"
            )
        return
    config = topic_config({k: v for k, v in after.items() if k not in OF_A_ROOM}, broker)
    if is_internal(name):
        raise _invalid(f"the brokers store their state in {name}")
    if config.compacts and ("cleanup.policy" in after or not before.get(DELAY_TARGET)):
        raise _invalid("a waiting room cannot be compacted: it needs cleanup.policy=delete")
    if config.remote_storage_enable or after.get(RESTORE_FROM):
        raise _invalid("a waiting room cannot be tiered: it needs remote.storage.enable=false")
    if after.get(IMPORT_SOURCE):
        raise _invalid("a waiting room cannot be filled from a backup or another cluster")
    if config.delay_default_ms > config.delay_max_ms:
        text = f"{DELAY_DEFAULT} is {config.delay_default_ms}, above {DELAY_MAX}"
        raise MetadataError(ErrorCode.INVALID_CONFIG, f"{text} ({config.delay_max_ms})")
    _check_no_circle(image, name, after)


def check_room_partitions(
    image: MetadataImage, configs: Mapping[str, str], count: int, code: ErrorCode
) -> None:
    """Raise `code` if a topic with these settings cannot have `count` partitions."""
    target = target_of(image, configs)
    if target is not None and count > len(target.partitions):
        raise MetadataError(
            code,
            f"a waiting room with {count} partitions needs as many in its target, and "
            f"{target.name} has {len(target.partitions)}: add partitions to {target.name} first",
        )


def _check_no_circle(image: MetadataImage, name: str, configs: Mapping[str, str]) -> None:
    """The other rooms form no circle, so the walk ends."""
    path = [name]
    while (target := target_of(image, configs)) is not None:
        path.append(target.name)
        if target.name == name:
            raise _invalid(f"records would go in a circle: {' -> '.join(path)[:1000]}")
        configs = image.topic_config(target.name)


def _invalid(text: str) -> MetadataError:
    return MetadataError(ErrorCode.INVALID_CONFIG, f"{DELAY_TARGET}: {text}")
