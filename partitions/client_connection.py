"""A simple connection to one particular broker.

A client library chooses the broker, retries by itself, and hides parts of the responses.
"""

from __future__ import annotations

import socket
import time
from typing import Any, Final

from partitions import wire
from partitions.wire import ApiKey

READ_BYTES: Final = 1 << 18
QUORUM_TOPIC: Final = "__cluster_metadata"
STORE_TOPIC: Final = "__store"


class Connection:
    """Blocking, one request at a time. Raises OSError and MalformedFrame."""

    def __init__(
        self,
        opened: socket.socket,
        client_id: str,
        limit_s: float,
        answer_bytes_max: int = wire.FRAME_BYTES_MAX,
    ) -> None:
        self._socket = opened
        self._client = wire.Client(client_id, answer_bytes_max)
        self.answered = False
        """Has there been a response?"""
        self.allow(limit_s)

    def allow(self, limit_s: float) -> None:
        """Limit the time of all further requests together."""
        self._deadline = time.monotonic() + limit_s

    def call(self, key: ApiKey, version: int, question: Any) -> Any:
        """Send a request and return the body of its response."""
        self._wait_no_longer()
        self._socket.sendall(self._client.ask(key, version, question))
        answers: list[tuple[int, Any]] = []
        while not answers:
            self._wait_no_longer()
            data = self._socket.recv(READ_BYTES)
            if not data:
                raise ConnectionResetError("the connection was closed without a response")
            answers = self._client.receive(data)
        self.answered = True
        return answers[0][1]

    def _wait_no_longer(self) -> None:
        left_s = self._deadline - time.monotonic()
        if left_s <= 0:
            raise TimeoutError
        self._socket.settimeout(left_s)

    def close(self) -> None:
        self._socket.close()


def describe_quorum(connection: Connection, name: str = QUORUM_TOPIC) -> Any:
    """The metadata quorum, as the broker knows it. Metadata names any broker as the controller."""
    types = wire.messages(ApiKey.DESCRIBE_QUORUM)
    part = types.RequestPartitionData(partition_index=0)
    topic = types.RequestTopicData(topic_name=name, partitions=[part])
    question = types.DescribeQuorumRequest(topics=[topic])
    return connection.call(ApiKey.DESCRIBE_QUORUM, 2, question)
