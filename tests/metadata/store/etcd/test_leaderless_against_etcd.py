"""Every method at a member that has lost its majority, in etcd and in the store."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import cache
from http.client import HTTPConnection

import grpc
import pytest
from google.protobuf.json_format import MessageToJson

from metadata import blocking
from metadata.store.etcd.client_urls import ClientUrls
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.table import methods_of
from raftlog import free_ports
from tests.kits.live.waiting import wait_for
from tests.kits.store import real_etcd as etcd
from tests.kits.store.virtual import VirtualStore

pytestmark = [pytest.mark.live, pytest.mark.guard]

PATIENCE_S = 60
WAIT_S = 15
"""Both servers give up a request after 7 s."""
ANSWERED, NO_LEADER, WAITS = "answered", "etcdserver: no leader", "waits, or times out"
UNKNOWN = "no such method"
LEADER = {"leader": {"name": b"e", "key": b"e/1", "rev": 1, "lease": 1}}
FIELDS = {
    **{name: {"key": b"a"} for name in ("Range", "Put", "DeleteRange", "Unlock")},
    **{name: {"name": b"e"} for name in ("Lock", "Campaign", "Leader", "Observe")},
    **{name: {"ID": 1} for name in ("LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive")},
    **{name: {"name": "u", "password": "p"} for name in ("UserAdd", "UserChangePassword")},
    **{name: {"name": "u"} for name in ("UserGet", "UserDelete", "RoleAdd")},
    **dict.fromkeys(("Proclaim", "Resign"), LEADER),
    "Range serializable": {"key": b"a", "serializable": True},
    "Txn": {"success": [{"request_put": {"key": b"a"}}]},
    "Txn serializable": {"success": [{"request_range": {"key": b"a", "serializable": True}}]},
    "Watch": {"create_request": {"key": b"a"}},
    "LeaseGrant": {"TTL": 60},
    "MemberList linearizable": {"linearizable": True},
    "RoleGrantPermission": {"name": "r", "perm": {"key": b"a"}},
}
"""The requests that are not empty. A word after the method's name marks a variant."""
DIFFERENT = {
    "Alarm": ANSWERED,  # Alarms are not in the log.
    "LeaseLeases": WAITS,  # etcd answers with what may be stale.
    "MemberAdd": WAITS,  # etcd refuses while any member is missing.
    "Observe": WAITS,  # etcd ends the stream without an error.
    "Snapshot": WAITS,  # etcd sends what may be stale.
    **dict.fromkeys(
        ("MemberPromote", "MemberRemove", "MemberUpdate"), "etcdserver: member not found"
    ),
}
"""What the store does instead, if the call does not require a leader."""
NEWER = {("HashKV", "JSON"), ("HealthList", "gRPC")}
"""etcd 3.5.1 lacks these."""


@cache
def methods():
    """Return the methods that a member serves, by name."""
    member = VirtualStore(1).members[1]
    return {
        ("Health" if "health" in each.path else "") + each.path.split("/")[-1]: each
        for each in methods_of(EtcdBackend(member, ""), ClientUrls(member, ""))
    }


def over_grpc(channel, case, requires_leader, *, opened=None):
    """Return the first outcome. With the event `opened`, return how the stream ends instead."""
    method = methods()[case.split()[0]]
    ended = threading.Event()

    def requests():
        if not case.endswith("silent"):
            yield method.request(**FIELDS.get(case, {})).SerializeToString()
        if method.many_requests:
            ended.wait()

    responses = channel.stream_stream(method.path)(
        requests(),
        metadata=[("hasleader", "true")] * requires_leader,
        timeout=PATIENCE_S if opened else WAIT_S,
    )
    try:
        for _ in responses:
            if opened is None:
                return ANSWERED
            opened.set()
    except grpc.RpcError as error:
        if error.code() == grpc.StatusCode.UNIMPLEMENTED:
            return UNKNOWN
        return WAITS if error.code() == grpc.StatusCode.DEADLINE_EXCEEDED else kind(error.details())
    finally:
        ended.set()
        responses.cancel()
    return "ended"


