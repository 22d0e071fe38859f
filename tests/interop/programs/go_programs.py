"""A program on segmentio/kafka-go, of the version in `kafka_go/go.mod`."""

import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from jepsen.systems.brokers import BrokerSystem
from jepsen.systems.kafka_jars import MissingTool
from tests.interop.programs.outputs import Topic
from tests.interop.programs.program import PARTITIONS, Program, create_topics, produce

MODULE = Path(__file__).with_name("kafka_go")
PROGRAM = Path(__file__).parents[3] / "build" / "kafka-go" / "copy"


class KafkaGo(Program):
    """Manages a topic and lists ACLs. Then its first group copies to a topic that the
    brokers create on demand."""

    name = "kafka-go, with a broker down"
    lacks_a_broker = True

    @classmethod
    def install(cls) -> None:
        if shutil.which("go") is None:
            raise MissingTool("there is no go on this machine")
        command = ["go", "build", "-o", str(PROGRAM), "."]
        done = subprocess.run(command, cwd=MODULE, capture_output=True, text=True, check=False)
        if done.returncode:
            raise MissingTool(f"go could not build it: {done.stderr.strip()[:500]}")

    def __init__(self, directory: Path, clusters: Sequence[BrokerSystem]) -> None:
        super().__init__(directory, clusters)
        create_topics(self.bootstraps[0], "input", partitions=PARTITIONS)
        self.outputs = [Topic(self.bootstraps[0], "output", 1)]

    def command(self, node: int) -> list[str]:
        return [str(PROGRAM), self.bootstraps[0]]

    def feed(self) -> None:
        produce(self.bootstraps[0], "input", [(key, str(number)) for key, number in self._next()])
