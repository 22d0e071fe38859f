"""`quorate console` as a process."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from urllib.error import HTTPError
from urllib.request import HTTPSHandler, ProxyHandler, build_opener

from raftlog import launcher
from tests.kits.live.server_process import server_process

PATIENCE_S = 60.0


@contextmanager
def serving(*options: str) -> Iterator[str]:
    """Its address. It has to end in order."""
    words = launcher.quorate("console", "--listen", "0", "--output", "json", *options)
    with server_process(words, r".+\n", PATIENCE_S) as (process, line):
        yield json.loads(line)["console"]
    assert process.returncode == 0


def get(url: str, **tls: Any) -> tuple[int, str]:
    """The status and the text."""
    opener = build_opener(ProxyHandler({}), HTTPSHandler(**tls))
    try:
        response = opener.open(url, timeout=PATIENCE_S)
    except HTTPError as error:
        response = error
    with response:
        return response.status, response.read().decode()
