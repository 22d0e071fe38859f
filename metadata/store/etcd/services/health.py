"""Answers `/health`, `/livez`, `/readyz` and gRPC's `Health` as etcd 3.6 does."""

import json
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from metadata.store.etcd import messages
from metadata.store.etcd.alarms import CORRUPT_ALARM, NO_SPACE_ALARM
from metadata.store.etcd.call import FAILED, NOT_FOUND, EtcdCall, GrpcStatus, Method
from metadata.store.etcd.errors import TIMED_OUT, TOO_MANY_REQUESTS
from metadata.store.etcd.gateway.connection import HttpPage, Probe, Query
from metadata.store.etcd.gateway.responses import PLAIN
from metadata.store.etcd.messages import HealthCheckResponse, HealthListResponse
from metadata.store.etcd.services.backend import REQUEST_US, EtcdBackend
from raftlog.core import voters_of

CHECKS: Final = {
    "/livez": ("serializable_read",),
    "/readyz": ("data_corruption", "serializable_read", "linearizable_read", "non_learner"),
}
_ALARMS: Final = {NO_SPACE_ALARM: "NOSPACE", CORRUPT_ALARM: "CORRUPT"}
_PLACE: Final = "request store probe"

Show = Callable[[HttpPage], None]


def probes_of(backend: EtcdBackend) -> dict[str, Probe]:
    """Return the health probes by HTTP path. Each single check also has a path of its own."""
    probes: dict[str, Probe] = {"/health": partial(_health, backend)}
    for path, names in CHECKS.items():
        probes[path] = partial(_all_but_excluded, backend, path, names)
        probes |= {f"{path}/{name}": partial(_checks, backend, path, [name]) for name in names}
    return probes


def _health(backend: EtcdBackend, query: Query, show: Show) -> None:
    def answer(reason: str) -> None:
        fields: dict[str, Any] = {"health": "false" if reason else "true", "reason": reason}
        if faults := backend.member.recent_faults():
            fields["warnings"] = faults
        body = json.dumps(fields, separators=(",", ":")).encode()
        show(HttpPage(PLAIN, 503, body + b"\n") if reason else HttpPage(PLAIN, 200, body))

    raised = [_ALARMS[kind] for _, kind in backend.alarms.present()]
    alarms = [name for name in raised if name not in query.get("exclude", ())]
    if alarms:
        answer(f"ALARM {alarms[0]}")
    elif query.get("serializable", [""])[0] == "true":
        answer("")
    elif backend.member.replica.state.leader is None:
        answer("RAFT NO LEADER")
    else:
        _read(backend, show, lambda problem: answer(problem and f"RANGE ERROR:{problem}"))


def _all_but_excluded(
    backend: EtcdBackend, path: str, names: Sequence[str], query: Query, show: Show
) -> None:
    wanted = [each for each in names if each not in query.get("exclude", ())]
    _checks(backend, path, wanted, query, show)


def _checks(
    backend: EtcdBackend, path: str, names: Sequence[str], query: Query, show: Show
) -> None:
    def answer(read_problem: str) -> None:
        member = backend.member
        corrupt = any(kind == CORRUPT_ALARM for _, kind in backend.alarms.present())
        votes = member.me in voters_of(node.configuration)
        # A member that catches up is alive: another restart would not help it.
        is_behind = path == "/readyz" and member.reads.is_catching_up()
        problems = {
            "data_corruption": "alarm activated: CORRUPT" if corrupt else "",
            "serializable_read": "not caught up since the start" if is_behind else "",
            "linearizable_read": read_problem,
            "non_learner": "" if votes else "not supported for learner",
        }
        lines = "".join(
            f"[-]{name} failed: {problems[name]}\n" if problems[name] else f"[+]{name} ok\n"
            for name in names
        )
        if any(problems[name] for name in names):
            show(HttpPage(PLAIN, 503, f"{lines}\n".encode()))
        else:
            show(HttpPage(PLAIN, 200, f"{lines if 'verbose' in query else ''}ok\n".encode()))

    if backend.member.replica.offline_reason:
        show(HttpPage(PLAIN, 503, f"{backend.member.replica.offline_reason}\n".encode()))
        return
    node = backend.member.replica.group.node
    if "linearizable_read" in names:
        _read(backend, show, answer)
    else:
        answer("")


def _read(backend: EtcdBackend, show: Show, answer: Callable[[str], None]) -> None:
    """Try a linearizable read, and call `answer` with its error text, or "" on success."""
    pending, reads, boundary = backend.member.pending, backend.member.reads, backend.member.boundary

    def then(problem: str) -> None:
        if not boundary.run(_PLACE, answer, problem):
            boundary.run(_PLACE, show, HttpPage(PLAIN, 500, f"{FAILED.text}\n".encode()))

    if backend.overloaded:
        then(TOO_MANY_REQUESTS.text)
        return

    def current() -> None:
        if pending.end(number):
            then("")

    reads.confirm(current)
    number = pending.add(
        then, REQUEST_US, lambda: reads.forget(current), lambda: then(TIMED_OUT.text)
    )


def health_methods() -> list[Method]:
    """Return the methods of gRPC's service `Health`.

    A member that answers counts as serving, even without a majority. Only the empty service name,
    which stands for all services, is known.
    """
    serving = HealthCheckResponse(status="SERVING")

    def check(call: EtcdCall, request: Any) -> None:
        if request.service:
            call.end(GrpcStatus(NOT_FOUND, "unknown service"))
        else:
            call.reply(serving)

    def watch(call: EtcdCall, request: Any) -> None:
        call.send(HealthCheckResponse(status="SERVICE_UNKNOWN") if request.service else serving)

    def list_all(call: EtcdCall, request: Any) -> None:
        call.reply(HealthListResponse(statuses=[{"key": "", "value": serving}]))

    path = "/grpc.health.v1.Health/"
    return [
        Method(path + "Check", (), messages.HealthCheckRequest, check),
        Method(path + "Watch", (), messages.HealthCheckRequest, watch, many_responses=True),
        Method(path + "List", (), messages.HealthListRequest, list_all),
    ]
