"""Which host names a renewed certificate has to keep."""

import ssl
from unittest.mock import Mock

import pytest
import trio
import trustme
from hypothesis import given
from hypothesis import strategies as st
from trio.testing import memory_stream_pair

from raftlog.host import tls_context
from raftlog.host.server_names import NAMES_MAX, ServerNames, server_name
from raftlog.host.tls_context import Pem, TlsContext, TlsOptions, refresh
from raftlog.host.tls_session import TlsSession

AUTHORITY = trustme.CA()
A, B, WILDCARD, ADDRESS = "a.example.org", "b.example.org", "*.example.org", "192.0.2.1"


def pem(names):
    issued = AUTHORITY.issue_cert(*names, common_name="Kafka Broker")
    return issued.private_key_and_cert_chain_pem.bytes().decode()


def connect(context, host):
    """Shake hands in memory, a few bytes at a time, as a client that checks nothing."""
    careless = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    careless.check_hostname = False
    careless.verify_mode = ssl.CERT_NONE
    client = TlsSession(careless, server=False, host=host)
    server = TlsSession(context.current, server=True)
    for _ in range(2):
        client.shake_hands(server.take_output())
        data = client.take_output()
        done = [server.shake_hands(data[at : at + 50]) for at in range(0, len(data), 50)]
    assert done[-1]


@pytest.mark.parametrize(
    ("present", "new", "advertised", "asked", "blocking", "warned"),
    [
        ([A, B], [A], A, A, "", B),
        ([A, B], [A], B, None, B, ""),
        ([A, B], [A], A, B.upper(), B, ""),
        ([A, ADDRESS], [A], ADDRESS, None, ADDRESS, ""),
        ([A, ADDRESS], [A], A, None, ADDRESS, ""),
        ([A, "2001:db8::1"], [A], A, None, "2001:DB8:0:0:0:0:0:1", ""),
        ([A, "2001:db8::1"], ["2001:db8::1", A], A, None, "", ""),
        ([A, "kafka"], [A], A, None, "kafka", ""),
        ([A, B], [WILDCARD], A, B, "", ""),
        ([WILDCARD], [A], A, None, "", WILDCARD),
        ([WILDCARD], [A], A, B, B, ""),
        ([A], [A], ADDRESS, B, "", ""),
        (["admin@example.org"], [A], A, A, "", "Kafka Broker"),
    ],
)
def test_only_a_name_in_use_blocks(present, new, advertised, asked, blocking, warned, monkeypatch):
    log = Mock()
    monkeypatch.setattr(tls_context, "log", log)
    files = {"own.pem": pem(present)}
    options = TlsOptions("SSL", (Pem("own", "own.pem"),), Pem("trusted"), files.get)
    context = TlsContext(options, ssl.CERT_NONE)
    context.advertised_hosts = [advertised]
    connect(context, asked)
    for names in present, new:  # An ordinary renewal neither forgets names, nor adds any.
        before = context.current
        files["own.pem"] = pem(names)
        refresh([context])
    assert (context.current is before) == bool(context.problem) == bool(blocking)
    assert (f"not valid for {blocking};" in context.problem) == bool(blocking)
    assert "".join(call.kwargs["names"] for call in log.warning.call_args_list) == warned


def serving(*names):
    files = {"own.pem": pem(names)}
    options = TlsOptions("SSL", (Pem("own", "own.pem"),), Pem("trusted"), files.get)
    return TlsContext(options, ssl.CERT_NONE), files


def test_a_refused_renewal_is_adopted_once_changes_are_allowed():
    context, files = serving(A, B, ADDRESS)
    connect(context, B)
    files["own.pem"], before = pem([A]), context.current
    for is_allowed, remedy in (None, "restart"), (False, "set ssl.allow.san.changes=true"):
        context.allows_san_changes = is_allowed
        refresh([context])
        assert context.problem.endswith(remedy) and context.current is before
    context.allows_san_changes = True
    refresh([context])
    assert not context.problem and context.current is not before


async def test_the_names_of_a_server_on_trios_streams_count():
    """The admin port, the registry and the console are such servers."""
    context, files = serving(A, B)
    trusting = ssl.create_default_context()
    AUTHORITY.configure_trust(trusting)
    mine, theirs = memory_stream_pair()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.SSLStream(mine, context.current, server_side=True).do_handshake)
        nursery.start_soon(trio.SSLStream(theirs, trusting, server_hostname=B).do_handshake)
    files["own.pem"] = pem([A])
    refresh([context])
    assert f"not valid for {B};" in context.problem


def test_a_name_in_use_outlasts_many_others():
    names = ServerNames()
    for number in range(3 * NAMES_MAX):
        names.add(f"host{number}" if number % 10 else A)
    assert len(names.recent) == NAMES_MAX
    assert A in names.recent


@given(st.binary(max_size=200))
def test_no_bytes_make_the_parser_fail(rest):
    assert len(server_name(b"\x16\x03\x01\x02\x00" + bytes(42) + rest)) <= len(rest)
