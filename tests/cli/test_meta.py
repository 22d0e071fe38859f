"""`quorate meta` against a member that runs in this process, and one that is a process."""

import json
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import metadata.blocking
from cli.exits import ExitCode
from tests.kits.cli.runner import Result, Runner
from tests.kits.store.served import QUORATE, free_address, served


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Of a member that serves."""
    address = free_address()
    with metadata.blocking.open(tmp_path_factory.mktemp("store"), address):
        yield address


def test_a_command_that_prints_no_table_starts_without_rich(address: str) -> None:
    script = "import sys; from cli.main import main; print(main(), 'rich' in sys.modules)"
    command = [sys.executable, "-c", script, "meta", "del", "no-such-key", "-a", address]
    assert subprocess.check_output(command, text=True).splitlines()[-1] == "0 False"


class Meta:
    """The commands, asking that member."""

    def __init__(self, quorate: Runner) -> None:
        self._quorate = quorate

    def __call__(self, *arguments: str, stdin: bytes = b"") -> Result:
        return self._quorate("meta", *arguments, stdin=stdin)

    def json(self, *arguments: str) -> Any:
        """What a command that succeeds prints."""
        result = self(*arguments, "--output", "json")
        notes = [line for line in result.err.splitlines() if not line.startswith("store: ")]
        assert (result.code, notes) == (ExitCode.OK, [])
        return json.loads(result.out)


@pytest.fixture
def meta(quorate: Runner, address: str, monkeypatch: pytest.MonkeyPatch) -> Meta:
    monkeypatch.setenv("QUORATE_META", address)
    return Meta(quorate)


class TestKeys:
    def test_bytes_come_out_as_they_went_in(self, meta: Meta, address: str) -> None:
        data = bytes(range(256))
        assert meta("put", "bytes", "-", stdin=data).code == ExitCode.OK
        printed = subprocess.run(
            [*QUORATE, "get", "bytes", "-a", address], stdout=subprocess.PIPE, check=True
        )
        assert printed.stdout == data
        assert meta.json("get", "bytes")["value"].keys() == {"base64"}

    def test_a_range_is_listed_as_asked(self, meta: Meta) -> None:
        for name in ("a", "b", "c"):
            revision = meta.json("put", f"list/{name}", name)["revision"]
        meta("put", "list/a", "new\n")
        table = meta("range", "--prefix", "list/").out.splitlines()
        assert [line.split()[:2] for line in table[1:]] == [
            *(["list/a", r"new\n"], ["list/b", "b"], ["list/c", "c"])
        ]
        past = meta.json("range", "list/", "list/c", "--revision", str(revision))
        assert [row["value"] for row in past] == ["a", "b"]
        (first,) = meta.json("range", "--prefix", "list/", "--limit", "1", "--keys-only")
        assert "value" not in first
        assert meta.json("del", "--prefix", "list/") == {"deleted": 3}

    def test_a_key_that_is_not_there_is_a_failure(self, meta: Meta) -> None:
        result = meta("get", "nowhere")
        assert (result.code, result.err) == (ExitCode.FAILED, "quorate: no such key: nowhere\n")
        assert meta("del").code == ExitCode.USAGE
        assert meta("put", "", "x").code == ExitCode.USAGE

    def test_a_store_that_is_not_there_is_named(self, meta: Meta) -> None:
        result = meta("get", "a", "--address", "127.0.0.1:1,127.0.0.1:2", "-a", "[::1]:3")
        assert result.code == ExitCode.UNREACHABLE
        assert all(port in result.err for port in ("127.0.0.1:1", "127.0.0.1:2", "[::1]:3"))


class TestTransactions:
    def test_the_first_to_ask_is_the_one(self, meta: Meta) -> None:
        lines = ["if version boss = 0", "then put boss 'me too'", "else get boss"]
        assert meta.json("txn", *lines)["succeeded"]
        again = meta("txn", "-o", "json", stdin="\n".join(lines).encode())
        assert again.code == ExitCode.FAILED
        assert json.loads(again.out)["results"][0][0]["value"] == "me too"
        assert meta("txn", "if value boss != 'me too'", "else del boss").out.endswith("1 deleted\n")

    @pytest.mark.parametrize(
        "line", ["put a b", "if version a 0", "if version a = b", "then put 'a", "then get"]
    )
    def test_a_line_that_is_none_is_named(self, meta: Meta, line: str) -> None:
        result = meta("txn", line)
        assert result.code == ExitCode.USAGE
        assert line in result.err


def test_a_lease_is_kept_listed_and_revoked(meta: Meta) -> None:
    lease = meta("lease", "grant", "60").out.strip()
    meta("put", "leased", "", "--lease", lease)
    assert meta.json("lease", "keep-alive", lease, "--once")["left_s"] > 50
    rows = {row["lease"]: row for row in meta.json("lease", "list")}
    assert (rows[lease]["ttl"], rows[lease]["keys"]) == (60, 1)
    meta("lease", "revoke", lease)
    assert meta("get", "leased").code == ExitCode.FAILED
    assert meta("lease", "revoke", lease).code == ExitCode.FAILED


def test_a_dry_run_changes_nothing(meta: Meta, address: str) -> None:
    def preview(*words: str) -> Any:
        result = meta(*words, "--dry-run", "-o", "json")
        return json.loads(result.out or result.err.splitlines()[-1])

    lease = meta("lease", "grant", "60").out.strip()
    first = meta.json("put", "dry/a", "1", "--lease", lease)["revision"]
    last = meta.json("put", "dry/b", "2")["revision"]
    assert preview("del", "--prefix", "dry/") == {"would_delete": 2}
    assert preview("del", "dry/a") == {"would_delete": 1}
    assert preview("lease", "revoke", lease) == {"would_revoke": lease, "keys": 1}
    assert preview("compact", str(last)) == {"would_compact": last}
    assert preview("member", "update", address, "127.0.0.1:1") == {"would_update": address}
    for words in (("lease", "revoke", "1"), ("member", "remove", "127.0.0.1:1")):
        assert preview(*words)["error_kind"] == "not_found"
    assert meta("get", "dry/a", "--revision", str(first)).out == "1"
    assert meta.json("put", "dry/c", "3")["revision"] == last + 1
    meta("lease", "revoke", lease)
    meta("del", "--prefix", "dry/")


def test_the_past_can_be_forgotten(meta: Meta) -> None:
    first = meta.json("put", "key", "1")["revision"]
    second = meta.json("put", "key", "2")["revision"]
    assert meta("get", "key", "--revision", str(first)).out == "1"
    assert meta("compact", str(second)).code == 0
    assert "compacted" in meta("get", "key", "--revision", str(first)).err


class TestHolding:
    def test_the_command_finds_its_token_and_gives_its_code(self, meta: Meta) -> None:
        tokens = []
        for _ in range(2):
            result = meta("lock", "cron", "sh", "-c", "echo $QUORATE_LOCK_TOKEN; exit 7")
            assert result.code == 7
            tokens.append(int(result.out))
        assert tokens[0] < tokens[1]
        assert meta("lock", "cron", "--", "sh", "-c", "exit 7").code == 7
        assert meta("lock", "cron", "--ttl", "5", "--", "sh", "-c", "exit 7").code == 7
        assert meta("lock", "cron", "--ttl", "5", "sh", "-c", "exit 7").code == 7
        assert meta("lock", "cron", "--tll", "5", "true").code == ExitCode.USAGE
        assert meta("lock", "cron", "no-such-program").code == ExitCode.PRECONDITION
        assert meta("lock", "--tll", "5", "cron").code == ExitCode.USAGE

    def test_the_command_ends_with_its_lock(self, tmp_path: Path) -> None:
        """It is asked to, does not listen, and would go on for ever."""
        script = "trap 'echo asked' TERM; echo held; while :; do sleep 0.1; done"
        address = free_address()
        with served(tmp_path / "store", address) as member:
            command = ["lock", "-a", address, "--ttl", "2", "cron", "sh", "-c", script]
            with subprocess.Popen([*QUORATE, *command], stdout=subprocess.PIPE) as holder:
                assert holder.stdout is not None
                assert holder.stdout.readline() == b"held\n"
                member.send_signal(signal.SIGSTOP)
                assert holder.stdout.readline() == b"asked\n"
                assert holder.wait(30) == ExitCode.FAILED
            member.send_signal(signal.SIGCONT)

    def test_who_leads_is_shown(self, meta: Meta) -> None:
        assert meta("elect", "--show", "boss").code == ExitCode.FAILED
        inner = " ".join([*QUORATE, "elect", "--show", "boss"])
        assert meta("elect", "--value", "it is me", "boss", "sh", "-c", inner).out == "it is me\n"
        assert meta("lock", "boss", "sh", "-c", inner).out == f"{socket.gethostname()}\n"


def test_changes_are_printed_as_they_come(meta: Meta) -> None:
    revision = meta.json("put", "watched", "1")["revision"]
    arguments = ["watch", "watched", "--after", str(revision - 1), "-o", "json"]
    with subprocess.Popen([*QUORATE, *arguments], stdout=subprocess.PIPE, text=True) as watcher:
        assert watcher.stdout is not None
        assert json.loads(watcher.stdout.readline())["value"] == "1"
        meta("del", "watched")
        event = json.loads(watcher.stdout.readline())
        assert (event["revision"], event["value"]) == (revision + 1, None)
        watcher.stdout.close()  # nothing more changes, and it ends all the same
        assert watcher.wait(30) == ExitCode.FAILED


def test_members_that_do_not_answer_are_told_of(meta: Meta, address: str) -> None:
    (row,) = meta.json("status")
    assert (row["address"], row["member"], row["leader"], row["error"]) == (address, 1, 1, None)
    result = meta("status", "-a", address, "-a", "127.0.0.1:1", "-o", "json")
    assert result.code == ExitCode.FAILED
    assert [row["error"] is None for row in json.loads(result.out)] == [True, False]


def test_a_secret_keeps_others_out(
    quorate: Runner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    address = free_address()
    monkeypatch.setenv("QUORATE_META_SECRET", "a long one")
    known_by = "store.example:7001"  # as behind NAT, where nothing on this machine has its address
    with served(tmp_path / "store", known_by, "--listen", address):
        assert quorate("meta", "put", "a", "b", "-a", address).code == ExitCode.OK
        monkeypatch.delenv("QUORATE_META_SECRET")
        result = quorate("meta", "get", "a", "-a", address)
        assert (result.code, "set QUORATE_META_SECRET" in result.err) == (
            ExitCode.UNREACHABLE,
            True,
        )
        assert "--address" not in result.err


def test_a_member_joins_and_is_removed(quorate: Runner, tmp_path: Path) -> None:
    first, second = sorted([free_address(), free_address()])

    def member(*arguments: str) -> Result:
        return quorate("meta", "member", *arguments, "-a", first, "-o", "json")

    with served(tmp_path / "1", first):
        assert json.loads(member("add", second).out) == {"added": second}
        command = [*QUORATE, "serve", "-d", str(tmp_path / "2"), "-a", second, "-p", first]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as other:
            assert other.stdout is not None
            assert other.stdout.readline() == f"serving at {second}\n".encode()
            assert [each["address"] for each in json.loads(member("list").out)] == [first, second]
            assert member("remove", second).code == ExitCode.OK
            assert other.wait(30) == ExitCode.PRECONDITION
        assert member("replace", second).code == ExitCode.FAILED


def test_a_restored_store_is_served_until_sigterm(meta: Meta, tmp_path: Path) -> None:
    meta("put", "saved", "yes")
    file, new, address = str(tmp_path / "file"), tmp_path / "new", free_address()
    assert meta.json("snapshot", "save", file)["bytes"] > 0
    restore = ["snapshot", "restore", file, "-d", str(new), "-a", address]
    assert meta(*restore).code == ExitCode.OK
    assert meta(*restore).code == ExitCode.PRECONDITION
    with served(new, address):
        assert meta("get", "saved", "-a", address).out == "yes"


def test_a_restore_with_a_bump_keeps_revisions_short(meta: Meta, tmp_path: Path) -> None:
    saved = meta.json("put", "saved", "yes")["revision"]
    file, new, address = str(tmp_path / "file"), tmp_path / "new", free_address()
    meta("snapshot", "save", file)
    done = meta("snapshot", "restore", file, "-d", str(new), "-a", address, "--bump-revision=1000")
    assert done.code == ExitCode.OK and "lock tokens can repeat" in done.err
    with served(new, address):
        assert meta.json("put", "next", "yes", "-a", address)["revision"] == saved + 1001
