"""Defines the limits of one client connection, and the messages for when they are exceeded."""

from dataclasses import dataclass, replace

from partitions.protocol.wire import ApiKey
from raftlog.engine.network.handshake import MAGIC

MIB = 1024 * 1024


@dataclass(frozen=True, slots=True)
class SessionLimits:
    """Holds the limits on one client connection's requests and unsent responses."""

    request_bytes_max: int = 100 * MIB
    """socket.request.max.bytes: the largest frame, without its size prefix."""
    control_request_bytes_max: int = 10 * MIB
    """The limit for all requests but those that carry records: Produce, and quorate's own
    ImportBatches. It is lower than their limit because strings, unlike records, are copied and may
    be sent back."""
    in_flight_max: int = 100
    """At most this many requests of one connection are processed at a time."""
    unsent_bytes_max: int = 8 * MIB
    """Reading pauses at this many bytes of unsent responses. One response may exceed the limit."""
    request_bytes_setting: str = "socket.request.max.bytes"
    """Error messages name this setting as the source of `request_bytes_max`."""


def limits_for(request_bytes_max: int, setting: str) -> SessionLimits:
    """Derive a client connection's limits from `request_bytes_max`, the size of the largest
    request. Error messages name `setting` as the source of that size."""
    control_bytes = max(MIB, request_bytes_max // 10)
    return SessionLimits(request_bytes_max, control_bytes, request_bytes_setting=setting)


def too_large(key: ApiKey, size: int, limits: SessionLimits) -> str:
    """Return the error message for a request that exceeds the lower size limit for APIs that carry
    no records (`limits.control_request_bytes_max`)."""
    return (
        f"{key.name} request of {size} bytes is too large: {limits.control_request_bytes_max} are "
        f"allowed, a tenth of {limits.request_bytes_setting}"
    )


def unauthenticated_limits(limits: SessionLimits, request_bytes_max: int) -> SessionLimits:
    """Return the limits of a connection that has not authenticated yet, with a smaller frame
    size."""
    return replace(
        limits,
        request_bytes_max=min(request_bytes_max, limits.request_bytes_max),
        request_bytes_setting="sasl.server.max.receive.size",
    )


NOT_AUTHENTICATED = (
    "before authentication, or after the end of its session: clients of this listener need "
    "security.protocol, sasl.mechanism and their credentials"
)
"""When a client sends a request without being authenticated, the error message has the API's name
followed by this text."""


PROXY_STARTS = (b"PROX", b"\r\n\r\n")
"""The first four bytes of versions 1 and 2 of the PROXY protocol."""
PROXY_ADVICE = (
    "this looks like a header of the PROXY protocol, which brokers do not support: turn it off in "
    "the load balancer (send-proxy in HAProxy, proxy_protocol in nginx)"
)
_GUESSES = (
    *[(start, PROXY_ADVICE) for start in PROXY_STARTS],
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
    """Return the message that refuses an unsupported API or version, with a hint if a broker sent
    it."""
    name = ApiKey(key).name if key in ApiKey._value2member_map_ else "unknown API"
    guess = ""
    if key == _PEER_KEY:
        guess = (
            ": this looks like another broker's peer connection; peer.advertised.listener must "
            "name the port of peer.listener"
        )
    return f"{name} (key {key}) version {version} is not served{guess}"


def size_error(head: memoryview, size: int, limits: SessionLimits) -> str:
    """Return the message that refuses a frame's size, with a hint if `head` looks like another
    protocol."""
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
