"""Kafka Streams: the word count of its own examples."""

import re
from collections.abc import Mapping

from jepsen.systems import kafka_jars
from tests.interop.programs.java import JavaProgram
from tests.interop.programs.program import EXPIRY_MS, WordCount

TOOL = "streams.StreamsGroupCommand"


class Streams(JavaProgram, WordCount):
    """Words pass through a topic that is partitioned by word; counts are kept in a changelog."""

    name = "Kafka Streams, word count"
    main = "org.apache.kafka.streams.examples.wordcount.WordCountDemo"
    input = "streams-plaintext-input"
    output = "streams-wordcount-output"

    def settings(self, node: int) -> Mapping[str, object]:
        return {
            "bootstrap.servers": self.bootstraps[0],
            "processing.guarantee": "exactly_once_v2",
            "replication.factor": self.replicas,
            "session.timeout.ms": EXPIRY_MS,
            "state.dir": self.state(node),
        }

    @staticmethod
    def decode(key: bytes, value: bytes) -> tuple[str, int]:
        return key.decode(), int.from_bytes(value, "big")


class StreamsOfTheBroker(Streams):
    """Two instances in a streams group: the broker assigns the tasks, and creates the topics."""

    name = "Kafka Streams, group.protocol=streams"
    instances = 2

    def settings(self, node: int) -> Mapping[str, object]:
        return {**super().settings(node), "group.protocol": "streams"}

    def inspect(self) -> None:
        """`kafka-streams-groups` shows both instances with tasks."""
        command = ["--bootstrap-server", self.bootstraps[0], "--describe", "--members"]
        told = kafka_jars.run(TOOL, [*command, "--group", "streams-wordcount"]).output
        members = re.findall(r"^streams-wordcount .*ACTIVE:.*\d", told, re.MULTILINE)
        assert len(members) == self.instances, told
