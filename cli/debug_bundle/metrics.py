"""Read the health and metrics pages of brokers' admin ports, with limits on time and memory."""

import ssl
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from cli.debug_bundle.contents import ITEM_BYTES_MAX
from metadata.input import redaction
from partitions.clients.kafka.dialing import reason_of
from partitions.clients.tools.admin.broker_metrics import get
from raftlog.addresses import Address

PATHS = ("livez", "readyz", "metrics")
ASKED_AT_ONCE_MAX = 16


class Page(NamedTuple):
    """One page of an admin port, or `why` it could not be read.

    `text` has the HTTP status line, an empty line and the body, with secrets redacted.
    """

    address: Address
    path: str
    text: bytes
    why: str | None


def scrape(
    addresses: Iterable[Address], limit_s: float, tls: ssl.SSLContext | None
) -> Iterator[Page]:
    """Yield all `PATHS` of each address in order. Reading one address takes at most `limit_s`."""
    with ThreadPoolExecutor(ASKED_AT_ONCE_MAX) as pool:
        for pages in list(pool.map(lambda each: _pages(each, limit_s, tls), addresses)):
            yield from pages


def _pages(address: Address, limit_s: float, tls: ssl.SSLContext | None) -> list[Page]:
    deadline = time.monotonic() + limit_s
    return [_page(address, path, deadline, limit_s, tls) for path in PATHS]


def _page(
    address: Address, path: str, deadline: float, limit_s: float, tls: ssl.SSLContext | None
) -> Page:
    try:
        line, body, _ = get(address, f"/{path}", deadline, tls, ITEM_BYTES_MAX)
    except TimeoutError:
        return Page(address, path, b"", f"no response within {limit_s:g} s")
    except OSError as error:
        return Page(address, path, b"", reason_of(error))
    text = redaction.log_text(f"{line}\n\n{body.decode(errors='replace')}")
    return Page(address, path, text.encode(), None)
