"""Logs in with each client library."""

import asyncio
from collections.abc import Mapping
from typing import Any, Final

import pytest
from aiokafka import AIOKafkaProducer
from aiokafka.abc import AbstractTokenProvider as AsyncTokens
from aiokafka.protocol.admin import SaslHandShakeRequest
from confluent_kafka.admin import AdminClient
from joserfc import jwt
from joserfc.jwk import RSAKey
from kafka import KafkaAdminClient
from kafka.net.sasl.oauth import AbstractTokenProvider as BlockingTokens

PATIENCE_S: Final = 20.0
KEY: Final = RSAKey.generate_key(2048, {"kid": "1"})
FOREIGN: Final = RSAKey.generate_key(2048, {"kid": "1"})
END_S: Final = 4_000_000_000
"""Tokens are valid until the year 2096."""


def token(password: str) -> str:
    """Only the issuer's own key is the right one."""
    claims = {"sub": "alice", "iss": "tests", "aud": "kafka", "exp": END_S}
    return jwt.encode({"alg": "RS256", "kid": "1"}, claims, KEY if password == "right" else FOREIGN)


class _Async(AsyncTokens):  # type: ignore[misc]
    def __init__(self, password: str) -> None:
        self._token = token(password)

    async def token(self) -> str:
        return self._token


class _Blocking(BlockingTokens):  # type: ignore[misc]
    def __init__(self, password: str) -> None:
        super().__init__()
        self._token = token(password)

    def token(self) -> str:
        return self._token


def confluent(
    address: str, mechanism: str, password: str, errors: list[str], user: str = "alice", **more: Any
) -> AdminClient:
    settings: dict[str, Any] = {
        "bootstrap.servers": address,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
        "error_cb": lambda error: errors.append(str(error)),
        **more,
    }
    if mechanism == "OAUTHBEARER":
        settings["oauth_cb"] = lambda _: (token(password), END_S)
    else:
        settings |= {"sasl.username": user, "sasl.password": password}
    return AdminClient(settings)


def with_aiokafka(address: str, mechanism: str, password: str) -> None:
    async def connect() -> None:
        secret: Mapping[str, Any] = (
            {"sasl_oauth_token_provider": _Async(password)}
            if mechanism == "OAUTHBEARER"
            else {"sasl_plain_username": "alice", "sasl_plain_password": password}
        )
        producer = AIOKafkaProducer(
            bootstrap_servers=address,
            security_protocol="SASL_PLAINTEXT",
            sasl_mechanism=mechanism,
            **secret,
        )
        try:
            await producer.start()
        finally:
            await producer.stop()

    try:
        asyncio.run(connect())
    except Exception as error:
        raise PermissionError(repr(error)) from error


def with_kafka_python(address: str, mechanism: str, password: str) -> None:
    secret: Mapping[str, Any] = (
        {"sasl_oauth_token_provider": _Blocking(password)}
        if mechanism == "OAUTHBEARER"
        else {"sasl_plain_username": "alice", "sasl_plain_password": password}
    )
    try:
        client = KafkaAdminClient(
            bootstrap_servers=address,
            security_protocol="SASL_PLAINTEXT",
            sasl_mechanism=mechanism,
            bootstrap_timeout_ms=2_000,
            **secret,
        )
    except Exception as error:
        raise PermissionError(repr(error)) from error
    client.close()


def only_first_handshake(monkeypatch: pytest.MonkeyPatch) -> None:
    """aiokafka then sends bare tokens, as clients from before Kafka 1.0 do."""
    monkeypatch.setattr(SaslHandShakeRequest, "_CLASSES", SaslHandShakeRequest._CLASSES[:1])
