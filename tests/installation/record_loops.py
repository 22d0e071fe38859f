"""Prints what the loops over records make of seeded batches, most of them malformed.

`compiled_build.py` runs this in both builds, and compares. Compiled code checks its annotations,
and has errors of its own for numbers that do not fit a machine word.
"""

import hashlib
from random import Random

from metadata.cluster.settings import BrokerLayers, topic_config
from partitions.broker.api.data.record_checks import RecordChecks
from partitions.broker.coordinators.runtime.state import BadRecord
from partitions.broker.delays.batches import check_times
from partitions.broker.storage.compaction.compact import compact
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import (
    Codec,
    Record,
    build_batch,
    encode_batch,
    iter_records,
    last_values,
    parse_header,
    read_columns,
)
from partitions.protocol.records.batch import find_record
from partitions.protocol.records.record import write_varint
from partitions.protocol.records.scan import latest_timestamp, scan_records
from partitions.protocol.records.unpacking import unpacked
from partitions.testing.logs import quiet_logs
from tests.installation.offset_loops import show_commits, show_offsets
from tests.kits.broker.compaction import DIRECTORY, World

NOW_MS = 1_700_000_000_000
EXTREMES = (-(2**69), -(2**63), -2, -1, 0, 64, 2**31, 2**62 - 1, 2**62, 2**63 - 1, 2**63, 2**69 - 1)
CONFIGS = [
    topic_config(settings, BrokerLayers())
    for settings in (
        {},
        {"cleanup.policy": "compact"},
        {"confluent.key.schema.validation": "true", "confluent.value.schema.validation": "true"},
    )
]


def writable(data):
    return memoryview(bytearray(data))


BUFFERS = (bytes, bytearray, lambda data: memoryview(bytes(data)), writable)


def text(random):
    return None if random.random() < 0.15 else random.randbytes(random.choice((0, 1, 6, 70, 9000)))


def encoded_record(random, number):
    """Any of its numbers may be extreme, also a length."""
    body = bytearray(1)

    def put(into, value):
        write_varint(into, random.choice(EXTREMES) if random.random() < 0.02 else value)

    def put_text(data):
        put(body, -1 if data is None else len(data))
        body.extend(data or b"")

    put(body, random.choice((0, -1, 64, 10**6)))
    put(body, number)
    put_text(random.choice((b"k1", b"k2", text(random))))
    put_text(text(random))
    put(body, headers := random.choice((0, 0, 2)))
    for _ in range(headers):
        put_text(random.choice((b"h", b"deliver-after")))
        put_text(random.choice((b"5ms", text(random))))
    record = bytearray()
    put(record, len(body))
    return record + body


def mutated_batch(random):
    """Its header and CRC are valid, as they are wherever records are read."""
    count = random.randint(1, 4)
    data = bytearray().join(encoded_record(random, number) for number in range(count))
    if random.random() < 0.3:
        at = random.randrange(min(len(data), random.choice((12, 10**6))))
        data[at : at + 1] = random.randbytes(random.randrange(3))
    count = max(1, count + random.choice((0,) * 20 + (-1, 1)))
    header = parse_header(build_batch([Record()] * count, base_timestamp=NOW_MS))._replace(
        attributes=random.choice((Codec.NONE, Codec.NONE, Codec.LZ4)).value,
        max_timestamp=random.choice((NOW_MS, -1)),
    )
    return encode_batch(header, data), bytes(data)


def values_of(batch, header):
    values = {}
    last_values(batch, header, values)
    return values


def unpacked_fields(batch, header):
    steps = unpacked("t", 0, [(header, memoryview(batch), True)])
    return [some.record(row) for some in steps for row in range(len(some))]


def scanned(data, count):
    scan = scan_records(data, count, keys=True, values=True)
    return scan.latest, scan.misnumbered, sorted(scan.key_starts), sorted(scan.value_starts)


def checked(batch, header, config):
    stored, stored_header = RecordChecks(always=True).check(writable(batch), header, config, NOW_MS)
    return bytes(stored), stored_header


def show(name, function, *arguments):
    """Any exception but a KafkaError or a BadRecord ends the run."""
    try:
        print(name, "returns", hashlib.sha256(repr(function(*arguments)).encode()).hexdigest()[:16])
    except KafkaError as error:
        print(name, "raises", error.code.name, error.message)
    except BadRecord as error:
        print(name, "raises", error)


def show_batch(seed):
    batch, data = mutated_batch(Random(seed))
    header = parse_header(batch)
    for buffer in BUFFERS:
        show("columns", read_columns, buffer(batch), header)
        show("last values", values_of, buffer(batch), header)
        show("latest timestamp", latest_timestamp, buffer(batch), header)
        show("search", find_record, buffer(batch), header, NOW_MS + 100, 0)
        show("records", lambda batch: list(iter_records(batch)), buffer(batch))
    show("unpacking", unpacked_fields, batch, header)
    show("scan", scanned, data, header.records_count)
    for config in CONFIGS:
        show("checks", checked, batch, header, config)
    try:
        scan_records(data, header.records_count)
    except KafkaError:
        return
    show("delays", check_times, data, header.records_count, NOW_MS, 1000)


def show_compactions(seed):
    """Brokers store malformed records too, in a topic that is only compacted later."""
    world = World(seed, key_map_bytes=1500 if seed % 2 else 1 << 20)
    for _ in range(4):
        world.write()
        batches = [mutated_batch(world.random)[0] for _ in range(1 + seed % 5)]
        world.seal([world.append(batch) for batch in batches])
        result = compact(world.disk, world.job(), lambda seconds: None)
        world.adopt(result)
        files = hashlib.sha256()
        for name in sorted(world.disk.listdir(DIRECTORY)):
            file = world.disk.open(f"{DIRECTORY}/{name}")
            files.update(name.encode() + file.pread(file.size(), 0))
        print("compaction", files.hexdigest(), result)


def main(seeds):
    for seed in range(2000 * seeds):
        show_batch(seed)
    for seed in range(100 * seeds):
        show_compactions(seed)
    for seed in range(1200 * seeds):
        show_offsets(show, seed)
    with quiet_logs():
        show_commits(500 * seeds)
