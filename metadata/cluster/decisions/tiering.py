"""Validates the settings of tiered storage. Where Kafka has the same rule, the error begins with
Kafka's wording, because tools and people search for it."""

from collections.abc import Mapping

from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import TIERED_STORAGE, TIERING_UPKEEP, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import ALL_BROKERS
from metadata.cluster.records import ConfigResource, ConfigResourceType, ConfigSet
from metadata.cluster.settings import BrokerLayers, TopicConfig, topic_config, topic_entries
from metadata.cluster.settings.tiering import (
    AS_RETENTION,
    ENABLE,
    MOVED_FROM,
    RESTORE_FROM,
    RESTORE_INTO,
    RESTORE_OFFSETS,
    SCRUB_RATE,
    TIERING,
    UPLOAD_AGE,
    URL,
)
from metadata.cluster.settings.tiering.url import plain_url

OF_A_RESTORE = (RESTORE_FROM, RESTORE_OFFSETS, RESTORE_INTO)
_OURS = frozenset([each.name for each in TIERING if not each.kafka])
"""The tiering settings that are not Kafka's, whose names earlier releases do not know."""
_NAMES_SHOWN = 5


def is_tiered(configs: Mapping[str, str | None]) -> bool:
    """Do these settings of a topic turn tiering on?"""
    return (configs.get(ENABLE) or "").strip().lower() == "true"


def store_url(image: MetadataImage, broker: BrokerLayers) -> str | None:
    """Return the object store's URL: the cluster's, or else the one in the broker's file, or
    None."""
    return plain_url(image.config(ALL_BROKERS).get(URL) or broker.static.get(URL, ""))


def require_tiering_level(image: MetadataImage, changed: Mapping[str, str | None]) -> None:
    """Raise UNSUPPORTED_VERSION if the changed settings use a part of tiered storage that the
    cluster's feature level does not allow yet, because brokers of earlier releases could not read
    them."""
    if is_tiered(changed) or any(changed.get(name) is not None for name in _OURS):
        require_level(image, TIERED_STORAGE, "the settings of tiered storage")
    for name in (UPLOAD_AGE, SCRUB_RATE, RESTORE_INTO):
        if changed.get(name) is not None:
            require_level(image, TIERING_UPKEEP, f"changes of {name}")


def tier_topic(
    image: MetadataImage,
    name: str,
    before: Mapping[str, str] | None,
    after: Mapping[str, str],
    broker: BrokerLayers,
) -> list[ConfigSet]:
    """Validate a topic's settings of tiered storage, or raise INVALID_CONFIG. `before` has the old
    settings, or is None for a new topic.

    If the topic is tiered and the object store's URL is only in the controller's settings file,
    return a record that makes it a dynamic setting of the whole cluster. So no later edit of a file
    can point a broker at another object store. Otherwise return no records.
    """
    _check_restore(name, before, after)
    if not is_tiered(after):
        if is_tiered(before or {}) and not topic_config(after, broker).remote_log_delete_on_disable:
            raise _invalid(
                "It is invalid to disable remote storage without deleting remote data. To keep the "
                f"data and upload no more, set `{ENABLE}=true,remote.log.copy.disable=true`. To "
                f"delete it, set `{ENABLE}=false,remote.log.delete.on.disable=true`"
            )
        return []
    url = store_url(image, broker)
    if url is None:
        raise _invalid(
            "Tiered Storage functionality is disabled in the broker: the cluster has no object "
            "store. Name one with `quorate config set --cluster "
            "remote.log.storage.url=s3://BUCKET/PATH`"
        )
    if "compact" in str(topic_entries(after, broker)["cleanup.policy"].value):
        raise _invalid(
            "Remote log storage only supports topics with cleanup.policy=delete: compaction "
            "rewrites old segments, and those in the store never change"
        )
    _check_retention(topic_config(after, broker))
    if image.config(ALL_BROKERS).get(URL):
        return []
    return [ConfigSet(ConfigResourceType.BROKER, "", URL, url)]


def _check_restore(topic: str, before: Mapping[str, str] | None, after: Mapping[str, str]) -> None:
    """Validate the `remote.log.restore.*` settings, with which a new topic is restored from another
    topic's segments in the object store. Raises INVALID_CONFIG.

    They must be complete, name no other topic as their destination, and never change. So every
    replica of a partition begins at the same offset, whenever it is created.
    """
    given = [after.get(name, "") for name in OF_A_RESTORE]
    if before is not None and given != [before.get(name, "") for name in OF_A_RESTORE]:
        raise _invalid(
            f"{RESTORE_FROM} and {RESTORE_OFFSETS} are given when a topic is created, by `quorate "
            "topic restore`, and never change"
        )
    if before is None and any(given) and not (all(given[:2]) and is_tiered(after)):
        raise _invalid(f"a restore needs {RESTORE_FROM}, {RESTORE_OFFSETS} and {ENABLE}=true")
    if after.get(RESTORE_INTO, "") not in ("", topic):
        raise _invalid(
            f"the settings remote.log.restore.* belong to the restore of {after[RESTORE_INTO]}, "
            "and would fill this topic with its records: leave them out"
        )


def _check_retention(config: TopicConfig) -> None:
    for unit, local, total in (
        ("bytes", config.local_retention_bytes, config.retention_bytes),
        ("ms", config.local_retention_ms, config.retention_ms),
    ):
        if local in (AS_RETENTION, total):
            continue
        name = f"retention.{unit}"
        invalid = f"Invalid value {local} for configuration local.{name}: Value must not be"
        if local == -1:
            raise _invalid(f"{invalid} -1 as {name} value is set as {total}.")
        if local > total > -1:
            raise _invalid(f"{invalid} more than {name} property value: {total}")
        if config.remote_log_copy_disable:
            raise _invalid(
                f"When `remote.log.copy.disable` is set to true, the `local.{name}` and `{name}` "
                f"must be set to the identical value, or local.{name} to -2: nothing more is "
                "uploaded, so nothing can be deleted earlier from the disks"
            )


def check_store(
    image: MetadataImage, resource: ConfigResource, changed: Mapping[str, str | None]
) -> None:
    """Validate a change of the object store's URL, or raise INVALID_CONFIG.

    The URL cannot be set for a single broker. While topics have objects under the old URL, it
    cannot be removed, and can only change if the same request sets `remote.log.storage.moved.from`
    to the old URL, which declares that the objects were copied.
    """
    if resource != ALL_BROKERS:
        if changed.get(URL) is not None or changed.get(MOVED_FROM) is not None:
            raise _invalid(f"a cluster has one {URL}: set it for all brokers, not for a single one")
        return
    former = plain_url(image.config(ALL_BROKERS).get(URL, ""))
    wanted = plain_url(changed.get(URL) or "")
    if URL not in changed or former in (None, wanted):
        return
    had_objects = image.remote_topics.items()
    names = sorted({name + " (deleted)" * (key not in image.topics) for key, name in had_objects})
    if not names or (wanted and plain_url(changed.get(MOVED_FROM) or "") == former):
        return
    more = f" and {len(names) - _NAMES_SHOWN} more" if len(names) > _NAMES_SHOWN else ""
    raise _invalid(
        f"{URL} cannot be {'changed' if wanted else 'removed'}: {former} has the data of "
        f"{', '.join(names[:_NAMES_SHOWN])}{more}. If you have copied all objects to another URL, "
        f"set that together with {MOVED_FROM}={former}. A deleted topic counts until its folder "
        "has stayed empty, by default for 15 minutes"
    )


def _invalid(message: str) -> MetadataError:
    return MetadataError(ErrorCode.INVALID_CONFIG, message)
