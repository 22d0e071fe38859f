"""A name is one person, and only for as long as the directory knows them."""

from dataclasses import replace

import pytest
from structlog.testing import capture_logs

from metadata.cluster.records import ScramCredential
from partitions.broker.security.sasl.authentication import Authentication
from partitions.broker.security.sasl.authentications import CHECK_DELAY_US, Authentications
from partitions.broker.security.sasl.rechecks import AT_ONCE_MAX, INTERVAL_US, OUTAGE_PAUSE_US
from tests.kits.mutants import caught
from tests.partitions.broker.security.kit import (
    REFUSED,
    WITHOUT_GROUPS,
    Broker,
    allow,
    groups_of,
    writes,
)

SHARED = "unsafe.shared.user.names"
BY_DN = {"sasl.plain.ldap.user.search.base": None, "sasl.plain.ldap.dn": "uid={},dc=example"}
WAYS = {"groups": {}, "search": WITHOUT_GROUPS, "dn": WITHOUT_GROUPS | BY_DN}
each_way = pytest.mark.parametrize("way", WAYS)


def give_password(broker, *users):
    keys = ScramCredential(b"salt", 4096, b"s" * 64, b"k" * 64)
    broker.replace_image(replace(broker.image(), credentials={(x, 2): keys for x in users}))
    broker.authentications.image_changed(broker.image())


def wait(broker, duration_us):
    for _ in range(duration_us // 50_000):
        broker.reactor.advance(50_000)


def is_open(client):
    return client.session.close_reason is None


def test_the_name_of_a_scram_user_is_not_given_to_a_token_or_to_ldap():
    broker = Broker()
    earlier, other = [broker.log_in(), broker.log_in_by_ldap()], broker.log_in(sub="bob")
    give_password(broker, "alice")
    with capture_logs() as lines:
        assert groups_of(broker.log_in()) == REFUSED
    assert SHARED in str(lines)
    assert groups_of(broker.log_in_by_ldap(user="Alice")) == REFUSED
    wait(broker, CHECK_DELAY_US)
    assert [is_open(each) for each in (*earlier, other)] == [False, False, True]


@pytest.mark.parametrize(("shared", "of_admin"), [("alice, bob", REFUSED), ("*", [])])
def test_names_can_be_shared_for_a_migration(shared, of_admin):
    broker = Broker(changes={SHARED: shared})
    give_password(broker, "alice", "admin")
    assert groups_of(broker.log_in()) == groups_of(broker.log_in_by_ldap()) == []
    assert groups_of(broker.log_in(sub="admin")) == of_admin


@each_way
def test_one_question_disconnects_all_clients_of_a_removed_user(way):
    broker = Broker(changes=WAYS[way])
    clients = [broker.log_in_by_ldap() for _ in range(3)]
    broker.directory.asked.clear()
    wait(broker, INTERVAL_US)
    assert all(map(is_open, clients))
    broker.directory.entries = 0
    wait(broker, 2 * INTERVAL_US)
    assert not any(map(is_open, clients))
    assert broker.directory.asked == ["bind" if way == "dn" else "search"] * 2


@each_way
def test_a_lock_refuses_new_logins_and_disconnects_nobody(way):
    broker = Broker(changes=WAYS[way])
    client = broker.log_in_by_ldap()
    broker.directory.is_locked = True
    wait(broker, 2 * INTERVAL_US)
    assert groups_of(broker.log_in_by_ldap(user="bob")) == REFUSED
    assert is_open(client)


@each_way
def test_an_outage_disconnects_nobody_and_slows_the_checks(way):
    broker = Broker(changes=WAYS[way])
    clients = [broker.log_in_by_ldap(user=f"user{n}") for n in range(40)]
    broker.directory.is_down, broker.directory.asked = True, []
    wait(broker, 2 * INTERVAL_US)
    assert all(map(is_open, clients))
    assert 0 < len(broker.directory.asked) <= AT_ONCE_MAX * (2 * INTERVAL_US // OUTAGE_PAUSE_US)
    broker.directory.is_down, broker.directory.entries = False, 0
    wait(broker, INTERVAL_US + OUTAGE_PAUSE_US)
    assert not any(map(is_open, clients))


def test_a_slow_directory_gets_few_checks_at_once_and_none_for_clients_that_left():
    broker, started = Broker(), []
    clients = [broker.log_in_by_ldap(user=f"user{n}") for n in range(10)]
    broker.authentications.run_blocking = lambda check, done: started.append((check, done))
    wait(broker, 2 * INTERVAL_US)
    for client in clients:
        client.session.close()
    for check, done in started:
        done(check.run())
    wait(broker, 2 * INTERVAL_US)
    assert len(started) == AT_ONCE_MAX


def test_an_open_connection_follows_the_groups_of_its_user():
    broker = Broker(allow("Group:payments"))
    client = broker.log_in_by_ldap()
    for groups in [b"cn=payments,ou=groups,dc=example"], [b"cn=payments,ou=lists,dc=example"]:
        broker.directory.member_of = groups
        wait(broker, INTERVAL_US + 100_000)
        assert writes(client) == (b"ou=groups" in groups[0])


@pytest.mark.guard
@pytest.mark.parametrize(
    ("right", "wrong"),
    [("if not may_be(result.user)", "if False"), (" and may_be(result.user)", "")],
)
def test_a_mutant_gives_a_name_to_two_people(right, wrong):
    with caught(Authentication.proceed, right, wrong):
        test_the_name_of_a_scram_user_is_not_given_to_a_token_or_to_ldap()


@pytest.mark.guard
def test_a_mutant_keeps_a_removed_user_connected():
    with caught(Authentications._rechecked, "opened.connection.end(", "str("):
        test_one_question_disconnects_all_clients_of_a_removed_user("search")
