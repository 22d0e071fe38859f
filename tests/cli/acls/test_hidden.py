"""No command takes what its user may not see for absent."""

import json
from collections import Counter
from functools import partial

import pytest

from cli.commands.queue import work
from cli.records.missing_keys import MissingKeys
from metadata.cluster.acls import AclPermission
from partitions.clients.kafka import Client, ClientError
from partitions.clients.kafka.groups.share_consumer import ShareConsumer
from partitions.clients.tools.target import Target
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from tests.cli.acls.kit import SimSite, acl

ALL_IDS = "DESCRIBE transactional-id:*"
SEARCH, ABORT = "txn list --hanging --longer-than 0", "txn abort t 0 --start-offset 0 --yes"


@pytest.fixture
def site(quorate, quiet, monkeypatch):
    return partial(SimSite, quorate, monkeypatch)


def stable_offset(site):
    (replica,) = site.cluster.replicas("t", 0).values()
    return replica.last_stable_offset


def denial(result):
    assert result.code == 1, result
    return result.err


@pytest.mark.parametrize(
    ("given", "settings"),
    [
        ([], {}),
        ([acl("DESCRIBE transactional-id:other*")], {}),
        ([acl(ALL_IDS), acl("DESCRIBE transactional-id:payments", AclPermission.DENY)], {}),
        ([acl(ALL_IDS), acl("ALL transactional-id:pay*", AclPermission.DENY)], {}),
        (
            [acl("WRITE transactional-id:pay*", user="bob"), acl("DESCRIBE transactional-id:pay")],
            {"allow.everyone.if.no.acl.found": "true"},
        ),
    ],
)
def test_the_transaction_of_a_hidden_id_does_not_hang(site, given, settings):
    site = site(settings=settings)
    site.admin("topic create t -p 1")
    site.begin("payments", "t")
    site.add([*given, acl("ALTER cluster"), acl("READ topic:*")])
    for line in (SEARCH, ABORT):
        assert "DESCRIBE on all transactional ids" in denial(site.user(line))
    assert stable_offset(site) == 0


def test_without_the_acls_an_id_may_be_denied(site):
    site = site()
    site.admin("topic create t -p 1")
    site.begin("payments", "t")
    site.allow(ALL_IDS, "READ topic:t")
    result = site.user(SEARCH)
    assert result.code == 0 and "only the topics" in result.err
    site.add([acl("DESCRIBE transactional-id:payments", AclPermission.DENY)])
    assert "DESCRIBE on the cluster" in denial(site.user(SEARCH))


def test_the_coordinators_are_asked_though_their_topic_is_hidden(site):
    site = site()
    site.admin("topic create t u -p 1")
    site.begin("payments", "t")
    site.hang("u")
    site.allow(ALL_IDS, "ALTER cluster", "READ topic:t", "READ topic:u")
    assert [row["topic"] for row in json.loads(site.user(f"{SEARCH} -o json").out)] == ["u"]
    assert "coordinators know those of payments" in denial(site.user(ABORT))


@pytest.mark.parametrize(
    ("topic", "lines"),
    [
        (CONSUMER_OFFSETS, ("group list", "queue list")),
        (TRANSACTION_STATE, (SEARCH, ABORT)),
    ],
)
def test_a_hidden_coordinator_without_a_leader_is_noticed(site, topic, lines):
    site = site(3)
    site.admin("topic create t -p 1", "group reset-offsets g --topic t --to-earliest --execute")
    site.begin("payments", "t")
    site.allow(ALL_IDS, "ALTER cluster", "READ topic:t")
    site.kill(site.cluster.leader(topic, 0).node)  # It has the only replica.
    for line in lines:
        result = site.user(f"{line} --timeout 2")
        assert result.code != 0 and "has no leader" in result.err, (line, result)


@pytest.mark.parametrize(
    "line",
    [
        "cluster balance --sample 0",
        "broker decommission 3 --dry-run",
        "broker replace 3 --with 1 --dry-run",
        "broker remove 3 --dry-run",
    ],
)
def test_a_hidden_topic_on_a_dead_broker_counts(site, line):
    site = site(3)
    site.admin("topic create t -p 1 -r 1", "topic reassign t --brokers 3")
    site.kill(3)
    site.allow("ALTER cluster")
    assert "DESCRIBE on all topics" in denial(site.user(line))


def test_apply_does_not_claim_to_create_a_hidden_topic(site, tmp_path):
    site = site()
    site.admin("topic create t -p 1")
    site.allow("CREATE cluster")
    (tmp_path / "file").write_text("[topics.t]\npartitions = 1\n")
    assert "DESCRIBE" in denial(site.user(f"apply {tmp_path}/file --dry-run"))


def test_a_hidden_queue_keeps_its_settings(site):
    site = site()
    site.admin("queue create q --backoff 7s")
    site.allow("CREATE cluster", "ALTER_CONFIGS group:q")
    before = site.command("config list --group q --changed").out
    assert "already exists" in denial(site.user("queue create q"))
    assert site.command("config list --group q --changed").out == before


