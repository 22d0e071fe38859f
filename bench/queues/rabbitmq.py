"""Three RabbitMQ nodes on this machine, for quorum queues (Debian's package `rabbitmq-server`)."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from raftlog import free_ports

PROGRAMS = Path("/usr/lib/rabbitmq/bin")
NODES = [f"queue{number}@localhost" for number in range(3)]
START_S = 60


@contextmanager
def running(directory: Path) -> Iterator[str]:
    """The addresses for clients, separated by commas."""
    if not PROGRAMS.exists():
        raise SystemExit("RabbitMQ is not installed: apt-get install rabbitmq-server")
    names, *ports = free_ports.pick(1 + 2 * len(NODES))
    environment = _environment(directory, names)
    with ExitStack() as stack:
        # The nodes would start a name server that outlives them.
        _start(stack, directory, ["epmd", "-port", str(names), "-address", "127.0.0.1"], {})
        for node, port, distribution in zip(NODES, ports[::2], ports[1::2], strict=True):
            own = {
                "RABBITMQ_NODENAME": node,
                "RABBITMQ_DIST_PORT": str(distribution),
                "RABBITMQ_CONFIG_FILE": str(_configure(directory, node, port)),
            }
            _start(stack, directory, [str(PROGRAMS / "rabbitmq-server")], environment | own)
        for node in NODES:
            _control(environment, node, "wait", str(directory / f"{node}.pid"))
        _control(environment, NODES[0], "await_online_nodes", str(len(NODES)))
        yield ",".join([f"127.0.0.1:{port}" for port in ports[::2]])


def _environment(directory: Path, names: int) -> dict[str, str]:
    cookie = directory / ".erlang.cookie"
    cookie.write_text("benchmark")
    cookie.chmod(0o400)
    return {
        **os.environ,
        "HOME": str(directory),
        "ERL_EPMD_PORT": str(names),
        "RABBITMQ_MNESIA_BASE": str(directory),
        "RABBITMQ_LOG_BASE": str(directory),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(directory / "plugins"),
    }


def _configure(directory: Path, node: str, port: int) -> Path:
    file = directory / f"{node}.conf"
    cluster = "cluster_formation"
    lines = [
        f"listeners.tcp.1 = 127.0.0.1:{port}",
        f"{cluster}.peer_discovery_backend = classic_config",
        *[f"{cluster}.classic_config.nodes.{n} = {each}" for n, each in enumerate(NODES, 1)],
    ]
    file.write_text("\n".join(lines) + "\n")
    return file


def _control(environment: dict[str, str], node: str, *arguments: str) -> None:
    command = [str(PROGRAMS / "rabbitmqctl"), "-n", node, *arguments, "--timeout", str(START_S)]
    subprocess.run(command, env=environment, check=True, stdout=subprocess.DEVNULL)


def _start(
    stack: ExitStack, directory: Path, command: list[str], environment: dict[str, str]
) -> None:
    with (directory / "output.log").open("ab") as output:
        process = subprocess.Popen(
            command, env=environment or None, stdout=output, stderr=output, cwd=directory
        )
    stack.callback(process.wait, START_S)
    stack.callback(process.terminate)
