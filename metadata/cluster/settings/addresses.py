"""Parses the addresses in settings: listeners, the peer listener, and the initial voters.

The syntax is Kafka's: `NAME://host:port`, with an IPv6 host in brackets, and an empty host for all
interfaces. Port 0 asks the system for a free port, and is only valid for binding.
"""

import re
from base64 import urlsafe_b64decode
from binascii import Error as Base64Error
from typing import NamedTuple

from raftlog.addresses import join, split

WILDCARDS = ("", "0.0.0.0", "::")
"""The hosts that mean "all interfaces". A listener can bind to them, but not advertise them."""

_LISTENER = re.compile(r"([A-Za-z][A-Za-z0-9_-]{0,63})://(.*)")


class Endpoint(NamedTuple):
    """Where a listener binds, or what is advertised for it."""

    name: str
    """The listener's name is in upper case, and is "PEER" for the peer listener."""
    host: str
    """The host has no brackets. An empty string means all interfaces."""
    port: int

    @property
    def wildcard(self) -> bool:
        """True when the host names all interfaces and no particular machine."""
        return self.host in WILDCARDS

    @property
    def address(self) -> str:
        """Return `host:port`, with brackets around an IPv6 host."""
        return join(self.host, self.port)


class VoterAddress(NamedTuple):
    """An initial voter of the metadata quorum."""

    node: int
    host: str
    """The host of its peer listener."""
    port: int
    directory: bytes | None
    """The 16-byte id of its data directory, if given. It exists only once that is formatted."""


def parse_address(text: str) -> tuple[str, int]:
    """Parse a `host:port` to bind to. Raises ValueError with the reason if it is invalid."""
    return split(text.strip(), to_bind=True)


def parse_endpoint(text: str) -> Endpoint:
    """Parse `NAME://host:port`. Raises ValueError with the reason if it is invalid."""
    match = _LISTENER.fullmatch(text.strip())
    if match is None:
        raise ValueError(f"{text!r} is not NAME://host:port")
    return Endpoint(match[1].upper(), *parse_address(match[2]))


def parse_endpoints(text: str) -> tuple[Endpoint, ...]:
    """Parse a comma-separated list of endpoints, whose names must differ."""
    endpoints = tuple([parse_endpoint(part) for part in text.split(",")])
    names = [endpoint.name for endpoint in endpoints]
    doubled = sorted({name for name in names if names.count(name) > 1})
    if doubled:
        raise ValueError(f"listener name {doubled[0]} is used twice")
    return endpoints


def parse_advertised(text: str) -> tuple[Endpoint, ...]:
    """Parse a list of advertised endpoints, none of which may have a wildcard host or port 0."""
    endpoints = parse_endpoints(text)
    for endpoint in endpoints:
        require_reachable(endpoint)
    return endpoints


def require_reachable(endpoint: Endpoint) -> None:
    """Raise ValueError if the endpoint has a wildcard host or port 0, so nobody could connect to
    it."""
    if endpoint.wildcard:
        raise ValueError(
            f"{endpoint.name} would advertise {endpoint.host or 'an empty host'!r}, which "
            "clients cannot connect to: give a host name or an address"
        )
    if endpoint.port == 0:
        raise ValueError(f"{endpoint.name} would advertise port 0: give the port")


def parse_voters(text: str) -> tuple[VoterAddress, ...]:
    """Parse `node@host:port[:directory],...`. The node ids must all differ."""
    voters = tuple([_voter(part.strip()) for part in text.split(",")])
    if len({voter.node for voter in voters}) < len(voters):
        raise ValueError("a node id is given twice")
    return voters


def _voter(text: str) -> VoterAddress:
    node, at, rest = text.partition("@")
    match = re.fullmatch(r"(.*:[0-9]{1,5})(?::([A-Za-z0-9_-]{22,32}))?", rest)
    if not at or not re.fullmatch(r"[0-9]{1,10}", node) or match is None:
        raise ValueError(f"{text!r} is not node@host:port or node@host:port:directory")
    endpoint = Endpoint(f"voter {node}", *parse_address(match[1]))
    require_reachable(endpoint)
    directory = None if match[2] is None else parse_directory(match[2])
    return VoterAddress(int(node), endpoint.host, endpoint.port, directory)


def parse_directory(text: str) -> bytes:
    """Parse a directory id: 32 hexadecimal digits or, as in Kafka, 22 characters of URL-safe
    base64."""
    try:
        value = bytes.fromhex(text) if len(text) == 32 else urlsafe_b64decode(text + "==")
    except ValueError, Base64Error:
        value = b""
    if len(value) != 16:
        raise ValueError(f"{text!r} is not a directory id (32 hexadecimal digits)")
    return value
