"""Waiting records on the pages of topics and queues."""

from __future__ import annotations

from partitions.client import TopicPartition, records
from partitions.records import Record, build_batch
from partitions.tools.admin import delays
from tests.cli.servers.console.kit import opened
from tests.cli.servers.console.subjects import MARKUP, empty_queue
from tests.cli.servers.console.test_pages import SMALL, done, refused
from tests.cli.servers.web.kit import started


async def test_waiting_records_are_counted_listed_and_cancelled(quiet):
    async with opened(started(SMALL, nodes=1)) as tab:
        for name in ("a", "b"):
            await empty_queue(tab.client, name)
        await delays.create(tab.client, "b", "later", {}, False)
        text = MARKUP.encode()
        for after in (b"2h", b"1h"):
            record = Record(key=text, value=text, headers=(("deliver-after", after),))
            batch = bytes(build_batch([record], base_timestamp=1))
            await records.produce(tab.client, TopicPartition("later", 0), batch)
        for topic in ("b", "later"):
            page = await tab.data(f"/topics/{topic}/delayed")
            assert [row["offset"] for row in page["records"]["rows"]] == [1, 0]
        html = (await tab.get("/topics/b/delayed")).text
        assert "Cancel record" in html and "&lt;" in html and MARKUP not in html
        assert "quorate delay create a" in (await tab.get("/topics/a/delayed")).text
        rows = (await tab.data("/queues?sort=-delayed"))["queues"]["rows"]
        assert [(row["queue"], row["delayed"]) for row in rows] == [("b", 2), ("a", 0)]
        for path in ("/queues?sort=-queue", "/queues/b?sort=reason"):
            assert "Overdue" in (await tab.get(path)).text
        form = {"delay_topic": "later", "partition": "0"}
        path = "/topics/b/delayed/cancel"
        await refused(tab, path, **form, offset="1", confirm="0")
        assert "too late" in await refused(tab, path, **form, offset="7", confirm="7")
        assert "never arrives" in await done(tab, path, **form, offset="1", confirm="1")
        assert (await tab.data("/topics/b/delayed"))["totals"]["waiting"] == 1
