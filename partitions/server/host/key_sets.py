"""Fetches the public keys of identity providers, for OAUTHBEARER, in a thread."""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import partial
from http.client import HTTPException
from typing import IO, TYPE_CHECKING, Any, Final, NoReturn
from urllib.error import HTTPError
from urllib.request import HTTPRedirectHandler, HTTPSHandler, Request, build_opener

import structlog
import trio

from raftlog import system
from raftlog.backoff import Backoff
from raftlog.host.threads import in_thread

if TYPE_CHECKING:
    from partitions.security.sasl.json_web_tokens import IssuerKeys

log = structlog.get_logger()

ANSWER_BYTES_MAX: Final = 1024 * 1024
READ_BYTES: Final = 65_536
STEP_S: Final = 10.0
"""Time for connecting, and for each read."""
FETCH_S: Final = 30.0
"""Time for a whole answer, once it has begun."""
HEADERS: Final = {"User-Agent": "quorate", "Accept": "application/json, application/jwk-set+json"}
"""Firewalls in front of some issuers refuse the User-Agent of Python's library."""


class _NoRedirects(HTTPRedirectHandler):
    """The keys come from the URL in the settings, or not at all."""

    def redirect_request(self, *_: Any) -> None:
        return None


def fetch(url: str) -> bytes:
    """The content of a URL (blocking). Raises OSError, HTTPException or ValueError."""
    parts, size = [], 0
    opener = build_opener(_NoRedirects, HTTPSHandler(context=system.client_context()))
    with opener.open(Request(url, headers=HEADERS), timeout=STEP_S) as answer:
        deadline = time.monotonic() + FETCH_S
        while part := _read(answer):
            parts.append(part)
            size += len(part)
            if size > ANSWER_BYTES_MAX or time.monotonic() > deadline:
                raise ValueError(f"more than {ANSWER_BYTES_MAX} bytes, or {FETCH_S:g} s")
    return b"".join(parts)


def _read(answer: IO[bytes]) -> bytes:
    """What has arrived: `read` would wait for all of it."""
    read = getattr(answer, "read1", answer.read)
    data: bytes = read(READ_BYTES)
    return data


async def fetch_keys(key_sets: Sequence[IssuerKeys]) -> None:
    """Keep all of them up to date, until cancelled."""
    async with trio.open_nursery() as nursery:
        for keys in key_sets:
            nursery.start_soon(_refresh, keys)


async def _refresh(keys: IssuerKeys) -> NoReturn:
    backoff = Backoff(keys.retry_ms, keys.retry_ms_max)
    while True:
        try:
            text = await in_thread(partial(fetch, keys.url))
            count = keys.replace(text)
        except (OSError, HTTPException, ValueError) as error:
            reason = f"HTTP status {error.code}" if isinstance(error, HTTPError) else str(error)
            log.warning("cannot fetch the keys of OAUTHBEARER", url=keys.url, reason=reason)
            await trio.sleep(backoff.next() / 1000)
            continue
        log.info("keys of OAUTHBEARER fetched", url=keys.url, keys=count)
        backoff.reset()
        wanted = trio.Event()
        keys.on_unknown = wanted.set
        await trio.sleep(min(keys.retry_ms_max, keys.refresh_ms) / 1000)
        with trio.move_on_after(max(0, keys.refresh_ms - keys.retry_ms_max) / 1000):
            await wanted.wait()
