"""The site of `make docs` builds without warnings, works offline, and covers the public API."""

import re
import subprocess
import sys
from urllib.parse import quote

import pytest
import quorate
from sphinx.util.inventory import InventoryFile

from tests.kits.browser import chromium
from tests.kits.pages.blocks import DOCS
from tests.releases.interface import as_imported, public_names

pytestmark = pytest.mark.soak


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    command = [sys.executable, "-m", "sphinx", "-q", "-W", "-c", "docs/site", ".", folder]
    done = subprocess.run(command, cwd=DOCS.parent, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return folder


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_every_public_name_has_an_entry(built):
    inventory = InventoryFile.loads((built / "objects.inv").read_bytes(), uri="").data
    entries = {name for kind in inventory if kind.startswith("py:") for name in inventory[kind]}
    public = {f"quorate.{name}" for name in quorate.__all__ if not name.startswith("_")}
    public |= {as_imported(name) for name, _ in public_names()}
    assert "quorate.store.TxnResult" in public
    assert public <= entries, sorted(public - entries)


def test_the_site_has_what_the_committed_reference_leaves_out(built):
    for page, text in {"cli": "--if-not-exists", "apis": "response.error_message"}.items():
        assert text in (built / f"docs/reference/{page}.html").read_text(encoding="utf-8")


def test_no_page_loads_anything_from_the_network(built):
    remote = re.compile(r"""(?:\bsrc=|<link [^>]*href=|url\(|@import )["']?(?:https?:)?//""")
    files = [*built.rglob("*.html"), *built.rglob("*.css")]
    assert built / "search.html" in files
    assert [file for file in files if remote.search(file.read_text(encoding="utf-8"))] == []


def test_an_api_page_begins_with_the_first_call_and_ends_with_the_exceptions(built):
    first = {"fixture": "kafka", "raftlog": "format_quorum", "suite": "Processes"}
    first |= {"syncobj": "SyncObj", "tables": "read_table"}
    for source in DOCS.glob("api/*.md"):
        page = (built / f"docs/api/{source.stem}.html").read_text(encoding="utf-8")
        entries = re.findall(
            r'<dl class="py (function|class|exception)">\s*<dt [^>]*id="(.+?)"', page
        )
        assert entries[0][1].endswith(f".{first.get(source.stem, 'open')}")
        is_exception = [kind == "exception" for kind, _ in entries]
        assert is_exception == sorted(is_exception)
        assert page.count("Create the error with its message") <= 1


def test_the_search_leads_from_a_readers_words_to_the_section(built, tmp_path):
    first_link = "return document.querySelector('ul.search a')?.href"
    with chromium(tmp_path) as browser:
        for question, place in {
            "Kafka Connect Flink zzyzx": "connecting.html#client-libraries",
            "GDPR": "operate/erase.html",
            "My broker won't start": "troubleshooting.html#a-broker-does-not-start",
            "How to backup and restore etcd": "embed/recovery.html#backups",
            "How do I clear a Kafka topic?": "topics.html#purge",
            "consumer kicked out of group": "troubleshooting.html#a-group-keeps-rebalancing",
            "noisy application": "troubleshooting.html#a-client-floods",
            "CommitFailedException": "client-errors.html#commitfailed",
            "retention.ms": "configuration.html#entry-retention.ms",
        }.items():
            browser.open(f"{(built / 'search.html').as_uri()}?q={quote(question)}")
            assert place in browser.until(lambda: browser.script(first_link), question)
