"""Records are shown by their schema, which is asked for as the user."""

from __future__ import annotations

import json
from base64 import b64encode
from dataclasses import replace

import pytest

from cli.client_settings.registries import RegistrySettings
from partitions.client import topics
from partitions.records import Record
from tests.cli.schemas.kit import TEA, prepared
from tests.cli.servers.console.subjects import write
from tests.cli.servers.web.kit import PASSWORDS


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
    login = "Basic " + b64encode(f"admin:{PASSWORDS['admin']}".encode()).decode()
    registry.authorization = login if is_accepted else "nobody"
    await secure.log_in("admin", PASSWORDS["admin"])
    [record] = await shown(secure, registry, TEA)
    assert {sent for _, sent, _ in registry.requests} == {None, login}
    assert record["value"]["kind"] == ("Avro 7" if is_accepted else "hex")
    assert ("does not accept the login" in (record["value"]["note"] or "")) != is_accepted
