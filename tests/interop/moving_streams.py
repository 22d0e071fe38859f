"""A Kafka Streams application with exactly-once processing moves from Apache Kafka to quorate.

It purges its repartition topic while the mirror is down, and loses its local state in the move.
Its counts have to go on without a gap or a repetition.
"""

import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile, TemporaryDirectory

from confluent_kafka import Consumer, KafkaException, TopicPartition

from jepsen.clients.kafka import silent
from jepsen.systems import kafka_jars
from jepsen.systems.kafka import KafkaSystem
from jepsen.systems.quorate import Quorate
from tests.interop.programs.outputs import Topic
from tests.interop.programs.program import DONE_S, PARTITIONS
from tests.interop.programs.streams import Streams
from tests.interop.programs.survival import CAUGHT_UP_S, catch_up
from tests.interop.results import FAILED, PASSED, Result
from tests.kits.live.waiting import wait_for

NAME = "moving a Kafka Streams application"


class PurgingStreams(Streams):
    replicas = 1

    def settings(self, node: int) -> Mapping[str, object]:
        quick = {"repartition.purge.interval.ms": 100, "session.timeout.ms": 10_000}
        return {**super().settings(node), **quick}


class EmptyBroker(Quorate):
    """One broker without the topics of Jepsen's workloads, which come from the source."""

    def settings(self, node: int) -> dict[str, str | int]:
        internal = "offsets.topic", "transaction.state.log"
        return super().settings(node) | {f"{each}.replication.factor": 1 for each in internal}

    def start(self) -> None:
        self.begin()
        self.wait_until(self.listens)


def install() -> None:
    kafka_jars.install()
    PurgingStreams.install()


def run() -> Iterator[tuple[str, list[Result]]]:
    """Its row of the table."""
    result = Result(PASSED, "")
    with TemporaryDirectory(prefix="quorate-interop-") as name, ExitStack() as stack:
        try:
            move(Path(name), stack)
        except (AssertionError, KafkaException) as error:
            result = Result(FAILED, str(error))
    yield NAME, [result]


def move(directory: Path, stack: ExitStack) -> None:
    clusters = []
    for system in (KafkaSystem, EmptyBroker):
        (directory / system.__name__).mkdir()
        clusters.append(system(directory / system.__name__, nodes=(1,)))
        stack.callback(clusters[-1].stop)
        clusters[-1].start()
    old, new = (each.bootstrap() for each in clusters)
    program = PurgingStreams(directory, clusters)
    stack.callback(program.stop)
    stack.callback(program.outputs[0].close)
    program.begin()
    program.feed()
    catch_up(program, "on Kafka")
    with mirroring(old, new):
        copied = repartitioned(old)

    def is_overtaken() -> bool:
        program.feed()
        catch_up(program, "while the mirror is down")
        return any(
            now[0] > then[1] > 0 for now, then in zip(repartitioned(old), copied, strict=True)
        )

    wait_for(is_overtaken, CAUGHT_UP_S, "a purge of records that are not copied")
    with mirroring(old, new):
        program.feed()
        catch_up(program, "beside the mirror")
        program.terminate(1)
        program.feed()
        promote = [*command("promote", old, new), "--wait", str(DONE_S)]
        done = subprocess.run(
            promote, capture_output=True, text=True, timeout=CAUGHT_UP_S, check=False
        )
    assert done.returncode == 0 and "purged" in done.stderr, done.stderr
    program.outputs[0].close()
    clusters[0].stop()
    program.bootstraps = [new]
    program.outputs = [
        stack.enter_context(closing(Topic(new, program.output, PARTITIONS, program.decode)))
    ]
    program.heal()
    program.feed()
    catch_up(program, "on quorate")


def command(verb: str, old: str, new: str) -> list[str]:
    return [sys.executable, "-m", "cli.main", "mirror", verb, "--from", old, "--bootstrap", new]


@contextmanager
def mirroring(old: str, new: str) -> Iterator[None]:
    """The block begins after the mirror's first round."""
    with (
        NamedTemporaryFile() as log,
        subprocess.Popen(command("run", old, new), stdout=log, stderr=log) as mirror,
    ):
        try:
            said = Path(log.name).read_text
            wait_for(lambda: "mirroring" in said() or mirror.poll(), DONE_S, "the first round")
            assert mirror.poll() is None, said()
            yield
        finally:
            mirror.kill()


def repartitioned(bootstrap: str) -> list[tuple[int, int]]:
    """The start and the end of each partition of the repartition topic."""
    settings = {"bootstrap.servers": bootstrap, "group.id": "unused"}
    with closing(Consumer(settings, logger=silent)) as consumer:
        (name,) = [
            n for n in consumer.list_topics(timeout=DONE_S).topics if n.endswith("-repartition")
        ]
        return [
            consumer.get_watermark_offsets(TopicPartition(name, n), DONE_S)
            for n in range(PARTITIONS)
        ]
