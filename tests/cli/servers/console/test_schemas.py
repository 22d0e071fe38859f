"""Records are shown by their schema, which is asked for as the user."""

import gc
import json
from base64 import b64encode
from dataclasses import replace
from types import SimpleNamespace

import pytest

from cli.servers.console.views.schemas import _editable
from partitions.clients.kafka import topics
from partitions.clients.tools.client_settings.registries import RegistrySettings
from partitions.protocol.records import Record
from tests.cli.servers.console.kit import done
from tests.cli.servers.console.subjects import MARKUP, write
from tests.cli.servers.web.kit import PASSWORDS
from tests.kits.clients import tables
from tests.kits.clients.registry_client import PLACE, TEA, prepared


@pytest.fixture
def registry():
    with prepared() as server:
        server.add_order("t-value")
        yield server


async def shown(tab, registry, *records, query=""):
    """The console's own settings have a login for the registry."""
    own = RegistrySettings((("", registry.url),), (("basic.auth.user.info", "console:own"),))
    tab.site.logins.target = replace(tab.site.logins.target, registry=own)
    if records:
        await topics.create(tab.client, "t", 1, 1)
        await write(tab.client, "t", *records)
    return (await tab.data(f"/topics/t/records?start=oldest{query}"))["records"]


async def test_records_are_decoded_or_say_why_not(console, registry):
    in_header = Record(value=TEA[5:], headers=[("__value_schema_id", TEA[:5])])
    number = Record(key=(2**40).to_bytes(8), value=TEA[:-1])
    first, second, damaged = await shown(console, registry, TEA, in_header, number)
    for each in (first, second):
        assert each["value"]["kind"] == "Avro 7"
        assert json.loads(each["value"]["text"]) == {"item": "tea", "to": {"zip": 5}}
    assert damaged["value"]["kind"] == "hex"
    assert "does not fit schema 7" in damaged["value"]["note"]
    assert (damaged["key"]["kind"], damaged["key"]["note"]) == ("hex", None)
    assert sum("/ids/7" in line for line, _, _ in registry.requests) == 1
    assert (await shown(console, registry, query="&view=hex"))[0]["value"]["kind"] == "hex"


@pytest.mark.parametrize("is_accepted", [True, False])
async def test_the_registry_is_asked_as_the_user(secure, registry, is_accepted):
    credentials = "Basic " + b64encode(f"admin:{PASSWORDS['admin']}".encode()).decode()
    registry.authorization = credentials if is_accepted else "nobody"
    await secure.log_in("admin", PASSWORDS["admin"])
    [record] = await shown(secure, registry, TEA)
    assert {sent for _, sent, _ in registry.requests} == {None, credentials}
    assert record["value"]["kind"] == ("Avro 7" if is_accepted else "hex")
    assert ("does not accept the credentials" in (record["value"]["note"] or "")) != is_accepted


async def test_a_search_and_a_download_decode(console, registry):
    await shown(console, registry, b"hay", TEA)
    for query in ("q=%22zip%22:%205", "field=to.zip%3E4"):
        assert [x["offset"] for x in await shown(console, registry, query=f"&{query}")] == [1]
    _, line = map(json.loads, (await console.get("/topics/t/download?decode=1")).text.splitlines())
    assert (line["value"]["item"], line["value_schema"]["id"]) == ("tea", 7)
    assert (await console.get("/topics/t/records/0/1/json?decode=1")).json() == line
    registry.authorization = "nobody"
    page = await console.data("/topics/t/records?field=to.zip=5")
    assert not page["records"] and "only searched as they are stored" in page["undecoded"]
    for query in ("decode=1", "field=to.zip=5"):
        assert (await console.get(f"/topics/t/download?{query}")).status == 503
    await console.data("/topics")
    gc.collect()  # trio warns of any generator that the refused downloads have left open.


async def test_a_sent_record_gets_the_topics_schema_or_is_refused(console, registry):
    async def sent(**fields):
        reply = await console.post("/topics/t/records", **fields)
        return reply.json().get("error") or (await console.data("/topics/t/records"))["records"][0]

    order = '{"item": "tea", "to": {"zip": 5}}'
    registry.add("t-key", 8, '"string"')
    await shown(console, registry, TEA)
    record = await sent(key="ann", value=order)
    assert (record["key"]["text"], record["value"]["kind"]) == ('"ann"', "Avro 7")
    assert (await console.get("/topics/t/records/0/1/value")).body == TEA
    assert "does not fit schema 7" in await sent(value='{"item": 5}')
    del registry.responses["GET /subjects/t-value/versions/latest"]
    assert (await sent(value=order))["value"]["kind"] == "Avro 7", "like the newest record"
    registry.authorization = "nobody"
    assert "Nothing was sent" in await sent(value=order)
    assert (await sent(value=order, value_encoding="text"))["value"]["kind"] == "JSON"


