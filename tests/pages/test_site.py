"""The site of `make docs` builds without warnings, works offline, and covers the public API."""

from __future__ import annotations

import re
import subprocess
import sys
from typing import ParamSpec, TypeVar

import pytest
import quorate
from quorate._aliases import MODULES
from sphinx.util.inventory import InventoryFile

from tests.pages.blocks import DOCS
from tests.releases.interface import public_names

pytestmark = pytest.mark.guard


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    command = [sys.executable, "-m", "sphinx", "-q", "-W", "-c", "docs/site", ".", folder]
    done = subprocess.run(command, cwd=DOCS.parent, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return folder


def as_imported(name):
    for alias, module in MODULES.items():
        if name.startswith(f"{module}."):
            return f"quorate.{alias}{name.removeprefix(module)}"
    return name


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_every_public_name_has_an_entry(built):
    inventory = InventoryFile.loads((built / "objects.inv").read_bytes(), uri="").data
    entries = {name for kind in inventory if kind.startswith("py:") for name in inventory[kind]}
    public = {f"quorate.{name}" for name in quorate.__all__ if not name.startswith("_")}
    for name, thing in public_names():
        if not isinstance(thing, TypeVar | ParamSpec):
            public.add(as_imported(name))
    assert "quorate.store.TxnResult" in public
    assert public <= entries, sorted(public - entries)


def test_no_page_loads_anything_from_the_network(built):
    remote = re.compile(r"""(?:\bsrc=|<link [^>]*href=|url\(|@import )["']?(?:https?:)?//""")
    files = [*built.rglob("*.html"), *built.rglob("*.css")]
    assert built / "search.html" in files
    assert [file for file in files if remote.search(file.read_text(encoding="utf-8"))] == []
