"""A password encrypts the traffic between members."""

import hashlib

import pytest

import metadata.blocking
from metadata.store.host.password_certificate import derive
from metadata.syncobj.batteries import ReplDict
from raftlog.host.mesh import Mesh
from raftlog.host.tls_socket import TlsSocket
from tests.metadata.syncobj.conftest import PATIENCE_S, two_members

pytestmark = pytest.mark.live


def test_every_release_derives_the_same_certificate():
    _, certificate = derive("long and random")
    assert (
        hashlib.sha256(certificate.encode()).hexdigest()[:32] == "25c64a1ba78218ec3cb2aec210c43631"
    )
    assert derive("another")[1] != certificate


def test_members_use_tls_and_clients_the_password(monkeypatch):
    kinds, serve, values = set(), Mesh._serve, ReplDict()

    async def noting(mesh, sock, theirs):
        kinds.add(type(sock))
        await serve(mesh, sock, theirs)

    monkeypatch.setattr(Mesh, "_serve", noting)
    with two_members(lambda: values, ReplDict, password=b"long and random") as (first, _):
        values.set("key", "value", sync=True, timeout=PATIENCE_S)
        address = first.selfNode.address
        with metadata.blocking.connect(address, secret="long and random", timeout=60) as client:
            assert len(client.members()) == 2
    assert kinds == {TlsSocket}
