"""Keeps one Python process of the tests away from servers that the tests did not start.

Python runs this file at its start if the folder is on PYTHONPATH. It imports nothing that a start
does not import anyway, because some tests count the modules of a command.
"""

import os
import sys

VARIABLE = "TEST_ISOLATION"
"""The fields of `Rules`, one on each line."""
DEFAULT_PORTS = frozenset((2379, 7001, 8080, 8081, 9092, 9093))
"""The ports at which a developer's own brokers, stores, consoles and registries listen."""
LOOKUPS = frozenset(("socket.getaddrinfo", "socket.gethostbyname"))
WATCHED = frozenset((*LOOKUPS, "socket.connect", "socket.sendto"))


def namespace() -> str:
    """The network namespace of this thread. It is empty on systems that have none."""
    try:
        return os.readlink("/proc/thread-self/ns/net")
    except OSError:
        return ""


def routes() -> list[tuple[str, int, int]]:
    """The interface, the network and the mask of each route of IPv4, in the kernel's byte order."""
    try:
        with open("/proc/thread-self/net/route", encoding="ascii") as file:
            rows = [line.split() for line in file][1:]
    except OSError:
        return []
    return [(row[0], int(row[1], 16), int(row[7], 16)) for row in rows]


def packed(host: str) -> bytes:
    """The bytes of a numeric address. They are empty for a name."""
    import _socket

    for family in (_socket.AF_INET, _socket.AF_INET6):
        try:
            return _socket.inet_pton(family, host.partition("%")[0])
        except OSError, ValueError:
            continue
    return b""


class Rules:
    """What the processes of one run of pytest may reach."""

    def __init__(self, report: str, held_port: str, namespace: str, interfaces: str) -> None:
        self.report = report
        self.held_port = int(held_port)
        self.namespace = namespace
        self.interfaces = interfaces.split()

    def audit(self, event: str, arguments: tuple) -> None:
        if "pip._internal" in sys.modules:  # pip needs its index.
            return
        if event in LOOKUPS:
            self.check_name(arguments[0])
        elif isinstance(address := arguments[1], tuple) and isinstance(address[0], str):
            self.check_address(address[0], address[1])

    def check_name(self, host: str | bytes | None) -> None:
        """Raise the error of an unknown name, unless the name is this machine's."""
        import _socket

        name = (host.decode(errors="replace") if isinstance(host, bytes) else host or "").lower()
        own = ("", "localhost", _socket.gethostname().lower())
        if name.removesuffix(".") in own or packed(name) or namespace() != self.namespace:
            return
        # These cannot exist (RFC 6761), so tests use them to see what an unknown name does.
        if not name.removesuffix(".").endswith(".invalid"):
            self.note(f"looked up the name {name!r}")
        raise _socket.gaierror(_socket.EAI_NONAME, "Name or service not known")

    def check_address(self, host: str, port: int) -> None:
        """Raise the error of a closed port, unless a test can have started a server there."""
        import errno

        if namespace() != self.namespace:
            return
        address = packed(host).removeprefix(bytes(10) + b"\xff\xff")
        if not address:
            self.check_name(host)
        elif self._is_on_a_link_of_a_test(address):
            return
        is_loopback = address[:1] == b"\x7f" or int.from_bytes(address) <= 1
        if port in DEFAULT_PORTS or not is_loopback:
            self.note(f"tried to reach {host}:{port}")
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))

    def _is_on_a_link_of_a_test(self, address: bytes) -> bool:
        number = int.from_bytes(address, sys.byteorder)
        return len(address) == 4 and any(
            interface not in self.interfaces and number & mask == network
            for interface, network, mask in routes()
        )

    def note(self, what: str) -> None:
        with open(self.report, "a", encoding="utf-8", errors="replace") as file:
            file.write(f"{' '.join(sys.orig_argv)[-200:]!r} {what}\n")

    def move_defaults(self, destination) -> None:
        """Commands without an address go to the port that pytest holds."""
        if namespace() == self.namespace:
            destination.KAFKA_PORT = destination.META_PORT = self.held_port

    def watch_librdkafka(self, module) -> None:
        """It looks up and connects in C, so the addresses are checked when a client is made."""
        for name in ("Producer", "Consumer", "_AdminClientImpl"):
            setattr(module, name, self._checked(getattr(module, name)))

    def _checked(self, base: type) -> type:
        def initialize(client, *given, **named):
            settings = {**(given[0] if given and isinstance(given[0], dict) else {}), **named}
            for server in str(settings.get("bootstrap.servers", "")).replace(",", " ").split():
                host, _, port = server.rpartition("://")[2].rpartition(":")
                self.check_address(*((host.strip("[]"), int(port)) if host else (port, 9092)))
            base.__init__(client, *given, **named)

        return type(base.__name__, (base,), {"__init__": initialize})


class AfterImport:
    """A finder that changes a module once it is loaded, before anything else sees the module."""

    def __init__(self, changes: dict) -> None:
        self._changes = changes

    def find_spec(self, name, path=None, target=None):
        change = self._changes.pop(name, None)
        if change is None:
            return None
        from importlib.util import find_spec

        spec = find_spec(name)
        if spec is not None:
            load = spec.loader.exec_module
            spec.loader.exec_module = lambda module: (load(module), change(module))[0]
        return spec


def inherited() -> Rules:
    return Rules(*os.environ[VARIABLE].split("\n"))


def install() -> Rules:
    rules = inherited()
    check = rules.audit
    sys.addaudithook(lambda event, arguments: event in WATCHED and check(event, arguments))
    changes = {
        "partitions.clients.tools.destination": rules.move_defaults,
        "confluent_kafka.cimpl": rules.watch_librdkafka,
    }
    early = sorted(changes.keys() & sys.modules.keys())
    assert not early, f"{early} was imported before the isolation of the tests"
    sys.meta_path.insert(0, AfterImport(changes))
    return rules


if __name__ == "sitecustomize" and VARIABLE in os.environ:
    install()
