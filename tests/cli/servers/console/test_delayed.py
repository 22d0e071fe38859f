"""Waiting records on the pages of topics and queues."""

from cli.records.partitioners import PARTITIONERS
from cli.servers.console import paging
from cli.servers.console.routes import url
from partitions.clients.kafka import TopicPartition, records, topics
from partitions.clients.tools.admin import delays
from partitions.protocol.records import Record, build_batch
from tests.cli.servers.console.kit import SMALL, done, opened, refused
from tests.cli.servers.console.subjects import MARKUP, empty_queue, write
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
            assert [row["offset"] for row in page["records"]] == [1, 0]
        html = (await tab.get("/topics/b/delayed")).text
        assert "Cancel record" in html and "&lt;" in html and MARKUP not in html
        assert "quorate delay create a" in (await tab.get("/topics/a/delayed")).text
        rows = (await tab.data("/queues?sort=-delayed"))["queues"]["rows"]
        assert [(row["queue"], row["delayed"]) for row in rows] == [("b", 2), ("a", 0)]
        for path in ("/queues?sort=-queue", "/queues/b?sort=reason"):
            assert "Overdue" in (await tab.get(path)).text
        form = await tab.shown("/topics/b/delayed", "/cancel")
        del form["offset"]
        path = "/topics/b/delayed/cancel"
        await refused(tab, path, **form, offset="1", confirm="0")
        assert "too late" in await refused(tab, path, **form, offset="7", confirm="7")
        assert "never arrives" in await done(tab, path, **form, offset="1", confirm="1")
        assert (await tab.data("/topics/b/delayed"))["totals"]["waiting"] == 1


async def test_pages_and_a_key_lead_to_every_waiting_record(quiet, monkeypatch):
    monkeypatch.setattr(paging, "ROWS", 2)
    async with opened(started(SMALL, nodes=1)) as tab:
        await topics.create(tab.client, "t", 2, 1)
        await delays.create(tab.client, "t", "delay.t", {}, False)
        same = (("deliver-at", b"%d" % (tab.client.network.wall_ms() + 3_600_000)),)
        for number in (0, 1):
            some = [Record(key=b"%d %d" % (number, n), headers=same) for n in range(3)]
            await write(tab.client, "delay.t", *some, partition=number)
        keys, after = [], ""
        while after is not None:
            page = await tab.data(url("/topics/t/delayed", after=after))
            keys, after = keys + [row["key"]["text"] for row in page["records"]], page["next"]
        assert keys == ["0 0", "0 1", "0 2", "1 0", "1 1", "1 2"]
        form = await tab.shown(url("/topics/t/delayed", key="1 2"), "/cancel")
        assert (form["partition"], form["offset"]) == ("1", "2")
        await topics.delete(tab.client, "delay.t")
        await delays.create(tab.client, "t", "delay.t", {}, False)
        said = await refused(tab, "/topics/t/delayed/cancel", **form, confirm="2")
        assert "created again" in said


async def test_a_header_delays_a_record_and_a_key_follows_its_waiting_record(quiet):
    path, later = "/topics/t/records", {"key": "k", "headers": "deliver-after = 1h "}
    unusual = min(set(range(4)) - {key_hash(b"k") % 4 for key_hash in PARTITIONERS.values()})
    async with opened(started(SMALL, nodes=1)) as tab:
        await topics.create(tab.client, "t", 4, 1)
        assert "has no delay topic" in await refused(tab, path, **later)
        await delays.create(tab.client, "t", "delay.t", {"delay.max.ms": "7200000"}, False)
        assert "has no unit" in await refused(tab, path, headers="deliver-after=5")
        assert "delay.max.ms" in await refused(tab, path, headers="deliver-after=3h")
        assert "due in 1 h" in await done(tab, path, **later, partition=unusual)
        assert (await tab.data(path))["records"] == []
        for to, fields in (("/topics/delay.t/records", later), (path, later), (path, {"key": "k"})):
            assert f"of partition {unusual}." in await done(tab, to, **fields, tombstone="1")
        assert (await tab.data("/topics/t/delayed"))["totals"]["waiting"] == 3
