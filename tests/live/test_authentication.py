"""Authentication with each mechanism and each client library, and users who come and go."""

import asyncio
import json
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, Final

import pytest
import trustme
from confluent_kafka import KafkaException

from metadata.cluster.scram_credentials import ITERATIONS_USUAL
from metadata.cluster.settings.authentication import PLAIN_MODULE
from partitions.protocol import wire
from tests.kits.cli.token_endpoint import BEARER, SECRET, provider  # noqa: F401
from tests.kits.live.command import Result, command
from tests.kits.live.sasl_broker import SaslBroker, sasl_broker
from tests.kits.live.waiting import wait_for
from tests.live.logins import (
    KEY,
    PATIENCE_S,
    confluent,
    only_first_handshake,
    token,
    with_aiokafka,
    with_kafka_python,
)

pytestmark = pytest.mark.live

MECHANISMS: Final = ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER")
FAILURES: Final = 500


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SaslBroker]:
    """Its first user is admin, and alice exists for all mechanisms."""
    root = tmp_path_factory.mktemp("logins")
    (root / "keys.json").write_text(json.dumps({"keys": [KEY.as_dict(private=False)]}))
    oauth = "sasl.oauthbearer"
    settings = (
        f"sasl.enabled.mechanisms={','.join(MECHANISMS)}",
        f'listener.name.closed.plain.sasl.jaas.config={PLAIN_MODULE} required user_alice="right";',
        f"{oauth}.jwks.endpoint.url=file://{root / 'keys.json'}",
        f"{oauth}.expected.issuer=tests",
        f"{oauth}.expected.audience=kafka",
        "super.users=User:admin",
        "unsafe.shared.user.names=alice",
    )
    first = ("--add-scram", "SCRAM-SHA-256=[name=admin,password=first]")
    with sasl_broker(root, *settings, formatting=first) as made:
        create = quorate(made, "user", "create", "alice", stdin="right\n")
        assert create.code == 0, create
        wait_for(lambda: "keys of OAUTHBEARER fetched" in made.log.read_text(), PATIENCE_S, "keys")
        yield made


def quorate(broker: SaslBroker, *arguments: str, stdin: str = "") -> Result:
    """A command of the administrator, who authenticates like everybody."""
    config = broker.log.with_name("admin.properties")
    config.write_text(
        "# how administrators authenticate\nsecurity.protocol=SASL_PLAINTEXT\n"
        "sasl.mechanism = SCRAM-SHA-256\nsasl.username=admin\nsasl.password=first\n"
    )
    more = {"QUORATE_CLIENT_CONFIG": str(config)}
    return command(broker.closed, *arguments, stdin=stdin.encode(), **more)


def with_confluent(address: str, mechanism: str, password: str) -> None:
    errors: list[str] = []
    client = confluent(address, mechanism, password, errors)
    client.poll(0)  # asks for the token
    try:
        client.list_topics(timeout=PATIENCE_S if password == "right" else 2)
    except KafkaException as error:
        client.poll(0)
        raise PermissionError(errors) from error


LIBRARIES: Final[Mapping[str, Callable[[str, str, str], None]]] = {
    "confluent-kafka": with_confluent,
    "aiokafka": with_aiokafka,
    "kafka-python": with_kafka_python,
}


