"""A broker's current settings: dynamic ones from the metadata log, on top of its file."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.records import ConfigResource, ConfigResourceType
from metadata.settings import BrokerLayers, broker_value

ALL_BROKERS = ConfigResource(ConfigResourceType.BROKER, "")
"""The resource with the default settings of all brokers."""


class LiveSettings:
    """Reads a broker's effective settings from the newest image, on every call.

    Cache values that are needed often, and read them again when `touched` returns True.
    """

    __slots__ = ("_image", "_own", "_static")

    def __init__(
        self, static: Mapping[str, str], node: int, image: Callable[[], MetadataImage]
    ) -> None:
        """Read the settings of broker `node`. `static` has those from its file, environment and
        flags, and `image()` returns the current metadata, which has the dynamic ones."""
        self._static = static
        self._own = ConfigResource(ConfigResourceType.BROKER, str(node))
        self._image = image

    def layers(self) -> BrokerLayers:
        """Return the broker's settings as text: its own dynamic ones, the cluster's, and its static
        ones."""
        image = self._image()
        return BrokerLayers(image.config(self._own), image.config(ALL_BROKERS), self._static)

    def touched(self, delta: ImageDelta) -> bool:
        """Return whether a change of the metadata affects this broker's dynamic settings: its own,
        or the defaults for all brokers."""
        return self._own in delta.configs_changed or ALL_BROKERS in delta.configs_changed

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
