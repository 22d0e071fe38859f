"""What a broker of an earlier release has left waiting is delivered after the upgrade."""

import pytest

from tests.kits.live.waiting import wait_for
from tests.releases import unpack
from tests.releases.broker import PATIENCE_S, Broker
from tests.releases.write_copies import described


@pytest.mark.guard
def test_a_delay_topic_of_857b1237_delivers_what_it_holds_once(tmp_path):
    written, broker = unpack("waiting-records", tmp_path, "cases"), Broker(tmp_path / "broker", 8)
    assert list(broker.data.rglob("*.due"))
    with broker.running(written["time"] + 3600):
        wanted = {"waiting": 0, "refused": 1}.items()
        wait_for(lambda: wanted <= described(broker, "t").items(), PATIENCE_S, "the deliveries")
        assert "no key" in broker.run("delay list t --refused").stdout
        broker.run("cluster upgrade")
        broker.run("delay retry t --all")
        arrived = broker.run("consume t --until-end").stdout.splitlines()
        assert arrived == ["delivered", *map(str, range(written["waiting"])), "without a key"]
