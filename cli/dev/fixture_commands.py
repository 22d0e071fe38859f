"""Answers the commands that the pytest fixture sends to its `quorate dev` on standard input.

`jepsen.live.fixture_brokers` describes their format.
"""

import json
import os
import signal
import threading
from contextlib import suppress

from cli.dev import security
from cli.dev.plan import DevPlan
from cli.parent_exit import END_OF_INPUT
from partitions.clients.fixture.dynamic_settings import DynamicSettings
from partitions.clients.tools.provisioning.security import ADMIN
from raftlog.whole_writes import write_all


def serve(plan: DevPlan) -> None:
    """Answer commands in a thread, and send SIGTERM to this process at the end of the input."""
    credentials = security.client_settings(plan, ADMIN) if plan.secure else {}
    settings = DynamicSettings([broker.kafka for broker in plan.brokers], credentials)
    threading.Thread(target=_answer_until_end, args=(settings,), daemon=True).start()


def _answer_until_end(settings: DynamicSettings) -> None:
    commands = {"save_settings": settings.save, "restore_settings": settings.restore}
    try:
        # Python cannot exit while a thread reads `sys.stdin`.
        with suppress(BrokenPipeError), open(0, "rb", closefd=False) as lines:
            for line in lines:
                if END_OF_INPUT in line:
                    break
                tag, name = json.loads(line)
                try:
                    answer = [tag, "ok", commands[name]()]
                except Exception as error:  # One test's failure must not end the cluster.
                    answer = [tag, "error", f"{name}: {error!r}"]
                write_all(1, json.dumps(answer).encode() + b"\n")
    finally:
        os.kill(os.getpid(), signal.SIGTERM)
