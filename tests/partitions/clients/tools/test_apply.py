"""`quorate apply` against a simulated broker. tests/live/test_apply.py has schemas and starts."""

import json
from contextlib import ExitStack
from copy import copy
from functools import partial

import pytest

from cli.container import applied_retention
from cli.exits import ExitCode
from partitions.clients.kafka import Address, Client, ClientError, TopicPartition, topics
from partitions.clients.kafka.sockets import Sockets
from partitions.clients.tools.admin.cluster_description import Levels
from partitions.clients.tools.apply import applying
from partitions.clients.tools.apply import topics as comparing
from partitions.clients.tools.apply.declarations import ApplyStep, Difference
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.notices import ProgressReporter
from partitions.protocol.errors import ErrorCode
from tests.kits.cli.simulated_groups import Broker

FILE = """
[rooms."delay.orders"]
target = "orders"
default_delay = "90s"
[topics.orders]
partitions = 2
config.retention.ms = "1d"
[topics."shop.prices".config]
"cleanup.policy" = ["delete", "compact"]
min.cleanable.dirty.ratio = 1
[queues.mails]
backoff = "10s"
"""


@pytest.fixture
def broker(quiet, monkeypatch):
    return Broker(monkeypatch)


@pytest.fixture
def apply(quorate, broker, tmp_path):
    def run(text, *options):
        (tmp_path / "topics.toml").write_text(text)
        return quorate("apply", str(tmp_path / "topics.toml"), "-o", "json", *options)

    return run


def changes(result):
    assert result.code == 0, result.err
    return [(x["name"], x["setting"], x["before"], x["after"]) for x in json.loads(result.out)]


def partitions(broker):
    return {each.name: len(each.partitions) for each in broker.run(broker.client.metadata()).topics}


def test_it_does_what_the_dry_run_shows_and_then_nothing(apply, broker, quorate):
    planned = changes(apply(FILE, "--dry-run"))
    assert partitions(broker) == {"t": 2}
    assert ("orders", "retention.ms", None, "86400000") in planned
    assert changes(apply(FILE)) == planned
    single = dict.fromkeys(("shop.prices", "mails", "dlq.mails"), 1)
    assert partitions(broker) == {"t": 2, "orders": 2, "delay.orders": 2, **single}
    assert "mails" in quorate("queue", "list").out
    assert "delay.orders" in quorate("delay", "list").out
    assert changes(apply(FILE)) == []


@pytest.mark.parametrize("record", [None, b"", b"\xff", b"[1]", b"null"])
def test_a_containers_restart_shortens_only_what_has_changed(
    record, apply, quorate, tmp_path, monkeypatch
):
    def start(retention):
        result = apply(f'[topics.orders]\nconfig.retention.ms = "{retention}"')
        applied_retention.remember(compared[-1], tmp_path)
        return [row[3] for row in changes(result) if row[1] == "retention.ms"], result.err

    def as_in_a_container(client, declared):
        compared.append(applied_retention.guarded(declared, tmp_path))
        return comparing.TopicComparison(client, compared[-1])

    compared = []
    monkeypatch.setattr(applying, "TopicComparison", as_in_a_container)
    assert start("5s") == (["5000"], "")
    assert quorate("topic", "alter", "orders", "-c", "retention.ms=-1").code == 0
    if record is not None:
        (tmp_path / applied_retention.FILE_NAME).write_bytes(record)
    changed, said = start("5s")
    assert changed == [] and "retention.ms of orders stays -1, not 5000" in said
    assert start("6s") == (["6000"], "")
    assert quorate("topic", "alter", "orders", "-c", "retention.ms=1").code == 0
    assert start("6s") == (["6000"], "")


def test_mutant_that_shortens_at_a_restart_is_caught(apply, quorate, tmp_path, monkeypatch):
    monkeypatch.setattr(comparing, "deletes_more", lambda *given: False)
    with pytest.raises(AssertionError):
        test_a_containers_restart_shortens_only_what_has_changed(
            None, apply, quorate, tmp_path, monkeypatch
        )


