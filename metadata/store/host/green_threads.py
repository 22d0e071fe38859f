"""Refuses to run in a process that gevent or eventlet has patched, where trio would crash or
hang."""

import sys
from typing import Final

from raftlog.errors import Misconfigured

_PATCHERS: Final = (
    ("gevent.monkey", "is_module_patched", ("select", "threading", "queue")),
    ("eventlet.patcher", "is_monkey_patched", ("select", "thread")),
)


def refuse_green_threads() -> None:
    """Raise Misconfigured if gevent or eventlet has patched this process. The check imports neither
    of them, nor trio."""
    for module, question, parts in _PATCHERS:
        is_patched = getattr(sys.modules.get(module), question, None)
        if is_patched is not None and any(map(is_patched, parts)):
            raise Misconfigured(
                f"{module.partition('.')[0]} has patched this process, and the store needs real "
                "threads and the real `select`. Use threads (gunicorn: --worker-class gthread), "
                "or run `quorate meta serve --etcd HOST:PORT` and use a client of etcd's HTTP "
                "API, such as etcd3gw (tooz: etcd3+http://HOST:PORT)"
            )
