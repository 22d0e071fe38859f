"""Advice of the operators' pages that needs no cluster to be checked."""

import re
import subprocess

import pytest

from cli.monitoring.alerts import CRITICAL, GROUPS
from tests.kits.pages.blocks import DOCS
from tests.kits.pages.reader import block_of


def test_the_alerts_that_wake_somebody_are_the_critical_ones():
    page = (DOCS / "operate/monitoring.md").read_text(encoding="utf-8")
    section = page.partition("### Which alerts should wake somebody?")[2].partition("\n#")[0]
    table = "".join(line for line in section.splitlines() if line.startswith("|"))
    alerts = [alert for group in GROUPS.values() for alert in group]
    critical = [alert.name for alert in alerts if alert.severity == CRITICAL]
    assert sorted(re.findall(r"`(Quorate\w+)`", table)) == sorted(critical)


@pytest.mark.parametrize(
    ("page", "first"),
    [("scaling", "broker decommission 4"), ("erase", "backup create ./backup --full")],
)
def test_a_recipe_stops_if_the_step_that_saves_the_data_fails(page, first):
    """A reader's shell, unlike that of the live tests, goes on after a command has failed."""
    stand_ins = f"""
        quorate() {{ echo "$*"; [[ "$*" != "{first}"* ]]; }}
        ssh() {{ echo "$*"; }}
    """
    script = stand_ins + block_of(f"operate/{page}.md", first).text
    done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False)
    (typed,) = done.stdout.splitlines()
    assert typed.startswith(first)
