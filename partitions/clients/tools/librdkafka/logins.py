"""Tells the user why librdkafka cannot log in. By itself, it only retries in silence."""

import math
import re
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from metadata.input.text import printable
from partitions.clients.tools.notices import note
from partitions.clients.tools.threads import started

if TYPE_CHECKING:
    from confluent_kafka import KafkaError

REPEAT_S: Final = 60.0
"""A failure that goes on is reported again after this many seconds."""
RECENT_S: Final = 45.0
"""A failure counts as going on for this many seconds. librdkafka repeats its error every 30."""
PROBE_S: Final = 5.0
"""While connections break, TLS is tried with our own client at this interval."""
_STATE: Final = re.compile(r" \(after \d+ms in state [^()]*(\(s\)[^()]*)?\)$")


class FailedLogins:
    """Reports the failures of SASL and TLS that one librdkafka client has."""

    def __init__(self, tls_refusal: Callable[[], str] | None = None) -> None:
        """`tls_refusal` connects to a broker, and returns why TLS fails, if it does.

        With TLS 1.3, a client learns only after the handshake that its certificate is refused.
        librdkafka reports that like any broken connection.
        """
        self._tls_refusal = tls_refusal
        self._probing = threading.Lock()
        self._is_broken = False
        self._reason = ""
        self._failed_s = self._told_s = -math.inf

    @property
    def reason(self) -> str:
        """Return why a login has failed lately, or an empty string if none has."""
        return self._reason if time.monotonic() < self._failed_s + RECENT_S else ""

    def on_error(self, error: KafkaError) -> None:
        """Handle librdkafka's error callback, which only runs while the client is polled."""
        if error.code() in (error._AUTHENTICATION, error._SSL):
            self._failed(_STATE.sub("", error.str()))
        elif error.code() in (error._TRANSPORT, error._ALL_BROKERS_DOWN) and self._tls_refusal:
            self._is_broken = True
            if self._probing.acquire(blocking=False):
                started(partial(self._probe, self._tls_refusal))

    def _probe(self, tls_refusal: Callable[[], str]) -> None:
        try:
            while self._is_broken:
                self._is_broken = False
                if reason := tls_refusal():
                    self._failed(reason)
                time.sleep(PROBE_S)
        finally:
            self._probing.release()

    def _failed(self, reason: str) -> None:
        self._reason, self._failed_s = printable(reason), time.monotonic()
        if self._failed_s >= self._told_s + REPEAT_S:
            self._told_s = self._failed_s
            note(f"quorate: the login has failed: {self._reason}; trying again")
