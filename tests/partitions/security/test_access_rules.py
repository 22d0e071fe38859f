"""The index of access rules decides like a plain evaluation of all rules."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import NamedTuple

import pytest

from metadata.cluster.access_rules import PatternType, Permission, ResourceType
from metadata.cluster.records import Acl
from partitions.security import (
    CLUSTER,
    Operation,
    Principal,
    Resource,
    ResourceKind,
    RuleAuthorizer,
    group_resource,
    topic_resource,
)
from partitions.security.access_rules import DECISIONS_MAX
from tests.soak import first

NAMES = ("a", "ab", "abc", "b", "*")
USERS = ("alice", "bob", "*")
HOSTS = ("*", "10.0.0.1", "::1")


class Caller(NamedTuple):
    """A client."""

    principal: Principal
    peer: str
    listener: str = "PLAIN"
    api_key: int = 0


def caller(user: str = "alice", host: str = "10.0.0.1") -> Caller:
    return Caller(Principal("User", user), f"{host}:5000")


def naive(rules: Iterable[Acl], client: Caller, operation: Operation, resource: Resource) -> bool:
    """Every rule is looked at, in the words of Kafka's documentation."""
    host = client.peer.rpartition(":")[0]
    said = {
        rule.permission
        for rule in rules
        if is_about(rule, resource)
        and rule.principal in (str(client.principal), "User:*")
        and rule.host in (host, "*")
        and operation in implied(rule)
    }
    return said == {Permission.ALLOW}


def is_about(rule: Acl, resource: Resource) -> bool:
    if rule.resource_type != resource.kind:
        return False
    if rule.pattern_type == PatternType.PREFIXED:
        return resource.name.startswith(rule.resource_name)
    return rule.resource_name in (resource.name, "*")


def implied(rule: Acl) -> set[int]:
    """The operations that the rule allows or denies."""
    if rule.operation == Operation.ALL:
        return set(Operation)
    if rule.permission == Permission.DENY:
        return {rule.operation}
    if Operation(rule.operation).name in ("READ", "WRITE", "DELETE", "ALTER"):
        return {rule.operation, Operation.DESCRIBE}
    if rule.operation == Operation.ALTER_CONFIGS:
        return {rule.operation, Operation.DESCRIBE_CONFIGS}
    return {rule.operation}


def random_rule(random: Random) -> Acl:
    return Acl(
        random.choice((ResourceType.TOPIC, ResourceType.GROUP)),
        random.choice(NAMES),
        random.choice(tuple(PatternType)),
        f"User:{random.choice(USERS)}",
        random.choice(HOSTS),
        random.choice(tuple(Operation)),
        random.choice((Permission.ALLOW, Permission.ALLOW, Permission.DENY)),
    )


@pytest.mark.parametrize("seed", first(100, range(300)))
def test_like_all_rules(seed: int) -> None:
    random = Random(seed)
    rules = dict.fromkeys([random_rule(random) for _ in range(random.randrange(12))], True)
    authorizer = RuleAuthorizer(lambda: rules)
    for _ in range(100):
        client = caller(random.choice(("alice", "bob", "eve")), random.choice(("10.0.0.1", "::1")))
        operation = random.choice(tuple(Operation))
        resource = random.choice((topic_resource, group_resource))(random.choice(NAMES[:4]) + "c")
        expected = naive(rules, client, operation, resource)
        for _ in range(2):  # the second answer is remembered
            assert authorizer.authorize(client, operation, resource) == expected, resource


@pytest.mark.parametrize("seed", range(300))
def test_any_topic_is_one_that_could_exist(seed: int) -> None:
    """Compared with names that no rule denies by chance: `authorize_any` only looks at patterns."""
    random = Random(seed)
    rules = dict.fromkeys([random_rule(random) for _ in range(random.randrange(6))], True)
    authorizer = RuleAuthorizer(lambda: rules)
    client = caller()
    names = [*NAMES[:4], *[f"{name}-new" for name in NAMES[:4]], "new", "*-new"]
    some = any(naive(rules, client, Operation.WRITE, topic_resource(name)) for name in names)
    assert authorizer.authorize_any(client, Operation.WRITE, ResourceKind.TOPIC) == some


def rule(name: str = "orders", **fields: object) -> Acl:
    """Allows alice to read the topic, but for `fields`."""
    usual = Acl(
        ResourceType.TOPIC, name, PatternType.LITERAL, "User:alice", "*", 3, Permission.ALLOW
    )
    return usual._replace(**fields)  # type: ignore[arg-type]


