"""Decides which of the source's settings a target gets."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from metadata.settings import TOPIC_CONFIGS, ConfigDef
from metadata.settings.errors import InvalidConfig
from partitions.copy.model import SourceTopic


def follows_source(name: str) -> bool:
    """Does a topic's copy have this setting exactly if its source has, without being asked?"""
    known = TOPIC_CONFIGS.get(name)
    return known is None or (known.copied and not known.side_effects)


def accepted(
    given: Mapping[str, str],
    definition: Callable[[str], ConfigDef],
    acting: Collection[str],
    left_out: Callable[[str], None],
) -> dict[str, str]:
    """The settings that a target can have. `acting`: those that were asked for although they act.
    `left_out` gets a sentence for each of the others."""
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
            left_out(f"{name}={value} is left out, because it acts; --with-setting brings it back")
        else:
            kept[name] = value
    return kept


def of_topic(topic: SourceTopic, defaults: Mapping[str, str]) -> dict[str, str]:
    """Its own settings, and the inherited ones for which the target has other `defaults`."""
    differing = {
        name: value
        for name, value in topic.inherited.items()
        if name in TOPIC_CONFIGS and not is_same(name, value, defaults.get(name))
    }
    return differing | topic.settings


def is_same(name: str, value: str, default: str | None) -> bool:
    """Does a value of a topic's setting mean the same as this default, or the built-in one?"""
    known = TOPIC_CONFIGS[name]
    default = known.default if default is None else default
    try:
        return value == (default or "") or known.parse(value) == known.parse(default or "")
    except InvalidConfig:
        return False
