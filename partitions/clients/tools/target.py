"""Defines `Target`, which tells an admin operation which cluster to connect to, with which client
settings and request timeout."""

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

from partitions.clients.tools.client_settings.registries import RegistrySettings
from raftlog.addresses import Address

if TYPE_CHECKING:
    from partitions.clients.kafka.security import Security
    from partitions.clients.tools.client_settings.renewal import CredentialFiles

DEFAULT_TIMEOUT_S = 10.0
DEFAULT_PATIENCE_S: Final = 30.0
TIMEOUT_MIN_S: Final = 0.1
TIMEOUT_MAX_S: Final = 3600
CERTIFICATE_SETTINGS: Final = (
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.keystore.location",
)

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
    credential_files: CredentialFiles | None = field(default=None, compare=False, repr=False)
    """The files from which the settings came, if there are any."""
    shared_security: Security | None = field(default=None, compare=False, repr=False)
    """What all connections of a long-running program use: see `connecting.long_running`."""
    patience_s: float = DEFAULT_PATIENCE_S
    """The longest wait for open transactions that hold back records. It is the timeout, if the user
    has given one."""
    response_bytes_max: int | None = None
    """Readers of records set this, because one batch may exceed the usual limit of a response."""

    @property
    def servers(self) -> str:
        """Return the addresses as a value for `bootstrap.servers`."""
        return ",".join(map(str, self.bootstrap))

    @property
    def has_certificate(self) -> bool:
        return any(name in CERTIFICATE_SETTINGS for name, _ in self.client_settings)

    @property
    def logs_in(self) -> bool:
        """Return whether the client identifies itself, with SASL or a certificate."""
        protocol = dict(self.client_settings).get("security.protocol", "").lower()
        return protocol.startswith("sasl_") or (protocol == "ssl" and self.has_certificate)

    def renewed(self) -> Target:
        """Return a copy with the certificates and passwords that are on disk now."""
        if self.credential_files is None:
            return self
        settings = dict(self.client_settings) | self.credential_files.current().settings
        return replace(self, client_settings=tuple(settings.items()))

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
