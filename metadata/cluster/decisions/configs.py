"""Changing dynamic configurations (Kafka's IncrementalAlterConfigs and AlterConfigs)."""

from collections.abc import Collection, Mapping, Sequence
from enum import Enum
from functools import partial
from typing import NamedTuple

from metadata.cluster.decisions.dead_letters import owner_after
from metadata.cluster.decisions.decision import Decision
from metadata.cluster.decisions.delays import (
    bound_id,
    check_delay_topic,
    check_delay_topic_partitions,
    is_copy,
)
from metadata.cluster.decisions.kinds import check_kind, check_registry, survives_replacement
from metadata.cluster.decisions.queues import follow_settings
from metadata.cluster.decisions.tiering import check_store, tier_topic
from metadata.cluster.decisions.topics import (
    CONFIGS_PER_REQUEST_MAX,
    NO_LAYERS,
    name_fault,
    require_consistent,
    require_readable,
    require_topic,
)
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import CONSUMER_GROUPS, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import ALL_BROKERS, BROKER_FILES
from metadata.cluster.records import ConfigResource, ConfigResourceType, ConfigSet, Record
from metadata.cluster.settings.consistency import group_inconsistency
from metadata.cluster.settings.definition import VALUE_CHARACTERS_MAX, ConfigDef, ConfigType
from metadata.cluster.settings.delays import DELAY_TARGET, DELAY_TARGET_ID
from metadata.cluster.settings.effective import BrokerLayers
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.groups.dead_letter_owner import OWNER
from metadata.cluster.settings.retention import RETENTION_SETTINGS, deletes_more
from metadata.cluster.settings.table import broker_definition, group_definition, topic_definition
from metadata.cluster.settings.topics import INHERITED_RETENTION

GROUP_CHARACTERS_MAX = 249
GROUPS_MAX = 10_000
"""At most this many consumer, share or streams groups can have settings of their own."""


class ConfigOperation(Enum):
    """What to do with one setting. APPEND and SUBTRACT are for lists: they add and remove items of
    the resource's value, or of the default if it has none (as in Kafka)."""

    SET = "set"
    DELETE = "delete"
    APPEND = "append"
    SUBTRACT = "subtract"


class ConfigChange(NamedTuple):
    """One operation on one setting, as in an IncrementalAlterConfigs request."""

    operation: ConfigOperation
    name: str
    value: str | None = None
    """Every operation needs a value, except DELETE, which ignores it."""


def alter_configs(
    image: MetadataImage,
    resource: ConfigResource,
    changes: Sequence[ConfigChange],
    *,
    replace: bool = False,
    validate_only: bool = False,
    broker: BrokerLayers = NO_LAYERS,
    client: str = "",
) -> Decision[ConfigResource]:
    """Change settings of a topic, a group or brokers. With `replace`, delete its other settings.

    `broker` has the controller's own settings, which limit those of groups. `client` is for
    `owner_after`. Records are only written for values that change. Raises
    UNKNOWN_TOPIC_OR_PARTITION, INVALID_TOPIC_EXCEPTION, INVALID_REQUEST, INVALID_CONFIG or
    POLICY_VIOLATION; then nothing of the request takes effect.
    """
    _check_resource(image, resource)
    if len(changes) > CONFIGS_PER_REQUEST_MAX:
        raise MetadataError(
            ErrorCode.INVALID_REQUEST,
            f"{len(changes)} settings, at most {CONFIGS_PER_REQUEST_MAX} are allowed",
        )
    present = image.config(resource)
    wanted: dict[str, str | None] = {}
    if replace:
        wanted = {name: None for name in present if not survives_replacement(name)}
    _check_form(changes)
    for change in changes:
        wanted[change.name] = _checked(resource, change, present)
    wanted.pop(DELAY_TARGET_ID, None)
    if "retention.ms" in wanted:
        wanted.setdefault(INHERITED_RETENTION, None)
    if (target := wanted.get(DELAY_TARGET)) and not is_copy(image, present, wanted):
        wanted[DELAY_TARGET_ID] = bound_id(image, target)
    if resource.type is ConfigResourceType.GROUP:
        owner = owner_after(image, present, {**present, **wanted}, client)
        how = ConfigOperation.DELETE if owner is None else ConfigOperation.SET
        wanted[OWNER] = _checked(resource, ConfigChange(how, OWNER, owner), present)
    changed = {key: value for key, value in sorted(wanted.items()) if present.get(key) != value}
    require_readable(image, changed, partial(_definition, resource))
    after = {key: value for key, value in {**present, **changed}.items() if value is not None}
    records: list[Record] = []
    if resource.type is ConfigResourceType.TOPIC:
        check_registry(resource.name, changed, present, broker)
        require_consistent(after)
        check_kind(resource.name, present, after, broker)
        check_delay_topic(image, resource.name, after, broker)
        count = len(require_topic(image, resource.name).partitions)
        check_delay_topic_partitions(image, after, count, ErrorCode.INVALID_CONFIG)
        records += tier_topic(image, resource.name, present, after, broker)
    elif resource.type is not ConfigResourceType.GROUP:
        check_store(image, resource, changed)
    elif problem := group_inconsistency(after, broker):
        raise MetadataError(ErrorCode.INVALID_CONFIG, problem)
    else:
        records += follow_settings(image, resource.name, after)
    _check_omitted(image, resource, changed.keys() - {change.name for change in changes}, broker)
    records += [ConfigSet(resource.type, resource.name, *change) for change in changed.items()]
    return Decision(() if validate_only else tuple(records), resource)


