"""Options on the command line: what is said is what is read."""

import argparse
from dataclasses import replace

import pytest

from raftlog.core.timing import Timing
from raftlog.testing.__main__ import main
from raftlog.testing.network import LinkQuality
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.overrides import add_to, arguments, override


def read(given: list[str]) -> SimOptions:
    parser = argparse.ArgumentParser()
    parser.add_argument("--seed", type=int)
    parser.add_argument("--seconds", type=float)
    add_to(parser)
    parsed = parser.parse_args(given)
    drawn = SimOptions.draw(parsed.seed, seconds=parsed.seconds)
    return override(drawn, parsed)


def test_what_the_seed_draws_is_not_said() -> None:
    options = SimOptions.draw(5, seconds=2.5)
    assert arguments(options) == ["--seed", "5", "--seconds", "2.5"]


@pytest.mark.parametrize("seed", range(1, 12))
def test_every_difference_is_said(seed: int) -> None:
    drawn = SimOptions.draw(seed, seconds=0.123457)
    for options in (
        replace(drawn, faults=(), nodes=3, spares=0, quality=LinkQuality(), timing=Timing()),
        replace(drawn, quality=replace(drawn.quality, loss=0.25), read_share=0.125, groups=3),
        replace(drawn, timing=drawn.timing._replace(lease_reads=True, max_append_bytes=77)),
        replace(drawn, faults=("crash", "weather"), pass_us=123),
        SimOptions(seed=seed),
    ):
        assert read(arguments(options)) == options


@pytest.mark.parametrize(
    ("given", "complaint"),
    [
        (["--faults", "crash,meteor"], "there is no fault 'meteor'"),
        (["--nodes", "few"], "--nodes few: "),
        (["--nodes", "0"], "at least 1"),
        (["--timing", "pulse_us=1"], "'pulse_us' is not one of heartbeat_us"),
        (["--timing", "heartbeat_us=999999999"], "heartbeat_us < election_min_us"),
    ],
)
def test_what_cannot_be_is_refused(
    given: list[str], complaint: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        main(["--seed", "1", *given])
    assert complaint in capsys.readouterr().err


def test_options_belong_to_one_seed(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["--seeds", "2", "--nodes", "3"])
    assert "need --seed" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("given", "complaint"),
    [
        ("--seeds 0", "--seeds: 0: at least 1"),
        ("--seeds -3", "--seeds: -3: at least 1"),
        ("--seconds 0", "--seconds: 0 is out of range"),
        ("--seconds nan", "--seconds: nan is out of range"),
        ("--processes 0", "--processes: 0: at least 1"),
        ("--seed 1 --seeds 2", "not allowed with argument"),
        ("--seed 1 --replay kept.txt", "not allowed with argument"),
        ("--trace --seeds 2", "--trace needs --seed"),
        ("--seed 1 --state sweep.json", "--state needs --seeds"),
    ],
)
def test_what_would_run_nothing_or_be_ignored_is_refused(
    given: str, complaint: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as ended:
        main(given.split())
    assert ended.value.code == 2
    assert complaint in capsys.readouterr().err
