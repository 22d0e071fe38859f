"""ACLs, quotas and SCRAM credentials: storing them, and finding them again."""

from random import Random

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client
from tests.interop.comparison.families.choices import coin, mostly, some
from tests.interop.comparison.run import Family

ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID, DELEGATION_TOKEN, USER = range(2, 8)
DENY, ALLOW = 2, 3
CLIENT_QUOTAS = ("producer_byte_rate", "consumer_byte_rate", "request_percentage")


def acl_requests(random: Random, client: Client) -> None:
    """Every filter has a name of this sequence, and no ACL concerns another one."""
    names = [client.name("a"), client.name("ab")]
    users = [f"User:{client.name('u')}", f"Group:{client.name('u')}"]
    for _ in range(3):
        acls = [_acl(random, names, users) for _ in range(random.randint(0, 4))]
        client.call(ApiKey.CREATE_ACLS, creations=acls + mostly(random, [], acls[:1]))
        client.settle()
        for _ in range(2):
            client.call(ApiKey.DESCRIBE_ACLS, **_filter(random, names, users))
        filters = [_filter(random, names, users) for _ in range(random.randint(0, 2))]
        client.call(ApiKey.DELETE_ACLS, filters=filters + mostly(random, [], filters[:1]))
    client.call(ApiKey.DELETE_ACLS, filters=[every_acl(each) for each in names])


def every_acl(name: str) -> dict:
    """The filter for all ACLs with this resource name."""
    return {
        "resource_type_filter": ANY,
        "resource_name_filter": name,
        "pattern_type_filter": ANY,
        "principal_filter": None,
        "host_filter": None,
        "operation": ANY,
        "permission_type": ANY,
    }


def _acl(random: Random, names: list[str], users: list[str]) -> dict:
    others = (CLUSTER, TRANSACTIONAL_ID, DELEGATION_TOKEN, USER)
    return {
        "resource_type": mostly(random, random.choice([TOPIC, GROUP]), *others),
        "resource_name": mostly(random, random.choice(names), "", share=0.05),
        "resource_pattern_type": random.choice([LITERAL, PREFIXED]),
        "principal": mostly(random, random.choice(users), "nobody", "", "User:*", "User:"),
        "host": mostly(random, "*", "127.0.0.1", "::1", "127.0.0.0/8", "127.0.0.0/40", ""),
        "operation": mostly(random, random.choice([3, 4]), *range(2, 16)),
        "permission_type": random.choice([ALLOW, DENY]),
    }


def _filter(random: Random, names: list[str], users: list[str]) -> dict:
    name, user = random.choice([(names[0], None), (names[1], None), (None, users[0])])
    return {
        "resource_type_filter": random.choice([ANY, ANY, TOPIC, GROUP]),
        "resource_name_filter": name,
        "pattern_type_filter": random.choice([ANY, MATCH, LITERAL, PREFIXED]),
        "principal_filter": user or mostly(random, None, "User:*", ""),
        "host_filter": mostly(random, None, "*", "127.0.0.1", ""),
        "operation": mostly(random, ANY, 2, 3, 4, share=0.3),
        "permission_type": mostly(random, ANY, ALLOW, DENY, share=0.3),
    }


