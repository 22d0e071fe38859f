"""Links between network namespaces, without brokers."""

import os
import socket
from shutil import which

import pytest

from jepsen.links.links import CLIENT
from jepsen.links.namespaces import TOOLS, missing, open_switch
from tests.kits.live.waiting import wait_for


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.skipif(not all(map(which, TOOLS)), reason="iproute2 or nftables is not installed")
@pytest.mark.parametrize("effect", ["cut", "loss"])
def test_dropped_packets_are_counted_by_link_and_stay_so(effect) -> None:
    if why := missing():
        assert "syntax" not in why
        pytest.skip(why)
    with open_switch(2) as links, socket.socket(type=socket.SOCK_DGRAM) as sender:

        def dropped():
            sender.sendto(b"?", (links.address(1), 9))
            return links.hits(effect, [(CLIENT, 1)])

        assert dropped() == 0
        links.disturb(effect, [(CLIENT, 1), (CLIENT, 2)])
        count = wait_for(dropped, 60, "a dropped packet")
        links.disturb(effect, [])
        assert links.hits(effect, [(CLIENT, 1)]) >= count
        assert links.hits(effect, [(CLIENT, 2), (1, CLIENT)]) == 0
