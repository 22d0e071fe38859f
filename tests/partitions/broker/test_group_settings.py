from __future__ import annotations

from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.records import ConfigResource, ConfigResourceType
from partitions.broker.group_settings import OwnSettings, Value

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
