"""The store in the real build. `make guards` makes it, and runs this file."""

import time
from urllib.request import urlopen

import grpc
import pytest

import metadata.blocking
from metadata.store.etcd import messages
from raftlog.launcher import compiled
from tests.installation.compiled_build import SEEDS, python, same_in_both
from tests.kits.store.served import free_address, served

WRITES = """
import cbor2
from metadata.store import operations as op
from metadata.store.auth.changes import ADD_USER, AddToken, ChangeAuth
from metadata.store.errors import Refused
from metadata.store.state.machine import StoreMachine, checked_write, encode_entry, encode_write
from raftlog.types import ZERO_POSITION

def changed(value):
    yield from (None, True, 1, -1, 2**63 - 1, 2**64 - 1, 0.5, b"a", "a", [], [0, 0], {})
    if type(value) is list:
        yield from (value[:-1], [*value, 0])
        for at, item in enumerate(value):
            yield from ([*value[:at], other, *value[at + 1 :]] for other in changed(item))

def apply(write):
    machine.apply(encode_entry([write]), ZERO_POSITION)

everything, put = op.Range(b"a", b"", modified=(1, 9)), op.Put(b"a", b"2", 7, True)
for operation in (
    op.Txn((op.Compare(b"a", None, 2, 1, 0),), (put, everything, op.Range(b"a")), ()),
    *(op.Put(b"a", b""), op.Delete(b"a", b"", True), op.Compact(2), op.OpenSession()),
    *(op.Grant(8, 5), op.Revoke(7), op.Expire([7]), op.FoundMembers([(1, bytes(16), "a:1")])),
    *(op.AddMember("a:1"), op.JoinMember("a:1", bytes(16)), op.RemoveMember(1, True)),
    *(op.UpdateMember(1, "a:2"), ChangeAuth(ADD_USER, "ann"), AddToken(bytes(32), "ann", 1, 0)),
):
    for fields in changed([1, 1, 0, op.as_lists(op.encode(operation)), ["ann", 1, True]]):
        machine, write = StoreMachine(), cbor2.dumps(fields)
        for each in (op.OpenSession(), op.Grant(7, 5), put):
            apply(encode_write(0, 1, 0, each))
        machine.on_answer = lambda *answer: print("applied", answer)
        try:
            checked_write(write, forwarded=True)
        except Refused as error:
            print("refused", repr(error))
        else:
            apply(write)
            StoreMachine().restore(b"".join(machine.snapshot()))
"""
DAMAGED = f"""
import random, structlog
from tests.fuzz import gateway, grpc, http2, snapshots
structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
choose = random.Random(1)
for target in (http2, grpc, gateway, snapshots):
    for seed in target.seeds():
        for damaged in range({1 + 2 * SEEDS}):
            data = bytearray(seed)
            if damaged:
                data[choose.randrange(1, len(data))] = choose.choice((0, 1, 2, 127, 128, 255))
            print(target.__name__, bool(target.run(bytes(data))))
"""
ENDLESS = """
from metadata.store.operations import Put
from metadata.store.state.machine import refuse_invalid
endless = []
endless.append(endless)
try:
    refuse_invalid(Put(b"a", endless))
except RecursionError:
    print("refused")
"""
PLAIN_ONLY = (
    "a_mutant_is_noticed",
    "unfinished_requests_have_a_limit",
    "a_client_that_takes_no_responses",
    "a_client_that_reads_no_answers",
    "a_long_deletion_is_one_revision",
    "restored_sessions_go_on",
    "the_session_least_recently_used",
    "compaction_goes_in_small_steps",
    "a_write_whose_response_fails",
    "a_fault_in_an_apply_is_fatal",
)
"""Tests that depend on replacing a method or a constant of a compiled module."""


def test_writes_with_wrong_types_are_applied_or_refused_alike():
    assert {line.split()[0] for line in same_in_both(WRITES)} == {"applied", "refused"}


def test_damaged_requests_and_files_are_taken_or_refused_alike():
    assert {line.split()[1] for line in same_in_both(DAMAGED)} == {"True", "False"}


def test_an_endless_value_does_not_overflow_the_stack():
    assert same_in_both(ENDLESS) == ["refused"]


def test_the_tests_of_the_store_pass():
    folders = ["tests/metadata/store", "--ignore=tests/metadata/store/host"]
    chosen = ["--randomly-seed=1", "-m", "not soak", "-k", f"not ({' or '.join(PLAIN_ONLY)})"]
    python("1", "-m", "pytest", "-p", "tests.installation.compiled_first", *chosen, *folders)


def test_a_member_has_keys_and_permissions_from_its_snapshot(tmp_path, monkeypatch):
    monkeypatch.setenv(compiled.VARIABLE, "1")
    directory, address, etcd = tmp_path / "store", free_address(), free_address()
    with served(directory, address), metadata.blocking.connect(address) as store:
        store.put("jobs/a", "old", lease=store.grant(600))
        store.put("jobs/a", "new")
        store.add_user("root", None)
        store.grant_role("root", "root")
        store.add_role("jobs")
        store.grant_permission("jobs", "readwrite", prefix="jobs/")
        store.add_user("alice", "secret")
        store.grant_role("alice", "jobs")
        store.enable_auth()
        deadline = time.monotonic() + 60
        while not any(b"alice" in file.read_bytes() for file in directory.rglob("snapshot")):
            assert time.monotonic() < deadline, "there is no snapshot with the users"
            time.sleep(0.05)

    with served(directory, address, "--etcd", etcd), grpc.insecure_channel(etcd) as channel:

        def call(path, request, response, token=""):
            method = channel.unary_unary(f"/etcdserverpb.{path}")
            headers = (("token", token),) if token else ()
            answer = method(request.SerializeToString(), 60, headers, wait_for_ready=True)
            return response.FromString(answer)

        credentials = messages.AuthenticateRequest(name="alice", password="secret")
        token = call("Auth/Authenticate", credentials, messages.AuthenticateResponse).token
        put = messages.PutRequest(key=b"jobs/a", prev_kv=True)
        assert call("KV/Put", put, messages.PutResponse, token).prev_kv.value == b"new"
        past = messages.RangeRequest(key=b"jobs/a", revision=2)
        assert call("KV/Range", past, messages.RangeResponse, token).kvs[0].value == b"old"
        with pytest.raises(grpc.RpcError, match="permission denied"):
            call("KV/Put", messages.PutRequest(key=b"other"), messages.PutResponse, token)
        with urlopen(f"http://{etcd}/metrics", timeout=60) as response:
            assert "quorate_compiled 1" in response.read().decode().splitlines()
