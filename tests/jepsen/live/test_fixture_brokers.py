import re
from pathlib import Path

from jepsen.faults import FAULTS
from jepsen.links.proxies import open_proxies
from jepsen.live.fixture_cluster import Brokers

GUIDE = Path(__file__).resolve().parents[3] / "docs/start/testing-faults.md"


def test_the_clean_up_waits_for_a_broker_that_still_lists_a_deleted_topic(tmp_path, monkeypatch):
    lagging = [{"orders"}, None, set()]
    with open_proxies(3) as links:
        brokers = Brokers(tmp_path, links, (1, 2, 3))
        monkeypatch.setattr(brokers, "running", lambda: [1, 2, 3])
        monkeypatch.setattr(brokers, "_ask", lambda node, _: lagging.pop(0) if node == 3 else set())
        brokers.wait_for_metadata()
        brokers.stop()
    assert not lagging


def test_the_guide_names_the_faults_that_a_test_can_have(tmp_path: Path) -> None:
    with open_proxies(3) as links:
        brokers = Brokers(tmp_path, links, (1, 2, 3))
        possible = [name for name, kind in FAULTS.items() if not kind.prepare(brokers)]
        brokers.stop()
    named = re.search(r"selects the faults: (.*?), with", GUIDE.read_text("utf-8"), re.DOTALL)
    assert named
    assert re.findall("`(.*?)`", named[1]) == possible
