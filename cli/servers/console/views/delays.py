"""The records that wait in a room, or for a topic. They can be cancelled."""

from __future__ import annotations

from functools import partial
from typing import Final

from cli.kafka import delays
from cli.schemas.serdes import HEADERS
from cli.servers.console.records import decoding
from cli.servers.console.records.chunks import Field
from cli.servers.console.routes import Data, Done, Refused, Routes, url
from cli.servers.console.views.topics import partitions_of, summary
from cli.servers.console.visit import Visit
from partitions.client import ClientError
from partitions.client.delays import cancel as cancel_offsets
from partitions.errors import ErrorCode

ROOMS_S: Final = 5.0
"""How long the list of rooms is kept: it takes the settings of all topics."""
LISTED: Final = 200
"""The next records, of which the page shows some."""
SHOWN_BYTES: Final = 1024

routes = Routes()


async def all_rooms(visit: Visit) -> list[delays.Room]:
    """Those whose settings the user may read."""
    return await visit.shared(("rooms",), partial(delays.all_rooms, visit.client), ROOMS_S)


@routes.page("/topics/{topic}/delayed", "topic_delayed.html")
async def delayed(visit: Visit, topic: str) -> Data:
    """The rooms of a topic, with the records that are due next."""
    parts = await partitions_of(visit, topic)
    rooms, refused = [], []
    found = delays.belonging_to(await all_rooms(visit), topic)
    for room in found:
        rows = await visit.shared(("delays", room), partial(delays.states, visit.client, room))
        rooms.append({"room": room.name, "target": room.target} | delays.totals(rows))
        refused += [
            {"room": room.name, "partition": row["partition"]} | each
            for row in rows
            for each in row["latest_refused"]
        ]
    records, may_read = await visit.shared(("waiting", *found), partial(_next, visit, found))
    return {
        "topic": topic,
        "summary": summary(parts),
        "rooms": rooms,
        "totals": delays.totals(rooms),
        "records": visit.paged(records),
        "may_read": may_read,
        "refused": sorted(refused, key=lambda each: -each["due_ms"])[:LISTED],
    }


async def _next(visit: Visit, rooms: list[delays.Room]) -> tuple[list[Data], bool]:
    """The records, and whether the user may read them."""
    try:
        found = await delays.next_due(visit.client, delays.places_of(rooms), LISTED)
    except ClientError as error:
        if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
        return [], False
    return [
        {"room": x.room, "partition": x.partition, "offset": x.offset, "due_ms": x.due_ms}
        | {"key": await _shown(visit, x, "key"), "value": await _shown(visit, x, "value")}
        for x in found
    ], True


async def _shown(visit: Visit, record: delays.Waiting, field: str) -> Data | None:
    data = record.key if field == "key" else record.value
    if data is None:
        return None
    header = dict(record.headers).get(HEADERS[field].encode())
    whole = Field(data, len(data))
    shown = await decoding.decode(visit, record.room, field, whole, "auto", header)
    integer = decoding.integer(whole) if shown.kind == "hex" else None
    return shown.within(SHOWN_BYTES)._asdict() | {"integer": integer}


@routes.action("/topics/{topic}/delayed/cancel", confirm="offset")
async def cancel(visit: Visit, topic: str) -> Done:
    """Cancel one record; `topic` is the page to return to."""
    room, offset = visit.text("room"), visit.number("offset", -1)
    partition = visit.number("partition", -1, high=len(await partitions_of(visit, room)) - 1)
    if min(partition, offset) < 0:
        raise Refused("A record is named by its partition and its offset.", 400)
    if not await cancel_offsets(visit.client, room, partition, [offset]):
        raise Refused(f"It is too late: the record at offset {offset} does not wait any more.", 409)
    return Done("The record is cancelled, and never arrives.", url("/topics/{}/delayed", topic))
