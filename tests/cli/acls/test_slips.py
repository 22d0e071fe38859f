"""`quorate acl` stores what was meant, and can still delete what was stored with a slip."""

import json

import pytest

from partitions.clients.tools.security import quotas, users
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


def test_a_quota_is_for_whom_it_seems_to_be_and_a_stored_one_keeps_its_name(site):
    slip, limit = quotas.QuotaOwner("User:alice", None, None), "producer_byte_rate"
    site.run(quotas.alter(site.client, slip, {limit: 1.0}, validate_only=False))
    assert rows(site, f"quota set --user User:alice {limit}=2", "user") == ["alice"]
    listing = "quota list --user User:alice"
    assert rows(site, listing, "user", "text") == ["User:alice 1B/s", "alice 2B/s"]
    for name in ("User:alice", "alice"):
        assert rows(site, f"quota delete --user User:alice {limit}", "user") == [name]
    assert rows(site, f"quota set --user 'User:Doe, Jo' {limit}=2", "user") == ["Doe, Jo"]
    assert rows(site, f"quota delete --user 'Doe, Jo' {limit}", "user") == ["Doe, Jo"]
    assert rows(site, "quota list") == []


def test_a_new_user_is_whom_acls_mean_and_a_stored_one_keeps_its_name(site):
    site.run(users.set_password(site.client, "User:old", {"SCRAM-SHA-256": 4096}, "word"))
    site.admin("user create User:new --generate --iterations 4096")
    for name in ("'*'", "everybody", "Group:sales"):
        assert "one user" in site.command(f"user create {name} --generate").err
    assert rows(site, "user list", "user") == ["User:old", "new"]
    site.admin("user delete User:old", "user delete User:new")
    assert rows(site, "user list") == []


def test_an_odd_name_is_stored_with_a_warning(site):
    result = site.command("acl create 'Doe, Jo' --group 'bill*' --transactional-id 'bill*'")
    assert result.code == 0 and "one name" in result.err and "no wildcard" in result.err
    assert set(rows(site, "acl list", "principal", "name", "pattern")) == {
        "User:Doe, Jo bill* literal"
    }
    result = site.command("quota set --user 'Doe, Jo' producer_byte_rate=2")
    assert result.code == 0 and "one name" in result.err
    assert rows(site, "quota list", "user") == ["Doe, Jo"]
    assert "one name" not in site.command("acl create CN=a,OU=b --produce t").err


@pytest.mark.parametrize("name", ["user:12", "users:12", "group:12"])
def test_a_name_that_only_resembles_a_principal_is_kept(site, name):
    assert rows(site, f"quota set --user {name} producer_byte_rate=2", "user") == [name]
    site.admin(f"user create {name} --generate --iterations 4096")
    assert rows(site, "user list", "user") == [name]


def test_each_resource_gets_the_operations_that_it_has(site):
    line = "acl create alice --operation read --operation write --group g"
    assert "a group has no operation write" in site.command(line).err
    assert site.command(f"{line} --topic t --operation cluster-action").code
    assert rows(site, "acl list") == []
    assert rows(site, f"{line} --topic t", "operation", "name") == ["read g", "read t", "write t"]


def test_the_acls_that_outlive_a_user_are_named(site):
    site.admin("user create ' bob' --generate --iterations 4096", "acl create bob --produce t")
    assert "`quorate acl delete User:bob`" in site.command("user delete bob").err
    assert "has the 1 ACL" in site.command("user create bob --generate --keep-acls").err
