"""Starts a second process of a running broker."""

import subprocess
import sys

from tests.kits.live.cluster import ROOT, Broker
from tests.kits.live.command import COMMAND_S, Result


def start(broker: Broker, *settings: str) -> Result:
    """A second process with the configuration of a broker that runs, but for `settings`."""
    overrides = [argument for setting in settings for argument in ("--set", setting)]
    done = subprocess.run(
        [
            *(sys.executable, "-m", "cli.main", "broker", "start"),
            *("--config", str(broker.config), *overrides),
        ],
        capture_output=True,
        cwd=ROOT,
        timeout=COMMAND_S,
        check=False,
    )
    return Result(done.returncode, done.stdout.decode(), done.stderr.decode())
