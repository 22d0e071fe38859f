"""Points in time, in the forms that people and programs write."""

import random
from contextlib import suppress
from datetime import datetime, timedelta, timezone

import pytest

from metadata.input.dates import iso, moment_ms

NOW = 1_796_083_200_000  # 2026-12-01T00:00:00Z
FORMS = (
    "%Y-%m-%dT%H:%M:%S%z",
    "%Y-%m-%d %H:%M:%S %z",
    "%Y%m%dT%H%M%S%z",
    "%Y/%m/%d %H:%M:%S%z",
    "%a, %d %b %Y %H:%M:%S %z",
    "%B %d, %Y %I:%M:%S %p %z",
    "%a %b %d %H:%M:%S %z %Y",
)


def test_every_form_of_a_time_gives_that_time() -> None:
    rng = random.Random(1)
    for _ in range(300):
        seconds = rng.randrange(10**8, 4 * 10**9)
        zone = timezone(timedelta(minutes=15 * rng.randrange(-48, 56)))
        moment = datetime.fromtimestamp(seconds, zone)
        for text in (*map(moment.strftime, FORMS), f"@{seconds}", f"{seconds}000"):
            assert moment_ms(text, NOW) == seconds * 1000, text
        exact = seconds * 1000 + rng.randrange(1000)
        assert moment_ms(iso(exact), NOW) == exact


def test_day_and_month_are_never_guessed() -> None:
    rng = random.Random(2)
    for _ in range(300):
        day, month, mark = rng.randint(1, 28), rng.randint(1, 12), rng.choice("/.-")
        text = mark.join([*rng.sample([f"{day:02}", f"{month:02}"], 2), "2026"])
        right = f"2026-{month:02}-{day:02}"
        if day > 12 or day == month:
            assert moment_ms(text, NOW) == moment_ms(right, NOW)
            continue
        with pytest.raises(ValueError, match=right) as refused:
            moment_ms(text, NOW)
        assert f"2026-{day:02}-{month:02}" in str(refused.value)


def test_a_damaged_time_is_read_or_refused() -> None:
    rng = random.Random(3)
    for _ in range(2000):
        letters = list(datetime.fromtimestamp(NOW / 1000).astimezone().strftime(rng.choice(FORMS)))
        for _ in range(rng.randint(1, 3)):
            letters[rng.randrange(len(letters))] = rng.choice(["", *"09-+:/ ,Z²\0\udcff"])
        with suppress(ValueError):
            assert moment_ms("".join(letters), NOW) >= 0


@pytest.mark.parametrize(
    ("text", "after_now_ms"),
    [
        ("2026-12-01", 0),
        ("20261201", 0),
        ("2026-12-01 00:00:00,250", 250),
        ("2026-12-01 00:01 UTC", 60_000),
        ("2026-12-01t00:00:01z", 1000),
        ("Tue Dec  1 12:00:01 AM UTC 2026", 1000),
        ("2026-12-01T00:01 (UTC)", 60_000),
        ("1h (ago)", -3_600_000),
        ("now", 0),
        ("today", 0),
        ("Yesterday", -86_400_000),
        ("1h", -3_600_000),
        ("2 minutes ago", -120_000),
        ("0", -NOW),
    ],
)
def test_forms(text: str, after_now_ms: int) -> None:
    assert moment_ms(text, NOW) == NOW + after_now_ms


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("1796083200", "2026-12-01T00:00:00Z as seconds .* 1970-01-21T18:54:43.200Z as milli"),
        ("20261201000000", "after the year"),
        ("01/02/26", "four digits"),
        ("2026-02-30", "no such day"),
        ("2026-12-01 10:00 CST", "is like"),
        ("Tue Dec 1 10:00:00 CST 2026", "is like"),
        ("2026-12-01+02:00", "is like"),
        ("1969-12-31", "before 1970"),
    ],
)
def test_refusals_have_a_reason(text: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        moment_ms(text, NOW)
