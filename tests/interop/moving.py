"""The page on moving from Apache Kafka, typed as it is printed, while a producer and a group are at
work. The group has to see each committed record once."""

import json
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from jepsen.links import namespaces
from jepsen.systems import kafka_jars
from jepsen.systems.kafka import KafkaSystem
from tests.interop.results import FAILED, PASSED, Result
from tests.kits.live.waiting import wait_for
from tests.kits.pages.cluster import checkout, deploy
from tests.kits.pages.machines import Machine, Site, open_site
from tests.kits.pages.reader import SOON_S, reading

NAME = "moving from Kafka, as in the manual"
KAFKA = 5
ON_KAFKA = "--bootstrap kafka1.example:9092"
LISTENERS = {
    "listeners": "PLAINTEXT://10.0.0.5:9092,CONTROLLER://127.0.0.1:9093",
    "advertised.listeners": "PLAINTEXT://10.0.0.5:9092",
    "controller.quorum.voters": f"{KAFKA}@127.0.0.1:9093",
}
PRODUCER = """
import itertools, os, time
from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": "kafka1.example:9092", "transactional.id": "shop"})
producer.init_transactions()
with open("written", "w", buffering=1) as written:
    for turn in itertools.takewhile(lambda _: not os.path.exists("stop"), itertools.count()):
        values = [f"order-{turn}-{number}" for number in range(200)]
        producer.begin_transaction()
        for value in values:
            producer.produce("orders", value, key=value, headers={"shop": "north"})
        producer.flush()
        if turn % 4 == 1:
            producer.abort_transaction()
        else:
            producer.commit_transaction()
            written.writelines(value + "\\n" for value in values)
        time.sleep(0.2)
"""
CONSUMER = """
import os, sys, time
from confluent_kafka import Consumer

servers, stop, pause_s = sys.argv[1:]
settings = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **settings})
consumer.subscribe(["orders"])
with open("seen", "a", buffering=1) as seen:
    while not os.path.exists(stop):
        if records := [each for each in consumer.consume(37, 0.5) if not each.error()]:
            seen.writelines(each.value().decode() + "\\n" for each in records)
            consumer.commit(asynchronous=False)
            time.sleep(float(pause_s))
consumer.close()
"""
FIRST = "first order on quorate"


def install() -> None:
    if reason := namespaces.missing():
        raise kafka_jars.MissingTool(reason)
    kafka_jars.install()


def run() -> Iterator[tuple[str, list[Result]]]:
    """Its row of the table."""
    yield NAME, [attempt()]


def attempt() -> Result:
    with TemporaryDirectory(prefix="quorate-interop-") as name, open_site(Path(name)) as site:
        site.machine(KAFKA)
        (site.directory / "kafka").mkdir()
        kafka = KafkaSystem(
            site.directory / "kafka", site.switch, nodes=(KAFKA,), settings=LISTENERS
        )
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
    desk.run(f"quorate topic create orders -p 3 -c retention.ms=-1 {ON_KAFKA} --timeout 60")
    produce(desk, 1, 300)
    desk.run(f"quorate topic trim orders --before 10 {ON_KAFKA}")  # the copy begins above 0
    before = [str(record["value"]) for record in read(desk, ON_KAFKA)]
    desk.save("producer.py", PRODUCER)
    desk.save("consumer.py", CONSUMER)
    desk.run("touch written seen")
    clients = [
        desk.start(f"python {each}")
        for each in ("producer.py", "consumer.py kafka1.example:9092 stop 0.2")
    ]
    wait_for(lambda: len(lines(desk, "seen")) > len(before), SOON_S, "the group's first records")
    with reading("use/moving-from-kafka.md", desk) as page:
        (mirror,) = page.start("mirror run")
        page.repeat("mirror status")
        mirror.interrupt()
        count = len(lines(desk, "written"))
        mirror = desk.start("quorate mirror run --from kafka1.example:9092 -r 3")
        wait_for(lambda: len(read(desk, "")) > count + 2000, SOON_S, "a mirror that follows")
        assert desk.type("echo early | quorate produce orders").wait(), "a producer was let in"
        desk.run("touch stop")
        for client in clients:
            assert client.wait() == 0, client.output
        written = [*before, *lines(desk, "written")]
        assert len(lines(desk, "seen")) < len(written), "the group is not behind"
        page.follow("mirror promote")
        assert mirror.wait() == 0, mirror.output
        assert read(desk, "") == read(desk, ON_KAFKA), "the records differ"
    consumer = desk.start("python consumer.py broker1.example:9092 done 0")
    wait_for(lambda: {*written, FIRST} <= {*lines(desk, "seen")}, SOON_S, "all records")
    desk.run("touch done")
    assert consumer.wait() == 0, consumer.output
    assert sorted(lines(desk, "seen")) == sorted([*written, FIRST]), "records were seen twice"
    setting = desk.run("quorate config describe --topic orders retention.ms")
    assert "-1" in setting.split(), f"the topic's setting was not copied: {setting}"


def lines(desk: Machine, file: str) -> list[str]:
    return desk.run(f"cat {file}").splitlines()


def produce(desk: Machine, first: int, last: int) -> None:
    lines = f"seq {first} {last} | sed 's/.*/&:order &/'"
    desk.run(f"{lines} | quorate produce orders -K : -H shop=north {ON_KAFKA}")


def read(desk: Machine, options: str) -> list[dict[str, object]]:
    """The records of each partition in their order."""
    printed = desk.run(f"quorate consume orders --until-end -o json {options} 2> /dev/null")
    records = [json.loads(line) for line in printed.splitlines()]
    return sorted(records, key=lambda record: record["partition"])
