"""The corner cases of what pages claim, against a simulated broker."""

from types import SimpleNamespace

import pytest

from cli.servers.console.routes import ViewRefused, url
from cli.servers.console.views import forms
from metadata.cluster.acls import AclOperation, AclResourceType
from partitions.broker.security.audit import AuditLog
from partitions.clients.kafka import ClientError, TopicPartition, offsets, topics
from partitions.clients.tools.admin import delays
from partitions.clients.tools.admin.queues.progress import RecordCounter
from partitions.clients.tools.admin.queues.replay import Replay
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record
from tests.cli.servers.console.kit import SMALL, allow, done, opened
from tests.cli.servers.console.subjects import begin_transaction, busy_queue, empty_queue, write
from tests.cli.servers.web.kit import SECURE, started
from tests.kits.clients.admin import dead_letter

RECORDS, FIRST = "/topics/t/records", TopicPartition("t", 0)


@pytest.fixture
async def tab(quiet):
    async with opened(started(SMALL, nodes=1)) as own:
        await topics.create(own.client, "t", 1, 1)
        yield own


def conditions(*texts):
    return forms.conditions(SimpleNamespace(texts=lambda name: texts), "field")


@pytest.mark.parametrize(
    "parts",
    [
        ["a.b=DE", "c>=499"],
        ["a = DE", "c >= 499", "key.id!=7"],
        ["name=Jo Doe", "city~New York"],
        ['note="a b=c"', "n<2"],
        ["first name=Jo"],
        ["sum=a > b"],
        ["url=http://x/?a=b&c=d"],
        ["note='x and y=1'"],
    ],
    ids=str,
)
def test_conditions_are_split_where_another_begins(parts):
    for joint in (" ", ", ", " and ", "  AND ", " && "):
        assert conditions(joint.join(parts), " ") == parts


def test_conditions_have_no_or():
    with pytest.raises(ViewRefused, match="all conditions"):
        conditions("a=1 or a=2")


async def test_deleted_offsets_add_up_and_are_reported_once(tab):
    page = await tab.data(f"{RECORDS}?start=live")
    for first in (2, 6, 6):
        await write(tab.client, "t", *[b"v"] * 4)
        await topics.trim(tab.client, {FIRST: first})
        page = await tab.data(url(RECORDS, start="live", cursor=page["cursor"]))
    assert (page["deleted"], page["found"]) == (["4 offsets between 0 and 5 of partition 0"], 8)
    for start, deleted in (("offset&at=5", ["offset 5 of partition 0"]), ("oldest", [])):
        assert (await tab.data(f"{RECORDS}?start={start}"))["deleted"] == deleted


async def test_a_change_that_changes_nothing_says_so(tab):
    async def are_changes(path, **fields):
        return [not (await done(tab, path, **fields)).startswith("Nothing") for _ in range(2)]

    setting = await tab.shown("/topics/t", "/partitions") | {"name": "retention.ms"}
    assert await are_changes("/topics/t/settings", **setting, value="1d") == [True, False]
    assert await are_changes("/topics/t/settings", **setting, unset="1") == [True, False]
    await delays.create(tab.client, "t", "delay.t", {}, False)
    await write(tab.client, "delay.t", Record(headers=(("deliver-after", b"1h"),)))
    record = await tab.shown("/topics/t/delayed", "/cancel")
    assert await are_changes("/topics/t/delayed/cancel", **record, confirm="0") == [True, False]
    await offsets.commit(tab.client, "g", {FIRST: 0})
    reset = await tab.shown("/groups/g/reset?to=earliest", "/reset")
    assert await are_changes("/groups/g/reset", **reset, confirm="g") == [False, False]


async def test_a_running_replay_shows_what_it_has_sent(tab, monkeypatch):
    async def trim(*given):
        pages.append((await tab.get("/queues/jobs")).text)
        await original(*given)

    pages, original = [], Replay._trim
    monkeypatch.setattr(Replay, "_trim", trim)
    await empty_queue(tab.client, "jobs")
    await write(tab.client, "dlq.jobs", *[dead_letter(b"jobs", b"bad")] * 3)
    form = await tab.shown("/queues/jobs", "/replay")
    await done(tab, "/queues/jobs/replay", confirm="jobs", **form)
    assert "3 sent so far" in pages[0]
    assert (await tab.data("/queues/jobs"))["replayed"] is None


async def test_a_counter_that_remembers_counts_like_one_that_does_not(tab):
    for _ in range(4):  # Each transaction aborts the one before, which leaves a marker.
        await write(tab.client, "t", b"a", b"b")
        await begin_transaction(tab.client, "till", "t")
    known = {}
    for start, stop in [(0, 1), (0, 5), (0, 5), (0, 14), (0, 3), (4, 4), (4, 9), (0, 15)]:
        for committed in (True, False):
            ranges = {FIRST: range(start, stop)}
            anew = await RecordCounter(tab.client, committed=committed).count(ranges)
            again = RecordCounter(tab.client, committed=committed, known=known)
            assert await again.count(ranges) == anew
    assert anew[FIRST] == 12


async def test_a_group_whose_leader_is_silent_gets_no_advice_for_commands(tab, monkeypatch):
    async def timed_out(client, times, **_):
        return dict.fromkeys(times, ClientError.of(ErrorCode.REQUEST_TIMED_OUT))

    await offsets.commit(tab.client, "g", {FIRST: 0})
    monkeypatch.setattr(offsets, "list_offsets", timed_out)
    page = (await tab.get("/groups/g")).text
    assert "REQUEST_TIMED_OUT" in page and "--timeout" not in page


async def test_the_page_of_a_share_group_logs_no_refusal_for_its_reader(quiet, monkeypatch):
    async with opened(started(SMALL | SECURE, nodes=1)) as tab:
        await busy_queue(tab.client, "jobs", Record(value=b"bad"))
        for kind in (AclResourceType.TOPIC, AclResourceType.GROUP):
            await allow(tab.client, "alice", AclOperation.READ, kind, "jobs")
        refusals = []
        monkeypatch.setattr(AuditLog, "refused", lambda *given: refusals.append(given[2:]))
        await tab.log_in("alice")
        assert (await tab.data("/groups/jobs"))["group"]["start_anew"]["at"] is None
        assert refusals == []
