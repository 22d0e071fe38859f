"""The REST API on simulated brokers: routes, Confluent's codes, refusals, permissions."""

import json
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import closing
from threading import Event
from typing import Any

import pytest
import trio

from cli.servers.registry import app, permissions, serving
from cli.servers.web.logins import CHECKED_S
from partitions.broker.security.sasl.plain import PlainExchange
from partitions.clients.kafka import CONTROLLER
from partitions.clients.registry import changes, checks, formats
from partitions.protocol import wire
from partitions.protocol.schemas.records import SchemaValue
from partitions.testing import SimCluster
from tests.cli.servers.web.kit import PASSWORDS, SECURE, Reply, call, logins_of, started

pytestmark = pytest.mark.usefixtures("quiet")
ALONE = {"transaction.state.log.replication.factor": "1"}


def record(*fields: str, name: str = "Order", **more: Any) -> dict[str, Any]:
    """A field that ends with ! has no default."""
    listed = [
        {"name": each.rstrip("!"), "type": "int"} | ({} if "!" in each else {"default": 0})
        for each in fields
    ]
    return {"schema": json.dumps({"type": "record", "name": name, "fields": listed}), **more}


def referring(subject: str, version: int = 1) -> dict[str, Any]:
    text = {"type": "record", "name": "Outer", "fields": [{"name": "o", "type": "Order"}]}
    references = [{"name": "Order", "subject": subject, "version": version}]
    return {"schema": json.dumps(text), "references": references}


class Rest:
    """`await rest("GET /subjects")` is the result, or the code of the error."""

    def __init__(self, api: app.RegistryApi, cluster: SimCluster, user: str | None = None) -> None:
        self.api, self.cluster = api, cluster
        self.headers = {"Content-Type": app.MEDIA_TYPE}
        if user is not None:
            credentials = f"{user}:{PASSWORDS.get(user, 'wrong')}".encode()
            self.headers["Authorization"] = f"Basic {b64encode(credentials).decode()}"

    async def reply(self, line: str, body: Any = b"") -> Reply:
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        return await call(self.api, *line.split(), self.headers, data)

    async def __call__(self, line: str, body: Any = b"") -> Any:
        reply = await self.reply(line, body)
        if reply.status == 200:
            return reply.json()
        assert str(reply.json()["error_code"]).startswith(str(reply.status))
        return reply.json()["error_code"]

    async def register(self, subject: str, body: Any) -> tuple[int, int] | int:
        found = await self(f"POST /subjects/{subject}/versions", body)
        return found if isinstance(found, int) else (found["id"], found["version"])


@pytest.fixture
async def rest(request: pytest.FixtureRequest, quiet: None) -> AsyncIterator[Rest]:
    cluster = started(ALONE | getattr(request, "param", {}), nodes=1)
    logins = logins_of(cluster)
    with closing(await serving.opened(logins, "_schemas")) as registry:
        yield Rest(app.RegistryApi(registry, logins), cluster)


async def test_schemas_are_registered_and_found(rest: Rest) -> None:
    assert await rest.register("a%2Fb", record("x")) == (1, 1)
    assert await rest.register("a%2Fb", record("x", "y")) == (2, 2)
    assert await rest.register("c", record("x")) == (1, 1), "one id in all subjects"
    spaced = {"schema": json.dumps(json.loads(record("x")["schema"]), indent=2)}
    assert await rest.register("a%2Fb", spaced) == (1, 1)
    latest = await rest("GET /subjects/a%2Fb/versions/latest")
    assert (latest["subject"], latest["version"], latest["id"]) == ("a/b", 2, 2)
    assert await rest("POST /subjects/:.:a%2Fb?normalize=False", record("x", "y")) == latest
    by_id = await rest("GET /schemas/ids/2")
    assert by_id == await rest(f"GET /schemas/guids/{latest['guid']}")
    assert by_id == {key: latest[key] for key in ("guid", "schemaType", "schema")}
    for line, expected in {
        "/subjects": ["a/b", "c"],
        "/subjects?subjectPrefix=:*:c": ["c"],
        "/subjects/?offset=0&limit=1": ["a/b"],
        "/subjects/a%2Fb/versions": [1, 2],
        "/subjects/a%2Fb/versions/2/schema": json.loads(latest["schema"]),
        "/schemas/ids/2/schema": json.loads(latest["schema"]),
        "/schemas/ids/1/subjects": ["a/b", "c"],
        "/schemas/ids/2/versions": [{"subject": "a/b", "version": 2}],
        "/schemas/ids/2?fetchMaxId=true": by_id | {"maxId": 2},
        f"/schemas/guids/{latest['guid']}/ids": [{"context": ".", "id": 2}],
        "/schemas?latestOnly=true&subjectPrefix=a": [latest],
        "/schemas/ids/3": 40403,
        "/schemas/guids/x": 40403,
        "/subjects/none/versions": 40401,
        "/subjects/c/versions/2": 40402,
        "/subjects/c/versions/0": 42202,
    }.items():
        assert await rest(f"GET {line}") == expected, line
    assert await rest("POST /subjects/c", record("z")) == 40403
    assert await rest("POST /subjects/none", record("z")) == 40401


