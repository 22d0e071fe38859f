"""The pages of topics, records, groups and access, against simulated brokers."""

import html
import io
import json
import re
from collections import Counter
from datetime import datetime
from zlib import crc32
from zoneinfo import ZoneInfo

import pytest

from cli.records.json_input import json_records
from cli.records.parsing import Outgoing
from cli.records.partitioners import murmur2
from cli.servers.console import paging
from cli.servers.console.records import decoding
from cli.servers.console.records.chunks import RecordField
from cli.servers.console.records.scan import RecordScan
from cli.servers.console.routes import url
from cli.servers.console.views import lags
from cli.servers.console.views.table import ALL
from metadata.cluster.acls import AclOperation, AclResourceType
from partitions.clients.kafka import (
    Client,
    ClientError,
    CoordinatorDestination,
    TopicPartition,
    offsets,
    topics,
)
from partitions.clients.tools.security import quotas
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record
from partitions.protocol.wire import ApiKey
from partitions.testing.network import SimConnection
from tests.cli.servers.console.kit import SMALL, allow, done, opened, refused, values
from tests.cli.servers.console.subjects import MARKUP, begin_transaction, busy_queue, join, write
from tests.cli.servers.web.kit import started

RECORDS = "/topics/t/records"


@pytest.fixture
async def tab(quiet):
    """One broker, and a topic `t` with two partitions."""
    async with opened(started(SMALL, nodes=1)) as own:
        await topics.create(own.client, "t", 2, 1)
        yield own


@pytest.fixture
def asked(monkeypatch):
    """The requests that are sent, by API."""
    counts, original = Counter(), SimConnection.request

    def request(connection, message, *more):
        counts[message.API_KEY] += 1
        return original(connection, message, *more)

    monkeypatch.setattr(SimConnection, "request", request)
    return counts


def test_whatever_destroys_asks_for_a_name():
    actions = [each for routes in ALL for each in routes.all if each.method == "POST"]
    endings = ("/delete", "/reset", "/abort", "/replay")
    destroying = [each for each in actions if each.path.endswith(endings)]
    assert len(destroying) >= 8 and all(each.confirm and each.changes for each in destroying)
    assert {each.path for each in actions if not each.changes} == {"/store/login", "/store/logout"}


# --- topics


@pytest.mark.guard
async def test_a_topic_from_creation_to_deletion(tab):
    await done(tab, "/topics", name="orders", partitions="2", settings="retention.ms = 2d\r\n")
    assert "already exists" in await refused(tab, "/topics", name="orders")
    assert "Line 1" in await refused(tab, "/topics", name="other", settings="what")
    same = await tab.shown("/topics/orders", "/partitions")
    await done(tab, "/topics/orders/partitions", **same, total="3")
    await write(tab.client, "orders", b"a", b"b", partition=2)
    (row,) = (await tab.data("/topics?q=ORD"))["topics"]["rows"]
    assert (row["partitions"], row["offsets"], row["cleanup_policy"]) == (3, 2, "delete")
    assert row["bytes"] > 0

    async def own():
        rows = (await tab.data("/topics/orders/settings"))["settings"]
        return {x["name"]: x["value"] for x in rows if x["source"] == "topic"}

    assert await own() == {"retention.ms": "172800000"}
    await done(tab, "/topics/orders/settings", **same, name="segment.bytes", value="8MiB")
    await done(tab, "/topics/orders/settings", **same, name="retention.ms", unset="1")
    assert await own() == {"segment.bytes": "8388608"}
    assert (await tab.get("/topics/orders/settings?q=segment.bytes")).text.count("this topic") == 1
    await refused(tab, "/topics/orders/delete", confirm="t")
    former = await tab.shown("/topics/orders", "/delete")
    await done(tab, "/topics/orders/delete", confirm="orders", **former)
    assert (await tab.get("/topics/orders")).status == 404
    await done(tab, "/topics", name=" orders\xa0")
    assert "created again" in await refused(
        tab, "/topics/orders/delete", confirm="orders", **former
    )


@pytest.mark.parametrize("console", [{"admin.listener": "0.0.0.0:9644"}], indirect=True)
@pytest.mark.soak
async def test_a_replica_that_is_behind_and_a_move_that_waits_for_it(console):
    await topics.create(console.client, "t", 1, 3)
    await topics.create(console.client, "single", 1, 1)
    busy = {console.cluster.leader(name, 0).node for name in ("t", "single")}
    lost = min({1, 2, 3} - busy)
    await write(console.client, "single", bytes(1000))
    console.cluster.brokers[lost].crash()
    await topics.reassign(console.client, {TopicPartition("single", 0): [lost]})
    for _ in range(3):
        await write(console.client, "t", b"v")
    await console.wait(15)
    (row,) = (await console.data("/topics/t"))["partitions"]["rows"]
    (replica,) = [each for each in row["replicas"] if not each["in_sync"]]
    assert replica["broker"] == lost and replica["down"] and replica["entries_behind"] >= 3
    assert row["next_offset"] == 3 and row["term"] >= 1
    assert "entries behind" in (await console.get("/topics/t")).text
    (move,) = (await console.data("/reassignments"))["reassignments"]["rows"]
    assert (move["adding"], move["bytes_copied"]) == ([lost], 0) and move["bytes_left"] > 1000
    assert f"broker {lost}" in move["problem"] and move["seconds_left"] is None
    assert f"{lost} joins" in (await console.get("/reassignments?sort=progress")).text
    await topics.create(console.client, "small", 1, 1)
    await topics.reassign(console.client, {TopicPartition("small", 0): [lost]})
    rows = (await console.data("/reassignments?sort=bytes_left"))["reassignments"]["rows"]
    assert [row["topic"] for row in rows] == ["small", "single"]
    for order, place in (("state", 0), ("-state", -1)):
        assert (await console.data(f"/?sort={order}"))["brokers"][place]["id"] == lost


