"""Fetches the public keys of identity providers, for OAUTHBEARER, in a thread."""

import math
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from http.client import HTTPException
from typing import TYPE_CHECKING, Final, NoReturn
from urllib.error import HTTPError

import structlog
import trio

from partitions.protocol.urls import fetch
from raftlog.backoff import Backoff
from raftlog.host.threads import in_thread

if TYPE_CHECKING:
    from partitions.broker.security.sasl.json_web_tokens import IssuerKeys

log = structlog.get_logger()

AWAITED_S: Final = 2.0
"""Logins with an unknown key wait at most this long for a fetch, counted from the first of them."""


async def fetch_keys(key_sets: Sequence[IssuerKeys]) -> None:
    """Keep the public keys of all these token issuers up to date, until cancelled."""
    async with trio.open_nursery() as nursery:
        for keys in key_sets:
            nursery.start_soon(_refresh, keys)


class _NextFetch:
    """The next fetch of an issuer's keys, which a token with an unknown key brings forward."""

    def __init__(self) -> None:
        self.wanted = trio.Event()
        self.ended = threading.Event()
        self.is_allowed = False
        self._trio = trio.lowlevel.current_trio_token()
        self._awaited_until_s = math.inf

    def want(self) -> Callable[[], object] | None:
        """Ask for the fetch, from any thread. If it begins at once, return a function that waits
        for it."""
        with suppress(trio.RunFinishedError):
            self._trio.run_sync_soon(self.wanted.set, idempotent=True)
        if not self.is_allowed or self.ended.is_set():
            return None
        until_s = self._awaited_until_s = min(self._awaited_until_s, time.monotonic() + AWAITED_S)
        if time.monotonic() >= until_s:
            return None
        return lambda: self.ended.wait(max(0.0, until_s - time.monotonic()))


async def _refresh(keys: IssuerKeys) -> NoReturn:
    backoff = Backoff(keys.retry_ms, keys.retry_ms_max)
    upcoming = _NextFetch()
    while True:
        try:
            text = await in_thread(partial(fetch, keys.url))
            count = keys.replace(text)
        except (OSError, HTTPException, ValueError) as error:
            reason = f"HTTP status {error.code}" if isinstance(error, HTTPError) else str(error)
            log.warning("cannot fetch the keys of OAUTHBEARER", url=keys.url, reason=reason)
            upcoming.ended.set()
            await trio.sleep(backoff.next() / 1000)
            continue
        log.info("keys of OAUTHBEARER fetched", url=keys.url, keys=count)
        backoff.reset()
        upcoming.ended.set()
        upcoming = _NextFetch()
        keys.on_unknown = upcoming.want
        # A token with an unknown key triggers an early refresh, but only after this pause, so that
        # clients cannot make the broker flood the issuer.
        await trio.sleep(min(keys.retry_ms_max, keys.refresh_ms) / 1000)
        upcoming.is_allowed = True
        with trio.move_on_after(max(0, keys.refresh_ms - keys.retry_ms_max) / 1000):
            await upcoming.wanted.wait()
