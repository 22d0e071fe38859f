"""Writes docs/internals/scenarios.md."""

from tests.scenarios.page import PAGE, render

PAGE.write_text(render(), encoding="utf-8")
