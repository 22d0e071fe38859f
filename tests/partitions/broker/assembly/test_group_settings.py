from types import SimpleNamespace

import pytest

from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.records import ConfigResource, ConfigResourceType
from partitions.broker.assembly.group_settings import OwnSettings, Value, coordinator_settings

NAME = "consumer.session.timeout.ms"
FAST = ConfigResource(ConfigResourceType.GROUP, "fast")


def test_own_settings_are_read_again_when_they_have_changed() -> None:
    image, made = MetadataImage(configs={FAST: {NAME: "46000"}}), []

    def make(value: Value) -> object:
        made.append(value(NAME))
        return made[-1]

    settings = OwnSettings(LiveSettings({}, 1, lambda: image), lambda: image, make)
    assert settings.of("other") is None
    assert [settings.of("fast"), settings.of("fast")] == [46_000, 46_000]
    assert made == [46_000], "they are kept"
    image = MetadataImage(configs={FAST: {NAME: "47000"}})
    assert settings.of("fast") == 47_000
    image = MetadataImage()
    assert settings.of("fast") is None


@pytest.mark.parametrize("kind", ["consumer", "share", "streams"])
def test_the_assignment_interval_follows_the_broker_and_the_group_without_a_restart(kind) -> None:
    configs = {}

    def image():  # Images never change, so a change makes a new one.
        now = dict(configs)
        return SimpleNamespace(config=lambda resource: now.get(resource.name, {}), feature_level=1)

    settings = coordinator_settings(LiveSettings({}, 1, image), image)
    interval_ms = getattr(settings, f"{kind}_groups").assignment_interval_ms
    assert interval_ms("g") is None
    configs["1"] = {f"group.{kind}.assignment.interval.ms": "1000"}
    assert interval_ms("g") == 1000
    for own, effective in ("0", 0), ("99000", 15_000):
        configs["g"] = {f"{kind}.assignment.interval.ms": own}
        assert interval_ms("g") == effective
