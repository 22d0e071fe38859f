"""Calls an adapter's blocking client in threads, with a deadline."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from threading import Lock, Thread
from typing import Any, Final

import trio

from jepsen.clients.client import Client, Unknown
from jepsen.user_errors import check_client, check_result
from jepsen.workloads.results import ResultShape

log = logging.getLogger(__name__)

INVOKED_S: Final = 20.0
"""The time limit of an operation and of `close`, after which the client is abandoned."""


class ThreadedClient:
    """Adapts a blocking client to the async test runner, by making its calls in threads. The client
    is created when the first operation needs it."""

    def __init__(self, open_: Callable[[], Client], results: Mapping[str, ResultShape]) -> None:
        self._results = results
        self._open = open_
        self._client: Client | None = None
        self._in_use = Lock()
        self._abandoned = False

    async def invoke(self, f: str, value: Any) -> Any:
        with trio.move_on_after(INVOKED_S):
            try:
                return await trio.to_thread.run_sync(self._invoke, f, value, abandon_on_cancel=True)
            except trio.Cancelled:
                self._abandoned = True
                Thread(target=self._close_abandoned, daemon=True).start()
                raise
        raise Unknown(f"the client did not return within {INVOKED_S:g} s")

    def _invoke(self, f: str, value: Any) -> Any:
        with self._in_use:
            if self._client is None and not self._abandoned:
                opened = self._open()
                check_client(opened)
                self._client = opened
            if (client := self._client) is None or self._abandoned:
                raise Unknown("the client was abandoned")
            try:
                result = client.invoke(f, value)
            except Unknown as error:
                if value is None and error.value is not None:  # what is known is a whole result
                    check_result(self._results, f, value, error.value)
                raise
        check_result(self._results, f, value, result)
        return value if result is None and self._is_echo(f) else result

    def _is_echo(self, f: str) -> bool:
        """Return whether the result of the operation named `f` is just a copy of its argument, as
        for a plain write. A client may then return None instead."""
        return f in self._results and self._results[f].request == self._results[f].example

    async def close(self) -> None:
        """Close the client, with a time limit: after a broker's restart, librdkafka may never
        finish."""
        if not self._abandoned:
            with trio.move_on_after(INVOKED_S) as limit:
                limit.shield = True
                await trio.to_thread.run_sync(self._close, abandon_on_cancel=True)
            if limit.cancelled_caught:
                log.warning("a client's close() did not return within %g s: abandoned", INVOKED_S)

    def _close(self) -> None:
        with self._in_use:
            client, self._client = self._client, None
        if client is not None:
            client.close()

    def _close_abandoned(self) -> None:
        """Close a client that was given up because its operation timed out or was cancelled, as
        soon as that operation returns.

        A consumer would otherwise go on sending heartbeats, and its group could not be deleted.
        """
        with suppress(Exception):  # Its system may have been stopped since.
            self._close()
