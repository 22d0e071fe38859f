"""Checks that a topic's settings suit its kind (ordinary, delay or internal) and its state (such as
being restored). `metadata.cluster.settings.kinds` has the rules."""

from collections.abc import Mapping

from metadata.cluster.decisions.tiering import is_tiered
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.settings import TOPIC_CONFIGS, BrokerLayers, topic_entries
from metadata.cluster.settings.delays import DELAY_TARGET
from metadata.cluster.settings.effective import broker_value
from metadata.cluster.settings.groups.dead_letter_owner import OWNER
from metadata.cluster.settings.kinds import KINDS, STATES, TopicKind, kind_of
from metadata.cluster.settings.tiering import ENABLE

_POLICY = "cleanup.policy"


def survives_replacement(setting: str) -> bool:
    """Return whether a request that replaces all settings of a topic or a group leaves this setting
    as it is."""
    if setting == OWNER or (setting in TOPIC_CONFIGS and TOPIC_CONFIGS[setting].read_only):
        return True
    return any(kind.setting == setting and kind.stays_because for kind in KINDS)


def check_kind(
    name: str, before: Mapping[str, str] | None, after: Mapping[str, str], broker: BrokerLayers
) -> None:
    """Raise INVALID_CONFIG if a topic's new settings, `after`, are not allowed for its kind
    (ordinary, delay or internal) or its state (such as being restored). For example, a delay topic
    cannot be compacted.

    `before` has the old settings, or is None for a new topic.
    """
    kind, former = kind_of(name, after), kind_of(name, before or {})
    for other in KINDS:
        if other is not kind and other.is_selected_by(after):
            raise _invalid(other.setting, f"{name} cannot be {other.name}: it is {kind.name}")
    if kind is not former and former.stays_because:
        raise _invalid(
            former.setting, f"{name} stays {former.name}, because {former.stays_because}"
        )
    for setting in kind.fixed_settings:
        if before is not None and before.get(setting) != after.get(setting):
            text = f"{setting} of {name} cannot be changed: it is {kind.name}"
            raise MetadataError(ErrorCode.INVALID_CONFIG, text)
    _check_storage(name, kind, after, broker, is_new=kind is not former)
    _check_state(name, kind, before, after)


def check_registry(
    name: str,
    given: Mapping[str, str | None],
    before: Mapping[str, str],
    broker: BrokerLayers,
) -> None:
    """Protect the schema registry's topic from the settings that a request gives or removes.
    Raises INVALID_CONFIG."""
    registry = broker_value("schema.registry.topic", broker)
    if given.get(DELAY_TARGET) == registry:
        raise _invalid(
            DELAY_TARGET,
            f"{registry} cannot be a target of a delay topic: it has the registry's schemas",
        )
    is_removed = _POLICY in given and given[_POLICY] is None
    if name == registry and is_removed and before.get(_POLICY) == "compact":
        if topic_entries({}, broker)[_POLICY].text != "compact":
            raise _invalid(
                _POLICY,
                "this setting is being removed, and without it, retention would delete "
                f"the schemas in {name}: include {_POLICY}=compact, "
                f"or {_POLICY}=delete if you mean that",
            )


def _check_storage(
    name: str, kind: TopicKind, after: Mapping[str, str], broker: BrokerLayers, *, is_new: bool
) -> None:
    if not kind.can_be_tiered and is_tiered(after):
        raise _invalid(ENABLE, f"{name} cannot be tiered as {kind.name}: set it to false")
    # A later change of the brokers' default does not apply to such a topic, and is no fault.
    if not kind.can_be_compacted and (_POLICY in after or is_new):
        if "compact" in str(topic_entries(after, broker)[_POLICY].value):
            raise _invalid(_POLICY, f"{name} cannot be compacted as {kind.name}: set it to delete")


def _check_state(
    name: str, kind: TopicKind, before: Mapping[str, str] | None, after: Mapping[str, str]
) -> None:
    """Raise INVALID_CONFIG if the settings put a topic into a state, such as being filled by a
    restore or a mirror, although the topic already exists or its kind does not allow that, or into
    two states at once.

    Because such a state can only begin with the topic's creation, a topic that is being filled has
    no records of producers and no open transaction, and every broker that knows the topic also
    knows that it refuses producers.
    """
    states = [state for state in STATES if state.is_selected_by(after)]
    for state in states:
        if before is not None and not state.is_selected_by(before):
            raise _invalid(state.setting, "this setting can only be given when a topic is created")
        if state not in kind.begins_as:
            text = f"{name} cannot be {state.participle} as {kind.name}"
            raise _invalid(state.setting, text)
    if len(states) > 1:
        raise _invalid(
            states[0].setting, f"this setting cannot be combined with {states[1].setting}"
        )


def _invalid(setting: str, text: str) -> MetadataError:
    return MetadataError(ErrorCode.INVALID_CONFIG, f"{setting}: {text}")