async def test_compatibility_and_its_settings(rest: Rest) -> None:
    await rest.register("s", record("x"))
    refused = await rest.reply("POST /subjects/s/versions", record("x", "needed!"))
    assert (refused.status, "needed" in refused.json()["message"]) == (409, True)
    check = "POST /compatibility/subjects/s/versions"
    assert await rest(check, record("x", "y")) == {"is_compatible": True}
    verdict = await rest(f"{check}/latest?verbose=True", record("needed!"))
    assert not verdict["is_compatible"] and "needed" in verdict["messages"][0]
    assert await rest(f"{check}/7", record()) == 40402
    assert await rest(check, {"schema": "{"}) == 42201
    assert not (await rest(f"{check}?verbose=true", {"schema": "{"}))["is_compatible"]
    assert await rest("GET /config/s") == 40408
    assert await rest("GET /config/s?defaultToGlobal=true") == {"compatibilityLevel": "BACKWARD"}
    assert await rest("PUT /config", {"compatibility": "full"}) == {"compatibility": "FULL"}
    assert await rest("PUT /config/s", {"normalize": True}) == {"normalize": True}
    assert await rest("GET /config/s") == {"compatibilityLevel": "FULL", "normalize": True}
    await rest("PUT /config/s", {"compatibility": "NONE", "normalize": None})
    assert await rest.register("s", record("needed!")) == (2, 2)
    assert await rest("DELETE /config/s") == {"compatibilityLevel": "NONE"}
    assert await rest("DELETE /config/s") == 40401
    assert await rest("PUT /config", {"compatibility": "SOME"}) == 42203


async def test_a_search_is_refused_if_its_schemas_are_too_long(rest: Rest, monkeypatch) -> None:
    monkeypatch.setattr("cli.servers.registry.schemas.TEXT_MAX", 100)
    await rest.register("a", record("x"))
    await rest.register("b", record("y"))
    assert (await rest("GET /schemas"), len(await rest("GET /schemas?limit=1"))) == (400, 1)


async def test_deletion_is_soft_first_and_spares_what_is_referred_to(rest: Rest) -> None:
    await rest.register("s", record("x"))
    await rest.register("s", record("x", "y"))
    assert await rest.register("outer", referring("s", 9)) == 42201
    assert await rest.register("outer", referring("s")) == (3, 1)
    for line, expected in [
        ("GET /subjects/s/versions/1/referencedby", [3]),
        ("DELETE /subjects/s", 42206),
        ("DELETE /subjects/s/versions/2?permanent=true", 40407),
        ("DELETE /subjects/s/versions/latest", 2),
        ("DELETE /subjects/s/versions/2", 40406),
        ("GET /subjects/s/versions", [1]),
        ("GET /subjects/s/versions?deleted=true", [1, 2]),
        ("GET /schemas/ids/2/subjects", []),
        ("DELETE /subjects/outer?permanent=true", 40405),
        ("DELETE /subjects/outer", [1]),
        ("DELETE /subjects/outer", 40404),
        ("GET /subjects?deletedOnly=true", ["outer"]),
        ("DELETE /subjects/s", [1]),
        ("GET /subjects/s/versions/1", 40401),
        ("DELETE /subjects/s?permanent=true", 42206),
        ("DELETE /subjects/outer?permanent=true", [1]),
        ("GET /schemas/ids/3", 40403),
    ]:
        assert await rest(line) == expected, line
    assert await rest.register("s", record("x", "y")) == (2, 3)
    assert await rest("GET /subjects/s/versions?deletedAsNegative=true") == [-1, 3]
    assert await rest.register("outer", record("z")) == (4, 1)


