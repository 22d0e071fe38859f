"""Builds the group coordinators' settings, including those that a single group overrides."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, NamedTuple

from metadata.cluster.decisions.configs import GROUPS_MAX
from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.records import ConfigResource, ConfigResourceType
from metadata.cluster.settings import BrokerLayers, broker_value, group_value
from partitions.broker.coordinators.groups.settings import (
    ClassicGroupSettings,
    ConsumerGroupSettings,
    CoordinatorSettings,
    GroupTimeouts,
    Sharing,
    StreamsGroupSettings,
)
from partitions.broker.coordinators.groups.share.leader import GroupRules
from partitions.broker.coordinators.groups.share.share_partition import ShareLimits
from partitions.protocol.redelivery_backoff import RedeliveryBackoff

Value = Callable[[str], Any]
"""Returns the effective value of a group's setting, given its name."""


class _Kept[Made](NamedTuple):
    own: Mapping[str, str]
    layers: BrokerLayers
    made: Made


class OwnSettings[Made]:
    """Caches what `make` builds from the effective settings of each group that overrides some.

    That object is built again when the group's or the broker's settings have changed. Comparing by
    identity is enough, because a new metadata image reuses the mappings that have not changed.
    """

    def __init__(
        self,
        live: LiveSettings,
        image: Callable[[], MetadataImage],
        make: Callable[[Value], Made],
    ) -> None:
        self._live = live
        self._image = image
        self._make = make
        self._kept: dict[str, _Kept[Made]] = {}

    def of(self, group_id: str) -> Made | None:
        """Return what `make` builds for this group, or None if the group overrides no setting."""
        own = self._image().config(ConfigResource(ConfigResourceType.GROUP, group_id))
        if not own:
            return None
        layers, kept = self._live.layers(), self._kept.get(group_id)
        if kept is None or not _same((own, *layers), (kept.own, *kept.layers)):
            if len(self._kept) >= GROUPS_MAX:
                self._kept.clear()
            made = self._make(lambda name: group_value(name, own, layers))
            kept = self._kept[group_id] = _Kept(own, layers, made)
        return kept.made


def _same(some: tuple[object, ...], others: tuple[object, ...]) -> bool:
    return all(one is other for one, other in zip(some, others, strict=True))


def share_rules(
    live: LiveSettings, image: Callable[[], MetadataImage]
) -> Callable[[str], GroupRules]:
    """Return a function that finds a share group's rules by its id."""
    make = partial(_share_rules, live.switch("group.share.keep.unfinished.records"))
    own = OwnSettings(live, image, make)
    usual = make(lambda name: group_value(name, {}, live.layers()))  # None of these is dynamic.
    return lambda group_id: own.of(group_id) or usual


def _share_rules(keeps_unfinished: bool, value: Value) -> GroupRules:
    dead_letters = value("errors.deadletterqueue.topic.name")
    limits = ShareLimits(
        value("share.partition.max.record.locks"),
        value("share.delivery.count.limit"),
        value("share.record.lock.duration.ms") * 1000,
        dead_letters=bool(dead_letters),
        backoff=RedeliveryBackoff(
            first_us=value("share.redelivery.backoff.ms") * 1000,
            max_us=value("share.redelivery.backoff.max.ms") * 1000,
            factor=value("share.redelivery.backoff.factor"),
        ),
        keeps_unfinished=keeps_unfinished,
    )
    return GroupRules(
        limits,
        first_age_ms=value("share.auto.offset.reset"),
        read_committed=value("share.isolation.level") == "read_committed",
        dead_letter_topic=dead_letters,
        copies_records=value("errors.deadletterqueue.copy.record.enable"),
        dead_letter_owner=value("errors.deadletterqueue.owner"),
    )


def _sharing(value: Value) -> Sharing:
    names = "streams.num.standby.replicas", "streams.initial.rebalance.delay.ms"
    return Sharing(*map(value, names))


def _assignment_interval_ms(
    live: LiveSettings, image: Callable[[], MetadataImage], kind: str, group_id: str
) -> int | None:
    """Return a group's assignment interval within the broker's limits, or None if it is not set."""
    name = f"{kind}.assignment.interval.ms"
    own = image().config(ConfigResource(ConfigResourceType.GROUP, group_id))
    layers = live.layers()
    value: Any = group_value(name, own, layers)
    least = live.integer(f"group.{kind}.min.assignment.interval.ms")
    most = live.integer(f"group.{kind}.max.assignment.interval.ms")
    is_set = name in own or any(f"group.{name}" in layer for layer in layers)
    if is_set or least or most < value:
        return min(most, max(least, int(value)))
    return None


def coordinator_settings(
    live: LiveSettings, image: Callable[[], MetadataImage]
) -> CoordinatorSettings:
    """Build the coordinators' settings. Only assignment intervals and single groups' overrides
    change without a restart."""

    def times(kind: str) -> Callable[[str], GroupTimeouts | None]:
        def make(value: Value) -> GroupTimeouts:
            names = f"{kind}.session.timeout.ms", f"{kind}.heartbeat.interval.ms"
            return GroupTimeouts(*map(value, names))

        return OwnSettings(live, image, make).of

    policy = live.text("group.consumer.migration.policy")
    retention_minutes = broker_value("offsets.retention.minutes", live.layers())
    return CoordinatorSettings(
        ClassicGroupSettings(
            min_session_timeout_ms=live.integer("group.min.session.timeout.ms"),
            max_session_timeout_ms=live.integer("group.max.session.timeout.ms"),
            initial_rebalance_delay_ms=live.integer("group.initial.rebalance.delay.ms"),
            max_size=live.integer("group.max.size"),
        ),
        retention_minutes * 60_000 if isinstance(retention_minutes, int) else None,
        ConsumerGroupSettings(
            session_timeout_ms=live.integer("group.consumer.session.timeout.ms"),
            heartbeat_interval_ms=live.integer("group.consumer.heartbeat.interval.ms"),
            max_size=live.integer("group.consumer.max.size"),
            assignors=tuple(live.text("group.consumer.assignors").split(",")),
            may_upgrade=policy in ("bidirectional", "upgrade"),
            may_downgrade=policy in ("bidirectional", "downgrade"),
            own_times=times("consumer"),
            assignment_interval_ms=partial(_assignment_interval_ms, live, image, "consumer"),
        ),
        ConsumerGroupSettings(
            session_timeout_ms=live.integer("group.share.session.timeout.ms"),
            heartbeat_interval_ms=live.integer("group.share.heartbeat.interval.ms"),
            max_size=live.integer("group.share.max.size"),
            assignors=("simple",),
            own_times=times("share"),
            assignment_interval_ms=partial(_assignment_interval_ms, live, image, "share"),
        ),
        StreamsGroupSettings(
            session_timeout_ms=live.integer("group.streams.session.timeout.ms"),
            heartbeat_interval_ms=live.integer("group.streams.heartbeat.interval.ms"),
            max_size=live.integer("group.streams.max.size"),
            standby_replicas=live.integer("group.streams.num.standby.replicas"),
            initial_rebalance_delay_ms=live.integer("group.streams.initial.rebalance.delay.ms"),
            own_times=times("streams"),
            assignment_interval_ms=partial(_assignment_interval_ms, live, image, "streams"),
            own_sharing=OwnSettings(live, image, _sharing).of,
        ),
        reads_added_partitions=live.switch("group.added.partitions.from.start"),
    )