def over_json(port, case, requires_leader, *, opened=None):
    method = methods()[case.split()[0]]
    body = MessageToJson(method.request(**FIELDS.get(case, {})), preserving_proto_field_name=True)
    headers = {"Grpc-Metadata-hasleader": "true"} if requires_leader else {}
    with closing(HTTPConnection("127.0.0.1", port, PATIENCE_S if opened else WAIT_S)) as http:
        try:
            http.request("POST", method.routes[0], body, headers)
            response = http.getresponse()
            if response.getheader("Content-Type") != "application/json":
                return UNKNOWN
            for answer in map(json.loads, response):
                error = answer["error"] if type(answer.get("error")) is dict else answer
                if "message" in error:
                    return kind(error["message"])
                if opened is None:
                    return ANSWERED
                opened.set()
        except TimeoutError:
            return WAITS
    return "ended"


def kind(error):
    return WAITS if "timed out" in error or "deadline exceeded" in error else error


def outcomes(port, lose_majority):
    """Return the outcome by case, transport, and whether the call requires a leader."""
    with (
        grpc.insecure_channel(f"127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)]) as channel,
        ThreadPoolExecutor(300) as pool,
    ):
        transports = {"gRPC": (over_grpc, channel), "JSON": (over_json, port)}
        assert over_grpc(channel, "Campaign", False) == ANSWERED
        calls = {}
        for name, transport in transports.items():
            for case in ("Watch", "Observe", *["LeaseKeepAlive"] * (name == "gRPC")):
                opened = threading.Event()
                call = pool.submit(*transport, case, True, opened=opened)
                calls[f"{case} open before", name, True] = call
                assert opened.wait(PATIENCE_S), call
        lose_majority()
        wait_for(lambda: all(each.done() for each in calls.values()), PATIENCE_S, "streams to end")
        calls["Watch silent", "gRPC", True] = pool.submit(over_grpc, channel, "Watch silent", True)
        for case in {*methods(), *FIELDS}:
            for name in transports if methods()[case.split()[0]].routes else ["gRPC"]:
                for required in (False, True):
                    calls[case, name, required] = pool.submit(*transports[name], case, required)
        return {key: call.result() for key, call in calls.items()}


def of_etcd(folder, pool):
    first, second = (f"http://127.0.0.1:{port}" for port in free_ports.pick(2))

    def start(stack, name, url):
        (folder / name).mkdir()
        flags = [f"--name={name}", f"--initial-cluster=a={first},b={second}", "--bcrypt-cost=4"]
        flags += [f"--listen-peer-urls={url}", f"--initial-advertise-peer-urls={url}"]
        return stack.enter_context(etcd.running(folder / name, etcd.PROGRAM, *flags))

    with ExitStack() as survivor, ExitStack() as lost:
        member, _ = pool.map(start, (survivor, lost), "ab", (first, second))
        return outcomes(member.port, lost.close)


def of_the_store(folder, pool):
    peers = [f"127.0.0.1:{port}" for port in free_ports.pick(2)]
    member, lost = pool.map(lambda own: blocking.open(folder / own, own, peers, sync=False), peers)
    with member, lost:
        member.count()
        return outcomes(int(member.serve_etcd(0).rpartition(":")[2]), lost.close)


def test_every_method_ends_as_in_etcd(tmp_path, monkeypatch):
    assert "Put" in methods()  # before the threads, which must not simulate side by side
    new_member = f"http://127.0.0.1:{free_ports.pick(1)[0]}"
    monkeypatch.setitem(FIELDS, "MemberAdd", {"peerURLs": [new_member]})
    with ThreadPoolExecutor(6) as pool:
        theirs, ours = pool.map(lambda run: run(tmp_path, pool), (of_etcd, of_the_store))
    for case, transport, required in theirs:
        if (case, transport) in NEWER:
            theirs[case, transport, required] = NO_LEADER if required else ANSWERED
        elif case in DIFFERENT and not required:
            theirs[case, transport, required] = DIFFERENT[case]
    assert ours == theirs
    assert {outcome for (_, _, required), outcome in ours.items() if required} == {NO_LEADER}
