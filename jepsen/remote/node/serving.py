"""Serves calls on standard input and output, as lines of JSON, until the caller is gone."""

from __future__ import annotations

import json
import os
import select
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from jepsen.remote.node.agent import Agent

READ_BYTES: Final = 1 << 20
_writing: Final = threading.Lock()


def main(settings: dict[str, Any]) -> None:
    """Serve calls until the input ends, stays silent for too long, or a signal arrives. Then clean
    up."""
    endings = signal.SIGHUP, signal.SIGINT, signal.SIGTERM
    for number in endings:
        signal.signal(number, lambda *_: sys.exit(1))
    agent = Agent(**settings)
    try:
        _send({"id": 0, "result": agent.describe()})
        for line in _lines(settings["timeout_s"]):
            threading.Thread(target=_answer, args=(agent, json.loads(line)), daemon=True).start()
    finally:
        for number in endings:
            signal.signal(number, lambda *_: None)
        agent.close()


def _lines(timeout_s: float) -> Iterator[bytes]:
    rest = b""
    while select.select([0], [], [], timeout_s)[0] and (data := os.read(0, READ_BYTES)):
        *lines, rest = (rest + data).split(b"\n")
        yield from lines


def _answer(agent: Agent, request: dict[str, Any]) -> None:
    try:
        answer = {"result": getattr(agent, request["call"])(*request["arguments"])}
    except Exception as error:
        answer = {"error": str(error) or type(error).__name__}
    _send({"id": request["id"], **answer})


def _send(message: dict[str, Any]) -> None:
    """Write a message as one line of JSON. A leading newline ends whatever the user's shell
    printed."""
    data = memoryview(f"\n{json.dumps(message)}\n".encode())
    with _writing, suppress(OSError):  # `_lines` notices that the caller is gone
        while data:
            data = data[os.write(1, data) :]
