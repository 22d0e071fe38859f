"""Checks that a caller may use a method: by its user while authentication is enabled, and
otherwise by whether its port refuses it.

Permissions on keys are checked later: by the services when they read, and when writes are applied.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from metadata.store.auth.permissions import RequiredAccess
from metadata.store.errors import LoginRequired
from metadata.store.etcd.call import (
    PERMISSION_DENIED,
    REQUEST_BYTES_MAX,
    EtcdCall,
    GrpcStatus,
    Method,
    Serve,
)
from metadata.store.etcd.errors import TOO_MANY_REQUESTS
from metadata.store.etcd.services.backend import EtcdBackend, Rejected, end_for, guarded
from metadata.store.etcd.services.leader_requirement import LeaderRequirement

HEALTH: Final = "grpc.health.v1.Health"
NEEDS: Final = {
    "etcdserverpb.KV": dict.fromkeys(("Range", "Put", "DeleteRange", "Txn"), RequiredAccess.USER),
    "etcdserverpb.Cluster": {"MemberList": RequiredAccess.USER},
    "etcdserverpb.Maintenance": dict.fromkeys(("Status", "Alarm"), RequiredAccess.USER),
    "etcdserverpb.Auth": {
        "Authenticate": RequiredAccess.NOTHING,
        "UserGet": RequiredAccess.USER,
        "RoleGet": RequiredAccess.USER,
    },
}
"""The access that a caller needs, by gRPC service and method. OF_SERVICES has defaults for whole
services. A method that neither table covers requires the role root."""
OF_SERVICES: Final = {
    "etcdserverpb.Watch": RequiredAccess.NOTHING,  # it refuses single watches instead
    HEALTH: RequiredAccess.NOTHING,
    "etcdserverpb.Lease": RequiredAccess.USER,
    "v3lockpb.Lock": RequiredAccess.USER,
    "v3electionpb.Election": RequiredAccess.USER,
}
_OVERHEAD_BYTES: Final = 1024


def need_of(path: str) -> RequiredAccess:
    """Return the access that a caller needs for the method with this gRPC path."""
    _, service, name = path.split("/")
    return NEEDS.get(service, {}).get(name, OF_SERVICES.get(service, RequiredAccess.ROOT))


class RequestAdmission:
    """Authenticates and authorizes every etcd request to one member."""

    def __init__(self, backend: EtcdBackend) -> None:
        self._backend = backend
        self._authenticator = backend.member.authenticator
        self._leader = LeaderRequirement(backend.member)

    def checked(self, method: Method) -> Method:
        """Wrap a method so that it checks the caller's access, and turns exceptions into errors."""
        auth, need, serve = self._backend.auth, need_of(method.path), method.serve
        contain = partial(self._backend.member.boundary.contain, f"request {method.path[1:]}")
        require_leader = partial(self._leader.admit, is_stream=method.many_responses)
        is_probe = method.path.startswith(f"/{HEALTH}/")
        admitted = serve if is_probe else partial(self._unless_refused, serve)

        def check(call: EtcdCall, request: Any) -> None:
            call.need, call.contain = need, contain
            try:
                if call.requires_leader and not require_leader(call):
                    return
                if auth.enabled or call.token or (call.refusal and not is_probe):
                    self._admit(call, request, admitted)
                else:
                    serve(call, request)
            except Exception as error:
                end_for(call, error)

        return method._replace(serve=check, require_leader=require_leader)

    def _admit(self, call: EtcdCall, request: Any, serve: Serve) -> None:
        if type(call.state) is _Held:
            call.state.add(request)
        elif call.state is None and self._is_behind(call):
            held = _Held(call, lambda each: self._serve(call, each, serve))
            held.add(request)
            self._backend.when_current(call, held.release)
        else:
            self._serve(call, request, serve)

    def _is_behind(self, call: EtcdCall) -> bool:
        """Return whether entries that this member has yet to apply may admit the caller."""
        is_refused = bool(call.refusal) and not self._backend.auth.enabled
        if is_refused and self._backend.member.reads.is_catching_up():
            return True
        return self._authenticator.is_ahead(call.token)

    def _unless_refused(self, serve: Serve, call: EtcdCall, request: Any) -> None:
        if call.refusal and not self._backend.auth.enabled:
            raise Rejected(GrpcStatus(PERMISSION_DENIED, f"etcdserver: {call.refusal}"))
        serve(call, request)

    def _serve(self, call: EtcdCall, request: Any, serve: Serve) -> None:
        if call.user is not None and call.token:
            with suppress(LoginRequired):  # a stream keeps its token in use, and outlives it
                self._authenticator.user_of(call.token)
        self._backend.admit(call)
        serve(call, request)


class _Held:
    """Holds a call's requests until this member has applied the entry that made its token, or
    enabled authentication. Other members are further ahead in the log.
    """

    def __init__(self, call: EtcdCall, serve: Callable[[Any], None]) -> None:
        self._call = call
        self._serve = guarded(lambda call, request: serve(request))
        self._requests: list[Any] = []
        self._bytes = 0
        self._last = False
        call.state, call.on_last_request = self, self._end

    def add(self, request: Any) -> None:
        """Queue one more request of a call that waits until this member knows its authentication
        token. Raise Rejected if the queue has too many bytes already."""
        if self._bytes > REQUEST_BYTES_MAX:
            raise Rejected(TOO_MANY_REQUESTS)
        self._bytes += request.ByteSize() + _OVERHEAD_BYTES
        self._requests.append(request)

    def _end(self) -> None:
        self._last = True

    def release(self) -> None:
        """Serve the held requests in the order of their arrival."""
        call = self._call
        call.state, call.on_last_request = None, lambda: None
        for request in self._requests:
            if not call.ended:
                self._serve(call, request)
        if self._last and not call.ended:
            call.on_last_request()
