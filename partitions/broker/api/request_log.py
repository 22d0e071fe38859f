"""The request log: one line for each request of a client, as from Kafka's request logger.

A session calls `begin` only while the logger is on, so the log costs nothing otherwise. The rate
limit is applied before a request is examined, which also bounds the cost while it is on.
"""

from collections import Counter
from collections.abc import Callable, Sequence

from metadata.cluster.image import MetadataImage
from partitions.broker.api.data.fetch_sessions import FetchSessions
from partitions.broker.api.framework.context import EncodedBody, RequestContext
from partitions.broker.api.request_summary import NAME_CHARACTERS_MAX, RequestSummary, error_name
from partitions.broker.api.security.authentication import BareToken
from partitions.broker.loggers import Loggers
from partitions.protocol import wire
from raftlog.boundary import boundary_of
from raftlog.logs import LineLimit, get_logger
from raftlog.seams import Reactor

log = get_logger()

FIRST_LINES = 10
"""In ten seconds, this many lines of each client and API come from a budget of their own, so that
busy clients do not hide a quiet one."""
FURTHER_LINES = 190
BUDGET_LINES = 1000
"""The size of each of the two budgets, for all clients together."""
SOURCES_NAMED = 5
_PLACE = "request log"


class RequestLog:
    """Writes the request log of one broker. A bug in it never fails a request."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        loggers: Loggers,
        image: Callable[[], MetadataImage],
        fetch_sessions: FetchSessions,
    ) -> None:
        self.loggers = loggers
        self._reactor = reactor
        self._image = image
        self._fetch_sessions = fetch_sessions
        self._first = LineLimit(reactor, FIRST_LINES, BUDGET_LINES, lambda _: None)
        self._further = LineLimit(reactor, FURTHER_LINES, BUDGET_LINES, _tell_left_out)

    def begin(self, context: RequestContext, request: object, size: int) -> LoggedRequest | None:
        """Note a request of `size` bytes before it is handled. Return None if it gets no line."""
        source = f"{_api(context)} of {_client_id(context)} at {context.peer.rpartition(':')[0]}"
        if not (self._first.may(source) or self._further.may(source)):
            return None
        summary = RequestSummary(context.api_key, self._image())
        try:
            if isinstance(request, wire.Message):
                summary.add_request(request)
        except Exception as error:
            boundary_of(self._reactor).contain(_PLACE, error)
        return LoggedRequest(self, context, summary, size)

    def write(self, request: LoggedRequest, response: object, size: int) -> None:
        """Write the line of a request whose response has `size` bytes, or is None."""
        if not self.loggers.logs_requests:
            return
        context = request.context
        try:
            log.debug(
                "request",
                api=_api(context),
                version=context.api_version,
                client_id=_client_id(context),
                peer=context.peer,
                user=context.principal.name[:NAME_CHARACTERS_MAX],
                request_bytes=request.size,
                response_bytes=size,
                time_ms=round((self._reactor.now_us() - context.received_us) / 1000, 1),
                **self._details(request, response),
            )
        except Exception as error:
            boundary_of(self._reactor).contain(_PLACE, error)

    def _details(self, request: LoggedRequest, response: object) -> dict[str, object]:
        summary = request.summary
        if response is None:
            return summary.fields() | {"answered": False}
        if isinstance(response, wire.Message):
            summary.add_response(response)
        if isinstance(response, wire.fetch.FetchResponse):
            if session := self._fetch_sessions.find(response.session_id):
                summary.add_fetch_session(session)
        fields = summary.fields()
        if codes := _error_codes(request.context.api_key, response):
            fields["errors"] = ",".join(map(error_name, dict.fromkeys(codes)))
        if throttle_ms := getattr(response, "throttle_time", 0):
            fields["throttle_ms"] = throttle_ms
        return fields


class LoggedRequest:
    """A request whose line is written when it ends."""

    def __init__(
        self, request_log: RequestLog, context: RequestContext, summary: RequestSummary, size: int
    ) -> None:
        self._request_log = request_log
        self.context = context
        self.summary = summary
        self.size = size
        self._has_ended = False

    def end(self, response: object = None, size: int = 0) -> None:
        """Write the line, once. There is no response with acks=0, or if the connection closes."""
        if not self._has_ended:
            self._has_ended = True
            self._request_log.write(self, response, size)


def _api(context: RequestContext) -> str:
    return wire.ApiKey(context.api_key).name


def _client_id(context: RequestContext) -> str:
    return (context.client_id or "")[:NAME_CHARACTERS_MAX]


def _error_codes(api_key: int, response: object) -> Sequence[int]:
    if isinstance(response, EncodedBody):
        return response.errors
    if isinstance(response, BareToken):
        return [response.error_code] if response.error_code else []
    return wire.error_finder(api_key)(response)


def _tell_left_out(left_out: Counter[str]) -> None:
    most = dict(left_out.most_common(SOURCES_NAMED))
    log.warning("lines about requests left out", lines=left_out.total(), most_from=most)
