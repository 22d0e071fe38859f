"""Durations, sizes, rates and escapes, and their use in every setting."""

import random
from contextlib import suppress
from fractions import Fraction

import pytest

from metadata.cluster.settings import InvalidSettings, load_settings
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.loading import environment_name
from metadata.cluster.settings.table import (
    CONFIGS,
    every_group_config,
    inert_configs,
    topic_definition,
)
from metadata.input import units

LENGTHS = {"w": 604_800_000, "d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
SIZES = {"B": 1, "kB": 10**3, "MB": 10**6, "GB": 10**9, "TB": 10**12, "KiB": 1024, "GiB": 2**30}
SETTINGS = (*CONFIGS, *inert_configs(), *every_group_config().values())
LEAST = {"node.id": "1", "log.dirs": "/data"}


def test_durations_are_the_sum_of_their_parts() -> None:
    rng = random.Random(1)
    for _ in range(500):
        parts = {word: rng.randrange(1000) for word in LENGTHS if rng.random() < 0.5} or {"s": 1}
        gap = rng.choice(["", " ", "\N{NO-BREAK SPACE}"])
        text = gap.join(f"{number}{gap}{word}" for word, number in parts.items())
        total = sum(number * LENGTHS[word] for word, number in parts.items())
        assert units.MILLISECONDS.plain(text) == str(total)
        assert units.SECONDS.amount(text) == Fraction(total, 1000)


def test_sizes_are_exact_in_any_letter_case() -> None:
    rng = random.Random(2)
    for _ in range(500):
        number, word = rng.randrange(10**9), rng.choice(list(SIZES))
        spelt = rng.choice([word, word.lower(), word.upper(), word[:-1] or word])
        assert units.BYTES.plain(f"{number}{spelt}") == str(number * SIZES[word])
        assert units.BYTES_PER_SECOND.amount(f"{number} {word}/s") == number * SIZES[word]


def test_any_text_is_read_or_refused() -> None:
    rng = random.Random(3)
    read = 0
    for _ in range(3000):
        text = "".join(rng.choices("0119.,-e mshdBiGPT/\\xu²\udcff", k=rng.randrange(6)))
        units.unescape(text)
        for unit in (units.SECONDS, units.BYTES, units.BYTES_PER_SECOND):
            with suppress(ValueError):
                assert unit.amount(text) >= 0 or units.is_bare(text)
                read += 1
    assert read > 100


@pytest.mark.parametrize(
    ("unit", "text", "plain"),
    [
        (units.MILLISECONDS, "1.1 Hours", "3960000"),
        (units.MILLISECONDS, "PT1.001S", "1001"),
        (units.MILLISECONDS, "-1", "-1"),
        (units.MINUTES, "7d", "10080"),
        (units.BYTES, "1.1KiB", "1126"),
    ],
)
def test_plain_numbers(unit: units.Unit, text: str, plain: str) -> None:
    assert unit.plain(text) == plain


@pytest.mark.parametrize(
    ("unit", "text", "reason"),
    [
        (units.MILLISECONDS, "1M", "months"),
        (units.MILLISECONDS, "1h30", "like"),
        (units.MILLISECONDS, "1,5h", "like"),
        (units.MILLISECONDS, "-1h", "like"),
        (units.MILLISECONDS, "1m1h", "like"),
        (units.MILLISECONDS, "1GB", "like"),
        (units.MILLISECONDS, "9" * 5000 + "s", "characters"),
        (units.MINUTES, "90s", "whole minutes"),
        (units.BYTES, "7d", "like"),
        (units.BYTES_PER_SECOND, "10Mb/s", "bits"),
    ],
)
def test_refusals_have_a_reason(unit: units.Unit, text: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        unit.plain(text)


def test_escapes() -> None:
    assert units.unescape(r"\t\0\x1f\xff\u00a7\\n") == b"\t\0\x1f\xff\xc2\xa7\\n"
    assert units.unescape("\\|\\") == b"\\|\\"


def test_every_setting_with_a_unit_in_its_name_takes_units() -> None:
    samples = {
        "ms": ("2h", 7_200_000),
        "seconds": ("2h", 7200),
        "secs": ("2h", 7200),
        "minutes": ("2h", 120),
        "hours": ("1d", 24),
        "bytes": ("2MB", 2_000_000),
    }
    checked = 0
    for setting in SETTINGS:
        for word in samples.keys() & setting.name.split("."):
            text, number = samples[word]
            assert setting.plain(text) == str(number), setting.name
            checked += 1
    assert checked > 150


def test_a_setting_named_size_or_rate_takes_units_unless_it_counts_something_else() -> None:
    counts = ("max.size", "pool.size", "backlog.size", "creation.rate")
    for setting in SETTINGS:
        if setting.name.endswith((".size", ".rate")):
            assert (setting.plain("1kB") == "1000") != setting.name.endswith(counts), setting.name


@pytest.mark.parametrize(
    ("written", "text", "name", "stored"),
    [
        ("log.retention.ms", "7d", "log.retention.ms", "604800000"),
        ("log.retention.hours", "90m", "log.retention.ms", "5400000"),
        ("log.retention.hours", "2", "log.retention.ms", "7200000"),
        ("log.segment.bytes", "512MiB", "log.segment.bytes", "536870912"),
        ("offsets.retention.minutes", "1d", "offsets.retention.minutes", "1440"),
    ],
)
def test_a_broker_keeps_only_numbers(written: str, text: str, name: str, stored: str) -> None:
    for settings in (
        load_settings(f'{written} = "{text}"', flags=LEAST),
        load_settings(None, {environment_name(written): text}, LEAST),
        load_settings(flags=LEAST | {written: text}),
    ):
        assert (settings.static[name], settings.values[name]) == (stored, int(stored))


def test_a_wrong_unit_names_the_setting() -> None:
    with pytest.raises(InvalidSettings, match=r"flag: log\.retention\.ms = '1GB' is not .* 7d"):
        load_settings(flags=LEAST | {"log.retention.ms": "1GB"})


def test_the_api_refuses_units() -> None:
    with pytest.raises(InvalidConfig):
        topic_definition("retention.ms").normal("7d")


def test_the_age_of_a_share_group_s_first_record() -> None:
    setting = every_group_config()["share.auto.offset.reset"]
    assert setting.plain("by_duration:1h") == "by_duration:PT3600S"
    assert setting.parse(setting.plain("by_duration:1050ms")) == 1050
    assert setting.plain("by_duration:P1D") == "by_duration:P1D"
