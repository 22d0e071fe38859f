"""What the broker asks an LDAP server."""

from __future__ import annotations

from partitions.security.ldap_server import filter_for, is_spelled_so


def test_names_cannot_change_the_filter() -> None:
    assert filter_for("(|(uid={})(mail={}))", "alice") == "(|(uid=alice)(mail=alice))"
    assert filter_for("(uid={})", "*)(a=\\\0") == r"(uid=\2a\29\28a\3d\5c\00)"


def test_an_entry_has_one_spelling_where_the_server_ignores_accents() -> None:
    template = "(|(uid={})(mail={}@example.org))"
    for stored, other in (("José", "jose"), ("Jose", "josé")):
        for attributes in (
            {"uid": [stored.encode()]},
            {"mail": [f"{stored}@example.org".encode()]},
        ):
            assert is_spelled_so(template, stored.lower(), attributes)
            assert not is_spelled_so(template, other, attributes)
    assert is_spelled_so(template, "jose", {"uid": []}), "the broker may search but not read"
    assert not is_spelled_so(template, "josé", {"uid": []})