@pytest.mark.parametrize("console", [{"remote.log.storage.url": "file:///b"}], indirect=True)
@pytest.mark.soak
async def test_a_tiered_topic_shows_both_tiers(console):
    await topics.create(console.client, "t", 1, 3, {"remote.storage.enable": "true"})
    await write(console.client, "t", b"v")
    (row,) = (await console.data("/topics/t"))["partitions"]["rows"]
    assert row["tiers"]["local_bytes"] > row["tiers"]["remote_bytes"] == 0
    assert "Upload lag" in (await console.get("/topics/t")).text


# --- records


async def test_records_from_every_start(tab):
    for number in range(6):
        await tab.wait(0.01)
        await write(tab.client, "t", b"v%d" % number, partition=number % 2)
    newest = await tab.data(f"{RECORDS}?limit=4")
    assert values(newest) == ["v5", "v4", "v3", "v2"]
    older = await tab.data(url(RECORDS, cursor=newest["cursor"]))
    assert (values(older), older["cursor"]) == (["v1", "v0"], None)
    assert values(await tab.data(f"{RECORDS}?start=oldest&limit=2")) == ["v0", "v1"]
    assert values(await tab.data(f"{RECORDS}?start=offset&at=1&partition=1")) == ["v3", "v5"]
    time = newest["records"][1]["timestamp_ms"]
    assert values(await tab.data(f"{RECORDS}?start=time&at={time}")) == ["v4", "v5"]

    tail = await tab.data(f"{RECORDS}?start=live")
    await write(tab.client, "t", b"a", b"b", b"c")
    more = await tab.data(url(RECORDS, start="live", limit=2, cursor=tail["cursor"]))
    assert (values(tail), values(more), more["offsets_passed_over"]) == ([], ["b", "c"], 1)

    await topics.trim(tab.client, {TopicPartition("t", 0): 1})
    assert values(await tab.data(url(RECORDS, cursor=newest["cursor"]))) == ["v1"]
    for wrong in ("start=time&at=soon", "q=(&regex=1", "partition=2", "view=xml"):
        page = await tab.get(f"{RECORDS}?{wrong}")
        assert page.status == 400 and 'id="query"' in page.text


async def test_a_download_that_loses_the_brokers_is_broken_off(tab, monkeypatch):
    for partition in "01":
        await done(tab, RECORDS, partition=partition, value="v")
    assert (await tab.get("/topics/t/download")).is_whole
    forward = RecordScan._forward

    async def only_the_first(scan, number, *rest):
        if number:
            raise ClientError("no broker responds")
        return await forward(scan, number, *rest)

    monkeypatch.setattr(RecordScan, "_forward", only_the_first)
    reply = await tab.get("/topics/t/download")
    assert (reply.json()["partition"], reply.is_whole) == (0, False)


async def test_a_download_has_the_records_of_its_search(tab):
    async def downloaded(page):
        link = re.search('id="download-all"[^>]* href="([^"]*)"', page.text)[1]
        reply = await tab.get(html.unescape(link))
        assert reply.is_whole
        return reply.status == 200 and [json.loads(x)["offset"] for x in reply.text.splitlines()]

    await write(tab.client, "t", b"hay", bytes(5) + b"needle", b"needle")
    await tab.wait(2)
    search = await tab.get(f"{RECORDS}?start=time&at=20s&until=1s&q=needle")
    tail = await tab.data(f"{RECORDS}?start=live&q=needle")
    await write(tab.client, "t", b"needle", b"hay")
    tail = await tab.get(url(RECORDS, start="live", q="needle", cursor=tail["cursor"]))
    await write(tab.client, "t", b"needle")
    await tab.wait(22)
    assert (await downloaded(search), await downloaded(tail)) == ([1, 2], [3])
    await topics.trim(tab.client, {TopicPartition("t", 0): 2})
    assert (await downloaded(search), await downloaded(tail)) == (False, [3])
    await topics.delete(tab.client, "t")
    await topics.create(tab.client, "t", 2, 1)
    assert await downloaded(tail) is False
    assert "is after Until" in (await tab.get(f"{RECORDS}?start=time&at=1h&until=2h")).text