def test_a_worker_starts_no_second_group_because_settings_are_hidden(site):
    site = site()
    site.admin("topic create t -p 1")
    member = ShareConsumer(site.client, "workers", "m", "t", print)
    for _ in range(3):
        site.run(member.keep())
        site.sleep(5)
    site.allow("READ topic:t", "READ group:*")
    assert "as in t:workers" in denial(site.user("queue work t -- true"))


@pytest.mark.parametrize(
    ("given", "missing"),
    [
        (["DESCRIBE topic:t"], "DESCRIBE on it"),
        (["DESCRIBE topic:*"], "DESCRIBE_CONFIGS on the topics later"),
    ],
)
def test_a_hidden_delay_topic_is_not_missing(site, given, missing):
    site = site()
    site.admin("topic create t -p 1", "delay create t --delay-topic later")
    site.allow(*given)
    last = json.loads(denial(site.user("delay describe t -o json")).splitlines()[-1])
    assert last["error_kind"] == "denied" and missing in last["error"]


def test_a_reset_of_all_topics_says_that_some_are_hidden(site):
    site = site()
    site.admin(
        "topic create t u -p 1", "group reset-offsets g --topic t --topic u --to-earliest --execute"
    )
    site.allow("READ topic:t", "READ group:g")
    line = "group reset-offsets g --all-topics --to-latest --execute"
    assert "permission DESCRIBE" in site.user(line).err
    assert "permission" not in site.command(line).err


def test_a_dry_run_says_that_it_cannot_tell_whether_the_schemas_are_protected(site):
    site = site()
    site.admin("topic create _schemas -p 1 -c cleanup.policy=compact")
    site.allow("DELETE topic:_schemas")
    assert "DESCRIBE_CONFIGS" in site.user("topic delete _schemas --dry-run").err


def test_a_first_worker_says_that_it_cannot_tell_a_queue_from_a_topic(site, monkeypatch):
    monkeypatch.setattr(work, "run_worker", lambda *arguments: Counter())
    site = site()
    site.admin("topic create t -p 1")
    site.allow("READ topic:t", "READ group:t")
    assert "not yet a queue" in site.user("queue work t -- true").err


def test_queue_alter_names_the_permission_that_changes_settings(site):
    site = site()
    site.admin("queue create t -p 1")
    site.allow("DESCRIBE topic:t")
    refused = site.command("queue alter t --backoff 1s", as_user=True)
    assert refused.code == 1 and "ALTER_CONFIGS" in refused.err, refused


@pytest.mark.parametrize("line", ["queue list q", "delay describe q"])
def test_a_named_topic_gets_no_warning_about_others(site, line):
    site = site()
    site.admin("queue create q", "delay create q", "topic create other -p 1")
    site.allow("DESCRIBE topic:*", "DESCRIBE group:q", "DESCRIBE_CONFIGS group:q")
    result = site.user(line)
    assert (result.code, result.err) == (0, "")


def test_optional_questions_cause_no_denial(site, monkeypatch):
    monkeypatch.setattr(work, "run_worker", lambda *arguments: Counter())
    site = site()
    site.admin("queue create q", "delay create q")
    site.allow("READ topic:q", "READ group:q", "DESCRIBE topic:delay.q", "DESCRIBE cluster")
    for line in ("queue work q -- true", "delay describe q"):
        assert (site.user(line).code, site.denials()) == (0, []), line


@pytest.mark.parametrize("more", [(), ("DESCRIBE_CONFIGS topic:*",)])
def test_a_hidden_target_needs_keys_if_its_settings_may_be_read(site, monkeypatch, more):
    site = site()
    site.admin("topic create t -p 1 -c cleanup.policy=compact", "delay create t")
    site.allow("WRITE topic:delay.t", *more)
    monkeypatch.setattr(site, "_as_user", True)
    keys = MissingKeys("delay.t", Target(tuple(site.cluster.bootstrap), 10), lambda number: None)
    assert (keys.admits(1, is_blank=False), site.denials()) == (not more, [])


def test_a_refusal_of_queue_create_changes_nothing(site):
    site = site()
    site.admin("queue create q")
    site.allow("CREATE cluster", "WRITE topic:dlq.q", "ALTER_CONFIGS group:q")
    before = site.command("config list --group q --changed").out
    assert "ALTER_CONFIGS" in denial(site.user("queue create q --if-not-exists --deliveries 2"))
    assert site.command("config list --group q --changed").out == before


@pytest.mark.parametrize(("minimum", "counts"), [(1, [1]), (3, [1, 3])])
def test_the_trial_of_queue_create_is_as_small_as_a_policy_allows(
    site, monkeypatch, minimum, counts
):
    site, asked, send = site(), {True: [], False: []}, Client._send

    def with_policy(client, to, request, *options):
        if isinstance(request, wire.create_topics.CreateTopicsRequest):
            for topic in [each for each in request.topics if each.name == "q"]:
                values = topic.num_partitions, topic.replication_factor, repr(topic.configs)
                asked[request.validate_only].append(values)
                if topic.num_partitions < minimum:
                    raise ClientError.of(ErrorCode.POLICY_VIOLATION)
        return send(client, to, request, *options)

    monkeypatch.setattr(Client, "_send", with_policy)
    site.admin("queue create q -p 3")
    ((_, *real),) = asked[False]
    assert asked[True] == [(count, *real) for count in counts]