async def test_modes_and_imports(rest: Rest) -> None:
    await rest.register("s", record("x"))
    assert await rest.register("new", record("y", id=50)) == 42205
    assert await rest("PUT /mode", {"mode": "IMPORT"}) == 42205
    assert await rest("PUT /mode/new", {"mode": "import"}) == {"mode": "IMPORT"}
    assert await rest.register("new", record("y")) == 42205
    assert await rest.register("new", record("y", id=1)) == 42205, "it has another schema"
    for _ in range(2):
        assert await rest.register("new", record("y", id=50, version=7)) == (50, 7)
    assert await rest.register("new", record("z", id=51, version=7)) == 42205
    assert await rest("DELETE /mode/new") == {"mode": "IMPORT"}
    assert await rest("GET /mode/new") == 40409
    assert await rest.register("new", record("y")) == (50, 7), "it was stored with its spaces"
    assert await rest.register("new", record("z")) == (51, 8)
    await rest("PUT /mode", {"mode": "READONLY"})
    assert await rest.register("s", record("x")) == (1, 1)
    assert await rest.register("s", record("q")) == await rest("DELETE /subjects/s") == 42205
    assert await rest("PUT /mode", {"mode": "OTHER"}) == 42204


async def test_metadata_is_inherited_and_makes_groups(rest: Rest) -> None:
    one, two = ({"properties": {"major": major}} for major in "12")
    await rest("PUT /config/s", {"compatibilityGroup": "major"})
    await rest.register("s", record("x", metadata=one))
    assert await rest.register("s", record("x", "y")) == (2, 2)
    assert await rest.register("s", record("needed!")) == 40901
    assert await rest.register("s", record("needed!", metadata=two)) == (3, 3)
    assert (await rest("GET /subjects/s/metadata?key=major&value=1"))["version"] == 2
    assert await rest.register("s", record("z", version=9)) == 42201


async def test_what_is_lacking_or_wrong_is_refused_by_name(rest: Rest) -> None:
    register, rules = "POST /subjects/s/versions", {"domainRules": [{"name": "r"}]}
    for line, body, code, word in [
        (register, record(ruleSet=rules), 42210, "ruleSet"),
        (register, record(schemaType="XML"), 42201, "XML"),
        (register, {"schema": {"type": "int"}}, 422, "$.schema"),
        (register, {}, 42201, "Empty"),
        (register, b"{", 400, "JSON"),
        (register, b'{"schema": "\xff"}', 400, "JSON"),
        (register, b'{"x":' + b"[" * 100_000, 400, "JSON"),
        (register, {"schema": "x" * (2**20 + 1)}, 42209, "1048576"),
        (register, record(references=referring("s")["references"] * 201), 42201, "200"),
        ("POST /subjects/:.__GLOBAL:s/versions", record(), 42208, "not valid"),
        ("GET /contexts/a:b/subjects", b"", 400, "colon"),
        ("POST /subjects/a%00/versions", record(), 42208, "not valid"),
        ("PUT /config", {"aliasForDeks": "x"}, 42205, "aliasForDeks"),
        ("PUT /config", {"compatibilityLevel": "NONE"}, 42203, "`compatibility`"),
        ("GET /exporters", b"", 404, "exporters"),
        ("GET /associations/resources/-/orders?resourceType=topic", b"", 404, "associations"),
        ("GET /schemas?ruleType=x", b"", 42205, "ruleType"),
        ("GET /subjects/%ff/versions", b"", 400, "UTF-8"),
        ("GET /subjects?offset=-1", b"", 400, "offset"),
        ("PUT /subjects", b"", 405, "GET"),
    ]:
        error = (await rest.reply(line, body)).json()
        assert (error["error_code"], word in error["message"]) == (code, True), (line, error)
    rest.headers["Content-Type"] = "text/plain"
    assert await rest(register, record()) == 415
    assert await rest("GET /subjects") == []


