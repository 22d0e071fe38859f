"""Kills every broker in turn, and then the program, while the program works; or runs a program
with one broker down."""

from collections.abc import Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from confluent_kafka import KafkaException
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)

from jepsen.clients.kafka import silent
from jepsen.systems.brokers import BrokerSystem
from tests.interop.programs.program import Program
from tests.interop.results import ERRORS, PASSED, Result, failed
from tests.kits.live.waiting import wait_for

CAUGHT_UP_S = 120.0
IN_SYNC_S = 90.0
ASK_S = 5.0
LOGGED = 1200
COMPACT_OFTEN = {"segment.ms": "2000", "min.cleanable.dirty.ratio": "0.01"}


def attempt(kind: type[Program], system: type[BrokerSystem]) -> Result:
    """Run a program on new clusters; its output is the end of its log, and what went wrong."""
    with TemporaryDirectory(prefix="quorate-interop-") as name:
        directory = Path(name)
        try:
            run(kind, system, directory)
        except ERRORS:
            log = directory / "1.log"
            told = log.read_text(errors="replace")[-LOGGED:] if log.exists() else ""
            return failed(told)
        return Result(PASSED, "")


def run(kind: type[Program], system: type[BrokerSystem], directory: Path) -> None:
    """Run a program on new clusters. Raises AssertionError if its output is wrong."""
    with ExitStack() as stack:
        clusters = []
        for number in range(kind.clusters_needed):
            own = directory / f"cluster-{number}"
            own.mkdir()
            clusters.append(system(own))
            stack.callback(clusters[-1].stop)
            clusters[-1].start()
            if kind.lacks_a_broker:
                lose_last(clusters[-1])
        program = kind(directory, clusters)
        stack.callback(program.stop)
        for output in program.outputs:
            stack.callback(output.close)
        program.begin()
        program.feed()
        catch_up(program, "at the start")
        program.inspect()
        if kind.lacks_a_broker:
            program.feed()
            catch_up(program, "later")
            return
        for cluster in clusters:
            compact_often(cluster)
        for node in clusters[0].nodes:
            kill_brokers(program, clusters, node)
        kill_program(program)


def lose_last(cluster: BrokerSystem) -> None:
    """Kill a broker, and wait until it is fenced."""
    wait_for(partial(is_in_sync, cluster), IN_SYNC_S, "all brokers to be live")
    cluster.kill(cluster.nodes[-1])
    admin = AdminClient({"bootstrap.servers": cluster.for_clients(1)}, logger=silent)

    def is_fenced() -> bool:
        with suppress(KafkaException):
            return cluster.nodes[-1] not in admin.list_topics(timeout=ASK_S).brokers
        return False

    wait_for(is_fenced, IN_SYNC_S, "the broker to be fenced")


def compact_often(cluster: BrokerSystem) -> None:
    """The program's state then has to be restored from what a compaction has left."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap()}, logger=silent)
    topics = [each for each in admin.list_topics(timeout=ASK_S).topics if not each.startswith("__")]
    entries = [
        ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        for name, value in COMPACT_OFTEN.items()
    ]
    changes = [
        ConfigResource(ResourceType.TOPIC, each, incremental_configs=entries) for each in topics
    ]
    for future in admin.incremental_alter_configs(changes).values():
        future.result(IN_SYNC_S)


def kill_brokers(program: Program, clusters: Sequence[BrokerSystem], node: int) -> None:
    """Kill this broker of every cluster, and start it again when the program has gone on."""
    program.feed()
    for cluster in clusters:
        cluster.kill(node)
    program.feed()
    catch_up(program, f"without broker {node}")
    for cluster in clusters:
        cluster.heal()
    for cluster in clusters:
        cluster.wait_until(cluster.listens)
        wait_for(partial(is_in_sync, cluster), IN_SYNC_S, f"broker {node} to be in sync")


def kill_program(program: Program) -> None:
    """Then let it end in order, after which it must not have written anything else."""
    program.feed()
    wait_for(program.outputs[0].read, CAUGHT_UP_S, "the program to be at work")
    program.feed()
    program.kill(1)
    if program.instances > 1:
        program.feed()
        catch_up(program, "without one instance")
    program.heal()
    catch_up(program, "after the program was killed")
    for node in program.nodes:
        program.terminate(node)
    for output in program.outputs:
        while output.read():
            output.check(program.fed)


def catch_up(program: Program, when: str) -> None:
    """Wait until all that was fed is in the output, and check that nothing else is."""

    def is_complete() -> bool:
        for output in program.outputs:
            output.read()
            output.check(program.fed)
        ended = program.ended()
        assert not ended, f"the program {ended[0][1]}, {when}"
        return all(output.has(program.fed) for output in program.outputs)

    try:
        wait_for(is_complete, CAUGHT_UP_S, f"the whole output, {when}")
    except AssertionError as error:
        last = [
            {key: max(seen, default=0) for key, seen in each.seen.items()}
            for each in program.outputs
        ]
        raise AssertionError(f"{error}; last numbers {last} of {dict(program.fed)}") from error


def is_in_sync(cluster: BrokerSystem) -> bool:
    """Whether every partition has all its replicas, so that the next broker may be killed."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap()}, logger=silent)
    try:
        listed = admin.list_topics(timeout=ASK_S)
    except KafkaException:
        return False
    return len(listed.brokers) == len(cluster.nodes) and all(
        len(partition.isrs) == len(partition.replicas)
        for topic in listed.topics.values()
        for partition in topic.partitions.values()
    )
