"""Releases have no option that enables a mutant."""

import subprocess
import sys

import pytest

from cli.main import main
from metadata.cluster.settings import load_settings
from raftlog.errors import Misconfigured
from tests.kits.live.cluster import ROOT

SERVERS = (
    "cli.commands.broker, cli.commands.dev, cli.commands.meta.serve, partitions.broker.server.host"
)


def test_servers_do_not_know_the_suite() -> None:
    program = f"import sys, cli.main, {SERVERS}, metadata.store.host\nprint([*sys.modules])"
    command = [sys.executable, "-c", program]
    done = subprocess.run(command, capture_output=True, cwd=ROOT, check=True, text=True)
    assert "partitions.broker.server.host" in done.stdout
    assert "jepsen" not in done.stdout


def test_no_option_leads_there(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["broker", "start", "--mutant", "never-sync"]) == 2
    assert "No such option" in capsys.readouterr().err


@pytest.mark.parametrize(
    "where",
    [
        {"flags": {"mutant": "never-sync"}},
        {"file_text": 'mutant = "never-sync"'},
        {"environment": {"QUORATE_MUTANT": "never-sync"}},
    ],
)
def test_no_setting_leads_there(where: dict[str, object]) -> None:
    with pytest.raises(Misconfigured, match=r"(?i)mutant"):
        load_settings(**where)  # type: ignore[arg-type]