async def test_slow_checks_stop_neither_reads_nor_other_changes(
    rest: Rest, monkeypatch: pytest.MonkeyPatch
) -> None:
    await rest.register("s", record("x"))
    begun, may_end = [], Event()

    def slow(*arguments: Any) -> list[str]:
        begun.append(1)
        may_end.wait()
        return []

    monkeypatch.setattr(checks, "incompatibilities", slow)
    async with trio.open_nursery() as nursery:
        try:
            for count in range(1, serving.THREADS + 1):
                nursery.start_soon(rest.register, f"slow{count}", record("y"))
                while len(begun) < count:  # noqa: ASYNC110
                    await trio.sleep(0.001)
            assert await rest.register("s", record("x")) == (1, 1)
            assert await rest("GET /schemas/types") == list(formats.TYPES)
            assert await rest("DELETE /subjects/s") == [1]
            nursery.cancel_scope.cancel()
        finally:
            may_end.set()


async def allow(rest: Rest, topic: str, operation: int, principal: str = "User:alice") -> None:
    acl = wire.create_acls.AclCreation(
        resource_type=2,
        resource_name=topic,
        resource_pattern_type=3,
        principal=principal,
        host="*",
        operation=operation,
        permission_type=3,
    )
    client = logins_of(rest.cluster).own()
    await client.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=[acl]))
    await client.network.sleep(permissions.KEPT_S + 1)


@pytest.mark.parametrize("rest", [SECURE], indirect=True, ids=["secure"])
async def test_a_user_who_has_left_a_group_loses_its_subjects(rest: Rest, monkeypatch) -> None:
    groups, respond = {"payments"}, PlainExchange.respond
    monkeypatch.setattr(
        PlainExchange, "respond", lambda *given: respond(*given)._replace(groups=frozenset(groups))
    )
    admin, alice = (Rest(rest.api, rest.cluster, name) for name in ("admin", "alice"))
    await admin.register("pay-value", record("f"))
    await allow(rest, "pay", 3, "Group:payments")
    assert await alice("GET /subjects") == ["pay-value"]
    groups.clear()
    await logins_of(rest.cluster).anonymous.network.sleep(CHECKED_S + 1)
    assert await alice("GET /subjects") == []


@pytest.mark.parametrize("rest", [SECURE], indirect=True, ids=["secure"])
async def test_a_user_sees_the_contexts_in_which_it_may_read(rest: Rest) -> None:
    admin, alice = (Rest(rest.api, rest.cluster, name) for name in ("admin", "alice"))
    for subject in (":.merger:plans-value", ":.shop:orders-value", ":.shop:pay-value"):
        await admin.register(subject, record("f"))
    assert await admin("GET /contexts") == [".", ".merger", ".shop"]
    assert await alice("GET /contexts") == ["."]
    await allow(rest, "orders", 3)
    assert await alice("GET /contexts") == [".", ".shop"]
    assert await alice("GET /contexts?offset=1&limit=1") == [".shop"]


