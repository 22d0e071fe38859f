"""The metrics of a backup or a mirror name topics only to those whom a broker would name them."""

import time
from functools import partial

import pytest
import trio

from cli.copying.running import serve_metrics
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.tools.admin import broker_metrics
from partitions.clients.tools.errors import Invalid
from raftlog import free_ports
from raftlog.addresses import Address
from tests.kits.clients.copies import Site
from tests.kits.clients.copy_stories import ACLS_ON
from tests.kits.mutants import caught

TOKEN = "a-token-of-some-length"


def mirrored(settings):
    site = Site()
    (broker,) = site.source.brokers.values()
    site.run(broker.stop())
    broker.settings = broker.settings | settings
    broker.start()
    site.run(site.source.all_alive())
    site.run(site.topic("merger"))
    site.run(site.write("merger", b"record"))
    mirror = Mirror(site.old, site.new, allows_unprotected=True)
    site.run(mirror.cycle())
    return mirror


async def is_named(copier, monkeypatch, token):
    address = Address("127.0.0.1", free_ports.pick(1)[0])
    listens = trio.Event()
    monkeypatch.setattr("cli.copying.running.note", lambda text: listens.set())
    monkeypatch.setenv(broker_metrics.TOKEN_VARIABLE, TOKEN)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve_metrics, copier, address)
        await listens.wait()
        monkeypatch.setenv(broker_metrics.TOKEN_VARIABLE, token)
        get = partial(broker_metrics.get, address, "/metrics", time.monotonic() + 60, None)
        body = str(await trio.to_thread.run_sync(get))
        nursery.cancel_scope.cancel()
    assert "quorate_copy_offsets_left{topic=" in body
    return "merger" in body


@pytest.mark.usefixtures("quiet")
def test_a_source_with_acls_has_its_topics_named_on_loopback_and_for_the_token(monkeypatch):
    protected, unprotected = mirrored(ACLS_ON), mirrored({})

    def names(copier, token=""):
        return trio.run(is_named, copier, monkeypatch, token)

    assert names(protected)
    monkeypatch.setattr("partitions.broker.server.host.admin.is_loopback", lambda host: False)
    assert names(unprotected) and names(protected, TOKEN)
    assert not names(protected) and not names(protected, "wrong")
    with caught(serve_metrics, "is_restricted=True", "is_restricted=False"):
        assert not names(protected)


def test_a_token_that_a_broker_would_refuse_is_refused(monkeypatch):
    monkeypatch.setenv(broker_metrics.TOKEN_VARIABLE, "short")
    monkeypatch.setattr("cli.copying.running.note", pytest.fail)
    with pytest.raises(Invalid, match="QUORATE_ADMIN_TOKEN is not 16 to 256"):
        trio.run(serve_metrics, None, Address("127.0.0.1", 0))
