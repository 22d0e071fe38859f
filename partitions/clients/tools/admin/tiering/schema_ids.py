"""Keeps the schema ids of restored records from being given to other schemas.

Records name their schema by a number, and `_schemas` is not in the object store. The registry of
another cluster would begin at 1 again, and consumers would decode the old records with whatever
schema gets their number. A restored topic may have terabytes, so only samples are read, and a wide
margin is left above their ids.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from typing import Final

from partitions.clients.kafka import Client, ClientError, TopicPartition, records
from partitions.clients.registry import review, topic
from partitions.clients.registry.codes import RegistryRefusal
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.notices import note
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import Record, build_batch, iter_records, split_batches
from partitions.protocol.schemas import names
from partitions.protocol.schemas.records import NUMBER_MAX, id_marker
from partitions.protocol.schemas.state import RegistryState

SAMPLES: Final = 64
"""About this many batches of a restored topic are read to find the schema ids that its records use,
but at least each partition's first and last batch."""
MARGIN: Final = 1_000_000
"""After a topic is restored, the schema registry reserves this many ids above the highest schema id
found in a sample of its records. Registries assign ids in order, so the ids that the sample misses
are near the others."""
ID_MAX: Final = NUMBER_MAX // 2
"""Schema ids above this are ignored when records are sampled. Such a key or value is assumed to
only happen to begin like the schema registry's wire format."""
_SMALL_ID: Final = 2**17
"""Only one random value in eight million begins like an id below this."""
_PREFIX_BYTES: Final = 64
_SAMPLE_BYTES: Final = 64 * 1024
_IDS_SHOWN: Final = 5


async def reserve(client: Client, name: str, source: str, ends: Sequence[tuple[int, int]]) -> None:
    """Keep this cluster's schema registry from assigning the schema ids that the records of a
    restored topic use.

    The topic `name` was restored from another cluster's topic `source`, and `ends` has its
    partitions' offset ranges. Raises Failed if the registry has already given those ids to other
    topics' schemas.
    """
    ids = await _sampled(client, name, ends)
    if not ids:
        return
    try:
        await topic.prepare(client, topic.DEFAULT)
        state = await client.retrying(lambda: review.read(client, topic.DEFAULT, client.timeout_s))
        highest = state.contexts[names.DEFAULT].max_id
        if not ids <= state.schemas.keys() and highest < max(ids) + MARGIN:
            await _mark(client, max(ids) + MARGIN)
    except (ClientError, RegistryRefusal) as error:
        raise Failed(
            f"the records are restored, but their schema ids could not be reserved in "
            f"{topic.DEFAULT}: {error}. Repeat the command before anybody registers a schema"
        ) from error
    if taken := [each for each in sorted(ids) if _is_of_others(state, each, {name, source})]:
        raise Failed(
            f"the records are restored, but must not be decoded with this cluster's registry: it "
            f"has given their schema ids ({_listed(taken)}) to other topics' schemas, such as "
            f"{state.schemas[taken[0]].uses[0][0]}"
        )
    if missing := sorted(ids - state.schemas.keys()):
        note(
            f"quorate: the records name schemas that this cluster lacks (ids {_listed(missing)}). "
            f"New schemas get ids above {max(ids) + MARGIN}; import the former ones with their ids "
            "to decode the records"
        )


async def _sampled(client: Client, name: str, ends: Sequence[tuple[int, int]]) -> set[int]:
    """Read some batches of the topic `name`, spread over its partitions' offset ranges `ends`.
    Return the schema ids that their keys and values carry in Confluent's wire format."""
    keys, values = set[bytes](), set[bytes]()
    steps = max(1, SAMPLES // len(ends))
    for number, (start, end) in enumerate(ends):
        offsets = {start + (end - 1 - start) * step // steps for step in range(steps + 1)}
        if start < end:
            for offset in sorted(offsets):
                partition = TopicPartition(name, number)
                try:
                    found = await records.fetch(client, partition, offset, max_bytes=_SAMPLE_BYTES)
                except ClientError as error:
                    if error.code is ErrorCode.OFFSET_OUT_OF_RANGE:  # retention was faster
                        continue
                    raise Failed(
                        "the records are restored, but cannot be read to reserve their schema ids: "
                        f"{error}"
                    ) from error
                for record in _records_in(found.records or b""):
                    keys.add((record.key or b"")[:_PREFIX_BYTES])
                    values.add((record.value or b"")[:_PREFIX_BYTES])
    return ids_in(keys) | ids_in(values)


def _records_in(data: bytes | memoryview) -> Iterator[Record]:
    with suppress(KafkaError):  # no consumer can decode such a batch either
        for header, batch in split_batches(data):
            if not header.control:
                yield from iter_records(batch, errors="replace")


def ids_in(parts: Collection[bytes]) -> set[int]:
    """Return the schema ids in distinct keys or values.

    One random value in 256 begins like the wire format. So unless that format is common among
    them, an id only counts if it is small or recurs.
    """
    counts = Counter(int.from_bytes(part[1:5]) for part in parts if len(part) >= 5 and not part[0])
    is_common = 4 * counts.total() >= len(parts)
    likely = {each for each, count in counts.items() if is_common or count > 1 or each < _SMALL_ID}
    return {each for each in likely if 0 < each <= ID_MAX}


async def _mark(client: Client, max_id: int) -> None:
    mark = [id_marker(names.DEFAULT, max_id)]
    batch = bytes(build_batch(mark, base_timestamp=client.network.wall_ms()))
    await records.produce(client, TopicPartition(topic.DEFAULT, 0), batch, idempotent=True)


def _is_of_others(state: RegistryState, schema_id: int, topics: set[str]) -> bool:
    """Return whether the schema registry uses `schema_id` only in subjects of topics that are not
    in `topics`.

    A subject that is not named TOPIC-key or TOPIC-value could belong to any topic, so it makes the
    answer False.
    """
    uses = state.schemas[schema_id].uses if schema_id in state.schemas else []
    parts = [subject.rpartition("-") for subject, _ in uses]
    return bool(parts) and all(
        role in ("key", "value") and owner not in topics for owner, _, role in parts
    )


def _listed(ids: Sequence[int]) -> str:
    return ", ".join(map(str, ids[:_IDS_SHOWN])) + ", ..." * (len(ids) > _IDS_SHOWN)
