"""Apache Iceberg's sink in Kafka Connect, with the settings that the manual shows."""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path

import fastavro
import javaproperties

from jepsen.systems import kafka_jars
from jepsen.systems.brokers import BrokerSystem
from tests.interop.programs.connect import ConnectWorker
from tests.interop.programs.outputs import Output
from tests.interop.programs.program import EXPIRY_MS, create_topics, produce
from tests.kits.pages.blocks import DOCS, files

TOPIC = "orders"


class Table(Output):
    """The rows of the current snapshot, which have no order."""

    def __init__(self, folder: Path) -> None:
        super().__init__("the Iceberg table")
        self._metadata, self._version = folder / "metadata", 0

    def read(self) -> bool:
        from pyarrow.parquet import ParquetFile

        following = self._metadata / f"v{self._version + 1}.metadata.json"
        if not following.exists():
            return False
        self._version += 1
        self.seen.clear()
        for snapshot in json.loads(following.read_text())["snapshots"][-1:]:
            for manifest in _entries(snapshot["manifest-list"]):
                for entry in _entries(manifest["manifest_path"]):
                    for row in ParquetFile(entry["data_file"]["file_path"]).read().to_pylist():
                        self.seen[row["item"]].append(row["number"])
        for numbers in self.seen.values():
            numbers.sort()
        return True


def _entries(path: str) -> list[dict]:
    with open(path, "rb") as file:
        return list(fastavro.reader(file))


class Iceberg(ConnectWorker):
    """From a topic of JSON to a table in a folder."""

    name = "Kafka Connect, Iceberg sink"
    pom = Path(__file__).with_suffix(".xml")
    jars = kafka_jars.CACHE / "quorate" / "iceberg"

    def __init__(self, directory: Path, clusters: Sequence[BrokerSystem]) -> None:
        super().__init__(directory, clusters)
        create_topics(self.bootstraps[0], TOPIC)
        create_topics(self.bootstraps[0], "control-iceberg", partitions=1)
        self.outputs = [Table(directory / "lake/shop/orders")]

    def settings(self, node: int) -> Mapping[str, object]:
        return {**super().settings(node), "offset.flush.interval.ms": 3000}

    def connectors(self) -> Mapping[str, Mapping[str, str]]:
        shown = javaproperties.loads(files(DOCS / "use/tables.md")["iceberg.properties"])
        own = {
            "iceberg.catalog.warehouse": str(self.directory / "lake"),
            "iceberg.control.commit.interval-ms": "2000",
            "iceberg.kafka.session.timeout.ms": str(EXPIRY_MS),
            "iceberg.kafka.transaction.timeout.ms": str(EXPIRY_MS),
        }
        return {shown["name"]: shown | own}

    def feed(self) -> None:
        rows = [(key, json.dumps({"item": key, "number": n})) for key, n in self._next()]
        produce(self.bootstraps[0], TOPIC, rows)
