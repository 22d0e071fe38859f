"""What brokers and their admin ports are asked."""

import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import trustme

from cli.debug_bundle import brokers, groups, metrics
from cli.shared_options import Address
from partitions.clients.kafka import ANY, ClientError
from partitions.clients.kafka.groups.descriptions import ListedGroupSummary
from partitions.clients.kafka.sockets import run
from partitions.clients.tools.admin.broker_views import BrokerView
from partitions.clients.tools.admin.configs import BROKER, TOPIC, given
from partitions.clients.tools.client_settings.security import parse
from partitions.clients.tools.errors import Failed
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.cli.runner import answering

D = wire.describe_configs
M = wire.metadata


def settings_of(name: str, kind: int, code: int, **values: int) -> Any:
    """A result; `values`: the source of each setting."""
    configs = [
        D.DescribeConfigsResourceResult(
            name=key, value="v", read_only=False, config_source=source, is_sensitive=False
        )
        for key, source in values.items()
    ]
    return D.DescribeConfigsResult(
        error_code=code, resource_type=kind, resource_name=name, configs=configs
    )


def test_only_settings_that_are_no_defaults_are_given() -> None:
    def asked(*results: Any) -> Any:
        client = answering(D.DescribeConfigsResponse(results=results))
        return run(given(client, TOPIC, [each.resource_name for each in results], ANY))

    assert asked(
        settings_of("1", BROKER, 0, a=4, b=5),
        settings_of("t", TOPIC, 0, c=5),
        settings_of("gone", TOPIC, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
    ) == {"1": [{"name": "a", "value": "v", "source": "file"}], "t": [], "gone": []}
    with pytest.raises(ClientError, match="CLUSTER_AUTHORIZATION_FAILED"):
        asked(settings_of("1", BROKER, ErrorCode.CLUSTER_AUTHORIZATION_FAILED))


def test_groups_are_described_up_to_a_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    listed = [ListedGroupSummary(name, "Empty", "Classic", simple=True) for name in "abc"]
    rows = [each._asdict() for each in listed]

    async def listing(client: Any) -> Any:
        return listed, ["broker 3 is away"]

    async def describe_all(client: Any, names: list[str]) -> dict[str, Any]:
        document = {"lag": 1, "offsets": [{"topic": "t"}]}
        return {x: Failed("its coordinator is gone") if x == "b" else document for x in names}

    def collected() -> Any:
        return run(groups.collect(answering(), lambda _, why: missing.append(why)))

    monkeypatch.setattr("partitions.clients.tools.admin.groups.listing", listing)
    monkeypatch.setattr("partitions.clients.tools.admin.groups.describe_all", describe_all)
    missing: list[str] = []
    found = collected()
    assert found[0] == rows[0] | {"lag": 1, "offsets": [{"topic": "t"}]}
    assert found[1]["failures"] == ["its coordinator is gone"]
    assert missing == ["groups of a broker are missing: broker 3 is away"]
    monkeypatch.setattr(groups, "GROUPS_MAX", 1)
    assert collected()[1:] == rows[1:]
    assert missing[-1] == "2 of 3 groups have only their name and state"


@contextmanager
def server(
    *pieces: bytes, pause: threading.Event | None = None, tls: ssl.SSLContext | None = None
) -> Iterator[Address]:
    """Sends the pieces to every client, waits for `pause` if there is one, and closes."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            while True:
                try:
                    connection, _ = listener.accept()
                except OSError:
                    return
                if tls is not None:
                    try:
                        connection = tls.wrap_socket(connection, server_side=True)
                    except OSError:
                        continue  # it is closed: the client does not use TLS
                with connection:
                    connection.recv(4096)
                    for piece in pieces:
                        connection.sendall(piece)
                    if pause is not None:
                        pause.wait(30)

        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield Address("127.0.0.1", listener.getsockname()[1])
        finally:
            if pause is not None:
                pause.set()
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


def test_an_admin_port_that_is_not_ready_is_an_answer() -> None:
    with server(b"HTTP/1.1 503 Service Unavailable\r\nA: b\r\n\r\nnot", b" ready") as address:
        pages = list(metrics.scrape([address], 10, None))
    assert [page.path for page in pages] == ["livez", "readyz", "metrics"]
    assert {page.text for page in pages} == {b"HTTP/1.1 503 Service Unavailable\n\nnot ready"}


def test_an_admin_port_with_tls(tmp_path: Path) -> None:
    authority, context = trustme.CA(), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    settings = (("security.protocol", "SSL"), ("ssl.ca.location", str(tmp_path / "ca.pem")))
    with server(b"HTTP/1.1 200 OK\r\n\r\nready", tls=context) as address:
        assert None not in {page.why for page in metrics.scrape([address], 10, None)}
        pages = list(metrics.scrape([address], 10, parse(dict(settings), 1).tls))
    assert {page.text for page in pages} == {b"HTTP/1.1 200 OK\n\nready"}


def test_what_an_admin_port_shows_has_no_secrets() -> None:
    with server(
        b'HTTP/1.1 200 OK\r\n\r\nx{to="http://me:hunt,er2@h"} 1\nPwd: hunt,er2\n'
    ) as address:
        pages = list(metrics.scrape([address], 10, None))
    for page in pages:
        assert b"er2" not in page.text
        assert b'@h"} 1' in page.text


def test_an_admin_port_of_an_impossible_name_is_missing() -> None:
    (why,) = {page.why for page in metrics.scrape([Address("a..b", 1)], 10, None)}
    assert why is not None
    assert "invalid host name" in why


def test_an_error_that_only_another_release_knows_is_a_row() -> None:
    part = M.MetadataResponsePartition(
        error_code=9999,
        partition_index=0,
        leader_id=1,
        leader_epoch=0,
        replica_nodes=[],
        isr_nodes=[],
        offline_replicas=[],
    )
    topic = M.MetadataResponseTopic(error_code=0, name="t", is_internal=False, partitions=[part])
    (row,) = brokers.topic_rows(BrokerView("c", None, {}, (topic,), None))
    assert row["error"] == "error 9999"


def test_an_admin_port_that_is_none_or_never_ends_is_missing() -> None:
    with server(b"\0\0garbage") as address:
        assert {page.why for page in metrics.scrape([address], 10, None)} == {
            "the response from this port is not http"
        }
    with server(b"HTTP/1.1 200 OK\r\n\r\n", pause=threading.Event()) as address:
        pages = list(metrics.scrape([address], 0.2, None))
    assert {page.why for page in pages} == {"no response within 0.2 s"}
