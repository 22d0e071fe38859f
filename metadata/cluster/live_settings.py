"""A broker's current settings: dynamic ones from the metadata log, on top of its file."""

from collections.abc import Callable, Mapping

from metadata.cluster.feature_levels import AGREED_RETENTION, ARRIVALS
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.records import ConfigResource, ConfigResourceType
from metadata.cluster.settings import BrokerLayers, broker_value, retention
from metadata.cluster.settings.topics import BY_TIMESTAMP, RETENTION_BASIS

ALL_BROKERS = ConfigResource(ConfigResourceType.BROKER, "")
"""The resource with the default settings of all brokers."""
BROKER_FILES = ConfigResource(ConfigResourceType.BROKER, "files")
"""The resource with the retention that the brokers' files agree on. Only the controller changes it
(`metadata.cluster.quorum.retention_agreement`), and earlier releases ignore it."""


class LiveSettings:
    """Reads a broker's effective settings from the newest image, on every call.

    Cache values that are needed often, and read them again when `touched` returns True.
    """

    __slots__ = (
        "_image",
        "_in_force",
        "_layers",
        "_layers_of",
        "_made_of",
        "_own",
        "_static",
        "named_retention",
    )

    def __init__(
        self, static: Mapping[str, str], node: int, image: Callable[[], MetadataImage]
    ) -> None:
        """Read the settings of broker `node`. `static` has those from its file, environment and
        flags, and `image()` returns the current metadata, which has the dynamic ones."""
        self._static = static
        self._own = ConfigResource(ConfigResourceType.BROKER, str(node))
        self._image = image
        self.named_retention = retention.named_in(static)
        self._in_force = static
        self._made_of: tuple[int, Mapping[str, str]] | None = None
        self._layers = BrokerLayers({}, {}, static)
        self._layers_of: MetadataImage | None = None

    def layers(self) -> BrokerLayers:
        """Return the broker's settings as text: its own dynamic ones, the cluster's, and its static
        ones."""
        if (image := self._image()) is not self._layers_of:
            own, shared = image.config(self._own), image.config(ALL_BROKERS)
            self._layers, self._layers_of = BrokerLayers(own, shared, self._file(image)), image
        return self._layers

    def _file(self, image: MetadataImage) -> Mapping[str, str]:
        """Return the static settings, with the retention that the cluster allows."""
        level, agreed = made_of = image.feature_level, image.config(BROKER_FILES)
        if made_of != self._made_of:
            if level >= AGREED_RETENTION:  # Before, the controller may be too old to store any.
                agreed = {d.broker_name: d.default or "" for d in retention.LIMITS} | dict(agreed)
            replaced = retention.in_force(agreed, self._static)
            if level < ARRIVALS:
                replaced[f"log.{RETENTION_BASIS}"] = BY_TIMESTAMP
            self._in_force, self._made_of = {**self._static, **replaced}, made_of
        return self._in_force

    def overruled_retention(self) -> dict[str, str]:
        """Return the values that are in force because this broker's file would delete more."""
        return retention.in_force(self._image().config(BROKER_FILES), self._static)

    def touched(self, delta: ImageDelta) -> bool:
        """Return whether a change of the metadata may affect this broker's settings."""
        resources = self._own, ALL_BROKERS, BROKER_FILES
        return delta.cluster or any(each in delta.configs_changed for each in resources)

    def integer(self, name: str) -> int:
        """The current value of a numeric setting. TypeError for other types."""
        value = broker_value(name, self.layers())
        if type(value) is not int:
            raise TypeError(f"{name} is not a number: {value!r}")
        return value

    def decimal(self, name: str) -> float:
        """The current value of a setting with a fraction. TypeError for other types."""
        value = broker_value(name, self.layers())
        if type(value) is not float:
            raise TypeError(f"{name} is not a floating-point number: {value!r}")
        return value

    def switch(self, name: str) -> bool:
        """The current value of a boolean setting. TypeError for other types."""
        value = broker_value(name, self.layers())
        if type(value) is not bool:
            raise TypeError(f"{name} is not a boolean: {value!r}")
        return value

    def text(self, name: str) -> str:
        """The current value of a text setting. TypeError for other types, and if it is not set."""
        value = self.optional_text(name)
        if value is None:
            raise TypeError(f"{name} is not set")
        return value

    def optional_text(self, name: str) -> str | None:
        """The current value of a text setting, or None when it is not set."""
        value = broker_value(name, self.layers())
        if value is not None and type(value) is not str:
            raise TypeError(f"{name} is not text: {value!r}")
        return value

    def items(self, name: str) -> tuple[str, ...]:
        """The current value of a setting that is a list. TypeError for other types."""
        value = broker_value(name, self.layers())
        if not isinstance(value, tuple):
            raise TypeError(f"{name} is not a list: {value!r}")
        return tuple(map(str, value))
