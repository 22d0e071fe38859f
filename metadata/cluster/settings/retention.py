"""Compares values of the settings that decide which records are deleted.

A value that is left out must never delete more, so several rules need to know which of two values
keeps more: those for the brokers' files, for AlterConfigs, and for a container's declarations.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from metadata.cluster.settings.definition import ConfigDef, ConfigType
from metadata.cluster.settings.table import TOPIC_CONFIGS
from metadata.cluster.settings.topics import BY_ARRIVAL, RETENTION_BASIS

LIMITS: Final = tuple(
    [TOPIC_CONFIGS[name] for name in ("cleanup.policy", "retention.bytes", "retention.ms")]
)
RETENTION_SETTINGS: Final = (*LIMITS, TOPIC_CONFIGS[RETENTION_BASIS])
_CLEANUP: Final = TOPIC_CONFIGS["cleanup.policy"]
_POLICY: Final = _CLEANUP.broker_name
POLICY_BEFORE: Final = "log.cleanup.policy.before"
"""Among the agreed values, the policy from before the files' disagreement. Releases before 0.14.0
ignore it."""


def safest(setting: ConfigDef, texts: Iterable[str]) -> str:
    """Return the value that deletes only what each of `texts` deletes.

    For `compact` and `delete`, that is the empty policy.
    """
    values = [setting.parse(text) for text in texts]
    if setting.type is ConfigType.LIST:
        policies = [set(str(each).split(",")) for each in values]
        return ",".join(sorted(set.intersection(*policies)))
    if setting.name == RETENTION_BASIS:
        return BY_ARRIVAL if BY_ARRIVAL in values else str(values[0])
    limits = [each for each in values if isinstance(each, int)]
    return "-1" if min(limits) < 0 else str(max(limits))


def deletes_more(setting: ConfigDef, new: str, old: str) -> bool:
    """Return whether the value `new` may delete a record that `old` keeps."""
    return safest(setting, [new, old]) != safest(setting, [new])


def named_in(static: Mapping[str, str]) -> dict[str, str]:
    """Return those of a broker's static settings on which the brokers must agree."""
    return {d.broker_name: static[d.broker_name] for d in LIMITS if d.broker_name in static}


def agree(
    agreed: Mapping[str, str], files: Sequence[Mapping[str, str]], *, has_all_files: bool = True
) -> dict[str, str]:
    """Return what follows from the values that were `agreed` so far, and some brokers' `files`.

    A file without a setting never asks to delete more than so far. The result lacks the settings
    that no file has ever named.

    An empty policy that no file names only stands for a disagreement. So the policy from before is
    kept beside it, and applies again to the files without one. That needs `has_all_files`, because
    a broker that is down may still disagree.
    """
    before = agreed.get(POLICY_BEFORE)
    if before is not None and has_all_files and not agreed.get(_POLICY):
        agreed = {**agreed, _POLICY: before}
    result = {}
    for setting in LIMITS:
        name, default = setting.broker_name, setting.default or ""
        if name in agreed or any(name in file for file in files):
            present = agreed.get(name, default)
            unnamed = present if deletes_more(setting, default, present) else default
            result[name] = safest(setting, [file.get(name, unnamed) for file in files])
    if result.get(_POLICY) == "" and not any(_names_no_cleanup(file) for file in files):
        if before := agreed.get(_POLICY, _CLEANUP.default) or before:
            result[POLICY_BEFORE] = before
    return result


def _names_no_cleanup(file: Mapping[str, str]) -> bool:
    return _POLICY in file and not safest(_CLEANUP, [file[_POLICY]])


def in_force(agreed: Mapping[str, str], static: Mapping[str, str]) -> dict[str, str]:
    """Return the values that replace a broker's `static` ones, because those would delete more."""
    result = {}
    for setting in LIMITS:
        if (name := setting.broker_name) in agreed:
            own = static.get(name, setting.default or "")
            if deletes_more(setting, own, agreed[name]):
                result[name] = safest(setting, [static.get(name, agreed[name]), agreed[name]])
    return result
