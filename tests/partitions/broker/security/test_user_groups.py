"""ACLs that name groups: from a broker's settings and a login to what the client may do.

The tests of rules take no fixtures, so that they can be run again with a mutant.
"""

import pytest
from structlog.testing import capture_logs

from metadata.cluster.feature_levels import GROUP_PRINCIPALS, LEVEL_MAX
from partitions.broker.api.framework.response_queue import PAUSE_US
from partitions.broker.security.sasl.user_groups import GROUPS_MAX
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey
from tests.partitions.broker.security import group_mutants
from tests.partitions.broker.security.kit import (
    CLAIM,
    DELIMITER,
    MEMBER_OF,
    REFUSED,
    WITHOUT_GROUPS,
    Broker,
    allow,
    deny,
    groups_of,
    is_accepted,
    sees,
    writes,
)


def test_a_group_gives_its_rights_to_its_members():
    broker = Broker(allow("Group:payments"), allow("Group:hr", "salaries"))
    assert writes(broker.log_in(groups=["payments"]))
    assert writes(broker.log_in(groups=["a", "b", "c", "payments"]))
    assert not writes(broker.log_in(groups=["hr"]))
    assert not writes(broker.log_in(groups=["Payments", "a", "b"]))


def test_a_deny_wins():
    for allowed, denied in ("Group:a", "Group:b"), ("User:alice", "Group:b"), ("Group:a", "User:*"):
        broker = Broker(allow(allowed), deny(denied))
        assert not writes(broker.log_in(groups=["a", "b"]))
        assert writes(broker.log_in(groups=["a"])) == (denied != "User:*")


def test_groups_are_not_nested_and_have_no_wildcard():
    broker = Broker(allow("Group:eng"), allow("Group:*"), allow("Group:/eng"))
    assert not writes(broker.log_in(groups=["eng/payments", "/eng/payments"]))


def test_a_group_is_no_user_and_no_super_user():
    broker = Broker(allow("User:Group:a"), allow("User:a"), allow("Group:b"))
    assert not writes(broker.log_in(groups=["a", "admins"]))
    assert not writes(broker.log_in(sub="Group:b"))
    assert not writes(broker.log_in(sub="b"))
    assert writes(broker.log_in(sub="Group:a"))


def test_a_new_token_replaces_the_groups_of_its_connection():
    broker = Broker(allow("Group:payments"))
    client = broker.log_in(groups=["payments"])
    assert writes(client)
    assert not writes(broker.log_in(client))
    assert writes(broker.log_in(client, groups=["payments"]))


def test_ldap_is_asked_at_each_authentication_although_the_password_is_cached():
    broker = Broker(allow("Group:payments"))
    broker.directory.member_of = [b"cn=payments,ou=groups,dc=example"]
    client = broker.log_in_by_ldap()
    assert writes(client) and writes(broker.log_in_by_ldap())
    broker.directory.member_of = []
    assert not writes(broker.log_in_by_ldap())
    assert not writes(broker.log_in_by_ldap(client))
    broker.directory.entries = 0
    assert groups_of(broker.log_in_by_ldap()) == REFUSED


def test_a_directory_that_is_down_closes_the_connection_without_a_refusal():
    broker = Broker()
    broker.log_in_by_ldap(user="cached")
    broker.directory.is_down = True
    for user in "new", "cached":
        client = broker.log_in_by_ldap(user=user)
        assert client.login_errors == []
        assert client.session.close_reason == "the LDAP server does not answer"


def test_a_malformed_claim_refuses_the_login():
    broker = Broker()
    for claim in 7, 0, True, False, {}, {"a": 1}, ["a", 1], ["a", None], [["a"]], ["a\nb"]:
        assert groups_of(broker.log_in(groups=claim)) == REFUSED, claim
    assert groups_of(broker.log_in(groups=["x" * 1001])) == REFUSED
    assert groups_of(Broker(changes={CLAIM: "realm.roles"}).log_in(realm=["a"])) == REFUSED


def test_more_groups_than_the_limit_refuse_the_login():
    broker, many = Broker(), [str(n) for n in range(GROUPS_MAX + 1)]
    assert len(groups_of(broker.log_in(groups=many[1:]))) == GROUPS_MAX
    assert groups_of(broker.log_in(groups=many)) == REFUSED


def test_a_providers_notice_of_too_many_groups_refuses_the_login():
    for notice in {"_claim_names": {"groups": "src1"}}, {"hasgroups": True}:
        assert groups_of(Broker().log_in(**notice)) == REFUSED
        assert groups_of(Broker(changes={CLAIM: "roles"}).log_in(roles=["a"], **notice)) == ["a"]


def test_a_missing_claim_means_no_groups():
    client = Broker(allow("User:alice")).log_in()
    assert groups_of(client) == [] and writes(client)


def test_another_mechanism_means_no_groups():
    broker = Broker(changes=WITHOUT_GROUPS)
    broker.directory.member_of = [b"cn=payments"]
    assert groups_of(broker.log_in(groups=["payments"])) == ["payments"]
    assert groups_of(broker.log_in_by_ldap()) == []


def test_groups_are_off_by_default():
    broker = Broker(changes={CLAIM: None})
    assert groups_of(broker.log_in(groups=["payments"])) == []
    assert groups_of(broker.log_in(groups=7, hasgroups=True)) == []