async def test_a_sent_record_is_downloaded_exactly(tab):
    fields = {"key": "ff00", "key_encoding": "hex", "value": "a\r\nb", "headers": "h= 1=2"}
    assert "offset 0 of partition 1" in await done(tab, RECORDS, partition="1", **fields)
    await done(tab, RECORDS, partition="1", key="gone", tombstone="1")
    assert "not hex" in await refused(tab, RECORDS, value="xy", value_encoding="hex")
    assert (await tab.get(f"{RECORDS}/1/0/key")).body == b"\xff\x00"
    lines = (await tab.get("/topics/t/download")).text.splitlines()
    read = [Outgoing(*each) for each in json_records(io.BytesIO("\n".join(lines).encode()))]
    assert [(x.key, x.value) for x in read] == [(b"\xff\x00", b"a\nb"), (b"gone", None)]
    assert list(read[0].headers) == [("h", b" 1=2")]
    assert (await tab.get("/topics/t/download?range=1:1-1")).text.splitlines() == lines[1:]
    assert (await tab.get("/topics/t/download?key=GONE")).text.splitlines() == lines[1:]
    assert (await tab.get(f"{RECORDS}/1/2")).status == 404


async def test_a_key_goes_to_its_records_and_a_new_one_where_its_producers_would_put_it(tab):
    keys = [key for key in (b"k%d" % n for n in range(40)) if crc32(key) % 2 != murmur2(key) % 2]
    for key in keys[:5]:
        await write(tab.client, "t", Record(key=key, value=b"1"), partition=crc32(key) % 2)
    await write(tab.client, "t", Record(key=keys[5], value=b"1"), partition=murmur2(keys[5]) % 2)
    for key, placed in ((keys[0], crc32), (keys[5], murmur2), (keys[6], crc32)):
        said = await done(tab, RECORDS, key=key, tombstone="1")
        assert f"of partition {placed(key) % 2}." in said
    await done(tab, RECORDS, key=keys[0], partitioner="murmur2")
    assert "partitions 0, 1" in await refused(tab, RECORDS, key=keys[0], tombstone="1")


async def test_a_compacted_topic_takes_no_guess_and_grows_only_with_consent(tab):
    same = await tab.shown("/topics/t", "/partitions")
    await done(tab, "/topics/t/settings", **same, name="cleanup.policy", value="compact")
    for n in range(12):
        await write(tab.client, "t", Record(key=b"k%d" % n, value=b"1"), partition=0)
    assert "of partition 0." in await done(tab, RECORDS, key="k1", tombstone="1")
    assert "no known partitioner" in await refused(tab, RECORDS, key="new", value="1")
    assert "is compacted" in await refused(tab, "/topics/t/partitions", **same, total="3")
    await done(tab, "/topics/t/partitions", **same, total="3", accept_moved_keys="1")


async def test_a_number_is_sent_like_the_others(tab):
    await write(tab.client, "t", Record(key=(42).to_bytes(8), value=b"7"))
    assert "offset 1 of partition 0" in await done(tab, RECORDS, key="42", value="8")
    assert (await tab.get(f"{RECORDS}/0/1/key")).body == (42).to_bytes(8)
    assert (await tab.get(f"{RECORDS}/0/1/value")).body == b"8"
    assert "not int32" in await refused(tab, RECORDS, value=str(2**40), value_encoding="int32")


async def test_a_search_finds_records_behind_later_ones(tab):
    now_ms = tab.client.network.wall_ms()
    written = [Record(-1, now_ms + n * 1000, None, b"v%d" % n) for n in (1, 5, 2, 90, 3)]
    await write(tab.client, "t", *written)
    until = now_ms + 5000
    assert values(await tab.data(url(RECORDS, until=until))) == ["v3", "v2", "v1"]
    assert values(await tab.data(url(RECORDS, until=until - 2000))) == ["v2", "v1"]
    assert values(await tab.data(url(RECORDS, until=until, lateness="1m"))) == ["v2", "v1"]
    assert (await tab.get(url("/topics/t/download", until=until))).text.count("\n") == 3
    for wrong in ({"lateness": "1m"}, {"until": until, "lateness": "soon"}):
        assert (await tab.get(url(RECORDS, **wrong))).status == 400


