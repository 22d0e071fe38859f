"""What a person types gives the ACL that was meant, or an error."""

import pytest

from metadata.cluster.acls import AclOperation, AclPermission, AclResourceType, PatternType
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.security.typed_acls import typed_acl

USUAL = {
    "principal": "alice",
    "permission": AclPermission.DENY,
    "operation": AclOperation.READ,
    "resource": AclResourceType.TOPIC,
    "name": "orders",
    "pattern": PatternType.LITERAL,
    "host": "*",
}
PREFIX = {"pattern": PatternType.PREFIXED}


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        (" carol\u00a0", "User:carol"),
        ("user:carol", "User:carol"),
        ("USER : carol", "User:carol"),
        ("user", "User:user"),
        ("svc:etl", "User:svc:etl"),
        ("Everybody ", "User:*"),
        ("*", "User:*"),
        ("group: Pay Team", "Group:Pay Team"),
        ("User:Doe, Jo", "User:Doe, Jo"),
        ("User:Group:x", "User:Group:x"),
        ("CN=Doe\\, J=1, OU=Team A, C=CH", "User:CN=Doe\\, J=1,OU=Team A,C=CH"),
    ],
)
def test_spellings_of_a_principal(typed, meant):
    assert typed_acl(**USUAL | {"principal": typed}).principal == meant


def test_spaces_around_names_and_hosts_are_removed():
    assert typed_acl(**USUAL | {"name": "orders \n", "host": " *"}) == typed_acl(**USUAL)


def test_a_prefix_need_not_be_a_name_and_the_cluster_has_none():
    assert typed_acl(**USUAL | PREFIX | {"name": "."}).resource_name == "."
    cluster = {"resource": AclResourceType.CLUSTER, "operation": AclOperation.ALL, "name": ""}
    assert typed_acl(**USUAL | PREFIX | cluster)[1:3] == ("kafka-cluster", PatternType.LITERAL)


@pytest.mark.parametrize(
    ("changes", "part"),
    [
        ({"principal": "User: "}, "name is missing"),
        ({"principal": "Users:carol"}, "not with Users:"),
        ({"principal": "groups:sales"}, "not with Groups:"),
        ({"principal": "Group:*"}, "no wildcard"),
        ({"principal": "ali\u200bce"}, "invisible"),
        ({"principal": "User:carol,User:alice"}, "several names"),
        ({"name": " "}, "name is missing"),
        ({"name": "orders,sales"}, "no topic can be called"),
        ({"name": "sales.*"}, "give 'sales.' as a prefix"),
        ({"name": "*", **PREFIX}, "whole name"),
        ({"host": "db.example"}, "would never apply"),
        ({"resource": AclResourceType.CLUSTER}, "a cluster has no operation read"),
    ],
)
def test_an_acl_that_could_match_nothing_is_refused(changes, part):
    with pytest.raises(Invalid, match=part):
        typed_acl(**USUAL | changes)
