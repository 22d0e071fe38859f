"""GSSAPI with a real Kerberos server."""

import asyncio
from importlib.util import find_spec
from pathlib import Path

import pytest
from aiokafka import AIOKafkaProducer
from kafka import KafkaAdminClient

from metadata.cluster.settings.authentication import KERBEROS_MODULE, KerberosLogin
from partitions.broker.security.sasl.exchange import SaslFailed
from raftlog.errors import Misconfigured
from tests.kits.live.command import command
from tests.kits.live.key_distribution_center import BROKER, MISSING, key_distribution_center
from tests.kits.live.sasl_broker import sasl_broker
from tests.live.logins import only_first_handshake

NEEDED = [*MISSING, *([] if find_spec("gssapi") else ["libkrb5-dev, and pip install gssapi"])]
pytestmark = [
    pytest.mark.live,
    pytest.mark.skipif(bool(NEEDED), reason=f"not installed: apt-get install {' '.join(NEEDED)}"),
]
KERBEROS = {
    "security_protocol": "SASL_PLAINTEXT",
    "sasl_mechanism": "GSSAPI",
    "sasl_kerberos_service_name": "kafka",
    "sasl_kerberos_domain_name": "localhost",
}


def test_what_kerberos_refuses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from partitions.broker.security.kerberos import acceptor

    with key_distribution_center(tmp_path, monkeypatch) as keytab:
        accept = acceptor(KerberosLogin(BROKER, str(keytab)))
        for token in (b"", b"junk", b"\x60" * 1000):
            with pytest.raises(SaslFailed, match="Kerberos"):
                accept().step(token)
        with pytest.raises(SaslFailed):
            accept().wrap(b"too early")
        with pytest.raises(Misconfigured, match="other"):
            acceptor(KerberosLogin("other", str(keytab)))


def test_clients(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def connect(address: str) -> None:
        async with AIOKafkaProducer(bootstrap_servers=address, **KERBEROS) as producer:
            await producer.send_and_wait("topic", b"value")

    with key_distribution_center(tmp_path, monkeypatch) as keytab:
        options = f'useKeyTab=true keyTab="{keytab}" principal="{BROKER}"'
        settings = (
            "sasl.enabled.mechanisms=GSSAPI",
            "sasl.kerberos.service.name=kafka",
            f"listener.name.closed.gssapi.sasl.jaas.config={KERBEROS_MODULE} required {options};",
            "sasl.kerberos.principal.to.local.rules=RULE:[1:$1](alice)s/^/user-/,DEFAULT",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:user-alice",
        )
        with sasl_broker(tmp_path, *settings) as broker:
            asyncio.run(connect(broker.closed))
            only_first_handshake(monkeypatch)
            asyncio.run(connect(broker.closed))
            client = KafkaAdminClient(bootstrap_servers=broker.closed, **KERBEROS)
            assert client.list_topics() == ["topic"]
            client.close()
            credentials = ("-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=GSSAPI")
            listing = (
                broker.closed.replace("127.0.0.1", "localhost"),
                "topic",
                "list",
                *credentials,
            )
            assert "topic" in command(*listing).out
            (tmp_path / "tickets").unlink()
            assert "run kinit" in command(*listing).err
            assert (
                "topic" in command(*listing, f"-Xsasl.kerberos.keytab={tmp_path}/alice.keytab").out
            )