def test_it_changes_only_what_the_file_names(apply, broker, quorate):
    changes(apply(FILE))
    assert quorate("queue", "alter", "mails", "--deliveries", "9").code == 0
    assert changes(apply(FILE.replace("= 2", "= 3").replace("1d", "2d"))) == [
        ("orders", "partitions", "2", "3"),
        ("orders", "retention.ms", "86400000", "172800000"),
        ("delay.orders", "partitions", "2", "3"),
    ]
    before, less = partitions(broker), apply("[topics.orders]\npartitions=2")
    assert changes(less) == [] and partitions(broker) == before
    assert "stays 3, not 2" in less.err


def test_too_few_replicas_fail_it_after_the_other_changes(quorate, simulated, tmp_path):
    def apply(factor, *options):
        file = tmp_path / "topics.toml"
        file.write_text(f"[topics.orders]\nreplication_factor = {factor}\n[topics.other]")
        return quorate("apply", str(file), *options)

    assert quorate("topic", "create", "orders", "-r", "1").code == 0
    for options in (["--dry-run"], [], []):
        failed = apply(3, *options)
        assert failed.code == ExitCode.DIFFERS and "orders has 1 replica, not 3" in failed.err
    assert quorate("topic", "describe", "other").code == 0
    assert apply(3, "--max-replicas=1").code == 0

    client = simulated.client()
    simulated.run(topics.reassign(client, {TopicPartition("orders", 0): [1, 2, 3]}))
    assert apply(3).code == 0
    more = apply(2)
    assert more.code == 0 and "stays 3, not 2" in more.err


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("[topic.a]", "topic: unknown key; did you mean topics?"),
        ("[[queues]]", "queues: give each a table with its name"),
        ("[topics.a.b]", "topics.a.b: unknown key; a name with dots needs quotes"),
        ('[topics."a b"]', 'topics."a b": a topic\'s name may only have'),
        ("[topics.a]\npartitions = true", "topics.a.partitions: it has to be a whole number"),
        ("[topics.a]\npartitions = 0", "topics.a.partitions: it has to be from 1"),
        ("[topics.a]\nconfig.retention.ms = 'soon'", 'topics.a.config."retention.ms": '),
        ("[topics.a]\nreplication_factor = 3", "topics.a: "),
        ("[queues.first]", "queues.first: the topic first collides with that of topics.first"),
        ("[queues.a]\nbackoff = 10", "queues.a.backoff: a duration needs its unit"),
        ("[rooms.a]", "rooms.a.target: it is missing"),
        ("[rooms.a]\ntarget = 'a'", "rooms: they form a cycle"),
        ("[rooms.a]\ntarget = 'gone'", "rooms.a: no such topic"),
        ("[rooms.a]\ntarget = '__consumer_offsets'", "rooms.a.target: __consumer_offsets is an"),
        ("[rooms.t]\ntarget = 'first'", "rooms.t: the topic exists, and is not a delay topic"),
        ("[rooms.a]\ntarget = 'first'\nconfig.cleanup.policy = 'compact'", "cannot be compacted"),
        ("[rooms.a]\ntarget = 'first'\ndefault_delay = '2h'\nmax_delay = '1h'", "above delay.max"),
        ("[schemas.a]\nfile = 'gone.avsc'", "schemas.a.file: "),
    ],
)
def test_a_mistake_is_named_with_its_place_before_any_change(apply, broker, text, said):
    result = apply(f"[topics.first]\n{text}")
    assert result.code != 0 and said in result.err, result.err
    assert partitions(broker) == {"t": 2}


