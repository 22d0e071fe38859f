"""The page on moving from Apache Kafka, typed as it is printed."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from jepsen.links import namespaces
from jepsen.systems import kafka_jars
from jepsen.systems.kafka import Kafka
from tests.interop.programs import java
from tests.interop.programs.mirror import Mirror
from tests.interop.results import FAILED, PASSED, Result
from tests.live.waiting import wait_for
from tests.pages.cluster import checkout, deploy
from tests.pages.machines import Machine, Site, open_site
from tests.pages.reader import SOON_S, reading

NAME = "moving from Kafka, as in the manual"
KAFKA = 5
ON_KAFKA = "--bootstrap kafka1.example:9092"
LISTENERS = {
    "listeners": "PLAINTEXT://10.0.0.5:9092,CONTROLLER://127.0.0.1:9093",
    "advertised.listeners": "PLAINTEXT://10.0.0.5:9092",
    "controller.quorum.voters": f"{KAFKA}@127.0.0.1:9093",
}
ABORT = """
from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": "kafka1.example:9092", "transactional.id": "shop"})
producer.init_transactions()
producer.begin_transaction()
producer.produce("orders", "aborted", partition=0)
producer.flush()
producer.abort_transaction()
"""


def install() -> None:
    if reason := namespaces.missing():
        raise kafka_jars.Missing(reason)
    kafka_jars.install()
    Mirror.install()


def run() -> Iterator[tuple[str, list[Result]]]:
    """Its row of the table."""
    yield NAME, [attempt()]


def attempt() -> Result:
    with TemporaryDirectory(prefix="quorate-interop-") as name, open_site(Path(name)) as site:
        site.machine(KAFKA)
        (site.directory / "kafka").mkdir()
        kafka = Kafka(site.directory / "kafka", site.switch, nodes=(KAFKA,), settings=LISTENERS)
        try:
            kafka.begin()
            move(site)
        except AssertionError as error:
            return Result(FAILED, str(error))
        finally:
            kafka.stop()
    return Result(PASSED, "")


def move(site: Site) -> None:
    desk, _ = deploy(site, checkout(site.directory / "checkout"))
    write_scripts(desk, site.directory / "kafka/log4j2.properties")
    desk.run(f"quorate topic create orders -p 3 -c retention.ms=-1 {ON_KAFKA} --timeout 60")
    produce(desk, 1, 300)
    desk.run(f"quorate topic trim orders --before 10 {ON_KAFKA}")  # so the offsets will differ
    desk.save("abort.py", ABORT)
    desk.run("python abort.py")
    produce(desk, 301, 600)
    for group in ("billing", "behind"):
        read(desk, f"--group {group} {ON_KAFKA}")
    with reading("use/moving-from-kafka.md", desk) as page:
        (mirror,) = page.start("connect-mirror-maker.sh")
        page.repeat("topic describe")
        produce(desk, 601, 900)
        unread = read(desk, f"--group billing {ON_KAFKA}")
        page.follow("kafka-consumer-groups.sh")
        written = read(desk, ON_KAFKA)
        wait_for(lambda: read(desk, "") == written, SOON_S, "a complete copy")
        page.repeat("group describe")
        mirror.interrupt()
        behind = read(desk, "--group behind")
        assert unread and all(each in behind for each in unread), "a group has skipped records"
        assert len(behind) < len(written), "a group has begun again"
        assert "\n1 records\n" in page.follow("first order"), "a group has read records again"
    setting = desk.run("quorate config get --topic orders retention.ms")
    assert "-1" in setting.split(), f"the topic's setting was not copied: {setting}"
    for cluster in ("", ON_KAFKA):
        topics = desk.run(f"quorate topic list {cluster}")
        assert ".internal" not in topics, f"MirrorMaker has left topics {cluster}: {topics}"


def write_scripts(desk: Machine, logging: Path) -> None:
    """Kafka's jars come without its scripts, which only start a class."""
    options = " ".join((*java.OPTIONS, f"-Dlog4j2.configurationFile={logging}"))
    tool = f"{kafka_jars.PACKAGE}consumer.group.ConsumerGroupCommand"
    desk.run("mkdir bin")
    for name, jars, main in (
        ("connect-mirror-maker.sh", java.JARS, Mirror.main),
        ("kafka-consumer-groups.sh", kafka_jars.JARS, tool),
    ):
        desk.save(f"bin/{name}", f"#!/bin/sh\nexec java {options} -cp '{jars}/*' {main} \"$@\"\n")
    desk.run("chmod +x bin/*")


def produce(desk: Machine, first: int, last: int) -> None:
    lines = f"seq {first} {last} | sed 's/.*/&:order &/'"
    desk.run(f"{lines} | quorate produce orders -K : -H shop=north {ON_KAFKA}")


def read(desk: Machine, options: str) -> list[dict[str, object]]:
    """The records of each partition in their order, without their offsets."""
    printed = desk.run(f"quorate consume orders --until-end -o json {options} 2> /dev/null")
    records = [json.loads(line) | {"offset": None} for line in printed.splitlines()]
    return sorted(records, key=lambda record: record["partition"])
