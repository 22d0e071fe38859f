"""A service is an HTTP process that `quorate dev` runs beside the brokers, such as the console.

A service costs nothing until it is used. Its port is open from the start, but its process only
starts at the first connection, and inherits the socket.
"""

import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from subprocess import Popen
from typing import Final

from cli.dev import ports, security
from cli.dev.plan import HOST, DevPlan
from cli.supervision import processes
from partitions.clients.tools.client_settings import registries
from partitions.clients.tools.provisioning.security import ADMIN, ALICE
from partitions.clients.tools.target import BOOTSTRAP_VARIABLE, CLIENT_CONFIG_VARIABLE
from raftlog import launcher
from raftlog.addresses import Address

BACKLOG: Final = 1024
CONSOLE: Final = "console"
CONSOLE_PORT: Final = 8080
REGISTRY: Final = "schema_registry"
REGISTRY_PORT: Final = 8081
_UNSET: Final = (
    CLIENT_CONFIG_VARIABLE,
    BOOTSTRAP_VARIABLE,
    registries.VARIABLE,
)
"""Variables that are cleared for the console and the schema registry, because the user's values may
point to another cluster."""


@dataclass
class Service:
    """A service is a command that is started on demand. Its port stays open until `close`.

    The command must take the options of `cli.commands.listening`.
    """

    name: str
    """For example `console`. It names the log file, and the key of the URL in the JSON of
    `--ready-file`."""
    port: int
    """A free port is picked instead if this is 0, or if it is taken and the user did not choose
    it."""
    words: Sequence[str]
    """The command's arguments after `quorate`."""
    descriptors: Sequence[int] = ()
    """The process inherits these file descriptors besides its listening socket."""
    scheme: str = "http"
    option: str = ""
    """The option with which the user chose the port, or empty for a default. If it is set, a port
    that is in use is an error."""
    listener: socket.socket = field(init=False)
    taken_port: int | None = field(init=False, default=None)
    """The wanted port, if it was taken and another one is used."""

    def __post_init__(self) -> None:
        try:
            if self.port and (problem := ports.try_to_listen(Address(HOST, self.port))):
                raise problem
            self.listener = socket.create_server((HOST, self.port), backlog=BACKLOG)
        except OSError as error:
            if self.option:
                advice = f"{self.option} 0 picks a free one"
                raise ports.refusal(Address(HOST, self.port), error, advice) from None
            self.taken_port = self.port
            self.listener = socket.create_server((HOST, 0), backlog=BACKLOG)
        self.port = self.listener.getsockname()[1]

    @property
    def url(self) -> str:
        """Return the service's base URL, without a trailing slash."""
        return f"{self.scheme}://{HOST}:{self.port}"

    def start(self, plan: DevPlan) -> Popen[bytes]:
        """Start the service's process, and pass it the listening socket."""
        own = self.listener.fileno()
        command = launcher.quorate(*self.words, "--listen-fd", str(own), "--stop-with-stdin")
        environment = dict.fromkeys(_UNSET, "")
        return processes.start(
            plan.log_of(self.name), command, environment, [own, *self.descriptors]
        )

    def refuse(self, sentence: str) -> None:
        """Respond with HTTP 503 and this message to all connections that are queued on the
        service's port, after the service's process has failed."""
        self.listener.setblocking(False)
        head = "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain; charset=utf-8\r\n"
        head += "X-Content-Type-Options: nosniff\r\nConnection: close\r\n"
        for _ in range(BACKLOG):
            try:
                connection, _ = self.listener.accept()
            except OSError:  # nobody is left
                return
            with connection, suppress(OSError):
                connection.setblocking(False)
                connection.send(f"{head}\r\n{sentence}\n".encode(errors="replace"))
                connection.recv(1 << 16)  # closing with unread input would reset it

    def close(self) -> None:
        """Close the service's listening socket."""
        self.listener.close()


def wanted_port(plan: DevPlan, chosen: int | None, usual: int) -> int:
    """Return the port for a dev cluster's console or schema registry.

    That is `chosen` if the user gave one. Otherwise it is `usual` if the cluster is on the default
    Kafka port, and 0 (any free port) if not.
    """
    if chosen is not None:
        return chosen
    return usual if plan.is_default else 0


def target_words(plan: DevPlan) -> list[str]:
    """Return the options that point a command to this cluster, whatever the user's profile."""
    return ["--bootstrap", plan.bootstrap, "--profile", "none"]


def console(plan: DevPlan, controls: int, registry_url: str | None, port: int | None) -> Service:
    """Return the `Service` that runs the web console of a dev cluster. Its command line has no
    Kafka credentials, so users log in with their own.

    `controls` is the file descriptor of the socket over which the console asks `quorate dev` to
    kill or restart brokers.
    """
    settings: Mapping[str, str] = {}
    if plan.secure:
        settings = security.client_settings(plan, ALICE)
    public = [
        f"-X{k}={v}" for k, v in settings.items() if k not in ("sasl.username", "sasl.password")
    ]
    metrics = [f"--metrics={broker.admin}" for broker in plan.brokers]
    words = [CONSOLE, *target_words(plan), *public, *metrics, "--dev-fd", str(controls)]
    words += ["--schema-registry", registry_url] if registry_url else []
    option = "--console-port" if port else ""
    return Service(CONSOLE, wanted_port(plan, port, CONSOLE_PORT), words, [controls], option=option)


def registry(plan: DevPlan, port: int | None) -> Service:
    """Define the schema registry's service.

    In a secure cluster it authenticates as the admin, and serves with the first broker's
    certificate.
    """
    words = ["registry", "serve", *target_words(plan), "--timeout", "60"]
    words += ["--replication-factor", str(min(3, len(plan.brokers)))]
    if plan.secure:
        certificate = security.directory(plan) / f"broker-{plan.brokers[0].id}.pem"
        words += ["--tls-cert", str(certificate)]
        words += ["--client-config", str(security.client_config(plan, ADMIN))]
    scheme = "https" if plan.secure else "http"
    option = "--registry-port" if port else ""
    wanted = wanted_port(plan, port, REGISTRY_PORT)
    return Service(REGISTRY, wanted, words, scheme=scheme, option=option)
