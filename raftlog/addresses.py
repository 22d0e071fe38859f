"""Parses and formats addresses as users write them: `host:port`, with an IPv6 host in brackets."""

import re
from ipaddress import IPv6Address, ip_address
from typing import Final, NamedTuple

from raftlog.errors import Misconfigured

_ADDRESS: Final = re.compile(r"(?:\[([0-9A-Za-z:.%_-]+)\]|([\w.-]*)):([0-9]{1,5})")
URL_CHARACTERS_MAX: Final = 1_000
_PLAIN_HOST: Final = re.compile(r"[\w.-]*")


class InvalidAddress(Misconfigured, ValueError):
    """A text that should be an address or a URL is malformed. The message shows the expected
    form."""


class Address(NamedTuple):
    """An address names the host and port of a listener, and prints as `host:port`."""

    host: str
    port: int

    def __str__(self) -> str:
        return "an unknown address" if self == NO_ADDRESS else join(self.host, self.port)


NO_ADDRESS = Address("", -1)
"""What Kafka's responses have in place of a broker's address if there is none."""


def split(address: str, *, to_bind: bool = False) -> tuple[str, int]:
    """Split `host:port` into its host, without brackets, and its port. Raises InvalidAddress.

    With `to_bind`, the host may be empty (all interfaces), and the port 0 (any free one).
    """
    if not isinstance(address, str):
        raise TypeError(f"an address is text, host:port, not {address!r}")
    match = _ADDRESS.fullmatch(address)
    if match is not None:
        host, port = match[1] or match[2], int(match[3])
        if (to_bind or (host and port)) and port < 65_536 and (":" in host or _is_valid(host)):
            return host, port
    is_ipv6 = address.count(":") > 1 and "/" not in address
    brackets = ", with an IPv6 host in brackets" if is_ipv6 else ""
    raise InvalidAddress(f"{address!r} is not an address: write host:port{brackets}")


def _is_valid(host: str) -> bool:
    """Return whether `host` is a valid name or IPv4 address, which needs no brackets."""
    try:
        host.encode("idna")
    except UnicodeError:  # for example, two dots in a row
        return False
    return _PLAIN_HOST.fullmatch(host) is not None


def is_address(text: str) -> bool:
    """Return whether `text` is a valid `host:port` to connect to."""
    try:
        split(text)
    except InvalidAddress:
        return False
    return True


def is_misspelt(text: str) -> bool:
    """Return whether `text` is a malformed address that an earlier release may have stored.

    Those releases accepted any host in brackets, and wrote it back without them.
    """
    host, _, port = text.rpartition(":")
    bracketed = f"[{host.removeprefix('[').removesuffix(']')}]:{port}"
    match = _ADDRESS.fullmatch(bracketed)
    return match is not None and ":" not in host and not _is_valid(match[1])


def is_name(host: str) -> bool:
    """Return whether `host` needs a DNS lookup, because it is neither an IP address nor empty."""
    try:
        ip_address(host)
    except ValueError:
        return bool(host)
    return False


def is_loopback(host: str) -> bool:
    """Return whether `host` is `localhost` or a loopback address, which only this machine can
    reach."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def normal_host(text: str) -> str:
    """Return the canonical spelling of an IP address, and any other text unchanged.

    An IPv6 address has several spellings, and an IPv6 socket reports an IPv4 client as
    `::ffff:a.b.c.d`, which becomes `a.b.c.d`.
    """
    try:
        address = ip_address(text)
    except ValueError:
        return text
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return str(mapped or address)


def join(host: str, port: int) -> str:
    """Format `host:port`, with brackets around an IPv6 host."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def client_url(url: str) -> str:
    """Validate an HTTP or HTTPS URL that is advertised to clients, and return its canonical form.
    Raises InvalidAddress."""
    scheme, _, address = url.removesuffix("/").partition("://")
    if scheme not in ("http", "https") or len(url) > URL_CHARACTERS_MAX or not is_address(address):
        raise InvalidAddress(f"{url!r} is not a URL for clients: write http[s]://host:port")
    host, _ = split(address)
    if not is_name(host) and ip_address(host).is_unspecified:
        raise InvalidAddress(f"clients cannot connect to {url}: give a name or an address")
    return f"{scheme}://{normal(address)}"


def normal(address: str) -> str:
    """Validate `host:port`, and return it without needless brackets or leading zeros in the
    port."""
    return join(*split(address))
