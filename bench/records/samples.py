"""Two unlike sets of JSON records, each with an Avro schema."""

from collections.abc import Callable
from random import Random
from typing import Any, Final, NamedTuple


class RecordSet(NamedTuple):
    """Records of one kind, and what to search for in them."""

    draw: Callable[[Random, int, bool], dict[str, Any]]
    """Gets the record's number, and whether it is to have about 5 kB."""
    schema: dict[str, Any]
    word: str
    """For `--contains`. Few values have it, and no key."""
    condition: str
    """For `--field`, and with a dot in front for jq. It holds for one record in a hundred."""


def _record(name: str, /, **fields: object) -> dict[str, Any]:
    listed = [{"name": key, "type": kind} for key, kind in fields.items()]
    return {"type": "record", "name": name, "fields": listed}


def _order(random: Random, number: int, is_large: bool) -> dict[str, Any]:
    return {
        "id": number,
        "shop": random.choice(["Gent", "Turku", "Málaga", "Osaka"]),
        "amount": random.randrange(100_000) / 100,
        "remark": "ring twice, and wait a while",
        "lines": [
            {"article": f"{random.randrange(10**6)}", "units": line, "cost": line / 4}
            for line in range(100 * is_large)
        ],
    }


def _event(random: Random, number: int, is_large: bool) -> dict[str, Any]:
    words = ["timeout", "GET", '"/cart"', "ошибка", "retry\n", "C:\\tmp", "東京", "user", "of"]
    return {
        "time": 1_800_000_000_000 + 7 * number,
        "level": random.choice(["INFO", "WARN", "ERROR"]),
        "request": {"share": random.random(), "is_cached": random.random() < 0.5},
        "user": random.choice([None, random.getrandbits(40), f"u{random.getrandbits(20)}"]),
        "labels": {f"l{n}": f"{random.getrandbits(24):x}" for n in range(20 if is_large else 1)},
        "text": " ".join(random.choices(words, k=620 if is_large else 2)),
    }


_LINE: Final = _record("Line", article="string", units="int", cost="double")
_ORDER: Final = _record(
    "Order",
    id="long",
    shop="string",
    amount="double",
    remark=["null", "string"],
    lines={"type": "array", "items": _LINE},
)
_EVENT: Final = _record(
    "Event",
    time="long",
    level={"type": "enum", "name": "Level", "symbols": ["INFO", "WARN", "ERROR"]},
    request=_record("Request", share="double", is_cached="boolean"),
    user=["null", "long", "string"],
    labels={"type": "map", "values": "string"},
    text="string",
)
SETS: Final = {
    "orders": RecordSet(_order, _ORDER, "81.5", "amount>990"),
    "events": RecordSet(_event, _EVENT, "fade", "request.share>0.99"),
}
