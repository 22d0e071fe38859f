"""Defines `Target`, which tells an admin operation which cluster to connect to, with which client
settings and request timeout."""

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
    """The bootstrap addresses, request timeout and client settings that an operation uses."""

    bootstrap: tuple[Address, ...]
    timeout_s: float
    client_settings: tuple[tuple[str, str], ...] = ()
    registry: RegistrySettings = RegistrySettings()

    @property
    def servers(self) -> str:
        """Return the addresses as a value for `bootstrap.servers`."""
        return ",".join(map(str, self.bootstrap))

    def without(self, *names: str) -> Target:
        """Return a copy without the named client settings, so that the command's own values
        apply."""
        rest = tuple([each for each in self.client_settings if each[0] not in names])
        return replace(self, client_settings=rest)


def step_s(usual_s: float, timeout_s: float) -> float:
    """Return the timeout for one short request within a command, given the user's `--timeout` as
    `timeout_s`.

    The result is `usual_s` at the default `--timeout`. It grows in proportion to a larger
    `timeout_s`, and never exceeds `timeout_s`.
    """
    return min(timeout_s, usual_s * max(1.0, timeout_s / DEFAULT_TIMEOUT_S))
