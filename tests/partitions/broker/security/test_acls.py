"""The index of ACLs decides like a plain evaluation of all ACLs."""

from collections.abc import Iterable
from random import Random

import pytest

from metadata.cluster.acls import AclPermission, AclResourceType, PatternType
from metadata.cluster.records import Acl
from partitions.broker.security import (
    CLUSTER,
    AclAuthorizer,
    Operation,
    Resource,
    ResourceKind,
    group_resource,
    topic_resource,
)
from partitions.broker.security.acls import DECISIONS_MAX
from tests.kits.soak import first
from tests.partitions.broker.security.callers import Caller, caller

NAMES = ("a", "ab", "abc", "b", "*")
PRINCIPALS = ("User:alice", "User:bob", "User:*", "Group:a", "Group:b", "Group:*")
GROUPS = {"alice": frozenset("a"), "eve": frozenset("abc")}
HOSTS = ("*", "10.0.0.1", "::1")


def with_groups(client: Caller) -> Caller:
    groups = GROUPS.get(client.principal.name, frozenset())
    return client._replace(principal=client.principal._replace(groups=groups))


def naive(acls: Iterable[Acl], client: Caller, operation: Operation, resource: Resource) -> bool:
    """Every ACL is looked at, in the words of Kafka's documentation."""
    host = client.peer.rpartition(":")[0]
    groups = [f"Group:{name}" for name in client.principal.groups]
    said = {
        acl.permission
        for acl in acls
        if is_about(acl, resource)
        and acl.principal in (str(client.principal), "User:*", *groups)
        and acl.host in (host, "*")
        and operation in implied(acl)
    }
    return said == {AclPermission.ALLOW}


def is_about(acl: Acl, resource: Resource) -> bool:
    if acl.resource_type != resource.kind:
        return False
    if acl.pattern_type == PatternType.PREFIXED:
        return resource.name.startswith(acl.resource_name)
    return acl.resource_name in (resource.name, "*")


def implied(acl: Acl) -> set[int]:
    """The operations that the ACL allows or denies."""
    if acl.operation == Operation.ALL:
        return set(Operation)
    if acl.permission == AclPermission.DENY:
        return {acl.operation}
    if Operation(acl.operation).name in ("READ", "WRITE", "DELETE", "ALTER"):
        return {acl.operation, Operation.DESCRIBE}
    if acl.operation == Operation.ALTER_CONFIGS:
        return {acl.operation, Operation.DESCRIBE_CONFIGS}
    return {acl.operation}


def random_acl(random: Random) -> Acl:
    return Acl(
        random.choice((AclResourceType.TOPIC, AclResourceType.GROUP)),
        random.choice(NAMES),
        random.choice(tuple(PatternType)),
        random.choice(PRINCIPALS),
        random.choice(HOSTS),
        random.choice(tuple(Operation)),
        random.choice((AclPermission.ALLOW, AclPermission.ALLOW, AclPermission.DENY)),
    )


@pytest.mark.parametrize("seed", first(100, range(300)))
def test_like_all_acls(seed: int) -> None:
    random = Random(seed)
    acls = dict.fromkeys([random_acl(random) for _ in range(random.randrange(12))], True)
    authorizer = AclAuthorizer(lambda: acls)
    for _ in range(100):
        client = caller(random.choice(("alice", "bob", "eve")), random.choice(("10.0.0.1", "::1")))
        client = with_groups(client) if random.random() < 0.7 else client
        operation = random.choice(tuple(Operation))
        resource = random.choice((topic_resource, group_resource))(random.choice(NAMES[:4]) + "c")
        expected = naive(acls, client, operation, resource)
        for _ in range(2):  # the second answer is remembered
            assert authorizer.authorize(client, operation, resource) == expected, resource