def quotas(random: Random, client: Client) -> None:
    """Every entity has a name of this sequence, or an address from which no client comes."""
    user, program = ("user", client.name("u")), ("client-id", client.name("c"))
    address = ("ip", f"127.1.{random.randrange(256)}.{random.randrange(1, 255)}")
    entities = [[user], [program], [user, program], [user, ("client-id", None)], [address]]
    entities.append([("user", None), program])
    odd = ([], [("user", "")], [("group", "g")], [address, user])
    for _ in range(4):
        chosen = [mostly(random, each, *odd, share=0.1) for each in some(random, entities)]
        client.call(
            ApiKey.ALTER_CLIENT_QUOTAS,
            entries=[
                {"entity": _entity(each), "ops": _quota_changes(random, each == [address])}
                for position, each in enumerate(chosen)
                if each not in chosen[:position]
            ],
            validate_only=mostly(random, False, True),
        )
        client.catch_up()
        for _ in range(2):
            kind, name = random.choice([user, program, address])
            components = [{"entity_type": kind, "match_type": 0, "match": name}]
            if coin(random):
                other = mostly(random, "user" if kind == "client-id" else "client-id", kind, "x")
                match, text = mostly(
                    random, (random.choice([1, 2]), None), (0, None), (1, "a"), (3, None)
                )
                components.append({"entity_type": other, "match_type": match, "match": text})
            client.call(ApiKey.DESCRIBE_CLIENT_QUOTAS, components=components, strict=coin(random))
    for entity in entities:
        keys = ["connection_creation_rate"] if entity == [address] else CLIENT_QUOTAS
        removals = [{"key": key, "remove": True} for key in keys]
        client.ask(
            ApiKey.ALTER_CLIENT_QUOTAS, entries=[{"entity": _entity(entity), "ops": removals}]
        )


def _entity(parts: list[tuple[str, str | None]]) -> list[dict]:
    return [{"entity_type": kind, "entity_name": name} for kind, name in parts]


def _quota_changes(random: Random, of_address: bool) -> list[dict]:
    keys = ["connection_creation_rate"] if of_address else some(random, CLIENT_QUOTAS, 0)
    odd = (0.0, -1.0, 1.5, float("inf"), float(2**31 - 1 if of_address else 2**63))
    return [
        {
            "key": mostly(random, key, "no_such_rate", "connection_creation_rate", share=0.1),
            "value": mostly(random, float(random.randint(1, 10**6)), *odd),
            "remove": mostly(random, False, True, share=0.25),
        }
        for key in keys
    ]


def credentials(random: Random, client: Client) -> None:
    users = [client.name("a"), client.name("b"), client.name("ü=,")]
    for mechanism in (1, 2):
        # Kafka loses a new credential if the same request deletes the last one of its mechanism.
        standing = _credential(Random(0), client.name("standing"), mechanism)
        client.ask(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, upsertions=[standing])
    for _ in range(4):
        deletions, upsertions = [], []
        for user in some(random, users, 0):
            mechanism = random.choice([1, 2])
            if random.random() < 0.3:
                deletions.append({"name": user, "mechanism": mostly(random, mechanism, 0, 3)})
                continue
            good = _credential(random, user, mechanism)
            faults = [{"iterations": each} for each in (-1, 0, 4095, 16385)]
            faults += [{"name": ""}, {"mechanism": 0}, {"mechanism": 3}]
            bad = [] if any(not each["name"] for each in upsertions) else faults
            upsertions += mostly(
                random, [good], [good, good], *[[good | each] for each in bad], share=0.3
            )
        client.call(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, deletions=deletions, upsertions=upsertions)
        client.catch_up()
        names = some(random, [*users, ""], 0)
        wanted = [{"name": each} for each in names + mostly(random, [], names[:1])]
        client.call(
            ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
            users=mostly(random, wanted, None),
            only=lambda response: _only(response, [*users, ""]),
        )
    both = [_credential(random, users[0], each) for each in (1, 2)]
    client.call(
        ApiKey.ALTER_USER_SCRAM_CREDENTIALS, when="two mechanisms of a user", upsertions=both
    )


def _credential(random: Random, user: str, mechanism: int) -> dict:
    return {
        "name": user,
        "mechanism": mechanism,
        "iterations": random.choice([4096, 16384]),
        "salt": random.randbytes(16),
        "salted_password": random.randbytes(64 if mechanism == 2 else 32),
    }


def _only(response, users: list[str]) -> None:
    response.results = [each for each in response.results if each.user in users]


FAMILY = Family(
    "security",
    [acl_requests, quotas, credentials],
    [
        *(ApiKey.CREATE_ACLS, ApiKey.DESCRIBE_ACLS, ApiKey.DELETE_ACLS),
        *(ApiKey.ALTER_CLIENT_QUOTAS, ApiKey.DESCRIBE_CLIENT_QUOTAS),
        *(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS),
    ],
    seeds=120,
)