async def test_a_search_ends_at_a_time_of_the_pages_zone(tab):
    now_ms = tab.client.network.wall_ms() // 1000 * 1000
    await write(
        tab.client, "t", *[Record(-1, now_ms + n * 1000, None, b"v%d" % n) for n in range(3)]
    )
    local = datetime.fromtimestamp(now_ms // 1000 + 2, ZoneInfo("Asia/Tokyo"))
    until = {"until": f"{local:%Y-%m-%d %H:%M:%S}", "zone": "Asia/Tokyo"}
    assert values(await tab.data(url(RECORDS, **until))) == ["v1", "v0"]
    assert len(values(await tab.data(url(RECORDS, until=until["until"])))) == 3
    assert values(await tab.data(url(RECORDS, **until | {"zone": "Edo 540"}))) == ["v1", "v0"]
    for wrong in ({"zone": "../x"}, {"zone": "Mars"}, {"start": "live"}):
        assert (await tab.get(url(RECORDS, **until | wrong))).status == 400


async def test_numbers_and_long_headers_can_be_read(tab):
    trace, minus = "at a.b\n" * 1000, (-2).to_bytes(4, signed=True)
    headers = (("attempt", minus), ("trace", trace.encode()))
    await write(tab.client, "t", Record(key=(42).to_bytes(8), value=b"text", headers=headers))
    assert "int64</span> 42" in (await tab.get(RECORDS)).text
    assert "int64</span>" not in (await tab.get(f"{RECORDS}?view=hex")).text
    record = (await tab.data(f"{RECORDS}/0/0"))["record"]
    assert record["value"]["integer"] is None
    assert record["headers"] == [["attempt", r"\xff\xff\xff\xfe (int32 -2)"], ["trace", trace]]
    assert (await tab.get(f"{RECORDS}/~/0")).status == 404


async def test_a_partition_that_is_down_when_a_search_begins_is_read_later(tab, monkeypatch):
    await write(tab.client, "t", b"needle", partition=1)
    with monkeypatch.context() as patch:
        patch.setattr(
            "cli.servers.console.views.records.leader_of", lambda x: [1, None][x.partition_index]
        )
        search = await tab.data(f"{RECORDS}?q=needle")
        tail = await tab.data(f"{RECORDS}?start=live")
    assert search["is_stalled"] and "partition 1 are missing" in search["problems"][0]
    rest = await tab.data(url(RECORDS, q="needle", cursor=search["cursor"]))
    assert (values(rest), rest["offsets"], rest["cursor"]) == (["needle"], 1, None)
    assert values(await tab.data(url(RECORDS, start="live", cursor=tail["cursor"]))) == []


async def test_ten_tabs_fetch_once(tab, asked):
    await write(tab.client, "t", b"v")
    await tab.get(RECORDS)
    once = asked.copy()
    for _ in range(9):
        assert (await tab.another().get(RECORDS, cached=True)).status == 200
    assert asked == once and once[ApiKey.FETCH] == 1


async def test_a_transaction_is_listed_and_aborted(tab):
    await begin_transaction(tab.client, "a/b", "t")
    (row,) = (await tab.data("/transactions"))["transactions"]["rows"]
    assert (row["state"], row["partitions"]) == ("Ongoing", [{"topic": "t", "partition": 0}])
    assert "holds back 1 offset" in (await tab.get(RECORDS)).text
    path, former = url("/transactions/{}/abort", "a/b"), await tab.shown("/transactions", "/abort")
    await done(tab, path, confirm="a/b", **former)
    assert (await tab.data("/transactions"))["transactions"]["rows"] == []
    assert values(await tab.data(RECORDS)) == []
    hidden = (await tab.data(f"{RECORDS}?aborted=1"))["records"]
    assert [each["state"] for each in hidden] == ["abort marker", "aborted"]
    assert "already ended" in await refused(tab, path, confirm="a/b", **former)
    await begin_transaction(tab.client, "a/b", "t")
    assert "another one is open" in await refused(tab, path, confirm="a/b", **former)


async def test_a_group_names_the_transaction_that_holds_it_back(tab):
    await begin_transaction(tab.client, "billing", "t")
    await offsets.commit(tab.client, "g", {TopicPartition("t", 0): 0})
    text = " ".join(re.sub("<[^>]*>", "", (await tab.get("/groups/g")).text).split())
    assert re.search("The transaction of billing, open for .*, holds back partition 0 of t:", text)
    for words, count in (("billing t", 1), ("u", 0)):
        assert (await tab.data(url("/transactions", q=words)))["transactions"]["total"] == count


@pytest.mark.parametrize(
    ("data", "view", "kind", "text"),
    [
        (b'{"a":12345678901234567890.10}', "auto", "JSON", '{\n  "a": 12345678901234567890.10\n}'),
        (b"[" * 40 + b"]" * 40, "auto", "JSON", "[" * 40 + "]" * 40),
        (b"[" * 100_000, "json", "text", "[" * 100_000),
        (b"{a\n\xe2\x80\xae", "auto", "text", "{a\n\\u202e"),
        ('["\U0010fffd\x85"]'.encode(), "auto", "JSON", '[\n  "\\udbff\\udffd\\u0085"\n]'),
        (b"a\xff", "text", "text", "a\\xff"),
        (b"a\x00", "auto", "hex", f"0000  {'61 00':47}  a."),
    ],
    ids=range(7),
)
def test_views(data, view, kind, text):
    assert decoding.plain(RecordField(data, len(data)), view)[:2] == (kind, text)


def test_a_cut_through_a_character_leaves_text():
    assert decoding.plain(RecordField("éé".encode()[:3], 4)) == ("text", "é", 4, True, None)


# --- groups and queues


@pytest.mark.parametrize("name", ["a/b", "..", ""])
async def test_offsets_are_reset_after_a_preview(tab, name):
    page, place = url("/groups/{}", name), TopicPartition("t", 0)
    await write(tab.client, "t", *[b"v"] * 5)
    await offsets.commit(tab.client, name, {place: 4})
    preview = await tab.data(f"{page}/reset?to=shift&at=-3")
    assert [(x["old"], x["new"]) for x in preview["moves"]["rows"]] == [(4, 1)]
    wrong = await tab.get(f"{page}/reset?to=latest&topic=t&partitions=7")
    assert wrong.status == 400 and "no partition 7" in wrong.text and 'id="query"' in wrong.text
    assert (await tab.data(page))["group"]["lag"] == 1
    await done(tab, f"{page}/reset", confirm=name, **preview["fields"])
    (row,) = (await tab.data("/groups"))["groups"]["rows"]
    assert (row["group"], row["lag"], row["members"], row["topics"]) == (name, 4, 0, ["t"])
    await done(tab, f"{page}/delete", confirm=name)
    assert (await tab.get(page)).status == 404


async def test_partitions_without_a_commit_have_lag_and_are_reset_with_all(tab):
    async def offsets_and_lags():
        page, (row,) = await tab.data("/groups/g"), (await tab.data("/groups"))["groups"]["rows"]
        (of_topic,) = (await tab.data("/topics/t/groups"))["groups"]["rows"]
        assert page["group"]["lag"] == row["lag"] == of_topic["lag"]
        return [(each["offset"], each["lag"]) for each in page["offsets"]["rows"]]

    for number in (0, 1):
        await write(tab.client, "t", *[b"v"] * 5, partition=number)
    for epoch in (0, -1):
        request = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
            group_id="g", member_id="m", member_epoch=epoch, rebalance_timeout=60_000
        )
        if not epoch:
            request.subscribed_topic_names, request.topic_partitions = ["t"], []
        await tab.client.request(CoordinatorDestination("g"), request, idempotent=True)
    await offsets.commit(tab.client, "g", {TopicPartition("t", 0): 4})
    assert await offsets_and_lags() == [(4, 1), (None, 5)]
    assert "no commit" in (await tab.get("/groups/g")).text
    preview = await tab.shown("/groups/g/reset?to=latest", "/reset")
    await write(tab.client, "t", b"later")
    await done(tab, "/groups/g/reset", confirm="g", **preview)
    assert await offsets_and_lags() == [(5, 1), (5, 0)]


