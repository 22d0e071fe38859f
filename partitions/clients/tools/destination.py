"""Decides which cluster a command or `quorate.read_table` connects to, and with which client
settings.

An address that is given as an argument wins. Otherwise the environment variables, the client's
properties file and the profile (a cluster's saved address and credentials) have to agree, and the
default address is used only if none of them names one. The properties file's settings override the
profile's, and the option `-X` overrides both.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from metadata.input.text import printable
from partitions.clients.tools.addresses import KAFKA_PORT, META_PORT, parse_addresses, protocols_in
from partitions.clients.tools.client_settings import profiles, registries
from partitions.clients.tools.client_settings.registries import RegistrySettings
from partitions.clients.tools.errors import Failed, Invalid
from partitions.clients.tools.target import (
    BOOTSTRAP_VARIABLE,
    CLIENT_CONFIG_VARIABLE,
    META_VARIABLE,
    PROFILE_VARIABLE,
    Target,
)
from raftlog.addresses import Address, InvalidAddress, normal_host

if TYPE_CHECKING:
    from partitions.clients.tools.client_settings.client_files import ClientSettings
    from partitions.clients.tools.client_settings.renewal import CredentialFiles

_ADDRESSES: Final = "bootstrap.servers"
_ALTERNATIVES: Final = (
    ("ssl.ca.location", "ssl.ca.pem"),
    ("ssl.keystore.location", "ssl.certificate.location", "ssl.certificate.pem"),
    ("ssl.keystore.location", "ssl.key.location", "ssl.key.pem"),
)
"""Each tuple lists client settings that are alternative ways to supply one CA, certificate or key.
If an overriding source, such as the option `-X`, has one of them, all of that tuple are dropped
from the sources that it overrides."""


class ClusterChoice(NamedTuple):
    """The options with which a user selects a cluster. For an option that is None, the environment
    decides."""

    bootstrap: str | None = None
    registry: str | None = None
    profile: str | None = None
    client_config: Path | None = None
    client_settings: Sequence[tuple[str, str]] = ()


class CommandDestination(NamedTuple):
    """The addresses and settings with which a command connects to a cluster or to a key-value
    store."""

    addresses: tuple[Address, ...]
    origin: str
    """Where the addresses were configured, such as in a profile; empty for the command line."""
    settings: dict[str, str]
    """A cluster's client settings without the addresses, or the profile's QUORATE_META variables
    for a key-value store."""
    warnings: tuple[str, ...] = ()
    registry: RegistrySettings = RegistrySettings()
    credential_files: CredentialFiles | None = None

    def target(self, timeout_s: float) -> Target:
        """Return the `Target` that operations need, with `timeout_s` as the request timeout."""
        settings = tuple(self.settings.items())
        return Target(self.addresses, timeout_s, settings, self.registry, self.credential_files)

    def __str__(self) -> str:
        origin = f" ({self.origin})" if self.origin else ""
        return printable(",".join(map(str, self.addresses)) + origin)


class _Named(NamedTuple):
    """An unparsed list of addresses, with the name of its source, such as a profile or a
    variable."""

    origin: str
    text: str


def cluster_of(choice: ClusterChoice) -> CommandDestination:
    """Return the addresses and client settings of the Kafka cluster that the user means, by the
    command-line options in `choice`, the environment and any saved profile. Raises Failed and
    InvalidFile."""
    named, layers, profile, is_chosen = _places(choice)
    if not named and is_chosen:
        raise _usage(f"{layers[0].origin} has no address of a cluster: give --bootstrap")
    found = _cluster(named, layers, profile, "--bootstrap")
    return found._replace(registry=_registry(choice, named, layers))


def registry_of(choice: ClusterChoice) -> CommandDestination:
    """Resolve the options of a command that only uses a schema registry. The result has client
    settings and the registry's settings, but no broker addresses."""
    named, layers, profile, _ = _places(choice)
    found = _cluster([], layers, profile, "")
    return found._replace(addresses=(), registry=_registry(choice, named, layers))


def _registry(
    choice: ClusterChoice, clusters: list[_Named], layers: list[ClientSettings]
) -> RegistrySettings:
    """Collect the schema registry's URLs and settings from the command line, the environment, the
    client's properties file and the saved profile.

    The default URL is allowed only if the cluster is at the default address too. Otherwise records
    could be decoded with another cluster's registry, where their schema ids mean other schemas.
    """
    settings = registries.taken_from(merged([each.settings for each in layers]))
    named = [(each.origin, each.settings.get(registries.URL, "")) for each in layers[::-1]]
    named.append((registries.VARIABLE, os.environ.get(registries.VARIABLE, "")))
    named = [(origin, text) for origin, text in named if text.strip()]
    if choice.registry is not None:
        named = [("", choice.registry)]
    elif named and named[0][0] == "-X":
        named = named[:1]
    is_local = True
    for _, text in clusters:
        with suppress(InvalidAddress):
            is_local &= ("127.0.0.1", KAFKA_PORT) in map(
                _compared, parse_addresses(text, KAFKA_PORT)
            )
    return RegistrySettings(tuple(named), tuple(settings.items()), is_local and not named)