@pytest.mark.parametrize("rest", [SECURE], indirect=True, ids=["secure"])
async def test_the_acls_of_a_subjects_topic_decide(rest: Rest) -> None:
    admin, alice, wrong = (Rest(rest.api, rest.cluster, name) for name in ("admin", "alice", "eve"))
    assert await rest("GET /subjects") == await wrong("GET /subjects") == 401
    assert await rest("GET /") == {}
    for number, subject in enumerate(["orders-value", "pay-value", "common"]):
        await admin.register(subject, record(f"f{number}"))
    assert await alice("GET /subjects") == await alice("GET /schemas") == []
    for method, path, _ in app.ROUTES:
        if "{}" in path and "guids" not in path and "tags" not in path:
            path = path.replace("ids/{}", "ids/1").replace("{}", "orders-value", 1)
            assert await alice(f"{method} {path.replace('{}', '1')}", record()) == 40301, path
    guid = (await admin("GET /schemas/ids/1"))["guid"]
    assert await alice(f"GET /schemas/guids/{guid}") == 40301
    assert await alice(f"GET /schemas/guids/{guid}/ids") == []
    await allow(rest, "orders", 3)
    assert await alice("GET /subjects") == ["orders-value"]
    assert (await alice("GET /schemas/ids/1"))["guid"] == guid
    assert await alice("GET /schemas/ids/2?subject=orders-value") == 40301
    assert await alice.register("orders-key", record()) == 40301
    await allow(rest, "orders", 4)
    assert await alice.register("orders-key", referring("common")) == 40301
    await allow(rest, "_schemas", 3)
    assert await alice.register("orders-key", referring("common")) == (4, 1)
    assert await alice("DELETE /subjects/orders-key") == 40301
    await allow(rest, "orders", 6)
    assert await alice("DELETE /subjects/orders-key") == [1]
    await allow(rest, "orders", 11)
    assert await alice("PUT /mode/orders-key", {"mode": "READONLY"}) == {"mode": "READONLY"}
    assert await alice("PUT /mode/orders-key", {"mode": "IMPORT"}) == 40301
    assert await alice("PUT /config", {"compatibility": "NONE"}) == 40301
    await admin.register("pay-key", referring("orders-value"))
    users = "GET /subjects/orders-value/versions/1/referencedby"
    assert (await admin(users), await alice(users)) == ([5], [])
    await admin.register("outer-value", referring("common"))
    await allow(rest, "outer", 3)
    assert (await alice("GET /schemas/ids/4"))["references"]
    assert (await alice("GET /subjects/common/versions/1"))["id"] == 3
    rest.cluster.brokers[1].crash()
    rest.cluster.run(rest.cluster.network().sleep(100))
    assert (await alice("GET /schemas/ids/1"))["guid"] == guid, "also without brokers"
    assert (await alice("GET /subjects/common/versions/1"))["id"] == 3
    assert await alice("GET /subjects/orders-value/versions/latest") == 50001


async def test_avro_is_found_with_its_references_written_out(rest: Rest) -> None:
    """Classes that are generated for Java have their schema in this form."""
    await rest.register("inner", record("x"))
    await rest.register("outer", referring("inner"))
    whole = {"schema": (await rest("GET /schemas/ids/2?format=resolved"))["schema"]}
    for query in ("", "?normalize=true"):
        assert (await rest(f"POST /subjects/outer{query}", whole))["id"] == 2
    assert await rest.register("outer", whole) == (2, 1)
    assert await rest.register("outer", referring("inner") | {"references": []}) == 42201
    assert (
        await rest("POST /subjects/outer", {"schema": whole["schema"].replace("x", "y")}) == 40403
    )


async def test_schemas_that_older_registries_took_can_go_on(rest: Rest) -> None:
    first, second = record("x", name="db-1.Value"), record("x", "y", name="db-1.Value")
    refused = (await rest.reply("POST /subjects/s/versions", first)).json()
    assert (refused["error_code"], "validateNewSchemas" in refused["message"]) == (42201, True)
    await rest("PUT /config/s", {"validateNewSchemas": False})
    assert [await rest.register("s", each) for each in (first, second)] == [(1, 1), (2, 2)]
    assert await rest.register("s", record("needed!", name="db-1.Value")) == 40901
    broken = await rest.reply("POST /subjects/t/versions", {"schema": '"unknown"'})
    assert "validateNewSchemas" not in broken.json()["message"]


async def test_a_mirrored_schema_that_cannot_be_parsed_is_found_by_its_text(rest: Rest) -> None:
    text = 'syntax = "proto3"; import "unknown.proto"; message M {}'
    value = SchemaValue(id=7, schema_type="PROTOBUF", schema=text)
    await rest.api._registry.writer.write(lambda state: changes.register(state, "s", 1, value))
    body = {"schema": text, "schemaType": "PROTOBUF"}
    assert await rest.register("s", body) == (7, 1)
    assert (await rest("POST /subjects/s", body))["id"] == 7
    assert await rest.register("s", body | {"schema": text.replace("M", "N")}) == 42201


async def test_a_descriptor_is_answered_with_a_descriptor(rest: Rest) -> None:
    """Python's client keeps this response, and its deserializer cannot read .proto text."""
    text = formats.parse("PROTOBUF", 'syntax = "proto3"; message M {}').formatted("serialized")
    body = {"schema": text, "schemaType": "PROTOBUF"}
    assert (await rest("POST /subjects/s/versions", body))["schema"] == text
    assert "message M" in (await rest("GET /schemas/ids/1"))["schema"]


