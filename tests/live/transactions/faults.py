"""A relay that loses or holds one request of each transactional producer, known by client id."""

from collections import Counter
from collections.abc import Callable
from threading import Event
from typing import NamedTuple

import trio

from jepsen.links.kafka_relay import REQUEST_BYTES_MAX
from jepsen.links.relay import CLIENT_DROPPED, CLOSED, RelayedChunk
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey

REQUESTS = {
    ApiKey.INIT_PRODUCER_ID: "init",
    ApiKey.ADD_PARTITIONS_TO_TXN: "add",
    ApiKey.PRODUCE: "produce",
    ApiKey.ADD_OFFSETS_TO_TXN: "group",
    ApiKey.TXN_OFFSET_COMMIT: "offsets",
    ApiKey.END_TXN: "end",
}
FAULTY = 1
"""The number of the transaction that meets the fault. A held request arrives in the next one."""
OUTAGE_REQUESTS = 4
"""An outage loses this many retries, unless the application ends the transaction first."""
RESPONSE_S = 20


class Fault(NamedTuple):
    request: str
    """With its number among the transaction's requests of this kind, such as `produce0`."""
    effect: str
    """`lost`, `unanswered`, or else when it arrives: `before` or `after` the next transaction, or
    just before one of its requests."""
    has_outage: bool


class FaultState:
    """The progress of one producer's fault."""

    def __init__(self, fault: Fault, fail_over: Callable[[], None], fail_back: Callable[[], None]):
        """`fail_over` runs during the fault, and `fail_back` before a held request arrives."""
        self.fault = fault
        self.struck = Event()
        self.is_holding = False
        self.released, self.delivered = trio.Event(), trio.Event()
        self._fail_over, self._fail_back = fail_over, fail_back
        self._has_met = False
        self._retries_to_lose = OUTAGE_REQUESTS * fault.has_outage
        self.begin(None)

    def begin(self, transaction: int | None) -> None:
        self._transaction, self._seen = transaction, Counter()

    def effect_on(self, kind: str) -> str | None:
        """Count a request, and return what happens to it."""
        request = f"{kind}{self._seen[kind]}"
        self._seen[kind] += 1
        if self._transaction == FAULTY + 1:
            return "overtaken" if request == self.fault.effect else None
        if self._transaction != (None if self.fault.request == "init0" else FAULTY):
            return None
        if not self._has_met and request == self.fault.request:
            self._has_met = True
            return self.fault.effect if self.fault.effect in ("lost", "unanswered") else "held"
        if self._has_met and self._retries_to_lose and self.fault.request.startswith(kind):
            self._retries_to_lose -= 1
            return "lost again"
        return None

    async def strike(self) -> None:
        await trio.to_thread.run_sync(self._fail_over)
        self.struck.set()

    async def release(self) -> None:
        """Let the held request arrive, and wait until the broker has dealt with it."""
        if self.is_holding:
            self.is_holding = False
            await trio.to_thread.run_sync(self._fail_back)
            self.released.set()
            with trio.fail_after(2 * RESPONSE_S):
                await self.delivered.wait()

    async def answered(self) -> None:
        self.delivered.set()

    async def linger(self) -> None:
        """Keep the broker's side of the held connection open. The proxy cancels this if the broker
        closes it."""
        try:
            await trio.sleep(RESPONSE_S)
        finally:
            self.delivered.set()


class FaultRelay:
    """Implements `Relay` for one connection."""

    def __init__(self, states: dict[str, FaultState]):
        self._states = states
        self._requests = wire.Frames(REQUEST_BYTES_MAX)
        self._responses = wire.Frames(REQUEST_BYTES_MAX)
        self._instead: dict[int, RelayedChunk] = {}
        """By correlation id: what takes the place of a response."""

    def from_client(self, data):
        for frame in self._requests.cut(data):
            key, _, correlation_id = wire.peek_header(frame)
            chunk = RelayedChunk(_sized(frame), to_client=False)
            state = key in REQUESTS and self._states.get(wire.decode_request(frame)[0].client_id)
            match state and state.effect_on(REQUESTS[key]):
                case "overtaken":
                    yield chunk._replace(until=state.release)
                case "unanswered":
                    self._instead[correlation_id] = CLOSED._replace(until=state.strike)
                    yield chunk
                case "lost":
                    yield CLIENT_DROPPED._replace(until=state.strike)
                    return
                case "lost again":
                    yield CLIENT_DROPPED
                    return
                case "held":
                    yield from self._hold(state, chunk, correlation_id)
                    return
                case _:
                    yield chunk

    def _hold(self, state, chunk, correlation_id):
        state.is_holding = True
        yield CLIENT_DROPPED._replace(until=state.strike)
        self._instead[correlation_id] = CLOSED._replace(until=state.answered)
        yield chunk._replace(until=state.released.wait)
        yield CLOSED._replace(until=state.linger)

    def from_server(self, data):
        for frame in self._responses.cut(data):
            instead = self._instead.get(int.from_bytes(frame[:4], signed=True))
            yield instead or RelayedChunk(_sized(frame), to_client=True)


def _sized(frame):
    return len(frame).to_bytes(4) + frame
