"""Works out from the settings which schema registry a command uses, with TLS and credentials."""

import re
import ssl
from base64 import b64encode
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Final, NamedTuple
from urllib.parse import quote, unquote, urlsplit

from partitions.clients.kafka.security import Authenticator
from partitions.clients.kafka.security.authentication import Bearer, Password
from partitions.clients.tools.client_settings import dev_registry, registries
from partitions.clients.tools.client_settings.registries import PREFIX, SOURCE, TOKEN, USER_INFO
from partitions.clients.tools.errors import Failed, Invalid
from partitions.clients.tools.target import Target
from raftlog.addresses import Address

NAME_IT: Final = (
    f"give --schema-registry, or set {registries.VARIABLE}, or {registries.URL} in the profile or "
    "the client file"
)
_INHERITED: Final = (
    *("ssl.ca.location", "ssl.ca.pem", "ssl.certificate.pem", "ssl.key.pem", "ssl.key.password"),
    *("ssl.certificate.location", "ssl.key.location", "ssl.truststore.password"),
    *("ssl.keystore.location", "ssl.keystore.password"),
)


class RegistryServer(NamedTuple):
    """The parsed URL of one instance of a schema registry."""

    address: Address
    is_tls: bool
    path: str
    user_info: str = ""

    def __str__(self) -> str:
        return f"{'https' if self.is_tls else 'http'}://{self.address}{self.path}"

    @property
    def is_private(self) -> bool:
        """Return whether a password is safe from eavesdropping: the server has TLS or is local."""
        try:
            return self.is_tls or ip_address(self.address.host).is_loopback
        except ValueError:
            return self.address.host == "localhost"


@dataclass(frozen=True)
class RegistryAccess:
    """The addresses, timeout, TLS context and credentials for requests to a schema registry."""

    servers: tuple[RegistryServer, ...]
    origin: str
    timeout_s: float
    tls: ssl.SSLContext | None = None
    authorization: str | None = field(default=None, repr=False)
    """The Authorization header with the registry's own credentials, sent with every request."""
    kafka_authenticator: Callable[[], Authenticator | None] = lambda: None
    """Returns the user's Kafka credentials, which are only sent after a 401 from the registry."""
    inherits: bool = False
    """Whether the user has configured SASL_INHERIT, Confluent's setting for using the Kafka
    credentials for the schema registry too. They may then be sent even without TLS."""

    def __str__(self) -> str:
        return ",".join(map(str, self.servers)) + (f" ({self.origin})" if self.origin else "")


def registry_of(target: Target) -> RegistryAccess:
    """Return how to reach the schema registry of the cluster `target`, without connecting yet.

    Raises Invalid if no registry is known, or a setting is wrong.
    """
    servers, origin = _agreed(target.registry)
    own, kafka = dict(target.registry.settings), dict(target.client_settings)
    source = own.get(SOURCE, "").upper()
    if source not in ("", "URL", "USER_INFO", "SASL_INHERIT"):
        raise _usage(f"client setting {SOURCE}: must be USER_INFO, URL or SASL_INHERIT")

    def kafka_authenticator() -> Authenticator | None:
        from partitions.clients.tools.client_settings.security import parse

        is_sasl = kafka.get("security.protocol", "").lower().startswith("sasl")
        plain = dict(target.renewed().client_settings) | {"security.protocol": "sasl_plaintext"}
        return parse(plain, target.timeout_s).authenticator if is_sasl else None

    return RegistryAccess(
        servers,
        origin,
        target.timeout_s,
        _tls(own, kafka, target.timeout_s) if any(each.is_tls for each in servers) else None,
        None if source == "SASL_INHERIT" else _authorization(own, servers),
        kafka_authenticator,
        source == "SASL_INHERIT",
    )


def authorization_of(authenticator: Authenticator | None) -> str | None:
    """Return the HTTP Authorization header for Kafka credentials, or None if HTTP has no
    equivalent."""
    if isinstance(authenticator, Password):
        return _basic(f"{authenticator.user}:{authenticator.password}")
    return f"Bearer {authenticator.token()}" if isinstance(authenticator, Bearer) else None


def _basic(user_info: str) -> str:
    return f"Basic {b64encode(user_info.encode(errors='surrogateescape')).decode()}"


def _authorization(own: Mapping[str, str], servers: tuple[RegistryServer, ...]) -> str | None:
    if token := own.get(TOKEN):
        if not re.fullmatch("[!-~]+", token):
            raise _usage(f"client setting {TOKEN}: must have only visible ASCII characters")
        return f"Bearer {token}"
    user_info = next((each.user_info for each in servers if each.user_info), own.get(USER_INFO))
    if user_info and ":" not in user_info:
        raise _usage(
            f"the registry's credentials, in its URL or in {USER_INFO}, must be NAME:PASSWORD"
        )
    return _basic(user_info) if user_info else None


def _tls(own: Mapping[str, str], kafka: Mapping[str, str], timeout_s: float) -> ssl.SSLContext:
    """Return the TLS context for the registry.

    Without TLS settings of its own, it uses the Kafka client's, and also trusts the system's CAs.
    """
    from partitions.clients.tools.client_settings.security import parse

    given = {
        name.removeprefix(PREFIX): value
        for name, value in own.items()
        if name.startswith(f"{PREFIX}ssl.")
    }
    settings = given or {name: kafka[name] for name in _INHERITED if name in kafka}
    try:
        context = parse(settings | {"security.protocol": "ssl"}, timeout_s).tls
    except Failed as error:
        which = f"the registry's TLS settings, whose names begin with {PREFIX}ssl., are wrong: "
        raise _usage(which + error.message if given else error.message) from None
    assert context is not None
    if not given:
        context.load_default_certs()
    return context


def _agreed(given: registries.RegistrySettings) -> tuple[tuple[RegistryServer, ...], str]:
    if not given.named:
        if not given.is_default:
            raise _usage(f"no schema registry is known for this cluster: {NAME_IT}")
        if url := dev_registry.url():
            return (_server(url, ""),), "of `quorate dev`"
        return (_server(registries.DEFAULT_URL, ""),), registries.DEFAULT_ORIGIN
    lists = [
        [_server(url.strip(), origin) for url in text.split(",")] for origin, text in given.named
    ]
    common = set.intersection(*({_compared(each) for each in some} for some in lists))
    if not common:
        places = " and ".join(
            f"{origin} names {some[0]}"
            for (origin, _), some in zip(given.named, lists, strict=True)
        )
        raise _usage(
            f"which registry is meant? {places}. Give --schema-registry, or remove one of them"
        )
    return tuple(each for each in lists[0] if _compared(each) in common), given.named[0][0]


def _compared(server: RegistryServer) -> str:
    return str(server).replace("//localhost:", "//127.0.0.1:")


def _server(url: str, origin: str) -> RegistryServer:
    """Parse a registry's URL. A host without a scheme defaults to HTTP on port 8081."""
    has_scheme = "://" in url
    try:
        parts = urlsplit(url if has_scheme else f"http://{url}")
        port = parts.port
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.query:
            raise ValueError(url)
    except ValueError:
        cause = "the registry's address is not a URL such as https://registry.example:8081"
        raise _usage(f"{origin or '--schema-registry'}: {cause}") from None
    is_tls = parts.scheme == "https"
    default = 443 if is_tls else 80 if has_scheme else 8081
    path, user_info = quote(parts.path.rstrip("/"), "/%"), unquote(parts.netloc.rpartition("@")[0])
    return RegistryServer(Address(parts.hostname, port or default), is_tls, path, user_info)


def _usage(message: str) -> Failed:
    return Invalid(message)
