"""The commands name groups of users, and say when their ACLs have no effect."""

import json

import pytest

from tests.cli.acls.kit import LiveSite, SimSite, live_broker

IGNORED = "ACLs for groups have no effect, because no broker reads the groups of users"


@pytest.fixture
def site(quorate, quiet, monkeypatch):
    return SimSite(quorate, monkeypatch)


def principals(site, line):
    result = site.command(f"{line} -o json")
    assert result.code == 0, result
    return [row["principal"] for row in json.loads(result.out)]


def test_a_group_is_no_user_but_finds_what_earlier_releases_stored_for_it(site):
    assert principals(site, "acl create Group:x --produce t") == ["Group:x"]
    assert principals(site, "acl create User:Group:x --produce t") == ["User:Group:x"]
    site.admin("acl create x --produce t", "acl create User:Group:x --produce u")
    assert principals(site, "acl list --principal Group:x") == ["Group:x", *["User:Group:x"] * 2]
    assert principals(site, "acl delete User:Group:x --dry-run") == ["User:Group:x"] * 2
    assert principals(site, "acl delete Group:x --produce t") == ["Group:x", "User:Group:x"]
    assert principals(site, "acl delete Group:x") == ["User:Group:x"]
    assert principals(site, "acl list") == ["User:x"]


def test_acls_without_effect_are_created_with_a_warning(site):
    assert not site.command("acl create alice --produce t").err
    assert IGNORED in site.command("acl create Group:x --deny --produce t").err
    assert "no wildcard" in site.command("acl create Group:* --produce t").err
    assert "name is missing" in site.command("acl create Group: --produce t").err
    assert principals(site, "acl create group:x --produce t") == ["Group:x"]
    site.admin("acl create User:Group:y --produce t")
    found = site.command("security check").out
    assert f"{IGNORED}: Group:x" in found and "User:Group:y" in found


@pytest.mark.live
def test_copies_keep_both_spellings_and_warn_of_a_target_without_groups(quorate, tmp_path):
    (folder := tmp_path / "broker").mkdir()
    with live_broker(folder) as broker:
        site = LiveSite(quorate, broker, folder)
        site.admin("acl create Group:x --deny --produce t", "acl create User:Group:x --produce t")
        site.admin("topic create t", f"backup create {tmp_path / 'backup'}")
        site.admin("acl delete Group:x --all", "topic delete t")
        restored = site.command(f"backup restore {tmp_path / 'backup'}")
        assert restored.code == 0 and IGNORED in restored.err, restored
        assert principals(site, "acl list") == ["Group:x", "User:Group:x"]
        assert IGNORED in site.command("mirror status").err
        site.client.close()
