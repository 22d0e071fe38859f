"""Reads the client settings that concern fetching, by librdkafka's names."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from metadata.input.units import unit_of
from partitions.clients.kafka.reader import FetchOptions
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.target import Target

BATCH_BYTES_SETTING: Final = "receive.message.max.bytes"
BATCH_BYTES_MAX: Final = 256 * 1024 * 1024
WAIT_MS: Final = 500
WAIT_MS_MAX: Final = 5000
"""Lookups of leaders wait behind a long poll."""
_NUMBER_MAX: Final = 2**31 - 1


class ReadSettings(NamedTuple):
    """How the user wants records to be read."""

    fetch: FetchOptions = FetchOptions()
    batch_bytes_max: int = BATCH_BYTES_MAX
    """The limit of a response, and of one batch when it is decompressed."""
    checks_crcs: bool = True


def read_settings(target: Target, *, ends: bool) -> ReadSettings:
    """Return the settings of a read. One that `ends` needs no long polls. Raises Invalid.

    The sizes of a fetch can only be lowered, so that an application's file costs no memory.
    """
    given, usual = dict(target.client_settings), FetchOptions()
    isolation = _choice(given, "isolation.level", "read_committed", "read_uncommitted")
    partition_bytes = _number(given, "fetch.message.max.bytes", usual.partition_bytes)
    fetch = FetchOptions(
        committed=isolation == "read_committed",
        wait_ms=0 if ends else min(_number(given, "fetch.wait.max.ms", WAIT_MS), WAIT_MS_MAX),
        min_bytes=1 if ends else _number(given, "fetch.min.bytes", 1),
        max_bytes=min(_number(given, "fetch.max.bytes", usual.max_bytes), usual.max_bytes),
        partition_bytes=_number(given, "max.partition.fetch.bytes", partition_bytes),
        rack=given.get("client.rack", ""),
    )
    checks = _choice(given, "check.crcs", "true", "t", "1", "false", "f", "0")
    batch_bytes_max = _number(given, BATCH_BYTES_SETTING, BATCH_BYTES_MAX)
    return ReadSettings(fetch, batch_bytes_max, checks in ("true", "t", "1"))


def _choice(given: Mapping[str, str], name: str, *values: str) -> str:
    """Return a setting's value in lower case. The first of `values` is the default."""
    value = given.get(name, values[0]).lower()
    if value not in values:
        raise Invalid(f"client setting {name}: {value[:80]!r} is not one of {', '.join(values)}")
    return value


def _number(given: Mapping[str, str], name: str, default: int) -> int:
    if (text := given.get(name)) is None:
        return default
    unit = unit_of(name)
    try:
        number = int(text, 16) if text.startswith("0x") else int(unit.plain(text) if unit else text)
    except ValueError as error:
        raise Invalid(f"client setting {name} = {text[:80]!r}: {error}") from None
    if not 0 <= number <= _NUMBER_MAX:
        raise Invalid(f"client setting {name} = {text[:80]!r}: give 0 to {_NUMBER_MAX}")
    return number
