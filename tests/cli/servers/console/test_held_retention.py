"""A topic's page shows what holds its retention back."""

from partitions.protocol.records import Record
from raftlog.testing import reactor
from tests.cli.servers.console.kit import SMALL, opened
from tests.cli.servers.console.subjects import empty_queue, write
from tests.cli.servers.web.kit import started


async def test_a_queue_is_named_with_the_command_that_ends_its_hold(quiet, monkeypatch):
    settings = SMALL | {"log.retention.check.interval.ms": "500", "log.retention.ms": "60000"}
    async with opened(started(settings, nodes=1)) as tab:
        await empty_queue(tab.client, "jobs")
        await write(tab.client, "jobs", Record(value=b"a"))
        monkeypatch.setattr(reactor, "EPOCH_MS", reactor.EPOCH_MS + 180_000)
        await tab.wait(2)
        page = (await tab.get("/topics/jobs")).text
    assert "quorate group reset-offsets jobs --topic jobs" in page and "60,000 (file)" in page