def test_super_users_may_do_everything() -> None:
    deny = rule(principal="User:*", operation=Operation.ALL, permission=Permission.DENY)
    authorizer = RuleAuthorizer(lambda: {deny: True}, ["User:root"])
    assert authorizer.authorize(caller("root"), Operation.DELETE, topic_resource("orders"))
    assert authorizer.authorize(caller("root"), Operation.ALTER, CLUSTER)
    assert authorizer.authorize_any(caller("root"), Operation.WRITE, ResourceKind.TOPIC)
    assert not authorizer.authorize(caller(), Operation.READ, topic_resource("orders"))


def test_everyone_until_there_is_a_rule() -> None:
    rules = {rule(): True}
    authorizer = RuleAuthorizer(lambda: rules, allow_everyone=True)
    assert authorizer.authorize(caller("bob"), Operation.READ, topic_resource("other"))
    assert not authorizer.authorize(caller("bob"), Operation.READ, topic_resource("orders"))


def test_changed_rules_apply_at_once() -> None:
    rules: dict[Acl, bool] = {}
    authorizer = RuleAuthorizer(lambda: rules)
    orders = topic_resource("orders")
    before = authorizer.scope(caller())
    assert not authorizer.authorize(caller(), Operation.READ, orders)
    rules = {rule(host="10.0.0.1"): True}
    assert authorizer.authorize(caller(), Operation.READ, orders)
    assert authorizer.scope(caller()) != before
    rules = {}
    assert not authorizer.authorize(caller(), Operation.READ, orders)


@pytest.mark.parametrize(
    "host, peer",
    [("0:0:0:0:0:0:0:1", "::1"), ("10.0.0.1", "::ffff:10.0.0.1"), ("2001:DB8::1", "2001:db8::1")],
)
def test_addresses_have_several_forms(host: str, peer: str) -> None:
    """Java writes IPv6 addresses in full."""
    authorizer = RuleAuthorizer(lambda: rules)
    rules = {rule(host=host): True}
    assert authorizer.authorize(caller(host=peer), Operation.READ, topic_resource("orders"))
    assert not authorizer.authorize(
        caller(host="9.9.9.9"), Operation.READ, topic_resource("orders")
    )


def test_remembered_decisions_are_limited() -> None:
    rules = {rule(): True}
    authorizer = RuleAuthorizer(lambda: rules)
    for number in range(DECISIONS_MAX + 10):
        authorizer.authorize(caller(), Operation.READ, topic_resource(str(number)))
    assert authorizer._remembered <= DECISIONS_MAX
    assert authorizer.authorize(caller(), Operation.READ, topic_resource("orders"))


PEERS = ("10.0.0.0", "10.0.0.5", "10.0.0.255", "10.0.1.0", "::1", "2001:db8::1", "fe80::1")


@pytest.mark.parametrize(
    "host, included",
    [
        # As Kafka 4.4 decides:
        ("10.0.0.0/24", "10.0.0.0 10.0.0.5 10.0.0.255"),
        ("10.0.0.5/24", "10.0.0.0 10.0.0.5 10.0.0.255"),
        ("10.0.0.4/31", "10.0.0.5"),
        ("10.0.0.5/32", "10.0.0.5"),
        ("0.0.0.0/0", "10.0.0.0 10.0.0.5 10.0.0.255 10.0.1.0"),
        ("010.000.1.0/24", "10.0.1.0"),
        ("::/0", "::1 2001:db8::1 fe80::1"),
        ("2001:DB8::5/32", "2001:db8::1"),
        ("[2001:db8::]/032", "2001:db8::1"),
        ("0:0:0:0:0:0:0:1", "::1"),
        # Kafka never applies these, or refuses them:
        ("[::1]", "::1"),
        ("::ffff:10.0.0.5", "10.0.0.5"),
        ("::ffff:10.0.1.0/120", "10.0.1.0"),
    ],
)
def test_the_addresses_of_a_host(host: str, included: str) -> None:
    other = rule(host="10.0.0.0/8")._replace(resource_name="other")
    assert allowed_peers(rule(host=host), other) == included.split()
    denied = allowed_peers(rule(), rule(host=host)._replace(permission=Permission.DENY))
    assert denied == [peer for peer in PEERS if peer not in included.split()]


def test_a_host_with_a_zone_is_denied_in_all_zones_and_allowed_in_none() -> None:
    zoned = rule(host="fe80:0:0:0:0:0:0:1%2")
    assert allowed_peers(zoned) == []
    assert allowed_peers(rule(), zoned._replace(permission=Permission.DENY)) == [*PEERS[:-1]]


def allowed_peers(*listed: Acl) -> list[str]:
    rules = dict.fromkeys(listed, True)
    authorizer, orders = RuleAuthorizer(lambda: rules), topic_resource("orders")
    return [p for p in PEERS if authorizer.authorize(caller(host=p), Operation.READ, orders)]
