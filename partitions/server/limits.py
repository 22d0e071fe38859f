"""Limits of one client connection, and the messages when they are exceeded."""

from __future__ import annotations

from dataclasses import dataclass, replace

from partitions.wire import ApiKey
from raftlog.engine.network.handshake import MAGIC

MIB = 1024 * 1024


@dataclass(frozen=True, slots=True)
class SessionLimits:
    """The limits of one connection."""

    request_bytes_max: int = 100 * MIB
    """socket.request.max.bytes: the largest frame, without its size prefix."""
    control_request_bytes_max: int = 10 * MIB
    """The largest request of a served API that has no records. Its strings are copied and may be
    sent back, unlike the records of Produce and ImportBatches."""
    in_flight_max: int = 100
    """Requests being processed."""
    unsent_bytes_max: int = 8 * MIB
    """Bytes of unsent responses; exceeded by at most one response."""
    request_bytes_setting: str = "socket.request.max.bytes"
    """The setting of `request_bytes_max`."""


def limits_for(request_bytes_max: int, setting: str) -> SessionLimits:
    """The limits that follow from the largest frame; `setting` says where that comes from."""
    control_bytes = max(MIB, request_bytes_max // 10)
    return SessionLimits(request_bytes_max, control_bytes, request_bytes_setting=setting)


def too_large(key: ApiKey, size: int, limits: SessionLimits) -> str:
    """The reason for refusing a request above `control_request_bytes_max`."""
    return (
        f"{key.name} request of {size} bytes is too large: {limits.control_request_bytes_max} are "
        f"allowed, a tenth of {limits.request_bytes_setting}"
    )


def unauthenticated_limits(limits: SessionLimits, request_bytes_max: int) -> SessionLimits:
    """The limits of a connection without authentication."""
    return replace(
        limits,
        request_bytes_max=min(request_bytes_max, limits.request_bytes_max),
        request_bytes_setting="sasl.server.max.receive.size",
    )


NOT_AUTHENTICATED = (
    "before authentication, or after the end of its session: clients of this listener need "
    "security.protocol, sasl.mechanism and their credentials"
)
"""Why a request was refused, after the name of its API."""


_GUESSES = (
    (
        b"\x16\x03",
        "this looks like TLS, but this port has none: "
        "set security.protocol to PLAINTEXT or SASL_PLAINTEXT",
    ),
    (b"GET ", "this looks like HTTP"),
    (b"POST", "this looks like HTTP"),
    (b"HEAD", "this looks like HTTP"),
    (b"PUT ", "this looks like HTTP"),
)


_PEER_KEY = int.from_bytes(MAGIC[:2], "big")


def unserved(key: int, version: int) -> str:
    """The reason for refusing a request of this API, with a guess at the sender."""
    name = ApiKey(key).name if key in ApiKey._value2member_map_ else "unknown API"
    guess = ""
    if key == _PEER_KEY:
        guess = (
            ": this looks like another broker's peer connection; peer.advertised.listener must "
            "name the port of peer.listener"
        )
    return f"{name} (key {key}) version {version} is not served{guess}"


def size_error(head: memoryview, size: int, limits: SessionLimits) -> str:
    """The reason for refusing a frame of `size` bytes that begins with `head`, with a guess at the
    cause."""
    start = bytes(head[:4])
    for prefix, guess in _GUESSES:
        if start.startswith(prefix):
            return f"the first bytes are not a frame size: {guess}"
    if size > limits.request_bytes_max:
        return (
            f"a frame of {size} bytes is larger than {limits.request_bytes_setting} "
            f"({limits.request_bytes_max})"
        )
    return f"a frame of {size} bytes is too short for a request header"
