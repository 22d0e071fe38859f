"""Authentication over sockets: the library, the commands, and the gateway."""

import io
import json
import ssl
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

import pytest

import metadata.blocking
from cli.main import main
from metadata import LoginFailed, LoginRequired, Permission, PermissionDenied, blocking
from tests.kits.store.certificates import Certificates
from tests.metadata.store.security.addresses import addresses

pytestmark = pytest.mark.live


def secure(store: blocking.Store) -> None:
    store.add_user("root", "root's")
    store.grant_role("root", "root")
    store.add_user("alice", "alice's")
    store.add_role("jobs")
    store.grant_permission("jobs", "readwrite", prefix="jobs/")
    store.grant_role("alice", "jobs")
    store.enable_auth()


def test_a_client_authenticates_whenever_it_has_to(tmp_path: Path) -> None:
    (address,) = addresses(1)
    with blocking.connect(address, user="alice", password="alice's", timeout=60) as alice:
        with blocking.open(tmp_path / "old", address, timeout=60) as member:
            alice.put("before", "1")
            with alice.watch(prefix="jobs/") as events:
                secure(member)
                alice.put("jobs/1", "1")
                assert next(events).key == b"jobs/1"
            with alice.lock("jobs/lock"), pytest.raises(PermissionDenied, match="may not read"):
                alice.get("before")
            assert alice.permissions("jobs") == [Permission("readwrite", b"jobs/", b"jobs0")]
            with blocking.connect(address, timeout=60) as nobody, pytest.raises(LoginRequired):
                nobody.put("jobs/2", "1")
            member.save(tmp_path / "saved")
        metadata.restore(tmp_path / "saved", tmp_path / "new", address)
        with blocking.open(tmp_path / "new", address, timeout=60) as member:
            assert member.auth_enabled()
            assert alice.count(prefix="jobs/") == 1
            alice.put("jobs/2", "1")
            member.set_password("alice", "another")
            with pytest.raises(LoginFailed):
                alice.put("jobs/3", "1")


def test_a_certificate_names_the_user_on_both_ports(tmp_path: Path) -> None:
    (address,), certificates = addresses(1), Certificates(tmp_path / "certificates")
    tls, context = certificates.client("alice"), ssl.create_default_context(cafile=certificates.ca)
    context.load_cert_chain(tls.cert_file, tls.key_file)
    with blocking.open(
        tmp_path / "m", address, tls=certificates.member(client_cert_auth=True), timeout=60
    ) as member:
        secure(member)
        with blocking.connect(address, tls=tls, timeout=60) as alice:
            alice.put("jobs/1", "1")
            with pytest.raises(PermissionDenied):
                alice.users()
        with blocking.connect(address, tls=tls, user="root", password="root's", timeout=60) as root:
            assert root.users() == ["alice", "root"]
        host = member.serve_etcd(0).removeprefix("https://")

        def post(path: str, token: str = "", **fields: Any) -> Any:
            with closing(HTTPSConnection(host, context=context)) as connection:
                connection.request(
                    "POST", f"/v3/auth/{path}", json.dumps(fields), {"Authorization": token}
                )
                return json.load(connection.getresponse())

        assert post("user/get", name="alice")["roles"] == ["jobs"]
        assert post("user/list")["code"] == 7
        token = post("authenticate", name="root", password="root's")["token"]
        assert post("user/list", token)["users"] == ["alice", "root"]


def test_authentication_is_refused_where_anybody_can_be_a_member(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("metadata.store.host.opening.is_loopback", lambda host: False)
    (address,) = addresses(1)
    with blocking.open(tmp_path, address, secret="all", timeout=60) as member:
        with pytest.raises(metadata.InvalidRequest, match="peer_secret"):
            secure(member)
    with blocking.open(
        tmp_path, address, secret="all", peer_secret="members", timeout=60
    ) as member:
        member.enable_auth()


def test_the_commands_manage_users(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    monkeypatch.setattr("cli.commands.meta.connecting.configure_at_first_line", lambda *_: None)
    (address,) = addresses(1)

    def run(line: str, given: str = "", code: int = 0) -> Any:
        arguments = [*line.split(), "-a", address, "--timeout", "60", "--output", "json"]
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(given.encode())))
        found = main(["meta", *arguments])
        out, err = capsys.readouterr()
        assert found == code, err
        return err if code else json.loads(out)

    with blocking.open(tmp_path, address):
        assert "add the user root" in run("auth enable", code=1)
        run("user add root", "r:1\n")
        run("auth enable")
        assert "give --user" in run("user list", code=1)
        assert "QUORATE_META_PASSWORD" in run("user list --user root", code=2)
        assert "is wrong" in run("user list --user root:r", code=1)
        monkeypatch.setenv("QUORATE_META_USER", "root")
        monkeypatch.setenv("QUORATE_META_PASSWORD", "r:1")
        assert "72 bytes" in run("user add bob", "é" * 37, code=1)
        for line in ("user add bob", "role add r", "user grant-role bob r", "user passwd bob"):
            run(line, "b\n")
        for where in ("a", "b c", "--prefix d", "x --from-key"):
            run(f"role grant-permission r read {where}")
        for line in ("role revoke-permission r b c", "user revoke-role bob r"):
            run(f"{line} --dry-run")
        assert run("user delete bob --dry-run") == {"would_delete": "bob", "roles": ["r"]}
        assert run("role delete r --dry-run") == {"would_delete": "r", "permissions": 4}
        for line in ("role revoke-permission r b d", "user revoke-role bob s", "user delete eve"):
            assert '"not_found"' in run(line, code=1)
            assert '"not_found"' in run(f"{line} --dry-run", code=1)
        assert '"denied"' in run("get c --user bob:b", code=1)
        run("role revoke-permission r b c")
        found = [(each["key"], each["end"]) for each in run("role get r --user bob:b")]
        assert found == [("a", None), ("d", "e"), ("x", "")]
        assert "may not write" in run("put a 1 --user bob:b", code=1)
        assert run("status --user bob:b")[0]["error"] is None
        assert run("user get bob") == run("role list") == [{"role": "r"}]
        for line in ("user revoke-role bob r", "role delete r", "user delete bob", "auth disable"):
            run(line)
        assert (run("auth status"), run("user list")) == ({"enabled": False}, [{"user": "root"}])
