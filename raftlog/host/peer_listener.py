"""Opens the socket on which a node listens for its peers, and sets up its connections to them (a
`Mesh`), from the identity and voters stored in its data directory."""

import socket
from collections.abc import Callable

import trio

from raftlog import system
from raftlog.addresses import is_name, join
from raftlog.backoff import Backoff
from raftlog.disk.known_peers import KnownPeers
from raftlog.disk.properties import Properties
from raftlog.engine.network.handshake import hello_of
from raftlog.errors import Misconfigured
from raftlog.host.connecting import Found, Unresolved, resolve
from raftlog.host.forks import keep_from_children
from raftlog.host.limited_log import Complaints
from raftlog.host.mesh import Mesh, PeerAddress, PeerTls
from raftlog.host.reactor import TrioReactor
from raftlog.logs import get_logger
from raftlog.seams import FileSystem

log = get_logger()

BACKLOG = 512
RETRY_MIN_S = 0.1
RETRY_MAX_S = 2.0
REMINDER_S = 30.0
PENDING_BYTES_MAX = 64 * 1024 * 1024
FRAME_HEADERS_BYTES_MAX = 1024 * 1024


async def listen(
    host: str, port: int, setting: str = "", on_wait: Callable[[str], None] = lambda reason: None
) -> socket.socket:
    """Open a listening socket, or raise Misconfigured with the name of `setting`.

    A host name may not resolve yet, or may still resolve to the machine's former address. This then
    waits without a timeout, and reports the reason to the log and to `on_wait`.
    """
    if not is_name(host):
        return bind(host, port, setting)
    reason = f"the name server has not answered for {host} yet"
    changed = trio.Event()

    async def remind() -> None:
        nonlocal changed
        with trio.move_on_after(RETRY_MAX_S):
            await changed.wait()
        while True:
            changed = trio.Event()
            where = {"setting": setting} if setting else {}
            log.warning("waiting for the name to listen on", **where, reason=reason)
            on_wait(reason)
            with trio.move_on_after(REMINDER_S):
                await changed.wait()

    backoff = Backoff(RETRY_MIN_S, RETRY_MAX_S)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(remind)
        while True:
            try:
                own = _own_address(host, await resolve(host, port))
                break
            except Unresolved as error:
                if reason != (reason := str(error)):
                    changed.set()
            await trio.sleep(backoff.next())
        nursery.cancel_scope.cancel()
    return bind(own, port, setting)


def _own_address(host: str, found: Found) -> str:
    """Return the first address in `found` that this machine has, IPv4 first, or raise
    Unresolved."""
    ordered = [each[4] for each in sorted(found, key=lambda each: each[0] != socket.AF_INET)]
    addresses = [f"{ip}%{rest[-1]}" if rest and rest[-1] else ip for ip, _, *rest in ordered]
    for address in addresses:
        if system.is_own_address(address):
            return str(address)
    raise Unresolved(f"{host} is {', '.join(addresses)}, which is not an address of this machine")


def bind(host: str, port: int, setting: str = "") -> socket.socket:
    """Listen on an IP address, or on all IPv4 and IPv6 ones if it is empty. Raises
    Misconfigured."""
    both = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if both or ":" in host else socket.AF_INET
    sock = None
    try:
        sock = keep_from_children(socket.socket(family))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if both:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        # a link-local address only keeps its interface in the result of getaddrinfo
        sock.bind(socket.getaddrinfo(host, port)[0][4] if "%" in host else (host, port))
        sock.listen(BACKLOG)
    except OSError as error:
        if sock is not None:
            sock.close()
        raise Misconfigured(
            f"{setting and f'{setting}: '}cannot listen on {join(host, port)}: {error.strerror}. "
            "Is this node already running, or does the address belong to another machine?"
        ) from error
    return sock


def make_mesh(
    fs: FileSystem,
    properties: Properties,
    listener: socket.socket,
    reactor: TrioReactor,
    complaints: Complaints,
    payload_bytes_max: int,
    secret: str = "",
    tls: PeerTls | None = None,
    alternate_secret: str = "",
    secret_optional: bool = False,
) -> Mesh:
    """Create the `Mesh` that connects the node whose data directory is `fs` to its peers, beginning
    with the initial voters.

    `secret` is shared by all nodes, and "" turns authentication off. A node that dials this one may
    use `alternate_secret` instead. With `secret_optional`, other nodes may have none.
    """
    mesh = Mesh(
        hello_of(properties, reactor.random.getrandbits(63)),
        listener,
        KnownPeers(fs),
        voters=frozenset([voter.node_id for voter in properties.voters]),
        max_frame_bytes=payload_bytes_max + FRAME_HEADERS_BYTES_MAX,
        max_pending_bytes=PENDING_BYTES_MAX,
        run_pass=reactor.run_pass,
        complaints=complaints,
        secret=secret,
        alternate_secret=alternate_secret,
        secret_optional=secret_optional,
        tls=tls,
    )
    mesh.set_peers({v.node_id: PeerAddress(v.host, v.port) for v in properties.voters})
    return mesh
