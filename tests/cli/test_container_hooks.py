"""What a pod runs before its broker starts, and before it stops."""

from __future__ import annotations

import subprocess
import sys

import pytest
import trio
import trio.testing

from cli.container.discovery import PAUSE_S, Discovery
from cli.container.kubernetes import node_label
from cli.container.stopping import ALIVE_S, SILENCES_MAX, wait_until_spared
from partitions.ops.stopping import as_json, ticket_of
from partitions.replicas.redundancy import RiskCause, StopRisk
from partitions.tools.errors import PreconditionFailed
from raftlog.disk.tickets import ticket_in

YES = as_json(1, True, []).encode()
NO = as_json(1, False, [StopRisk("t", 0, RiskCause.OTHERS_BEHIND)]).encode()


def broker_finds(directory, ticket) -> bool:
    """The locks of a process only show in another one."""
    code = (
        "import pathlib, sys; from raftlog.disk.tickets import is_held;"
        f"print(is_held(pathlib.Path(sys.argv[1]), {ticket}))"
    )
    return subprocess.check_output([sys.executable, "-c", code, directory]) == b"True\n"


@pytest.mark.parametrize(
    ("answers", "can_stop"),
    [
        ([NO, NO, YES], True),
        ([NO, as_json(1, False, [StopRisk("t", 0, RiskCause.NO_TICKET)]).encode()], False),
        ([NO] * 6, False),
        ([b"", b"", NO, b"", b"", NO], False),
        ([b"not ready: the volume is empty"] * SILENCES_MAX, True),
    ],
)
def test_the_hook_waits_for_the_others_but_not_for_a_silent_broker(answers, can_stop) -> None:
    left = list(answers)

    async def ask(path: str) -> bytes:
        if path == "/livez":
            return b"alive"
        assert path == "/can-stop?ignore-unreplicated"
        return left.pop(0)

    clock = trio.testing.MockClock(autojump_threshold=0)
    assert trio.run(wait_until_spared, ask, 5, [], clock=clock).can_stop is can_stop
    assert not left


def test_the_hook_gives_up_on_a_frozen_broker_soon() -> None:
    async def hook() -> bool:
        with trio.fail_after(SILENCES_MAX * (ALIVE_S + PAUSE_S)):
            return (await wait_until_spared(lambda path: trio.Event().wait(), 600, [])).can_stop

    assert trio.run(hook, clock=trio.testing.MockClock(autojump_threshold=0))


@pytest.mark.parametrize(
    ("options", "reserves"),
    [("", False), ("--wait 5s", True), ("--wait 5s --no-reserve", False), ("--reserve", True)],
)
def test_a_hook_reserves_and_a_question_does_not(quorate, monkeypatch, tmp_path, options, reserves):
    (tmp_path / "meta.properties").touch()
    monkeypatch.setenv("QUORATE_LOG_DIRS", str(tmp_path))
    asked = []

    async def own(discovery: Discovery, path: str) -> bytes:
        if (ticket := ticket_of(path)) is not None:
            asked.append(broker_finds(tmp_path, ticket))
        return YES

    monkeypatch.setattr(Discovery, "own", own)
    assert quorate("container", "can-stop", *options.split()).code == 0
    assert asked == ([True] if reserves else [])


def test_a_ticket_needs_no_space_and_ends_with_the_question(tmp_path) -> None:
    (tmp_path / "meta.properties").touch()
    (tmp_path / "empty").mkdir()
    with ticket_in([tmp_path / "missing", tmp_path / "empty", tmp_path]) as ticket:
        assert [each.stat().st_size for each in tmp_path.rglob("*") if each.is_file()] == [0]
        assert broker_finds(tmp_path, ticket)
        assert not broker_finds(tmp_path, ticket + 1)
    assert not broker_finds(tmp_path, ticket)


def test_a_rack_is_asked_for_only_in_a_pod_with_an_account(tmp_path) -> None:
    with pytest.raises(PreconditionFailed, match="run this in a pod"):
        node_label("n", "zone", tmp_path, {})
    pod = {"KUBERNETES_SERVICE_HOST": "api.invalid", "KUBERNETES_SERVICE_PORT": "443"}
    with pytest.raises(PreconditionFailed, match="no readable token"):
        node_label("n", "zone", tmp_path, pod)