@pytest.mark.parametrize("seed", range(300))
def test_any_topic_is_one_that_could_exist(seed: int) -> None:
    """Compared with names that no ACL denies by chance: `authorize_any` only looks at patterns."""
    random = Random(seed)
    acls = dict.fromkeys([random_acl(random) for _ in range(random.randrange(6))], True)
    authorizer = AclAuthorizer(lambda: acls)
    client = with_groups(caller())
    names = [*NAMES[:4], *[f"{name}-new" for name in NAMES[:4]], "new", "*-new"]
    some = any(naive(acls, client, Operation.WRITE, topic_resource(name)) for name in names)
    assert authorizer.authorize_any(client, Operation.WRITE, ResourceKind.TOPIC) == some


def make_acl(name: str = "orders", **fields: object) -> Acl:
    """Allows alice to read the topic, but for `fields`."""
    usual = Acl(
        AclResourceType.TOPIC, name, PatternType.LITERAL, "User:alice", "*", 3, AclPermission.ALLOW
    )
    return usual._replace(**fields)  # type: ignore[arg-type]


def test_super_users_may_do_everything() -> None:
    deny = make_acl(principal="User:*", operation=Operation.ALL, permission=AclPermission.DENY)
    authorizer = AclAuthorizer(lambda: {deny: True}, ["User:root"])
    assert authorizer.authorize(caller("root"), Operation.DELETE, topic_resource("orders"))
    assert authorizer.authorize(caller("root"), Operation.ALTER, CLUSTER)
    assert authorizer.authorize_any(caller("root"), Operation.WRITE, ResourceKind.TOPIC)
    assert not authorizer.authorize(caller(), Operation.READ, topic_resource("orders"))


def test_everyone_until_there_is_an_acl() -> None:
    acls = {make_acl(): True}
    authorizer = AclAuthorizer(lambda: acls, allow_everyone=True)
    assert authorizer.authorize(caller("bob"), Operation.READ, topic_resource("other"))
    assert not authorizer.authorize(caller("bob"), Operation.READ, topic_resource("orders"))


def test_changed_acls_apply_at_once() -> None:
    acls: dict[Acl, bool] = {}
    authorizer = AclAuthorizer(lambda: acls)
    orders = topic_resource("orders")
    before = authorizer.scope(caller())
    assert not authorizer.authorize(caller(), Operation.READ, orders)
    acls = {make_acl(host="10.0.0.1"): True}
    assert authorizer.authorize(caller(), Operation.READ, orders)
    assert authorizer.scope(caller()) != before
    acls = {}
    assert not authorizer.authorize(caller(), Operation.READ, orders)


@pytest.mark.parametrize(
    "host, peer",
    [("0:0:0:0:0:0:0:1", "::1"), ("10.0.0.1", "::ffff:10.0.0.1"), ("2001:DB8::1", "2001:db8::1")],
)
def test_addresses_have_several_forms(host: str, peer: str) -> None:
    """Java writes IPv6 addresses in full."""
    authorizer = AclAuthorizer(lambda: acls)
    acls = {make_acl(host=host): True}
    assert authorizer.authorize(caller(host=peer), Operation.READ, topic_resource("orders"))
    assert not authorizer.authorize(
        caller(host="9.9.9.9"), Operation.READ, topic_resource("orders")
    )


def test_remembered_decisions_are_limited() -> None:
    acls = {make_acl(): True}
    authorizer = AclAuthorizer(lambda: acls)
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
    other = make_acl(host="10.0.0.0/8")._replace(resource_name="other")
    assert allowed_peers(make_acl(host=host), other) == included.split()
    denied = allowed_peers(make_acl(), make_acl(host=host)._replace(permission=AclPermission.DENY))
    assert denied == [peer for peer in PEERS if peer not in included.split()]


def test_a_host_with_a_zone_is_denied_in_all_zones_and_allowed_in_none() -> None:
    zoned = make_acl(host="fe80:0:0:0:0:0:0:1%2")
    assert allowed_peers(zoned) == []
    assert allowed_peers(make_acl(), zoned._replace(permission=AclPermission.DENY)) == [*PEERS[:-1]]


def allowed_peers(*listed: Acl) -> list[str]:
    acls = dict.fromkeys(listed, True)
    authorizer, orders = AclAuthorizer(lambda: acls), topic_resource("orders")
    return [p for p in PEERS if authorizer.authorize(caller(host=p), Operation.READ, orders)]
