"""No command takes what its user may not see for absent."""

from __future__ import annotations

import json
from functools import partial

import pytest

from metadata.cluster.acls import AclPermission
from partitions.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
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
