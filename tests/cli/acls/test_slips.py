"""`quorate acl` stores what was meant, and can still delete what was stored with a slip."""

import json

import pytest

from tests.cli.acls.kit import SimSite, acl


@pytest.fixture
def site(quorate, quiet, monkeypatch):
    return SimSite(quorate, monkeypatch)


def rows(site, line, *columns):
    result = site.command(f"{line} -o json")
    assert result.code == 0, result
    return [" ".join(row[name] for name in columns) for row in json.loads(result.out)]


def test_a_misspelled_acl_is_deleted_without_the_correct_one(site):
    site.add([acl("READ topic:orders")._replace(resource_name="orders ")])
    assert rows(site, "acl create alice --consume 'orders '", "name") == ["orders"]
    assert rows(site, "acl delete alice --consume 'orders '", "name") == ["orders "]
    assert rows(site, "acl list --principal user:alice --topic ' orders'", "name") == ["orders"]
    assert rows(site, "acl delete alice --consume 'orders '", "name") == ["orders"]
    site.add([acl("WRITE group:g")])
    assert rows(site, "acl delete alice --operation write --group g", "name") == ["g"]


def test_each_resource_gets_the_operations_that_it_has(site):
    line = "acl create alice --operation read --operation write --group g"
    assert "a group has no operation write" in site.command(line).err
    assert site.command(f"{line} --topic t --operation cluster-action").code
    assert rows(site, "acl list") == []
    assert rows(site, f"{line} --topic t", "operation", "name") == ["read g", "read t", "write t"]


def test_the_acls_that_outlive_a_user_are_named(site):
    site.admin("user create ' bob' --generate --iterations 4096", "acl create bob --produce t")
    assert "`quorate acl delete User:bob`" in site.command("user delete bob").err
    assert "has the 1 ACL" in site.command("user create bob --generate --iterations 4096").err
