"""docs/reference/cli.md says what the commands say."""

import re
from pathlib import Path

import pytest

from cli.variables import COMMAND_LINE_VARIABLES
from docs.generators.commands import reference
from tests.kits.pages.links import headings

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/cli.md"


def test_the_page_is_what_the_commands_say(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("QUORATE_BOOTSTRAP", "QUORATE_META", "QUORATE_OUTPUT"):
        monkeypatch.setenv(name, "json" if name.endswith("T") else "elsewhere:1")
    monkeypatch.setenv("COLUMNS", "40")
    written = PAGE.read_text(encoding="utf-8")
    assert reference() == written, "run: make generate"


def test_a_link_to_a_command_leads_to_it_in_a_checkout_and_on_the_site(tmp_path: Path) -> None:
    full = tmp_path / "cli.md"
    full.write_text(reference(full=True), encoding="utf-8")
    assert set(headings(PAGE)) == set(headings(full)) >= {"quorate-log-dump", "quorate-completion"}


def test_brokers_start_where_variables_for_commands_are_set() -> None:
    named = set(re.findall(r"\[env:\s+(QUORATE_\w+)\]", reference(full=True)))
    assert "QUORATE_CLIENT_CONFIG" in named
    assert named <= set(COMMAND_LINE_VARIABLES)


def test_shared_options_are_printed_once_and_named_by_the_commands_that_take_them() -> None:
    page = reference(full=True)
    assert page.count("  --cacert FILE") == 1
    sections = dict(re.findall(r"^### quorate (.+)\n((?:(?!#).*\n)*)", page, re.MULTILINE))
    assert "--regex" in sections["topic list"]
    assert "--client-config" not in sections["topic list"]
    assert "(#cluster-options)" in sections["topic list"]
    assert "(#store-options)" in sections["meta get"]
    assert "(#cluster-options)" not in sections["meta get"] + sections["log dump"]