@pytest.mark.parametrize("steps", range(6))
def test_an_interrupted_run_reports_its_changes_and_is_continued(apply, monkeypatch, steps):
    planned, left, usual = changes(apply(FILE, "--dry-run")), list(range(steps)), applying._take

    async def take(*arguments):
        if not left:
            raise Failed("interrupted")
        left.pop()
        await usual(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(applying, "_take", take)
        first = apply(FILE)
    assert first.code == ExitCode.FAILED
    rest = planned[len(json.loads(first.out or "[]")) :]
    assert changes(apply(FILE)) == rest


def test_dead_letters_may_be_as_large_as_the_messages_of_their_queue(apply):
    done = changes(apply("[queues.big]\nconfig.max.message.bytes = '8MB'"))
    assert ("dlq.big", "max.message.bytes", None, "8000000") in done


def test_another_run_may_be_quicker(apply, monkeypatch):
    usual = applying._take

    async def twice(take, *more):
        await take()
        await usual(take, *more)

    monkeypatch.setattr(applying, "_take", twice)
    assert ("t", "partitions", "2", "3") in changes(apply(FILE + "[topics.t]\npartitions = 3"))


def once_before(monkeypatch, owner, name, interfere):
    usual = getattr(owner, name)

    def first(*arguments):
        monkeypatch.setattr(owner, name, usual)
        interfere()
        return usual(*arguments)

    monkeypatch.setattr(owner, name, first)


@pytest.mark.parametrize("is_new", [True, False])
@pytest.mark.parametrize("lags", [False, True])
def test_another_run_may_finish_during_the_comparison(apply, broker, monkeypatch, is_new, lags):
    if not is_new:
        changes(apply(FILE))
    text, usual = FILE.replace("= 2", "= 3").replace("1d", "2d"), Client.metadata

    def other_run():
        before = broker.run(broker.client.metadata())
        changes(apply(text))
        until_s = broker.client.network.now_s() + lags

        async def metadata(client, names=None, *more):
            if client.network.now_s() >= until_s:
                return await usual(client, names, *more)
            shown = copy(before)
            shown.topics = [x for x in before.topics if names is None or x.name in names]
            return shown

        monkeypatch.setattr(Client, "metadata", metadata)

    once_before(monkeypatch, comparing.TopicComparison, "steps", other_run)
    result = apply(text)
    assert (result.code, result.err) == (0, "")
    assert partitions(broker)["orders"] == partitions(broker)["delay.orders"] == 3
    assert changes(apply(text)) == []


def test_a_refusal_to_grow_counts_if_the_partitions_are_missing(apply, broker, monkeypatch):
    async def refuse(*arguments, **options):
        raise ClientError.of(ErrorCode.INVALID_PARTITIONS, "too many")

    monkeypatch.setattr(topics, "grow", refuse)
    result = apply("[topics.first]\n[topics.t]\npartitions = 3")
    assert result.code == ExitCode.FAILED and "topics.t: too many" in result.err
    assert partitions(broker) == {"t": 2}


@pytest.mark.parametrize("is_trial", [True, False])
def test_topics_that_compete_for_a_quota_take_turns(apply, broker, monkeypatch, is_trial):
    create, under_way = topics.create, []

    async def throttled(client, name, *arguments, validate_only=False, **options):
        under_way.append(name)
        try:
            await client.network.sleep(0.01)
            if validate_only == is_trial and len(under_way) > 1:
                raise ClientError.of(ErrorCode.THROTTLING_QUOTA_EXCEEDED)
        finally:
            under_way.remove(name)
        await create(client, name, *arguments, validate_only=validate_only, **options)

    monkeypatch.setattr(topics, "create", throttled)
    assert [x[0] for x in changes(apply("[topics.a]\n[topics.b]\n[topics.c]"))] == ["a", "b", "c"]
    assert partitions(broker).keys() == {"t", "a", "b", "c"}


def test_progress_counts_each_of_the_steps_that_are_taken_together(apply, monkeypatch):
    monkeypatch.setattr(applying, "ProgressReporter", partial(ProgressReporter, every_s=0))
    assert "2 steps so far" in apply("[topics.a]\n[topics.b]\n[topics.c]").err


def test_ctrl_c_names_the_changes_that_were_under_way(capsys):
    async def succeed():
        pass

    async def interrupt():
        raise KeyboardInterrupt

    async def in_turn(works):
        with ExitStack() as stack:
            for work in works:
                stack.callback(work.close)
            return [await work for work in works]

    def step(name, take):
        row = Difference("topic", name, "create", "partitions", None, "1")
        return ApplyStep(f"topics.{name}", [row], take, stage="topics")

    network, reported = Sockets("test"), []
    network.gather = in_turn
    run = applying._Run(Client(network, [Address("unused", 1)]), reported.append, dry_run=False)
    with pytest.raises(KeyboardInterrupt):
        run.take([step("done", succeed), step("sent", interrupt), step("later", succeed)])
    assert [each.name for each in reported] == ["done"]
    assert capsys.readouterr().err.endswith("may have been changed too: topic sent\n")


def test_a_topic_that_another_file_has_just_created_is_completed(apply, broker, monkeypatch):
    once_before(monkeypatch, applying._Run, "take", lambda: broker.create("orders", 1))
    assert ("orders", "partitions", "1", "2") in changes(apply(FILE))
    assert changes(apply(FILE)) == []


@pytest.mark.parametrize(
    ("found", "said"), [(None, "Apache Kafka has none"), (Levels(7, 10), "need feature level 8")]
)
def test_a_cluster_without_delay_topics_is_not_changed(apply, broker, monkeypatch, found, said):
    async def levels(client):
        return found

    monkeypatch.setattr(comparing, "levels", levels)
    result = apply(FILE)
    assert result.code == ExitCode.FAILED and said in result.err
    assert partitions(broker) == {"t": 2}


def test_a_change_that_does_not_show_is_no_success(apply, monkeypatch):
    async def accept(*arguments, **options):
        return None

    monkeypatch.setattr(topics, "grow", accept)
    result = apply("[topics.t]\npartitions = 3", "--wait", "1")
    assert result.code == ExitCode.TIMED_OUT and "topics.t still differs" in result.err


def test_a_delay_topic_follows_the_size_limit_of_its_target(apply):
    changes(apply(FILE))
    larger = changes(apply(FILE.replace("= 2", "= 2\nconfig.max.message.bytes = 5000000")))
    assert [(x[0], x[3]) for x in larger] == [("orders", "5000000"), ("delay.orders", "5000000")]


def test_new_queues_are_not_compacted_whatever_the_default_is(apply, broker, quorate):
    assert quorate("config", "set", "--cluster", "log.cleanup.policy=compact").code == 0
    assert quorate("queue", "create", "jobs").code == 0
    changes(apply(FILE + "[queues.t]"))
    for name in "jobs", "dlq.jobs", "mails", "dlq.mails":
        broker.write(TopicPartition(name, 0), [1])  # without a key
    with pytest.raises(ClientError, match="key"):
        broker.write(TopicPartition("t", 0), [1])  # An existing topic keeps its policy.


def test_a_delay_topic_grows_after_its_target_which_may_be_one_too(apply, broker, monkeypatch):
    chain = "[rooms.c]\ntarget='b'\n[rooms.b]\ntarget='a'\n[topics.a]\npartitions="
    changes(apply(f"{chain}1"))
    # The controller of an earlier release grows no delay topic by itself.
    monkeypatch.setattr("metadata.cluster.decisions.partitions.delay_topics_of", lambda *_: [])
    usual, counts = applying._Run._take_together, []

    def take(run, *arguments):
        usual(run, *arguments)
        counts.append([partitions(broker)[name] for name in "abc"])

    monkeypatch.setattr(applying._Run, "_take_together", take)
    changes(apply(f"{chain}2"))
    assert counts == [[2, 1, 1], [2, 2, 1], [2, 2, 2]]