async def test_a_reset_is_refused_if_its_preview_no_longer_holds(tab):
    async def reset(fields):
        return await refused(tab, "/groups/g/reset", confirm="g", **fields)

    place = TopicPartition("t", 0)
    await write(tab.client, "t", *[b"v"] * 5)
    await offsets.commit(tab.client, "g", {place: 3})
    preview = await tab.shown("/groups/g/reset?to=earliest", "/reset")
    await offsets.commit(tab.client, "g", {place: 4})
    assert "offset has changed" in await reset(preview)
    preview = await tab.shown("/groups/g/reset?to=earliest", "/reset")
    await topics.trim(tab.client, {place: 1})
    assert "0 is below the first offset" in await reset(preview)
    assert "dry run first" in await reset({"to": "latest"})
    assert (await offsets.committed(tab.client, "g"))[place].offset == 4


async def test_the_journal_of_replays_is_marked(tab):
    await offsets.commit(tab.client, "quorate-replay.t", {TopicPartition("t", 0): 0})
    for path in ("/groups", "/topics/t/groups"):
        assert "journal of replays" in (await tab.get(path)).text
    assert (await tab.get("/groups/quorate-replay.t")).text.count("sends those again") == 2


async def test_lists_are_sorted_over_all_their_pages(tab, monkeypatch):
    async def first(path, name):
        return (await tab.data(path))[name]["rows"][0]

    await topics.create(tab.client, "wide", paging.ROWS + 1, 1)
    await write(tab.client, "wide", b"v", partition=paging.ROWS)
    for name, offset in (("a", 1), ("b", 0)):
        await offsets.commit(tab.client, name, {TopicPartition("wide", paging.ROWS): offset})
    for order in ("-partitions", "-offsets", "-bytes", "-name"):
        assert (await first(f"/topics?sort={order}", "topics"))["name"] == "wide"
    for path, name in (
        ("/topics/wide?sort=-bytes", "partitions"),
        ("/groups/b?sort=-lag", "offsets"),
    ):
        assert (await first(path, name))["partition"] == paging.ROWS
    assert (await first("/groups?sort=-lag", "groups"))["group"] == "b"
    assert (await first("/groups?sort=__class__", "groups"))["group"] == "a"
    assert not (await tab.data("/topics/t/groups"))["groups"]["rows"]
    monkeypatch.setattr(lags, "ASKED_MAX", 1)
    assert (await tab.get("/groups?sort=lag")).status == 400
    assert paging.ordered([{"a": None}, {"a": 1}, {"a": 2}], "-a") == [
        {"a": 2},
        {"a": 1},
        {"a": None},
    ]