@pytest.mark.parametrize("mechanism", MECHANISMS)
@pytest.mark.parametrize("library", LIBRARIES)
def test_an_authentication_with_the_right_password_only(
    broker: SaslBroker, library: str, mechanism: str, caplog: pytest.LogCaptureFixture
) -> None:
    connect = partial(LIBRARIES[library], broker.closed, mechanism)
    connect("right")
    assert "credentials are not accepted" not in caplog.text
    with pytest.raises(PermissionError) as refused:
        connect("wrong")
    assert "credentials are not accepted" in caplog.text + str(refused.value)


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_an_authentication_with_bare_tokens(
    broker: SaslBroker, mechanism: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    only_first_handshake(monkeypatch)
    with_aiokafka(broker.closed, mechanism, "right")
    with pytest.raises(PermissionError) as refused:
        with_aiokafka(broker.closed, mechanism, "wrong")
    assert "credentials are not accepted" not in str(refused.value), "there is no field for it"


def test_the_commands_for_users(broker: SaslBroker) -> None:
    listed = json.loads(quorate(broker, "user", "list", "-o", "json").out)
    both = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
    assert {"user": "alice", "mechanisms": both, "iterations": ITERATIONS_USUAL} in listed
    made = json.loads(quorate(broker, "user", "create", "bob", "--generate", "-o", "json").out)
    assert len(made["password"]) >= 20
    assert "user 'bob' already exists" in quorate(broker, "user", "create", "bob", "--generate").err
    assert quorate(broker, "user", "passwd", "nobody", "--generate").code == 1
    assert quorate(broker, "user", "passwd", "bob").code == 2, "there is no password"
    assert quorate(broker, "user", "delete", "bob").code == 0
    assert "bob" not in quorate(broker, "user", "list").out
    log = broker.log.read_text()
    assert not [secret for secret in (made["password"], "first", "right") if secret in log]


@pytest.mark.parametrize("change", ["passwd", "delete"])
def test_a_client_whose_user_changes_is_disconnected(broker: SaslBroker, change: str) -> None:
    """It gets the reason when it connects again."""
    assert quorate(broker, "user", "create", f"carol-{change}", stdin="right\n").code == 0
    errors: list[str] = []
    client = confluent(broker.closed, "SCRAM-SHA-512", "right", errors, f"carol-{change}")
    client.list_topics(timeout=PATIENCE_S)
    assert quorate(broker, "user", change, f"carol-{change}", stdin="left\n").code == 0

    def refused() -> bool:
        client.poll(0.1)
        return any("not accepted" in error for error in errors)

    wait_for(refused, PATIENCE_S, "the client to be disconnected")


@pytest.mark.soak
def test_a_client_re_authenticates_before_its_session_ends(tmp_path: Path) -> None:
    settings = ("connections.max.reauth.ms=1000", "sasl.enabled.mechanisms=SCRAM-SHA-256")
    first = ("--add-scram", "SCRAM-SHA-256=[name=alice,password=right]")
    with sasl_broker(tmp_path, *settings, formatting=first) as made:
        errors: list[str] = []
        statistics: list[str] = []
        more: dict[str, Any] = {"statistics.interval.ms": 100, "stats_cb": statistics.append}
        client = confluent(made.closed, "SCRAM-SHA-256", "right", errors, **more)

        def authenticated_three_times() -> bool:
            client.list_topics(timeout=PATIENCE_S)
            client.poll(0.1)
            brokers = json.loads(statistics[-1])["brokers"].values() if statistics else ()
            return any(
                each["connects"] == 1 and each["req"].get("SaslAuthenticate", 0) >= 6
                for each in brokers
            )

        wait_for(authenticated_three_times, PATIENCE_S, "three authentications on one connection")
        assert errors == []


def test_authentication_over_tls(tmp_path: Path) -> None:
    authority, own = trustme.CA(), tmp_path / "broker.pem"
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(own)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    settings = (
        "listener.security.protocol.map=CLOSED:SASL_SSL,OPEN:PLAINTEXT",
        f"ssl.keystore.location={own}",
        "sasl.enabled.mechanisms=PLAIN",
        f'sasl.jaas.config={PLAIN_MODULE} required user_alice="right";',
    )
    with sasl_broker(tmp_path, *settings) as made:
        tls: dict[str, Any] = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(tmp_path / "ca.pem"),
        }
        client = confluent(made.closed, "PLAIN", "right", [], **tls)
        assert client.list_topics(timeout=PATIENCE_S).brokers
        errors: list[str] = []
        client = confluent(made.closed, "PLAIN", "wrong", errors, **tls)
        wait_for(lambda: client.poll(0.1) or errors, PATIENCE_S, "a refusal")
        assert "not accepted" in errors[0]


def test_many_failed_authentications_leave_others_alone(broker: SaslBroker) -> None:
    async def fail(number: int) -> None:
        reader, writer = await asyncio.open_connection(*broker.closed.split(":"))
        side = wire.WireClient(f"client-{number}")
        chosen = wire.sasl_handshake.SaslHandshakeRequest(mechanism="PLAIN")
        guess = wire.sasl_authenticate.SaslAuthenticateRequest(auth_bytes=b"\0alice\0%d" % number)
        writer.write(side.ask(17, 1, chosen) + side.ask(36, 1, guess))
        answers = await reader.read()  # until the broker closes the connection
        assert b"not accepted" in answers
        writer.close()

    async def fail_all() -> None:
        await asyncio.gather(*[fail(number) for number in range(FAILURES)])

    client = confluent(broker.closed, "PLAIN", "right", [])
    client.list_topics(timeout=PATIENCE_S)
    before = broker.log.read_text().count("login failed")
    with ThreadPoolExecutor(1) as pool:
        failing = pool.submit(asyncio.run, fail_all())
        while not failing.done():
            client.list_topics(timeout=PATIENCE_S)
        failing.result()
    assert broker.log.read_text().count("login failed") - before < FAILURES / 2


@pytest.mark.parametrize("password", ["right", "wrong"])
def test_a_command_with_a_token(broker: SaslBroker, provider: Any, password: str) -> None:  # noqa: F811
    provider.body = json.dumps({"access_token": token(password)}).encode()
    settings = [f"sasl.oauthbearer.{name}={x}" for name, x in (provider.setting | SECRET).items()]
    options = [f"-X{each}" for each in (*BEARER.split(), *settings)]
    result = command(broker.closed, "cluster", "quorum", *options)
    assert (result.code == 0) == (password == "right"), result
    assert ("does not accept the token" in result.err) == (password == "wrong")