def test_no_decision_passes_between_logins_with_different_groups():
    broker = Broker(allow("Group:payments"))
    member, other = broker.log_in(groups=["payments"]), broker.log_in(groups=["hr"])
    assert [writes(each) for each in (member, other, member)] == [True, False, True]


def test_no_response_passes_between_logins_with_different_groups():
    broker = Broker(allow("Group:payments"), allow("Group:hr", "salaries"))
    logins = [broker.log_in(groups=groups) for groups in (["payments"], ["hr"], [])]
    assert [sees(each) for each in logins] == [["orders"], ["salaries"], []]


def test_groups_count_from_their_feature_level_on_also_for_open_connections():
    acls = allow("Group:a"), allow("User:alice", "salaries"), deny("Group:a", "salaries")
    broker = Broker(*acls, level=GROUP_PRINCIPALS - 1)
    client = broker.log_in(groups=["a"])
    assert (sees(client), writes(client), writes(client, "salaries")) == (["salaries"], False, True)
    broker.set_level(GROUP_PRINCIPALS)
    assert (writes(client), writes(client, "salaries")) == (True, False)
    assert "orders" in sees(client)


def test_an_acl_without_effect_still_closes_its_topic_as_in_earlier_releases():
    everyone = {"allow.everyone.if.no.acl.found": "true"}
    client = Broker(allow("Group:a"), level=10, changes=everyone).log_in(groups=["a"])
    assert (writes(client), writes(client, "salaries")) == (False, True)


def test_acls_of_groups_are_accepted_at_every_level():
    for level in range(3, LEVEL_MAX + 1):
        assert is_accepted(Broker(level=level).image(), deny("Group:a"))


@pytest.mark.parametrize(
    ("changes", "claims", "groups"),
    [
        ({}, {"groups": "a, b c,"}, ["a", "b c"]),
        ({}, {"groups": ["a,b", "", "Zürich"]}, ["Zürich", "a,b"]),
        ({}, {"groups": ""}, []),
        ({DELIMITER: "space"}, {"groups": "a  b"}, ["a", "b"]),
        ({DELIMITER: ";"}, {"groups": "cn=a,o=x;b"}, ["b", "cn=a,o=x"]),
        ({DELIMITER: "none"}, {"groups": "a,b"}, ["a,b"]),
        ({CLAIM: "realm.roles"}, {"realm": {"roles": ["a"]}}, ["a"]),
        ({CLAIM: "realm.roles"}, {"realm": {"roles": None}}, []),
        ({CLAIM: "realm.roles"}, {"realm": {}}, []),
        ({CLAIM: "access.my.app.roles"}, {"access": {"my.app": {"roles": "a"}}}, ["a"]),
        ({CLAIM: "https://example.org/groups"}, {"https://example.org/groups": ["a"]}, ["a"]),
    ],
)
def test_claims_as_providers_have_them(changes, claims, groups):
    assert groups_of(Broker(changes=changes).log_in(**claims)) == groups


@pytest.mark.parametrize(
    ("pattern", "values", "groups"),
    [
        ("(.*)", [b"Pay Team", b"sales, north"], ["Pay Team", "sales, north"]),
        ("cn=(.*),o=x", [rb"cn=a\, b,o=x", rb"cn=Z\C3\BCrich\2C\\,o=x"], ["Zürich,\\", "a, b"]),
        ("cn=(.*)", [b"cn=\xff"], REFUSED),
        ("(?i)cn=(.*),ou=kafka", [b"CN=a,OU=Kafka", b"cn=b,ou=own", b"cn=c,ou=kafka,o=x"], ["a"]),
    ],
)
def test_values_as_directories_have_them(pattern, values, groups):
    broker = Broker(changes={f"{MEMBER_OF}.pattern": pattern})
    broker.directory.member_of = values
    assert groups_of(broker.log_in_by_ldap()) == groups


def test_the_audit_log_names_the_groups_of_a_refused_user():
    broker = Broker()
    with capture_logs() as lines:
        for groups in ["b", "a\u202e"], [f"{n:02}" for n in range(25)], []:
            assert not writes(broker.log_in(groups=groups))
    few, many, none = [x.get("groups") for x in lines if x["event"] == "access refused"]
    assert (few, none) == ("'a\\u202e', b", None)
    assert many.endswith("18, 19 and 5 more")


def test_clients_with_different_groups_are_listed_apart_also_after_they_have_left():
    broker = Broker()
    broker.log_in(groups=["b", "a"])
    broker.log_in(groups=["a", "b"])
    broker.log_in(groups=["a"]).session.close()
    admin = broker.log_in(sub="admin")
    admin.send(ApiKey.LIST_CLIENTS, 2, wire.list_clients.ListClientsRequest())
    while not (answers := admin.receive()):
        broker.reactor.advance(PAUSE_US)
    rows = sorted((x.user, list(x.groups), x.connections) for x in answers[0][1].clients)
    assert rows == [("admin", [], 1), ("alice", ["a"], 0), ("alice", ["a", "b"], 2)]


@pytest.mark.parametrize("name", group_mutants.OF_LOGINS)
def test_a_mutant_is_caught(name, monkeypatch):
    test = globals()[group_mutants.install(name, monkeypatch)]
    with pytest.raises(AssertionError):
        test()
