"""No option of any command that is a duration, a size or a separator is without units."""

import re
from collections.abc import Iterator

import click
import pytest

from cli.input import values
from cli.main import cli

WITH_UNIT = re.compile(
    r"(_s|_ms|_mib|bytes|seconds|ttl|timeout|duration|datetime|since|until|separator|size|_age)$"
)
COUNTS = re.compile(
    "descriptor|dev_fd|max_transaction_keys|max_watches|num_records|number|rounds|throughput|"
    "max_replicas|warmup_records|end_offset|sample|(console|fixture|registry|store)_port|"
    "after|backoff_factor|batch|before|broker|clients|count|deliveries|history|iterations|keep|last|lease|"
    "limit|node_id|nodes|offsets|pace|parallel|partitions?|port|processes|rate|replication_factor|revision|"
    "bump_revision|seeds?|shift_by|start_offset|successor|times|to_offset|total|workers"
)
"""Numbers without a unit. A new numeric option gets a type of `cli.input.values`, or is listed."""
SAMPLES = {
    "seconds": ("1m", 60),
    "milliseconds": ("1s", 1000),
    "duration": ("1s", 1000),
    "bytes": ("1MB", 10**6),
    "MiB": ("2MB", 2 * 10**6 / 2**20),
    "time": ("1970-01-02", 86_400_000),
    "separator": (r"\t", b"\t"),
}


def parameters(command: click.Command, path: str) -> Iterator[tuple[str, click.Parameter]]:
    yield from ((f"{path} {each.opts[0]}", each) for each in command.params)
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from parameters(command.get_command(context, name), f"{path} {name}")


def test_every_option_with_a_unit_takes_units() -> None:
    without, seen = [], set()
    for place, each in parameters(cli, "quorate"):
        is_number = isinstance(each.type, click.types.IntParamType | click.types.FloatParamType)
        is_number |= isinstance(each.type, click.IntRange | click.FloatRange)
        if each.type.name in SAMPLES:
            text, value = SAMPLES[each.type.name]
            assert each.type.convert(text, each, None) == value, place
            seen.add(each.type.name)
        elif (is_number and not COUNTS.fullmatch(each.name)) or (
            WITH_UNIT.search(each.name) and each.type is not click.BOOL
        ):
            without.append(f"{place} ({each.name})")
    assert not without
    assert seen == set(SAMPLES)


def test_a_bare_number_keeps_its_unit() -> None:
    assert values.Seconds(min=0).convert("1.5", None, None) == 1.5
    assert values.Seconds(min=0).convert("inf", None, None) == float("inf")
    assert values.Mebibytes(min=1).convert("64", None, None) == 64


@pytest.mark.parametrize("text", ["nan", "-nan", "2h", "1GB", "", "1e999"])
def test_what_is_no_duration_in_the_range(text: str) -> None:
    with pytest.raises(click.BadParameter):
        values.Seconds(min=1, max=3600).convert(text, None, None)