def _places(
    choice: ClusterChoice,
) -> tuple[list[_Named], list[ClientSettings], profiles.Profile | None, bool]:
    """Collect what the command line, the environment and the user's files say about which cluster
    to use.

    Return four things: each place that names broker addresses; the client settings from each place,
    lowest precedence first; the profile (a cluster's saved address and credentials), if any; and
    whether the user named that profile explicitly.
    """
    typed = typed_settings(choice.client_settings)
    file = choice.client_config or os.environ.get(CLIENT_CONFIG_VARIABLE)
    layers = [_of_file(file)] if file else []
    # A file with an address describes a cluster of its own, to which the current profile's password
    # does not belong.
    has_address = layers and layers[0].settings.get(_ADDRESSES)
    profile, is_chosen = _profile(choice.profile, implied=not has_address)
    if profile is not None:
        layers.insert(0, _of_profile(profile))
    named = [_Named(each.origin, each.settings.get(_ADDRESSES, "")) for each in layers[::-1]]
    named.append(_Named(BOOTSTRAP_VARIABLE, os.environ.get(BOOTSTRAP_VARIABLE, "")))
    if typed is not None:
        layers.append(typed)
    first = choice.bootstrap
    if first is None and typed is not None:
        first = typed.settings.get(_ADDRESSES)
    named = [each for each in named if each.text.strip()] if first is None else [_Named("", first)]
    return named, layers, profile, is_chosen


def other_cluster(
    addresses: str | None, profile_name: str | None, file: Path | None, option: str
) -> CommandDestination:
    """Resolve a command's second cluster, whose addresses are given with the option `option`. The
    environment and the current profile are ignored, because they describe the first cluster."""
    profile = None if profile_name in (None, profiles.NONE) else profiles.load(profile_name or "")
    layers = [_of_profile(profile)] if profile is not None else []
    layers += [_of_file(file)] if file else []
    named = [_Named(each.origin, each.settings.get(_ADDRESSES, "")) for each in layers[::-1]]
    named = named if addresses is None else [_Named(option, addresses)]
    if not (named := [each for each in named if each.text.strip()]):
        raise _usage(f"the second cluster has no address: give {option}")
    return _cluster(named, layers, profile, option)


def _cluster(
    named: list[_Named], layers: list[ClientSettings], profile: profiles.Profile | None, option: str
) -> CommandDestination:
    from partitions.clients.tools.client_settings.key_stores import with_contents
    from partitions.clients.tools.client_settings.renewal import CredentialFiles

    settings = merged([each.settings for each in layers])
    settings.pop(_ADDRESSES, None)
    registries.taken_from(settings)
    addresses, origin = _agreed(named, KAFKA_PORT, option)
    _check_protocol(named, settings)
    warnings = [text for each in layers for text in each.warnings()]
    warnings += [*_unprotected(settings), *_exposed(profile)]
    settings = with_contents(settings)
    files = CredentialFiles(layers, merged, settings) if "security.protocol" in settings else None
    return CommandDestination(addresses, origin, settings, tuple(warnings), credential_files=files)


def store_of(addresses: Sequence[str], profile_name: str | None) -> CommandDestination:
    """Return the addresses and settings of the key-value store that the user means, by `addresses`,
    the environment, or the saved profile `profile_name`. Raises Failed and InvalidFile."""
    profile, is_chosen = _profile(profile_name, implied=True)
    variables = {} if profile is None else profile.meta
    origin = "" if profile is None else f"profile {profile.name}"
    named = [
        _Named(origin, variables.get(META_VARIABLE, "")),
        _Named(META_VARIABLE, os.environ.get(META_VARIABLE, "")),
    ]
    named = [each for each in named if each.text.strip()]
    if addresses:
        named = [_Named("", ",".join(addresses))]
    if not named and is_chosen:
        raise _usage(f"{origin} has no address of a store: give --address")
    return CommandDestination(*_agreed(named, META_PORT, "--address"), variables, _exposed(profile))


def has_profile() -> bool:
    """Return whether a command without options would use a profile (a cluster's saved address and
    credentials), because QUORATE_PROFILE names one or one is set as current."""
    return (os.environ.get(PROFILE_VARIABLE) or profiles.current()) not in (None, profiles.NONE)


