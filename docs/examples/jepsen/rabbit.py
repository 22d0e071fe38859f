"""An adapter of `quorate jepsen` for RabbitMQ's quorum queues. It needs `pip install pika`."""

import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pika
from pika.exceptions import AMQPError
from quorate.suite import Failed, Option, Processes, Unknown


class Rabbit(Processes):
    kinds = frozenset(["total-queue"])
    optional_operations = frozenset(["abandon"])
    server = Option("/usr/lib/rabbitmq/bin/rabbitmq-server", "the program")

    def name(self, node: int) -> str:
        return f"rabbit{node}@{self.links.address(node)}"

    def data_directory(self, node: int) -> Path:
        return self.directory / str(node)

    def command(self, node: int) -> list[str]:
        home, listens = self.data_directory(node), self.links.listens(node)
        home.mkdir(exist_ok=True)
        (home / "rabbitmq.conf").write_text(
            f"listeners.tcp.1 = {listens}:{self.clients[node]}\n"
            f"distribution.listener.interface = {listens}\n"
            "loopback_users = none\n"
            "cluster_formation.peer_discovery_backend = classic_config\n"
            + "".join(
                f"cluster_formation.classic_config.nodes.{n} = {self.name(n)}\n" for n in self.nodes
            )
        )
        variables = {
            "NODENAME": self.name(node),
            "USE_LONGNAME": "true",
            "DIST_PORT": self.peers[node],
            "ERLANG_COOKIE": self.directory.name,
            "CONFIG_FILE": home / "rabbitmq.conf",
            "ENABLED_PLUGINS_FILE": home / "plugins",
            "MNESIA_BASE": home,
            "LOG_BASE": home,
            "LOGS": "-",
        }
        own = [f"RABBITMQ_{name}={value}" for name, value in variables.items()]
        return ["env", f"HOME={home}", f"ERL_EPMD_PORT={self.epmd_port}", *own, self.server]

    def start(self) -> None:
        # Nodes find each other through Erlang's port mapper, which has to outlive their kills.
        self.epmd_port = self.free_port()
        self.epmd = subprocess.Popen(
            ["epmd", "-address", "127.0.0.1", "-port", str(self.epmd_port)]
        )
        self.heal()
        self.wait_until(self.serves)
        with self.connect(1) as connection:
            connection.channel().queue_declare(
                "jepsen", durable=True, arguments={"x-queue-type": "quorum"}
            )

    def stop(self) -> None:
        super().stop()
        self.epmd.terminate()
        self.epmd.wait()

    def connect(self, node: int) -> Any:
        address = self.links.address(node), self.clients[node]
        return pika.BlockingConnection(pika.ConnectionParameters(*address, heartbeat=5))

    def serves(self, node: int) -> bool:
        with suppress(AMQPError), self.connect(node):
            return True
        return False

    def client(self, kind: str, node: int) -> Client:
        return Client(lambda: self.connect(node))


class Client:
    def __init__(self, connect: Callable[[], Any]) -> None:
        self.connect = connect
        self.channel: Any = None

    def invoke(self, f: str, value: Any) -> Any:
        if self.channel is None:
            try:
                channel = self.connect().channel()
                channel.confirm_delivery()
            except AMQPError as error:
                raise Failed(repr(error)) from error
            self.channel = channel
        try:
            if f == "enqueue":
                durable = pika.BasicProperties(delivery_mode=2)
                self.channel.basic_publish("", "jepsen", str(value), durable, mandatory=True)
                return value
            delivery, _, body = self.channel.basic_get("jepsen")
            if delivery is not None:
                value = int(body)
                if f == "dequeue":
                    self.channel.basic_ack(delivery.delivery_tag)
            return value
        except AMQPError as error:
            if f != "enqueue" and value is None:  # a message without an ack is delivered again
                self.close()
                raise Failed(repr(error)) from error
            raise Unknown(repr(error), value) from error

    def close(self) -> None:
        channel, self.channel = self.channel, None
        if channel is not None:
            with suppress(AMQPError):
                channel.connection.close()