async def test_a_body_may_begin_with_a_byte_order_mark(rest: Rest) -> None:
    assert await rest.register("s", json.dumps(record("x")).encode("utf-8-sig")) == (1, 1)


async def test_each_context_has_its_own_ids(rest: Rest) -> None:
    assert await rest.register("s", record("x")) == (1, 1)
    assert await rest.register(":.eu:t", record("y")) == (1, 1)
    assert (await rest("POST /contexts/eu/subjects/s/versions", record("x")))["id"] == 2
    assert await rest.register(":.eu:outer", referring("t")) == (3, 1)
    assert await rest.register("outer", referring(":.eu:s")) == (2, 1)
    assert await rest.register(":.us:outer", referring("s")) == 42201
    guid = (await rest("GET /schemas/ids/1"))["guid"]
    for line, expected in [
        ("GET /contexts", [".", ".eu"]),
        ("GET /contexts?contextPrefix=.e", [".eu"]),
        ("GET /subjects", [":.eu:outer", ":.eu:s", ":.eu:t", "outer", "s"]),
        ("GET /subjects?subjectPrefix=", ["outer", "s"]),
        ("GET /subjects?subjectPrefix=:*:s", [":.eu:s", "s"]),
        ("GET /contexts/:.eu:/subjects?subjectPrefix=t", [":.eu:t"]),
        ("GET /contexts/./subjects", ["outer", "s"]),
        ("GET /schemas/ids/1/subjects", ["s"]),
        ("GET /schemas/ids/1/subjects?subject=t", [":.eu:t"]),
        ("GET /contexts/.eu/schemas/ids/2/subjects", [":.eu:s"]),
        ("GET /schemas/ids/3", 40403),
        (
            f"GET /schemas/guids/{guid}/ids",
            [{"context": ".", "id": 1}, {"context": ".eu", "id": 2}],
        ),
        ("GET /subjects/:.eu:t/versions/1/referencedby", [3]),
        ("DELETE /subjects/:.eu:t", 42206),
        ("DELETE /contexts/.eu", 42211),
    ]:
        assert await rest(line) == expected, line
    assert (await rest("GET /subjects/t/versions/1"))["subject"] == ":.eu:t"
    assert (await rest("POST /subjects/t", record("y")))["subject"] == ":.eu:t"
    await rest.register(":.gone:a", record())
    for query in ("", "?permanent=true"):
        await rest(f"DELETE /subjects/:.gone:a{query}")
    assert (await rest.reply("DELETE /contexts/.gone")).status == 204
    assert await rest("GET /contexts") == [".", ".eu"]
    assert await rest.register(":.gone:a", record("z")) == (2, 1)


async def test_a_context_has_its_own_settings_and_mode(rest: Rest) -> None:
    await rest.register("s", record("x"))
    await rest("PUT /config/:.__GLOBAL:", {"compatibility": "FULL"})
    await rest("PUT /contexts/.eu/config", {"compatibility": "NONE"})
    await rest("PUT /config", {"compatibility": "FORWARD"})
    for subject, level in {"s": "FORWARD", ":.eu:s": "NONE", ":.us:s": "FULL"}.items():
        found = await rest(f"GET /config/{subject}?defaultToGlobal=true")
        assert found == {"compatibilityLevel": level}
    assert await rest("PUT /mode/:.eu:", {"mode": "IMPORT"}) == {"mode": "IMPORT"}
    assert await rest.register(":.eu:s", record("y", id=1, version=4)) == (1, 4)
    await rest("PUT /mode/:.eu:s", {"mode": "READONLY"})
    assert await rest("DELETE /mode/:.eu:?recursive=true") == {"mode": "IMPORT"}
    assert await rest("GET /mode/:.eu:s") == 40409