async def test_transactions_and_settings_are_sorted_by_what_they_show(tab):
    for name in ("b", "a", "c"):
        await begin_transaction(tab.client, name, "t")
        await tab.wait(1)
    for order, wanted in (("", "bac"), ("open_ms", "cab"), ("-transactional_id", "cba")):
        rows = (await tab.data(f"/transactions?sort={order}"))["transactions"]["rows"]
        assert "".join(row["transactional_id"] for row in rows) == wanted
    assert 'name="sort" value="state"' in (await tab.get("/transactions?sort=state")).text
    for path in ("/topics/t/settings", "/brokers/1/settings"):
        shown = [row["value"] or "" for row in (await tab.data(f"{path}?sort=value"))["settings"]]
        numbers = [int(each) for each in shown if each.isdecimal()]
        assert numbers == sorted(numbers) != sorted(numbers, key=str)


async def test_a_broker_has_a_page(tab):
    await write(tab.client, "t", b"v", partition=1)
    rows = (await tab.data("/brokers/1?sort=-bytes"))["replicas"]["rows"]
    assert [(x["topic"], x["partition"], x["role"]) for x in rows[:1]] == [("t", 1, "leader")]
    assert "node.id" in (await tab.get("/brokers/1/settings")).text
    assert [(await tab.get(f"/brokers/{n}")).status for n in (1, 2)] == [200, 404]


async def test_below_a_path_every_address_has_it(tab):
    await write(tab.client, "t", b' href="/as-it-is"')
    tab.site.base_path = "/a/kafka"
    for path in ("", "/topics/t", RECORDS, "/groups", "/consensus", "/brokers/1", "/nothing"):
        page = (await tab.get(f"/a/kafka{path}")).text
        addresses = re.findall(r"""(?<!shortcuts)=["'](/[^"']*)""", page)
        assert addresses and all(each.startswith("/a/kafka/") for each in addresses), path
    assert "&#34;/as-it-is" in (await tab.get(f"/a/kafka{RECORDS}")).text
    assert (await tab.get("/a/kafka/static/console.js")).status == 200
    assert (await tab.post("/a/kafka/topics", name="u")).json()["location"] == "/a/kafka/topics/u"
    assert [(await tab.get(path)).status for path in ("/topics", "/a/kafkas")] == [404, 404]


async def test_a_name_that_ends_with_a_space_shows_it_and_can_be_confirmed(tab):
    await join(tab.client, "billing ", {"t": [0]})
    assert ">billing </bdi>”" in (await tab.get("/groups")).text
    said = await refused(tab, url("/groups/{}/delete", "billing "), confirm="billing")
    assert "still has members" in said
    assert "There is no group" in await refused(tab, "/groups/billing/delete", confirm="billing")


@pytest.mark.parametrize("console", [SMALL], indirect=True)
async def test_without_a_majority_pages_agree_and_plots_keep_their_past(console):
    async def plotted():
        plot = next(each for each in (await console.data("/"))["plots"] if each["title"] == "Lag")
        return plot["lines"]["all groups"]

    await topics.create(console.client, "t", 3, 3)
    await write(console.client, "t", *[b"v"] * 5)
    await offsets.commit(console.client, "g", {TopicPartition("t", 0): 0})
    await console.wait(1)
    assert await plotted() == [5]
    last = console.cluster.leader("__consumer_offsets", 0)
    others = [each for each in console.cluster.brokers.values() if each is not last]
    for broker in (last, others[0]):
        broker.crash()
    await console.wait(10)
    assert (await console.data("/topics"))["topics"]["rows"][0]["without_leader"] == 3
    assert (await console.data("/topics/t"))["summary"]["without_leader"] == 3
    assert await plotted() == [5, None]
    others[1].crash()
    await console.wait(10)
    assert await plotted() == [5, None, None]


@pytest.mark.soak
async def test_without_a_majority_pages_say_all_that_is_missing(console):
    await topics.create(console.client, "t", 3, 3)
    for node in (1, 2):
        console.cluster.brokers[node].crash()
    for path in ("/groups", "/transactions"):
        assert "was found on the brokers that respond" in (await console.get(path)).text
    await console.wait(10)
    assert "3 partitions cannot be read" in (await console.data("/status"))["status"]["sentence"]


@pytest.mark.soak
async def test_a_page_of_groups_asks_only_for_its_own(tab, asked):
    for number in range(52):
        await offsets.commit(tab.client, f"g{number:02}", {TopicPartition("t", 0): 0})
    rows = (await tab.data("/groups?page=2"))["groups"]["rows"]
    assert [row["group"] for row in rows] == ["g50", "g51"]
    assert (asked[ApiKey.OFFSET_FETCH], asked[ApiKey.LIST_OFFSETS]) == (1, 1)


