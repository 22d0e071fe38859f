"""The cluster that an operation uses, and the time that its requests get."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from partitions.tools.client_settings.registries import RegistrySettings
from raftlog.addresses import Address

DEFAULT_TIMEOUT_S = 10.0
TIMEOUT_MIN_S: Final = 0.1
TIMEOUT_MAX_S: Final = 3600

# These variables of the environment choose a cluster or a store.
BOOTSTRAP_VARIABLE: Final = "QUORATE_BOOTSTRAP"
CLIENT_CONFIG_VARIABLE: Final = "QUORATE_CLIENT_CONFIG"
META_VARIABLE: Final = "QUORATE_META"
PROFILE_VARIABLE: Final = "QUORATE_PROFILE"


@dataclass(frozen=True, slots=True)
class Target:
    """The cluster that a command uses, and the time limit of requests."""

    bootstrap: tuple[Address, ...]
    timeout_s: float
    client_settings: tuple[tuple[str, str], ...] = ()
    registry: RegistrySettings = RegistrySettings()

    @property
    def servers(self) -> str:
        """The addresses as Kafka clients write them."""
        return ",".join(map(str, self.bootstrap))

    def without(self, *names: str) -> Target:
        """The same without these client settings, so that the command's own values count."""
        rest = tuple([each for each in self.client_settings if each[0] not in names])
        return replace(self, client_settings=rest)


def step_s(usual_s: float, timeout_s: float) -> float:
    """The time for a step that gets `usual_s` with the default `--timeout`: it grows with that."""
    return min(timeout_s, usual_s * max(1.0, timeout_s / DEFAULT_TIMEOUT_S))
