"""`ssl.client.auth=required` is enforced or refused."""

import pytest

from metadata.cluster.settings import InvalidSettings, load_settings
from metadata.cluster.settings.client_certificates import ignored_requirements
from tests.kits.mutants import caught

ALL, OWN = "ssl.client.auth", "listener.name.a.ssl.client.auth"
ADMIN = "listener.name.admin.ssl.client.auth"


def load(protocols, given):
    first, second = protocols.split()
    usual = {
        "node.id": "1",
        "log.dirs": "/data",
        "listeners": "A://127.0.0.1:1,B://127.0.0.1:2",
        "listener.security.protocol.map": f"A:{first},B:{second}",
        "peer.listener": "127.0.0.1:3",
        "peer.secret": "0123456789abcdef",
        "ssl.keystore.location": "/own.pem",
        "ssl.truststore.location": "/ca.pem",
    }
    return load_settings(flags=usual | given)


@pytest.mark.parametrize(
    ("protocols", "given", "part"),
    [
        ("SASL_SSL SSL", {ALL: "required"}, f"Set {OWN} to required"),
        ("SASL_PLAINTEXT PLAINTEXT", {ALL: "required"}, "no listener has TLS"),
        ("PLAINTEXT SSL", {OWN: "required"}, "A has no TLS"),
        ("SSL SSL", {"listener.name.ssl.ssl.client.auth": "required"}, "none of the listeners"),
        ("SSL SSL", {ADMIN: "required", "admin.listener": "127.0.0.1:4"}, "ADMIN has no TLS"),
    ],
)
def test_a_requirement_without_effect_is_refused(protocols, given, part):
    with pytest.raises(InvalidSettings, match=part):
        load(protocols, given)


@pytest.mark.parametrize(
    ("protocols", "given"),
    [
        ("SASL_SSL SSL", {ALL: "required", OWN: "none"}),
        ("SASL_SSL PLAINTEXT", {OWN: "required"}),
        ("SASL_SSL SSL", {ALL: "requested"}),
        ("SSL PLAINTEXT", {ALL: "required"}),
        ("SSL SSL", {ADMIN: "required"}),
    ],
)
def test_other_values_are_accepted(protocols, given):
    assert given.items() <= load(protocols, given).values.items()


@pytest.mark.guard
def test_a_mutant_ignores_the_requirement_beside_sasl():
    with caught(ignored_requirements, "own not in values", "False"):
        test_a_requirement_without_effect_is_refused("SASL_SSL SSL", {ALL: "required"}, OWN)
