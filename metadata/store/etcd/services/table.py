"""All methods of etcd's API, with their paths in gRPC and in the JSON gateway."""

from collections.abc import Callable
from typing import Any

from metadata.store.etcd import messages
from metadata.store.etcd.call import Method, Serve
from metadata.store.etcd.client_urls import ClientUrls
from metadata.store.etcd.services.admission import RequestAdmission
from metadata.store.etcd.services.auth import AuthService
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.cluster import ClusterService
from metadata.store.etcd.services.health import health_methods
from metadata.store.etcd.services.keys import KeyService
from metadata.store.etcd.services.leases import LeaseService
from metadata.store.etcd.services.locks import ElectionService, LockService
from metadata.store.etcd.services.maintenance import MaintenanceService
from metadata.store.etcd.services.watches import WatchService
from metadata.store.metrics.calls import CallCounters


def methods_of(
    backend: EtcdBackend, urls: ClientUrls, watches: WatchService | None = None
) -> list[Method]:
    """Return all methods that one member serves, each with its access check and its counters."""
    methods = [
        *_key_methods(backend, watches or WatchService(backend)),
        *_lease_methods(backend),
        *_lock_methods(backend),
        *_cluster_methods(backend, urls),
        *_maintenance_methods(backend),
        *_auth_methods(backend),
        *health_methods(),
    ]
    return [_counted(backend, each) for each in map(RequestAdmission(backend).checked, methods)]


def _counted(backend: EtcdBackend, method: Method) -> Method:
    new = CallCounters(backend.member.reactor.now_us, method.many_requests, method.many_responses)
    return method._replace(counters=backend.member.calls.setdefault(method.path, new))


def _service(name: str, route: str) -> Callable[..., Method]:
    """Return a function that builds the `Method` entries of one gRPC service."""

    def method(
        rpc: str, path: str, request: str, serve: Serve, *others: str, **streams: Any
    ) -> Method:
        routes = (f"/v3/{route}{path}", *others)
        return Method(f"/{name}/{rpc}", routes, getattr(messages, request), serve, **streams)

    return method


def _key_methods(backend: EtcdBackend, watches: WatchService) -> list[Method]:
    keys = KeyService(backend)
    kv, watch = _service("etcdserverpb.KV", "kv/"), _service("etcdserverpb.Watch", "watch")
    return [
        kv("Range", "range", "RangeRequest", keys.range),
        kv("Put", "put", "PutRequest", keys.put),
        kv("DeleteRange", "deleterange", "DeleteRangeRequest", keys.delete),
        kv("Txn", "txn", "TxnRequest", keys.txn),
        kv("Compact", "compaction", "CompactionRequest", keys.compact),
        watch("Watch", "", "WatchRequest", watches.watch, many_requests=True, many_responses=True),
    ]


def _lease_methods(backend: EtcdBackend) -> list[Method]:
    leases, lease = LeaseService(backend), _service("etcdserverpb.Lease", "lease/")
    old = "/v3/kv/lease/"
    both = {"many_requests": True, "many_responses": True}
    return [
        lease("LeaseGrant", "grant", "LeaseGrantRequest", leases.grant),
        lease("LeaseRevoke", "revoke", "LeaseRevokeRequest", leases.revoke, old + "revoke"),
        lease("LeaseKeepAlive", "keepalive", "LeaseKeepAliveRequest", leases.keep_alive, **both),
        lease(
            *("LeaseTimeToLive", "timetolive", "LeaseTimeToLiveRequest"),
            *(leases.time_to_live, old + "timetolive"),
        ),
        lease("LeaseLeases", "leases", "LeaseLeasesRequest", leases.list, old + "leases"),
    ]


def _lock_methods(backend: EtcdBackend) -> list[Method]:
    locks, elections = LockService(backend), ElectionService(backend)
    lock, election = (
        _service("v3lockpb.Lock", "lock/"),
        _service("v3electionpb.Election", "election/"),
    )
    return [
        lock("Lock", "lock", "LockRequest", locks.lock),
        lock("Unlock", "unlock", "UnlockRequest", locks.unlock),
        election("Campaign", "campaign", "CampaignRequest", elections.campaign),
        election("Proclaim", "proclaim", "ProclaimRequest", elections.proclaim),
        election("Leader", "leader", "LeaderRequest", elections.leader),
        election("Observe", "observe", "LeaderRequest", elections.observe, many_responses=True),
        election("Resign", "resign", "ResignRequest", elections.resign),
    ]


def _cluster_methods(backend: EtcdBackend, urls: ClientUrls) -> list[Method]:
    members = ClusterService(backend, urls)
    cluster = _service("etcdserverpb.Cluster", "cluster/member/")
    return [
        cluster("MemberAdd", "add", "MemberAddRequest", members.add),
        cluster("MemberRemove", "remove", "MemberRemoveRequest", members.remove),
        cluster("MemberUpdate", "update", "MemberUpdateRequest", members.update),
        cluster("MemberList", "list", "MemberListRequest", members.list),
        cluster("MemberPromote", "promote", "MemberPromoteRequest", members.promote),
    ]


def _maintenance_methods(backend: EtcdBackend) -> list[Method]:
    store = MaintenanceService(backend)
    method = _service("etcdserverpb.Maintenance", "maintenance/")
    return [
        method("Alarm", "alarm", "AlarmRequest", store.alarm),
        method("Status", "status", "StatusRequest", store.status),
        method("Defragment", "defragment", "DefragmentRequest", store.defragment),
        method("Hash", "hash", "HashRequest", store.hash),
        method("HashKV", "hashkv", "HashKVRequest", store.hash_kv),
        method("Snapshot", "snapshot", "SnapshotRequest", store.snapshot, many_responses=True),
        method("MoveLeader", "transfer-leadership", "MoveLeaderRequest", store.move_leader),
    ]


def _auth_methods(backend: EtcdBackend) -> list[Method]:
    auth, method = AuthService(backend), _service("etcdserverpb.Auth", "auth/")
    rows = (
        ("AuthEnable", "enable", auth.enable),
        ("AuthDisable", "disable", auth.disable),
        ("AuthStatus", "status", auth.status),
        ("Authenticate", "authenticate", auth.authenticate),
        ("UserAdd", "user/add", auth.add_user),
        ("UserGet", "user/get", auth.get_user),
        ("UserList", "user/list", auth.list_users),
        ("UserDelete", "user/delete", auth.delete_user),
        ("UserChangePassword", "user/changepw", auth.change_password),
        ("UserGrantRole", "user/grant", auth.grant_role),
        ("UserRevokeRole", "user/revoke", auth.revoke_role),
        ("RoleAdd", "role/add", auth.add_role),
        ("RoleGet", "role/get", auth.get_role),
        ("RoleList", "role/list", auth.list_roles),
        ("RoleDelete", "role/delete", auth.delete_role),
        ("RoleGrantPermission", "role/grant", auth.grant_permission),
        ("RoleRevokePermission", "role/revoke", auth.revoke_permission),
    )
    return [
        method(rpc, path, f"Auth{rpc.removeprefix('Auth')}Request", serve)
        for rpc, path, serve in rows
    ]
