"""Credentials become clients, with simulated brokers."""

from base64 import b64encode

import pytest
import trio

from cli.servers.registry.permissions import RequiredOperations, SubjectPermissions
from cli.servers.web.logins import CHECKED_S, LoginRefused, Logins
from cli.shared_options import Address, Target
from partitions.clients.kafka import ClientError, FailureStage, topics
from partitions.clients.tools.errors import Failed
from partitions.protocol.errors import ErrorCode
from tests.cli.servers.web.kit import PASSWORDS, SECURE, logins_of, started

pytestmark = pytest.mark.usefixtures("quiet")


def basic(name: str, password: str) -> str:
    return "Basic " + b64encode(f"{name}:{password}".encode()).decode()


async def test_users_act_as_themselves_and_not_as_the_command() -> None:
    logins = logins_of(started(SECURE, nodes=1))
    alice = await logins.of_header(basic("alice", PASSWORDS["alice"]))
    assert await logins.log_in("alice", PASSWORDS["alice"]) is alice
    for client in (alice.client, logins.anonymous.client):
        with pytest.raises(ClientError) as caught:
            await topics.create(client, "t", 1, 1)
        assert (caught.value.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED) == (
            client is alice.client
        )
    await topics.create(logins.own(), "t", 1, 1)
    wrong = [None, "Basic", "Basic é", "Digest x", basic("alice", ""), basic("alice", "guess")]
    for header in [*wrong, basic("admin\0alice", PASSWORDS["alice"])]:
        with pytest.raises(LoginRefused):
            await logins.of_header(header)


async def test_a_login_outlasts_the_brokers_but_not_its_password() -> None:
    cluster = started(SECURE, nodes=1)
    logins, broker = logins_of(cluster), cluster.brokers[1]
    alice = await logins.log_in("alice", PASSWORDS["alice"])
    broker.kill()
    alice.checked_s -= CHECKED_S + 1
    assert await logins.log_in("alice", PASSWORDS["alice"]) is alice
    with pytest.raises(ClientError):
        await logins.log_in("admin", PASSWORDS["admin"])
    broker.settings = {k: v.replace("alice-secret", "new") for k, v in broker.settings.items()}
    broker.start()
    cluster.run(cluster.all_alive())
    with pytest.raises(LoginRefused, match="no longer"):
        await logins.log_in("alice", PASSWORDS["alice"])
    with pytest.raises(LoginRefused, match="no longer"):
        await logins.check(alice)


async def test_a_question_about_permissions_survives_the_check_of_its_login(monkeypatch) -> None:
    logins = logins_of(started(SECURE, nodes=1))
    admin = await logins.log_in("admin", PASSWORDS["admin"])

    async def interrupted(*_, **__):
        monkeypatch.undo()
        admin.checked_s -= CHECKED_S + 1
        await logins.check(admin)
        raise ClientError("closed", FailureStage.UNREACHABLE)

    monkeypatch.setattr(admin.client, "send", interrupted)
    allowed = await SubjectPermissions("_schemas").allowed(admin, RequiredOperations.READ, ["s"])
    assert allowed == ["s"]


def test_a_mechanism_without_passwords_is_refused() -> None:
    settings = (("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "GSSAPI"))
    with pytest.raises(Failed, match="users can log in here with SCRAM"):
        Logins(Target((Address("localhost", 1),), 1.0, settings))


async def test_permissions_are_refreshed_where_a_login_takes_long(monkeypatch, autojump_clock):
    logins, permissions = logins_of(started(SECURE, nodes=1)), SubjectPermissions("_schemas")
    admin = await logins.log_in("admin", PASSWORDS["admin"])
    assert await permissions.allowed(admin, RequiredOperations.READ, ["s"])
    assert admin.login_s > 0

    async def revoked(user, asked, known):
        await trio.sleep(2.1)
        known.clear()

    admin.login_s = 1.5
    monkeypatch.setattr("cli.servers.registry.permissions._ask", revoked)
    monkeypatch.setattr(admin.network, "now_s", lambda: 1e12)
    assert not await permissions.allowed(admin, RequiredOperations.READ, ["s"])