def is_preset() -> bool:
    """Return whether an environment variable names bootstrap addresses or a client's properties
    file. A command without options may then connect to a cluster other than the default one."""
    return any(map(os.environ.get, (BOOTSTRAP_VARIABLE, CLIENT_CONFIG_VARIABLE)))


def typed_settings(given: Sequence[tuple[str, str]]) -> ClientSettings | None:
    """Validate the client settings that the user has given with the option `-X`, and translate them
    to librdkafka's names. Return None if there are none."""
    if not given:
        return None
    from metadata.input.properties import Property
    from partitions.clients.tools.client_settings.client_files import translated

    return translated([Property(name, text, 0) for name, text in given], "-X", typed=True)


def merged(layers: Sequence[dict[str, str]]) -> dict[str, str]:
    """Merge client settings from several sources, such as a saved profile and a properties file. A
    later dict in `layers` overrides an earlier one."""
    found: dict[str, str] = {}
    for layer in layers:
        replaced = {name for some in _ALTERNATIVES if layer.keys() & some for name in some}
        found = {name: text for name, text in found.items() if name not in replaced} | layer
    return found


def _usage(message: str) -> Failed:
    return Invalid(printable(message))


def _profile(given: str | None, *, implied: bool) -> tuple[profiles.Profile | None, bool]:
    """Load the profile (a cluster's saved address and credentials) that `given` or QUORATE_PROFILE
    names. If neither names one and `implied` is set, load the user's current profile.

    Return the profile or None, and whether it was named explicitly.
    """
    chosen = (os.environ.get(PROFILE_VARIABLE) or None) if given is None else given
    name = profiles.current() if chosen is None and implied else chosen
    if name is None or name == profiles.NONE:
        return None, False
    return profiles.load(name), chosen is not None


def _of_file(path: str | Path) -> ClientSettings:
    from metadata.input.files import expanded
    from partitions.clients.tools.client_settings.client_files import read_client_file

    return read_client_file(expanded(path))


def _of_profile(profile: profiles.Profile) -> ClientSettings:
    from metadata.input.properties import Property
    from partitions.clients.tools.client_settings.client_files import translated

    given = [Property(name, value, 0) for name, value in profile.settings.items()]
    return translated(given, f"profile {profile.name}")._replace(
        files=(str(profiles.path_of(profile.name)),),
        read_again=lambda: _of_profile(profiles.load(profile.name)),
    )


def _agreed(named: list[_Named], port: int, option: str) -> tuple[tuple[Address, ...], str]:
    """`named` has lists of server addresses from several places, such as an environment variable
    and a saved profile. Return the addresses that are in all of them, and the name of the first
    place.

    Raises Invalid if they share no address. Without any list, return `port` on this machine.
    """
    if not named:
        return (Address("127.0.0.1", port),), "the default"
    lists = []
    for origin, text in named:
        try:
            lists.append(parse_addresses(text, port))
        except InvalidAddress as error:
            raise _usage(f"{origin or option}: {str(error)[:200]}") from error
    common = set.intersection(*({_compared(each) for each in some} for some in lists))
    if not common:
        places = " and ".join(f"{origin} names {text}" for origin, text in named)
        raise _usage(f"which address is meant? {places}. Give {option}, or remove one of them")
    return tuple(each for each in lists[0] if _compared(each) in common), named[0].origin


def _compared(address: Address) -> tuple[str, int]:
    host = normal_host(address.host).lower()
    return "127.0.0.1" if host == "localhost" else host, address.port


def _check_protocol(named: list[_Named], settings: dict[str, str]) -> None:
    """Reject an address such as SSL://host while TLS is off. Kafka clients ignore the prefix, so
    the user would wrongly believe that the connection is encrypted."""
    protocol = settings.get("security.protocol", "PLAINTEXT").upper()
    for origin, text in named:
        for wanted in sorted(protocols_in(text)):
            if wanted.endswith("SSL") and not protocol.endswith("SSL"):
                raise _usage(
                    f"{origin or '--bootstrap'} has {wanted}://, but security.protocol is "
                    f"{protocol}: set it to {wanted}"
                )


def _unprotected(settings: dict[str, str]) -> list[str]:
    unused = [name for name in settings if name.startswith(("ssl.", "sasl."))]
    if not unused or "security.protocol" in settings:
        return []
    return [
        f"security.protocol is not set, so there is no TLS and no authentication, despite "
        f"{unused[0]}"
    ]


def _exposed(profile: profiles.Profile | None) -> tuple[str, ...]:
    if profile is None or not profiles.is_exposed(profile.name):
        return ()
    return (f"other users have access to {profiles.path_of(profile.name)}: give it the mode 0600",)