async def test_the_offsets_of_many_groups_take_few_requests(tab, asked, monkeypatch):
    async def lags_and_requests():
        asked.clear()
        rows = (await tab.data("/topics/t/groups"))["groups"]["rows"]
        return [row["lag"] for row in rows], asked[ApiKey.OFFSET_FETCH]

    async def before_kafka_3(self, address, key, wanted, timeout_s):
        if key is ApiKey.OFFSET_FETCH and 7 not in wanted:
            raise ClientError.of(ErrorCode.UNSUPPORTED_VERSION)
        return await version(self, address, key, wanted, timeout_s)

    await write(tab.client, "t", *[b"v"] * 5)
    for number in range(5):
        await offsets.commit(tab.client, f"g{number}", {TopicPartition("t", 0): number})
    monkeypatch.setattr(offsets, "GROUPS_MAX", 3)
    assert await lags_and_requests() == ([5, 4, 3, 2, 1], 2)
    version = Client._version
    monkeypatch.setattr(Client, "_version", before_kafka_3)
    assert await lags_and_requests() == ([5, 4, 3, 2, 1], 5)


@pytest.mark.parametrize("console", [SMALL | {"admin.listener": "0.0.0.0:9644"}], indirect=True)
@pytest.mark.soak
async def test_dead_letters_are_replayed(console):
    first = Record(key=b"k", value=b"bad", headers=(("own", b"1"),))
    await busy_queue(console.client, "jobs", first)
    page = await console.data("/queues/jobs")
    counts = [page["queue"][name] for name in ("waiting", "locked", "dead", "workers")]
    assert counts == [2, 1, 1, 1]
    assert [(x["reason"], x["message"]) for x in page["dead_letters"]] == [("rejected", "0:0")]
    assert (await console.data("/groups/jobs"))["offsets"]["rows"][0]["locked"] == 1
    form = await console.shown("/queues/jobs", "/replay")
    assert "1 dead letter is" in await done(console, "/queues/jobs/replay", confirm="jobs", **form)
    (row,) = (await console.data("/queues"))["queues"]["rows"]
    assert (row["waiting"], row["dead"]) == (3, 0)
    again = (await console.data("/topics/jobs/records/0/4"))["record"]
    assert (again["key"]["text"], again["value"]["text"]) == ("k", "bad")
    assert again["headers"] == [["own", "1"]]


# --- access, and markup


@pytest.mark.soak
async def test_users_acls_and_quotas(secure):
    await secure.log_in("admin")
    acl = {"principal": "User:a/b", "operation": "read", "resource": "group", "name": MARKUP}
    acl |= {"permission": "allow", "pattern": "prefixed", "host": "*"}
    quota = {"user": "(default)", "client_id": MARKUP, "quota": "producer_byte_rate"}
    await done(secure, "/users", name=MARKUP, password="secret")
    assert "already" in await refused(secure, "/users", name=MARKUP, password="other")
    await done(secure, url("/users/{}/password", MARKUP), password="other")
    await done(secure, "/rules", **acl | {"principal": "a/b"})
    await done(secure, "/quotas", **quota, limit="10MB/s")
    assert (await secure.data("/rules"))["rules"]["rows"] == [acl]
    (row,) = (await secure.data("/quotas"))["quotas"]["rows"]
    assert (row["user"], row["client_id"], row["value"]) == ("", MARKUP, 10**7)
    for name in ("users", "rules", "quotas"):
        text = (await secure.get(f"/{name}")).text
        assert "&lt;img" in text and "<img src=x" not in text
    await done(secure, url("/users/{}/delete", MARKUP), confirm=MARKUP)
    await done(secure, "/rules/delete", **acl, confirm="User:a/b")
    await done(secure, "/quotas/delete", **quota, confirm="producer_byte_rate")
    for name in ("users", "rules", "quotas"):
        assert (await secure.data(f"/{name}"))[name]["rows"] == []


async def test_a_quota_of_a_user_called_default_is_not_the_default(tab):
    for user in ("(default)", ""):
        owner = quotas.QuotaOwner(user, None, None)
        await quotas.alter(tab.client, owner, {"producer_byte_rate": 1e6}, validate_only=False)
    form = await tab.shown("/quotas?q=default", "/delete")
    await done(tab, "/quotas/delete", confirm="producer_byte_rate", **form)
    assert [row["user"] for row in (await tab.data("/quotas"))["quotas"]["rows"]] == [""]


async def test_forms_read_a_user_as_acls_do(tab):
    quota = {"quota": "producer_byte_rate", "limit": "1MB/s"}
    await done(tab, "/quotas", user="User:alice", **quota)
    await done(tab, "/users", name="User:alice", password="hers")
    for everybody in ("*", "everybody"):
        assert "(default)" in await refused(tab, "/quotas", user=everybody, **quota)
        assert "all users" in await refused(tab, "/users", name=everybody, password="theirs")
    for page in ("quotas", "users"):
        assert [row["user"] for row in (await tab.data(f"/{page}"))[page]["rows"]] == ["alice"]


