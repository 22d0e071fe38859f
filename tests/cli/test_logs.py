"""The lines of a broker's log."""

import io
import json
import select
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import structlog

from cli.logs import configure
from raftlog.logs import get_logger


@pytest.fixture(autouse=True)
def _as_before() -> Iterator[None]:
    before = structlog.get_config()
    yield
    structlog.configure(**before)


def say() -> None:
    secret = "a client's data"
    try:
        raise ValueError(f"{len(secret)} characters")
    except ValueError as error:
        structlog.get_logger().error("it failed", peer="10.0.0.1:5\n6", exc_info=error)


def test_json_is_one_object_a_line_tracebacks_included(capsys: pytest.CaptureFixture[str]) -> None:
    configure("json")
    with structlog.contextvars.bound_contextvars(node=3):
        say()
        structlog.get_logger().info("odd", value={b"\xff": object}, raw=b"\xff")
    lines = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [(line["event"], line["level"], line["node"]) for line in lines] == [
        ("it failed", "error", 3),
        ("odd", "info", 3),
    ]
    assert "ValueError: 15 characters" in lines[0]["exception"]
    assert lines[0]["timestamp"].endswith("Z")


def test_text_shows_no_values_of_variables(capsys: pytest.CaptureFixture[str]) -> None:
    configure("text")
    say()
    out = capsys.readouterr().out
    first, *_ = out.splitlines()
    assert "it failed" in first and "peer='10.0.0.1:5\\n6'" in first
    assert "ValueError: 15 characters" in out
    assert "a client's data" not in out
    assert "\x1b" not in out


def test_a_line_for_which_there_is_no_space_is_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    with io.TextIOWrapper(
        io.FileIO("/dev/full", "w"), write_through=True
    ) as full:  # as with PYTHONUNBUFFERED
        monkeypatch.setattr("sys.stdout", full)
        with pytest.raises(OSError, match="No space"):
            print("x")
        configure("text")
        say()
        monkeypatch.undo()


@pytest.mark.parametrize("form", ["text", "json"])
def test_names_do_not_command_a_terminal(form, capsys) -> None:
    configure(form)
    name = "a\x1b[2J\x9b\u202e\udcfc"
    error = ValueError(f"{name}\nFORGED")
    structlog.get_logger().error(name, group=name, ids=[name], exc_info=error)
    lines = capsys.readouterr().out.rstrip("\n").split("\n")
    assert all(line.isprintable() and not line.startswith("FORGED") for line in lines)
    assert "".join(lines).count("[2J") == 4


@pytest.mark.parametrize("form", ["text", "json"])
def test_neither_a_value_nor_the_file_makes_a_line_raise(form, monkeypatch, tmp_path) -> None:
    class Broken:
        def __repr__(self):
            raise KeyError

    with (tmp_path / "log").open("w", encoding="ascii") as file:
        monkeypatch.setattr("sys.stdout", file)
        configure(form)
        structlog.get_logger().info("joined", group="caf\xe9", value=Broken())
    say()
    assert all(word in (tmp_path / "log").read_text() for word in ("joined", "caf", "KeyError"))


def test_a_programs_own_log_may_fail_and_learns_who_has_logged() -> None:
    lines = []

    def fail(logger, level, line):
        lines.append(line)
        raise OSError

    structlog.configure(processors=[structlog.processors.CallsiteParameterAdder(), fail])
    get_logger().error("it failed", level=1)
    assert [line["filename"] for line in lines] == ["test_logs.py"]


CHATTER = """
import os, sys, structlog
from cli import logs
from raftlog import log_writer, whole_writes

whole_writes.complete_short_writes()  # as at the start of each of our processes
logs.configure("json")
for number in range(300):
    structlog.get_logger().info("line", number=number, text="x" * 5000)
print(log_writer.dropped(), file=sys.stderr, flush=True)
sys.stdin.readline()
structlog.get_logger().info("last")
"""


@pytest.fixture(params=["", "1"], ids=["buffered", "unbuffered"])
def either_buffering(request, monkeypatch):
    monkeypatch.setenv("PYTHONUNBUFFERED", request.param)


def chatter(end: str = "") -> subprocess.Popen[bytes]:
    """It logs more than a pipe and the queue hold, and ends after a line of input."""
    pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
    root = Path(__file__).parents[2]
    return subprocess.Popen([sys.executable, "-c", CHATTER + end], cwd=root, **pipes)


@pytest.mark.usefixtures("either_buffering")
def test_a_stalled_reader_delays_neither_the_work_nor_the_exit() -> None:
    with chatter() as process:
        assert select.select([process.stderr], [], [], 60)[0]
        assert int(process.stderr.readline()) > 0
        process.stdin.close()
        assert process.wait(60) == 0


@pytest.mark.usefixtures("either_buffering")
@pytest.mark.parametrize("end", ["", "log_writer.flush(); os._exit(0)"])
def test_a_reader_that_returns_gets_whole_lines_the_count_and_the_last_one(end) -> None:
    with chatter(end) as process:
        dropped, lines = int(process.stderr.readline()), []
        while not lines or lines[-1]["event"] == "line":
            lines.append(json.loads(process.stdout.readline()))
        process.stdin.close()
        assert json.loads(process.stdout.read())["event"] == "last"
    assert lines.pop()["lines"] == dropped == 300 - len(lines)