async def test_subjects_their_differences_and_changes(console, registry):
    await shown(console, registry, TEA)
    known, second = registry.responses, {"subject": "place", "version": 2, "id": 9}
    second["schema"] = json.dumps(PLACE | {"doc": MARKUP})
    known |= {"GET /subjects": ["t-value", "place"], "GET /schemas": [second]}
    known |= {"GET /subjects/place/versions": [1, 2], "GET /subjects/place/versions/latest": second}
    known["GET /config"] = {"compatibilityLevel": "BACKWARD"}
    rows = (await console.data("/schemas?sort=-subject"))["subjects"]["rows"]
    assert [(x["subject"], x["version"]) for x in rows] == [("t-value", None), ("place", 2)]
    page = await console.data("/schemas/place")
    assert (page["version"], page["against"], page["level"]) == (2, 1, "BACKWARD")
    assert [kind for kind, line in page["differences"] if "doc" in line] == ["added"]
    assert "<img src=x" not in (await console.get("/schemas/place")).text
    assert 'href="/schemas/place?version=1"' in (await console.get("/schemas/t-value")).text
    assert (await console.get("/schemas/other")).status == 404
    assert "There is no subject" in (await console.post("/schemas/other/level", level="NONE")).text

    verdict = {"is_compatible": False, "messages": ["zip is gone", "id is new."]}
    known["POST /compatibility/subjects/t-value/versions"] = verdict
    said = (await console.post("/schemas/t-value/check", schema="{}")).json()["error"]
    assert said == "It is not compatible: zip is gone; id is new."
    for name, said in (("place ", "already exists"), (" ", "name is missing")):
        assert said in (await console.post("/schemas", subject=name, schema="{}")).text
    known["POST /subjects/t-value/versions"] = {"id": 10, "version": 2}
    done = (await console.post("/schemas/t-value/versions", schema="{\r\n}")).json()
    assert done["location"] == "/schemas/t-value?version=2"
    references = [{"name": "Place", "subject": "place", "version": 1}]
    assert registry.requests[-1][2] == {"schema": "{\n}", "references": references}


async def test_a_delay_topic_has_the_schema_of_its_target(console, registry):
    await shown(console, registry, TEA)
    await topics.create(console.client, "later", 1, 1, {"delay.target.topic": "t"})
    order = {"item": "tea", "to": {"zip": 5}}
    await done(
        console, "/topics/later/records", value=json.dumps(order), headers="deliver-after=1h"
    )
    [waiting] = (await console.data("/topics/t/delayed"))["records"]
    assert (waiting["value"]["kind"], json.loads(waiting["value"]["text"])) == ("Avro 7", order)


def test_the_editor_lays_out_a_schema_and_keeps_its_characters():
    schema = {"type": "string", "doc": "in €\u200b"}
    text = _editable(SimpleNamespace(type="AVRO", schema=json.dumps(schema, ensure_ascii=False)))
    assert text.count("\n") == 3 and json.loads(text) == schema


async def test_a_sent_record_has_the_named_type_or_that_of_the_newest(console, registry):
    async def sent(**fields):
        return (await console.post("/topics/t/records", value='{"n": 1}', **fields)).text

    tables.publish(registry, [tables.record(name, n="int") for name in ("Out", "Out", "In")])
    registry.add("t-key", 8, '"string"')
    headers = [("__key_schema_id", tables.framed(8, b""))]
    await shown(
        console, registry, Record(key=b"\2k", value=tables.framed(1, b"\2"), headers=headers)
    )
    assert "Avro schema 2, as Out." in await sent(key="k")
    assert (await console.get("/topics/t/records/0/1/key")).body == b"\2k"
    assert "Avro schema 3, as In." in await sent(value_type="In")
    assert "Nothing was sent: the value has the type Fee" in await sent(value_type="Fee")
    assert "Nothing was sent" in await sent(value_type="In", value_encoding="text")