async def test_a_queue_with_hidden_settings_is_not_called_missing(secure):
    await topics.create(secure.client, "jobs", 1, 1)
    await allow(secure.client, "alice", AclOperation.DESCRIBE, AclResourceType.TOPIC, "jobs")
    await secure.log_in("alice")
    assert (await secure.get("/queues/jobs")).status == 403
    for path in ("/queues", "/topics/jobs/delayed"):
        assert "you lack the permission DESCRIBE_CONFIGS" in (await secure.get(path)).text


async def test_a_new_user_gets_the_acls_of_its_name_only_by_choice(secure):
    await secure.log_in("admin")
    await allow(secure.client, "alex", AclOperation.READ, AclResourceType.TOPIC, "salaries")
    new = {"name": "alex", "password": "secret"}
    assert "topic:salaries" in await refused(secure, "/users", **new)
    assert "has the 1 ACL" in await done(secure, "/users", **new, acls="keep")
    await done(secure, "/users/alex/password", password="other")
    assert "keeps its 1 ACL" in await done(secure, "/users/alex/delete", confirm="alex")
    assert "lost 1 ACL" in await done(secure, "/users", **new, acls="delete")
    assert (await secure.data("/rules?user=alex"))["rules"]["rows"] == []


async def test_an_acl_for_a_group(secure):
    await secure.log_in("admin")
    acl = {"principal": "Group:a", "operation": "read", "resource": "topic", "name": "t"}
    acl |= {"permission": "deny", "pattern": "literal", "host": "*"}
    assert "ACLs for groups have no effect" in await done(secure, "/rules", **acl)
    assert (await secure.data("/rules"))["rules"]["rows"] == [acl]
    await done(secure, "/rules/delete", **acl, confirm="Group:a")


async def test_an_acl_is_added_as_it_was_meant_and_listed_for_its_user(secure):
    await secure.log_in("admin")
    acl = {"operation": "read", "resource": "topic", "name": "orders ", "permission": "deny"}
    for principal in ("user:al ", "alice", "everybody"):
        await done(secure, "/rules", **acl, principal=principal)
    assert "No topic" in await refused(secure, "/rules", **acl | {"name": "a b"}, principal="al")
    rows = (await secure.data("/rules?user=al"))["rules"]["rows"]
    assert [(x["principal"], x["name"]) for x in rows] == [
        ("User:*", "orders"),
        ("User:al", "orders"),
    ]
    assert "has the 1 ACL" in await done(secure, "/users", name=" al", password="secret")
    quota = {"user": "al ", "quota": "producer_byte_rate", "limit": "1MB/s"}
    assert "space" in await refused(secure, "/quotas", **quota)
    assert "Show all ACLs" in (await secure.get("/rules?user=al&q=none")).text


async def test_everything_is_done_as_the_user(secure):
    for name in ("t", "secret"):
        await topics.create(secure.client, name, 1, 1)
        await write(secure.client, name, b"private")
    await allow(secure.client, "alice", AclOperation.DESCRIBE, AclResourceType.TOPIC, "t")
    admin = secure.another()
    await admin.log_in("admin")
    await secure.log_in("alice")
    assert [row["name"] for row in (await secure.data("/topics"))["topics"]["rows"]] == ["t"]
    assert (await secure.data("/topics/t"))["partitions"]["rows"][0]["next_offset"] == 1
    paths = [RECORDS, f"{RECORDS}/0/0", f"{RECORDS}/0/0/value", "/topics/t/download"]
    for path in [*paths, "/topics/secret", "/topics/t/settings", "/users", "/rules", "/quotas"]:
        assert (await admin.get(path)).status == 200  # now it is cached
        assert (await secure.get(path, cached=True)).status == 403, path
    shown = await secure.shown("/topics/t", "/delete")
    for path in ("/topics", RECORDS, "/topics/t/delete", "/users"):
        reply = await secure.post(path, name="new", password="x", confirm="t", **shown)
        assert reply.status == 403, path


@pytest.mark.guard
async def test_markup_is_text_and_a_read_only_console_has_no_forms(tab):
    data = MARKUP.encode()
    await write(tab.client, "t", Record(key=data, value=data, headers=((MARKUP, data),)))
    await join(tab.client, MARKUP, {MARKUP: [0], "t": [0]}, MARKUP)
    await begin_transaction(tab.client, MARKUP, "t")
    group = url("/groups/{}", MARKUP)
    paths = [url(RECORDS, q=MARKUP), f"{RECORDS}/0/0", "/transactions", "/groups", group]
    async with opened(tab.cluster, read_only=True) as reader:
        for path in [*paths, f"{group}/members", f"{group}/reset", url("/topics", q=MARKUP)]:
            for own in (tab, reader):
                page = await own.get(path)
                assert page.status == 200 and "&lt;img" in page.text, path
                assert "<img src=x" not in page.text and "<script>" not in page.text
            assert 'method="post"' not in page.text
