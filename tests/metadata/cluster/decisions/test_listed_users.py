"""SCRAM's users follow the lists in the containers' variables."""

import random
from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import pytest

from metadata.cluster import listed_users
from metadata.cluster.decisions import alter_credentials
from metadata.cluster.decisions import listed_users as decisions
from metadata.cluster.decisions.validation import validated
from metadata.cluster.image import Cluster, MetadataImage
from metadata.cluster.listed_users import ListedUser, UserList, fingerprint, stored
from metadata.cluster.records import ConfigSet, ScramCredential
from tests.kits.mutants import caught

SECRET = bytes(32)
SERIALS = count()


def keys(password):
    """New credentials, in whose salt the test can read the password."""
    return (ScramCredential(password.encode(), 4096, b"%032d" % next(SERIALS), SECRET),) * 2


class Containers:
    """A cluster at the feature level of 0.13.0."""

    def __init__(self, *nodes):
        self.image = MetadataImage(cluster=Cluster("id", 12))
        self.fenced = dict.fromkeys(nodes, False)

    def apply(self, *records):
        if records:
            self.image = validated(self.image, records).image

    def start(self, node, original={}, **passwords):  # noqa: B006
        users = [ListedUser(x, word, original.get(x, keys(word))) for x, word in passwords.items()]
        unknown = {x: fingerprint(each) for x, each in original.items() if x not in passwords}
        self.fenced[node] = False
        brokers = {each: SimpleNamespace(fenced=is_so) for each, is_so in self.fenced.items()}
        image = replace(self.image, brokers=brokers)
        decision = decisions.follow_list(image, node, UserList(tuple(users), unknown), SECRET)
        self.apply(*decision.records)
        return [text.rpartition(": ")[2] for text in decision.result]

    def by_request(self, name, credentials):
        changes = dict(enumerate(credentials or (None, None), 1))
        self.apply(*alter_credentials(self.image, name, changes, SECRET).records)

    @property
    def passwords(self):
        found = self.image.credentials.items()
        return {name: each.salt.decode() for (name, mechanism), each in found if mechanism}


def running(*nodes, **passwords):
    cluster = Containers(*nodes)
    for node in nodes:
        cluster.start(node)
        assert cluster.start(node, **passwords) == []
    return cluster


def test_a_rollout_changes_a_password_once_and_an_outdated_broker_takes_nothing_back():
    cluster = running(1, 2, ann="old", bob="b")
    assert cluster.start(1, ann="new", cy="c") == ["bob"]
    changed = stored(cluster.image, "ann")
    cluster.start(2, ann="old", bob="b")
    assert cluster.passwords == {"ann": "new", "bob": "b", "cy": "c"}
    assert cluster.start(2, ann="new", cy="c") == []
    assert cluster.passwords == {"ann": "new", "cy": "c"}
    assert stored(cluster.image, "ann") == changed, "her clients are disconnected only once"


def test_a_broker_that_is_down_or_removed_keeps_nobody_in():
    cluster = running(1, 2, bob="b")
    cluster.fenced[2] = True
    cluster.start(1)
    assert cluster.start(2, bob="b") == ["bob"] and cluster.passwords == {}
    cluster.start(2, cy="c")
    cluster.fenced[2] = True
    cluster.start(1)
    assert cluster.passwords == {"cy": "c"}, "only the broker that lists a user can drop it"
    del cluster.fenced[2]
    cluster.start(1)
    assert cluster.passwords == {}
    assert cluster.image.configs.keys() == {listed_users.REPORTERS}


def test_users_of_other_means_stay_as_they_are():
    cluster = running(1, changed="a", deleted="a")
    cluster.apply(ConfigSet(*listed_users.ORIGINS, "first", listed_users.ONCE))
    for name in ("changed", "created", "first"):
        cluster.by_request(name, keys("own"))
    cluster.by_request("deleted", None)
    expected = cluster.passwords
    warnings = cluster.start(1, changed="b", deleted="b", created="b", first="b")
    assert (warnings, cluster.passwords) == (["changed, created, deleted"], expected)
    assert (cluster.start(1), cluster.passwords) == (["changed, created, first"], expected)


def test_an_earlier_releases_users_follow_only_if_their_origin_is_known():
    cluster, original = Containers(1), {"ann": keys("a"), "bob": keys("b")}
    for name, credentials in (original | {"cy": keys("first")}).items():
        cluster.by_request(name, credentials)
    before = dict(cluster.image.credentials)
    for _ in range(2):
        warnings = cluster.start(1, original, ann="a", cy="second", deleted="d")
        assert (warnings, dict(cluster.image.credentials)) == (["cy, deleted", "bob"], before)
    cluster.start(1)
    assert cluster.passwords == {"bob": "b", "cy": "first"}


@pytest.mark.parametrize("seed", range(20))
def test_after_each_rollout_the_users_are_those_of_the_list_and_of_requests(seed):
    draw, nodes = random.Random(seed), [1, 2, 3]
    cluster, lists, by_request = running(*nodes), {node: {} for node in nodes}, {}
    for _ in range(20):
        wanted = {name: draw.choice("xyz") for name in "abcdef" if draw.random() < 0.6}
        for node in draw.sample(nodes, 3):
            lists[node] = wanted
            for each in (node, draw.choice(nodes)):
                cluster.start(each, **lists[each])
        assert cluster.passwords == {x: word for x, word in (wanted | by_request).items() if word}
        if draw.random() < 0.3:
            name = draw.choice("abcdef")
            by_request[name] = None if name in cluster.passwords else "own"
            cluster.by_request(name, by_request[name] and keys("own"))
        # A deleted user is forgotten once it has left the list.
        by_request = {name: word for name, word in by_request.items() if word or name in wanted}


@pytest.mark.guard
def test_a_mutant_lets_an_outdated_broker_restore_a_password():
    with caught(decisions._is_taken_from_list, "(present, before)", "(present,)"):
        test_a_rollout_changes_a_password_once_and_an_outdated_broker_takes_nothing_back()


@pytest.mark.guard
def test_a_mutant_deletes_a_user_of_other_means():
    with caught(decisions.follow_list, "        if followed_digest(image, name):", "        if 1:"):
        test_users_of_other_means_stay_as_they_are()