def _check_omitted(
    image: MetadataImage, resource: ConfigResource, omitted: Collection[str], broker: BrokerLayers
) -> None:
    """Refuse to reset a setting that the request does not name, if that could delete records."""
    is_topic = resource.type is ConfigResourceType.TOPIC
    for setting in RETENTION_SETTINGS:
        name = setting.name if is_topic else setting.broker_name
        if name not in omitted:
            continue
        defaults = [image.config(ALL_BROKERS)] if resource != ALL_BROKERS else []
        defaults += [broker.static, image.config(BROKER_FILES)]
        found = [each[setting.broker_name] for each in defaults if setting.broker_name in each]
        fallbacks = found[:1] or [setting.on_broker(broker.static).default or ""]
        for node in image.brokers if is_topic else ():
            own = image.config(ConfigResource(ConfigResourceType.BROKER, str(node)))
            fallbacks.append(own.get(setting.broker_name, fallbacks[0]))
        value = image.config(resource)[name]
        for fallback in fallbacks:
            if deletes_more(setting, fallback, value):
                raise MetadataError(
                    ErrorCode.INVALID_CONFIG,
                    f"AlterConfigs resets the settings that it does not name, and {name} would go "
                    f"from {value!r} to {fallback!r}, which may delete records: name {name} in the "
                    "request, or use IncrementalAlterConfigs",
                )


def _check_form(changes: Sequence[ConfigChange]) -> None:
    seen: dict[str, None] = {}
    for change in changes:
        if change.name in seen:
            raise MetadataError(ErrorCode.INVALID_REQUEST, f"{change.name} is given twice")
        seen[change.name] = None
        if change.value is None and change.operation is not ConfigOperation.DELETE:
            text = f"{change.name} has no value to {change.operation.value}"
            raise MetadataError(ErrorCode.INVALID_REQUEST, text)


def _check_resource(image: MetadataImage, resource: ConfigResource) -> None:
    if resource.type is ConfigResourceType.TOPIC:
        if fault := name_fault(resource.name):
            code = ErrorCode.INVALID_TOPIC_EXCEPTION if resource.name else ErrorCode.INVALID_REQUEST
            raise MetadataError(code, f"the name of a topic {fault}")
        require_topic(image, resource.name)
    elif resource.type is ConfigResourceType.GROUP:
        _check_group(image, resource)
    elif resource.name and not _is_broker(image, resource.name):
        raise MetadataError(
            ErrorCode.INVALID_REQUEST,
            f"{resource.name[:80]!r} is not a registered broker's node id: give one, or an "
            "empty name for all brokers",
        )


def _check_group(image: MetadataImage, resource: ConfigResource) -> None:
    """Check that the group may have settings. It does not have to exist yet."""
    require_level(image, CONSUMER_GROUPS, "settings of groups")
    if not 0 < len(resource.name) <= GROUP_CHARACTERS_MAX:
        text = f"only groups with ids of 1 to {GROUP_CHARACTERS_MAX} characters can have settings"
        raise MetadataError(ErrorCode.INVALID_REQUEST, text)
    if resource not in image.configs and image.configured_groups >= GROUPS_MAX:
        text = (
            f"{GROUPS_MAX} groups have settings, which is the limit. Deleted groups and queues "
            "keep theirs: see them with `quorate config list --group GROUP --changed`, and remove "
            "them with `quorate config unset --group GROUP SETTING...`"
        )
        raise MetadataError(ErrorCode.POLICY_VIOLATION, text)


def _is_broker(image: MetadataImage, name: str) -> bool:
    return name in [str(node) for node in image.brokers]


def _checked(
    resource: ConfigResource, change: ConfigChange, present: Mapping[str, str]
) -> str | None:
    """Validate a change, and return the setting's new value, or None to remove it."""
    deletion = change.operation is ConfigOperation.DELETE
    if deletion and change.name in present:
        return None  # also settings that only an earlier release allowed
    try:
        definition = _definition(resource, change.name)
        if deletion or change.value is None:
            return None
        text = change.value
        if change.operation is not ConfigOperation.SET:
            text = _edited(definition, change, present.get(change.name))
        return definition.normal(text, change.name)
    except InvalidConfig as error:
        raise MetadataError(ErrorCode.INVALID_CONFIG, error.message) from error


def _edited(definition: ConfigDef, change: ConfigChange, present: str | None) -> str:
    """Return the value of a list setting after appending or subtracting the items of `change`."""
    if definition.type is not ConfigType.LIST:
        raise InvalidConfig(
            change.name,
            f"{change.name} is not a list, and {change.operation.value} is for lists: set a value",
        )
    items = _items(definition.default if present is None else present)
    if change.value is not None and len(change.value) > VALUE_CHARACTERS_MAX:
        text = f"{change.name}: at most {VALUE_CHARACTERS_MAX} characters can be added or removed"
        raise InvalidConfig(change.name, text)
    given = dict.fromkeys(_items(change.value))
    if change.operation is ConfigOperation.APPEND:
        return ",".join(dict.fromkeys([*items, *given]))
    return ",".join([item for item in items if item not in given])


def _items(text: str | None) -> list[str]:
    return [item.strip() for item in (text or "").split(",") if item.strip()]


def _definition(resource: ConfigResource, name: str) -> ConfigDef:
    if resource.type is ConfigResourceType.TOPIC:
        return topic_definition(name)
    if resource.type is ConfigResourceType.GROUP:
        return group_definition(name)
    definition = broker_definition(name)
    if not definition.dynamic:
        raise InvalidConfig(name, f"{name} needs a restart: set it in the broker's file")
    return definition
