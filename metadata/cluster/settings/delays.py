"""The settings of delay topics, whose records are delivered to another topic later."""

from typing import Final

from metadata.cluster.settings.definition import (
    ConfigDef,
    Pattern,
    PermissionOn,
    Scope,
    SettingPermission,
    int64,
    string,
)

DELAY_TARGET: Final = "delay.target.topic"
DELAY_TARGET_ID: Final = "delay.target.id"
DELAY_DEFAULT: Final = "delay.default.ms"
DELAY_MAX: Final = "delay.max.ms"
DELAY_PREFIX: Final = "delay."
"""By default, a delay topic is named with this prefix and the name of its target topic."""
_YEAR_MS: Final = 366 * 24 * 3_600_000

DELAYS: Final[tuple[ConfigDef, ...]] = (
    ConfigDef(
        DELAY_DEFAULT,
        int64(0, low=0, high=10 * _YEAR_MS),
        "How long a record waits in a delay topic if it has neither a `deliver-at` nor a "
        "`deliver-after` header. A change does not apply to records that were written before.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        DELAY_MAX,
        int64(_YEAR_MS, low=0, high=10 * _YEAR_MS),
        "The longest delay in a delay topic. A record that asks for more is refused.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        DELAY_TARGET_ID,
        string("", Pattern(r"([0-9a-f]{32})?", "a topic's id in hexadecimal")),
        "The id of a delay topic's target. The controller sets it whenever `delay.target.topic` "
        "is set, so another topic that gets the same name later receives nothing.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka=False,
        copied=False,
        read_only=True,
    ),
    ConfigDef(
        DELAY_TARGET,
        string("", Pattern(r"[a-zA-Z0-9._-]{0,249}", "a topic's name")),
        "Makes this topic a delay topic: brokers append each of its records to the named topic "
        "when the record is due. Setting it needs READ on this topic and WRITE on the target. "
        "Only an empty topic that is neither compacted nor tiered can become a delay topic. The "
        "target can be changed, but not removed.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka=False,
        permissions=(
            SettingPermission(("READ",), PermissionOn.OWNER),
            SettingPermission(("WRITE",), PermissionOn.NAMED_TOPIC),
        ),
    ),
)
