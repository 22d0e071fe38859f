"""What a pod runs before its broker starts, and before it stops."""

import os
import socket
import subprocess
import sys
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from cli.container import applying, readiness
from cli.container.discovery import PAUSE_S, Discovery
from cli.container.kubernetes import node_label
from cli.container.settings import read_container
from cli.container.stopping import ALIVE_S, SILENCES_MAX, wait_until_spared
from partitions.broker.ops.stopping import as_json, ticket_of
from partitions.broker.replicas.redundancy import RiskCause, StopRisk
from partitions.clients.tools.errors import Differs, Failed, PreconditionFailed
from partitions.clients.tools.target import Target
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


HEADLESS, SERVICE = "q-headless.ns.svc.k8s.test", "q.ns.svc.k8s.test"
API_SERVER = "kubernetes.default.svc.k8s.test"
DENIED, SILENT, HANGS = socket.EAI_NONAME, socket.EAI_AGAIN, None
EVER = range(1000)


def hook_with_dns(monkeypatch, failures, hosts=(HEADLESS,)):
    """The verdict of a hook whose broker always says no, and the seconds that it took.
    `failures` has, by name, the error of its lookups and the seconds in which they fail."""

    async def getaddrinfo(name, *_, **__):
        assert name.endswith("."), "the search list would be tried"
        error, seconds = failures.get(name[:-1], (0, ()))
        if int(trio.current_time()) in seconds:
            await trio.sleep(10 if error == HANGS else 0)
            raise socket.gaierror(error, "no address")

    async def ask(path):
        return NO

    async def hook():
        return (await wait_until_spared(ask, 600, [], hosts)).can_stop, trio.current_time()

    monkeypatch.setattr(trio.socket, "getaddrinfo", getaddrinfo)
    return trio.run(hook, clock=trio.testing.MockClock(autojump_threshold=0))


def test_an_uninstall_ends_the_wait_although_a_name_is_still_cached(monkeypatch) -> None:
    gone = {HEADLESS: (DENIED, EVER), SERVICE: (DENIED, EVER[30:])}
    assert hook_with_dns(monkeypatch, gone) == (True, 32)
    assert hook_with_dns(monkeypatch, gone, hosts=["brokers.example"]) == (False, 600)


@pytest.mark.parametrize(
    "failures",
    [
        pytest.param({}, id="scaled to 0"),
        pytest.param(dict.fromkeys([HEADLESS, SERVICE, API_SERVER], (SILENT, EVER)), id="no DNS"),
        pytest.param(dict.fromkeys([HEADLESS, SERVICE], (SILENT, EVER)), id="only a stale cache"),
        pytest.param(dict.fromkeys([HEADLESS, SERVICE], (HANGS, EVER)), id="no answer"),
        pytest.param({HEADLESS: (DENIED, EVER)}, id="no endpoints"),
        pytest.param(dict.fromkeys([HEADLESS, SERVICE], (DENIED, EVER[:20])), id="made anew"),
        pytest.param(
            {HEADLESS: (DENIED, EVER), SERVICE: (DENIED, EVER), API_SERVER: (DENIED, EVER[31:])},
            id="DNS has lost all Services, and one was cached",
        ),
        pytest.param(
            dict.fromkeys([HEADLESS, SERVICE], (DENIED, EVER[:110]))
            | {API_SERVER: (DENIED, EVER[:100])},
            id="DNS recovers, and denials are cached",
        ),
    ],
)
def test_nothing_else_looks_like_an_uninstall(monkeypatch, failures) -> None:
    assert hook_with_dns(monkeypatch, failures) == (False, 600)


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


def test_the_health_check_imports_neither_trio_nor_the_broker(tmp_path):
    script = (
        "import sys; from cli.main import main; main(['container', 'ready']);"
        "heavy = {'trio', 'structlog', 'raftlog.core', "
        "'partitions.clients.kafka', 'metadata.cluster.image'};"
        "print('imported:', *sorted(heavy & set(sys.modules)))"
    )
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        variables = {
            "QUORATE_ADMIN_LISTENER": f"127.0.0.1:{refusing.getsockname()[1]}",
            "QUORATE_APPLY": str(tmp_path / "topics.toml"),
        }
        command = [sys.executable, "-c", script]
        printed = subprocess.check_output(command, env=os.environ | variables, text=True)
    assert "the admin port does not respond" in printed
    assert printed.splitlines()[-1] == "imported:"


@pytest.mark.parametrize(("error", "is_ready"), [(Differs, True), (Failed, False)])
def test_too_few_replicas_keep_no_container_unready(error, is_ready, tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr(applying, "apply_declarations", Mock(side_effect=error("the reason")))
    (file := tmp_path / "topics.toml").write_text("[topics.orders]\nreplication_factor = 3\n")
    here = read_container(None, {"QUORATE_LOG_DIRS": str(tmp_path)})
    with pytest.raises(error, match="the reason"):
        applying.apply_file(here, file, Target((), 1), wait_s=0)
    assert (readiness.unapplied(here) == []) == is_ready
