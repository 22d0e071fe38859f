"""Calls an adapter's blocking client in a thread of its own, with a deadline."""

import logging
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from threading import Thread
from typing import Any, Final

import trio

from jepsen.clients.client import Client, Unknown
from jepsen.live.user_errors import check_client, check_result
from jepsen.workloads.results import ResultShape

log = logging.getLogger(__name__)

INVOKED_S: Final = 20.0
"""The time limit of an operation and of `close`, after which the client is abandoned."""


class ThreadedClient:
    """Adapts a blocking client to the async test runner. The client is created when the first
    operation needs it. One thread makes all its calls, as libraries such as sqlite3 require."""

    def __init__(self, open_: Callable[[], Client], results: Mapping[str, ResultShape]) -> None:
        self._results = results
        self._open = open_
        self._client: Client | None = None
        self._calls: SimpleQueue[Callable[[], None] | None] | None = None
        """What the thread has to do, while there is one. None ends it."""
        self._abandoned = False

    async def invoke(self, f: str, value: Any) -> Any:
        if self._abandoned:
            raise Unknown("the client was abandoned")
        with trio.move_on_after(INVOKED_S):
            try:
                return await self._call(partial(self._invoke, f, value))
            except trio.Cancelled:
                self._abandoned = True
                self._end_thread()
                raise
        raise Unknown(f"the client did not return within {INVOKED_S:g} s")

    async def _call(self, function: Callable[[], Any]) -> Any:
        """Call `function` in the client's thread. A cancellation leaves it running."""
        await trio.lowlevel.checkpoint_if_cancelled()
        result, done, token = Future[Any](), trio.Event(), trio.lowlevel.current_trio_token()

        def call() -> None:
            try:
                result.set_result(function())
            except BaseException as error:
                result.set_exception(error)
            with suppress(trio.RunFinishedError):
                token.run_sync_soon(done.set)

        if self._calls is None:
            self._calls = SimpleQueue()
            Thread(target=self._serve, args=[self._calls], name="client", daemon=True).start()
        self._calls.put(call)
        await done.wait()
        return result.result()

    def _serve(self, calls: SimpleQueue[Callable[[], None] | None]) -> None:
        """Make the calls. Then close the client if it was given up, because an operation timed out
        or was cancelled.

        A consumer would otherwise go on sending heartbeats, and its group could not be deleted.
        """
        while (call := calls.get()) is not None:
            call()
        if self._abandoned:
            with suppress(Exception):  # Its system may have been stopped since.
                self._close()

    def _end_thread(self) -> None:
        calls, self._calls = self._calls, None
        if calls is not None:
            calls.put(None)

    def _invoke(self, f: str, value: Any) -> Any:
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
        if self._calls is None:
            return
        try:
            with trio.move_on_after(INVOKED_S) as limit:
                limit.shield = True
                await self._call(self._close)
        finally:
            self._end_thread()
        if limit.cancelled_caught:
            log.warning("a client's close() did not return within %g s: abandoned", INVOKED_S)

    def _close(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            client.close()
