"""The settings of OAUTHBEARER, with an identity provider on loopback."""

import json
import threading
from base64 import urlsafe_b64decode
from pathlib import Path
from types import SimpleNamespace

import pytest
from confluent_kafka import KafkaError, KafkaException
from joserfc import jwk, jwt

from partitions.clients.kafka import Address, ClientError, FailureStage
from partitions.clients.kafka.security import tokens
from partitions.clients.tools.admin.connecting import failure
from partitions.clients.tools.client_settings.security import GRANTS, parse
from partitions.clients.tools.errors import Failed, TimedOut, Unreachable
from partitions.clients.tools.librdkafka import clients
from partitions.clients.tools.target import Target
from tests.cli.input.destinations import decided
from tests.kits.cli.token_endpoint import BEARER, SECRET, provider

__all__ = ["provider"]


def authenticator(settings, more=""):
    lines = "".join(f"sasl.oauthbearer.{name}={value}\n" for name, value in settings.items())
    Path("c").write_text(BEARER + lines + more)
    return parse(decided("--client-config", "c").settings, 20).authenticator


def test_javas_client_credentials(provider):
    options = 'clientId="me" clientSecret="secret" scope="a b" extension_x="1"'
    found = authenticator(
        provider.setting, f"sasl.jaas.config=a.OAuthBearerLoginModule required {options};"
    )
    assert {next(found.exchange(host)) for host in "ab"} == {b"n,,\1auth=Bearer T\1x=1\1\1"}
    form = {"grant_type": "client_credentials", "scope": "a b"}
    assert provider.requests == [("Basic bWU6c2VjcmV0", form)]


def test_assertions(provider):
    key, grant = jwk.ECKey.generate_key(), {"method": "oidc", "grant.type": GRANTS[1]}
    Path("key").write_bytes(key.as_pem(private=True, password="word"))
    Path("given").write_text("a.b.c\n")
    Path("template").write_text('{"header": {"kid": "k"}, "payload": {"aud": "idp"}}')
    own = {"private.key.file": "key", "private.key.passphrase": "word", "algorithm": "ES256"}
    for each in ({"file": "given"}, {**own, "claim.sub": "me", "jwt.template.file": "template"}):
        settings = {f"assertion.{name}": value for name, value in each.items()}
        next(authenticator(provider.setting | grant | settings).exchange("a"))
    given, signed = [form["assertion"] for _, form in provider.requests]
    token = jwt.decode(signed, key)
    assert given == "a.b.c"
    assert (token.header["kid"], token.claims["aud"], token.claims["sub"]) == ("k", "idp", "me")


@pytest.mark.parametrize(
    ("more", "path"), [({}, "/token"), ({"config": "query=a=1&b=2"}, "/token?a=1&b=2")]
)
def test_a_managed_identity_of_azure(provider, more, path):
    azure = {"method": "oidc", "metadata.authentication.type": "azure_imds"}
    assert b"Bearer got" in next(authenticator(provider.setting | azure | more).exchange("a"))
    assert provider.requests == [("true", path)]


def test_a_token_without_signature_and_kafkas_refusal():
    found = authenticator(
        {"config": "principal=ann scope=a,b"}, "enable.sasl.oauthbearer.unsecure.jwt=true"
    )
    exchange = found.exchange("a")
    claims = json.loads(urlsafe_b64decode(next(exchange).split(b".")[1] + b"=="))
    assert (claims["sub"], claims["scope"]) == ("ann", ["a", "b"])
    with pytest.raises(ClientError, match="does not accept the token"):
        exchange.send(b'{"status":"invalid_token"}')


@pytest.mark.parametrize(
    ("status", "body", "error"),
    [
        (401, b"", ClientError),
        (302, b"", ClientError),
        (200, b"<html>", ClientError),
        (200, b'{"access_token": 1}', ClientError),
        (503, b"", OSError),
        (429, b"", OSError),
    ],
)
def test_only_an_outage_of_the_provider_is_retried(provider, status, body, error):
    provider.status, provider.body = status, body
    with pytest.raises(error, match="no token from http://127"):
        next(authenticator(provider.setting | SECRET).exchange("a"))


def test_an_outage_of_the_provider_is_not_blamed_on_the_brokers(provider, monkeypatch):
    provider.status, broker = 503, Address("broker", 1)
    with pytest.raises(OSError, match="503") as outage:
        next(authenticator(provider.setting | SECRET).exchange("a"))
    error = ClientError.broken(outage.value, FailureStage.UNREACHABLE, broker, 1)
    for failed in (failure(error), failure(ClientError.of_all([error]))):
        assert isinstance(failed, Unreachable) and "identity provider" in failed.advice
    silent = ClientError.broken(TimeoutError(), FailureStage.NO_RESPONSE, Address("other", 1), 1)
    second_login = ClientError.broken(outage.value, FailureStage.NO_RESPONSE, broker, 1)
    for failed in (failure(ClientError.of_all([error, silent])), failure(second_login)):
        assert isinstance(failed, TimedOut) and "identity provider" in failed.advice

    checked = threading.Event()

    def check_security(*_):
        checked.set()
        return error

    def list_topics(timeout):
        assert checked.wait(timeout)
        raise KafkaException(KafkaError(KafkaError._TRANSPORT))

    monkeypatch.setattr(clients, "SUSPICIOUS_S", 0)
    monkeypatch.setattr(clients, "check_security", check_security)
    with pytest.raises(TimedOut, match="cannot log in: no token from"):
        clients.metadata(SimpleNamespace(list_topics=list_topics), Target((broker,), 30, ()))


def test_a_token_is_replaced_in_time_and_outlasts_a_busy_provider(provider, monkeypatch):
    found, clock = authenticator(provider.setting | SECRET), SimpleNamespace()
    monkeypatch.setattr(tokens, "time", clock)

    def at(second, answer, status=200):
        clock.monotonic = lambda: second
        provider.status = status
        provider.body = json.dumps({"access_token": answer, "expires_in": "10"}).encode()
        return found.token(), len(provider.requests)

    assert [at(0, "a"), at(4, "b"), at(5, "b")] == [("a", 1), ("a", 1), ("b", 2)]
    assert [at(10, "", 429), at(11, "", 429)] == [("b", 3), ("b", 3)]
    with pytest.raises(OSError, match="429"):
        at(15, "", 429)
    assert at(16, "c") == ("c", 5)
    exchange = found.exchange("a")
    next(exchange)
    with pytest.raises(ClientError):
        exchange.send(b'{"status":"invalid_token"}')
    assert at(17, "d") == ("d", 6)


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"method": "default"}, "set it to oidc"),
        ({"client.secret": ""}, "client.secret: client_credentials needs it"),
        ({"token.endpoint.url": "id.example"}, "not an HTTPS or HTTP URL"),
        ({"extensions": "x"}, "not a list of name=value"),
        ({"grant.type": GRANTS[1], "assertion.private.key.pem": "x"}, "no assertion can be signed"),
    ],
)
def test_wrong_settings(provider, settings, said):
    with pytest.raises(Failed, match=said):
        authenticator(provider.setting | SECRET | settings)