async def test_an_alias_stands_for_its_subject(rest: Rest) -> None:
    await rest.register(":.eu:real", record("x"))
    assert await rest("PUT /config/other", {"alias": ":.eu:real"}) == {"alias": ":.eu:real"}
    await rest("PUT /config", {"alias": "ignored"})
    assert await rest.register("other", record("x", "y")) == (2, 2)
    assert await rest("GET /subjects/other/versions") == [1, 2]
    assert (await rest("GET /schemas/ids/2?subject=other"))["subject"] == ":.eu:real"
    found = await rest("GET /schemas?subjectPrefix=oth&aliases=true&latestOnly=true")
    assert [(each["subject"], each["aliases"]) for each in found] == [(":.eu:real", ["other"])]
    await rest("PUT /config/other", {"alias": None})
    assert await rest("GET /subjects/other/versions") == 40401


@pytest.mark.parametrize("rest", [SECURE], indirect=True, ids=["secure"])
async def test_an_alias_gives_no_permissions(rest: Rest) -> None:
    admin, alice = (Rest(rest.api, rest.cluster, name) for name in ("admin", "alice"))
    await admin.register(":.eu:pay-value", record("x"))
    await admin("PUT /config/orders-value", {"alias": ":.eu:pay-value"})
    await allow(rest, "orders", 4)
    assert await alice("GET /subjects/orders-value/versions/1") == 40301
    assert await alice("GET /schemas/ids/1?subject=orders-value") == 40301
    assert await alice.register("orders-value", record("x", "y")) == 40301
    assert await alice.register(":.eu:orders-key", record()) == (2, 1)


async def test_metadata_alone_a_null_mode_and_an_import_that_is_not_normalized(rest: Rest) -> None:
    owner = {"metadata": {"properties": {"owner": "x"}}}
    await rest.register("s", record("x"))
    assert [await rest.register("s", owner) for _ in range(2)] == [(2, 2)] * 2
    first, second = [await rest(f"GET /schemas/ids/{n}?subject=s") for n in (1, 2)]
    assert (second["subject"], second["version"], second["schema"]) == ("s", 2, first["schema"])
    await rest("PUT /mode/t", {"mode": "IMPORT"})
    text = '{"type":"string","z":"1","a":"2"}'
    await rest("POST /subjects/t/versions?normalize=true", {"schema": text, "id": 9, "version": 1})
    assert (await rest("GET /schemas/ids/9"))["schema"] == text
    assert await rest("PUT /mode/t", {"mode": None}) == {"mode": None}
    assert await rest("GET /mode/t") == 40409


async def test_an_imported_history_that_the_rules_refuse_stays_and_goes_on(rest: Rest) -> None:
    def priced(kind: object, doc: str = "") -> dict[str, Any]:
        fields = [{"name": "price", "type": kind}]
        return {"schema": json.dumps({"type": "record", "name": "R", "doc": doc, "fields": fields})}

    decimal = {"type": "bytes", "logicalType": "decimal", "precision": 9}
    history = {1: priced("string"), 2: priced(decimal)}
    await rest("PUT /config/s", {"compatibility": "FULL_TRANSITIVE"})
    await rest("PUT /mode/s", {"mode": "IMPORT"})
    for number, schema in history.items():
        await rest.register("s", schema | {"id": number, "version": number})
    await rest("DELETE /mode/s")
    assert [await rest.register("s", schema) for schema in history.values()] == [(1, 1), (2, 2)]
    assert await rest("POST /subjects/s/versions", priced("string", "Back.")) == 40901
    assert await rest.register("s", priced(decimal, "In cents.")) == (3, 3)


async def test_a_proto_that_was_stored_with_a_hidden_option_keeps_its_id(rest: Rest) -> None:
    text = """syntax = "proto3"; package shop.shop; import "google/protobuf/descriptor.proto";
    extend google.protobuf.FieldOptions { bool personal = 50001; }
    message Order { string city = 1 [(personal) = true]; }"""
    former = formats.parse("PROTOBUF", text).canonical.replace("(.", "(")
    await rest("PUT /mode/old", {"mode": "IMPORT"})
    await rest.register("old", {"schemaType": "PROTOBUF", "schema": former, "id": 9, "version": 1})
    await rest("DELETE /mode/old")
    for subject, sent in (("old", text), ("old", former), ("new", text)):
        assert await rest.register(subject, {"schemaType": "PROTOBUF", "schema": sent}) == (9, 1)
