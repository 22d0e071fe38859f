"""Decides which of the source's settings a target gets."""

from collections.abc import Callable, Collection, Mapping
from typing import Final

from metadata.cluster.settings import TOPIC_CONFIGS, ConfigDef
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.topics import INHERITED_RETENTION, RETENTION_BASIS
from partitions.clients.copy.model import SourceTopic

THROTTLED_REPLICAS: Final = (
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
)
"""The settings that Kafka's reassignments leave behind. They name the source's brokers, so a copy
without them is complete."""


def follows_source(name: str) -> bool:
    """Return whether a topic setting is copied by default, so that the copy has it exactly if the
    source has."""
    known = TOPIC_CONFIGS.get(name)
    return known is None or (known.copied and not known.side_effects)


def accepted(
    given: Mapping[str, str],
    definition: Callable[[str], ConfigDef],
    acting: Collection[str],
    left_out: Callable[[str], None],
) -> dict[str, str]:
    """Return the settings among `given` that may be copied to a target cluster.

    A setting with side effects, such as the URL of an object store, is only copied if `acting`
    names it. `left_out` is called with a message for each setting that is invalid or withheld.
    """
    kept = {}
    for name, value in sorted(given.items()):
        try:
            known = definition(name)
            if not known.copied:
                continue
            known.parse(value)
        except InvalidConfig as error:
            left_out(f"{name} is left out: {error}")
            continue
        if known.side_effects and name not in acting and value != known.default:
            left_out(
                f"{name}={value} is left out, because it has side effects; --with-setting copies it"
            )
        else:
            kept[name] = value
    return kept


def of_topic(topic: SourceTopic, defaults: Mapping[str, str]) -> dict[str, str]:
    """Return the topic's own settings, plus the inherited ones whose value differs from the
    target's `defaults`. The target keeps its own `retention.basis`, which its feature level may
    dictate."""
    differing = {
        name: value
        for name, value in topic.inherited.items()
        if name in TOPIC_CONFIGS
        and name != RETENTION_BASIS
        and not is_same(name, value, defaults.get(name))
    }
    if differing.get("retention.ms", "-1") != "-1":
        # As the topic's own value, it would delete the unfinished messages of queues.
        differing[INHERITED_RETENTION] = differing["retention.ms"]
    return differing | topic.settings


def is_same(name: str, value: str, default: str | None) -> bool:
    """Return whether `value` of a topic setting is equivalent to `default`, or to the built-in
    default if that is None."""
    known = TOPIC_CONFIGS[name]
    default = known.default if default is None else default
    try:
        return value == (default or "") or known.parse(value) == known.parse(default or "")
    except InvalidConfig:
        return False
