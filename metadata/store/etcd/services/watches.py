"""etcd's service `Watch`, in which one stream carries many watches."""

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import islice
from typing import Any, Final

from metadata.store.errors import Compacted, Refused
from metadata.store.etcd.call import INVALID_ARGUMENT, PERMISSION_DENIED, UNAUTHENTICATED, EtcdCall
from metadata.store.etcd.errors import COMPACTED, TOO_MANY_REQUESTS, status_of
from metadata.store.etcd.messages import Event, KeyValue, WatchResponse
from metadata.store.etcd.pieces import Large, as_protobuf
from metadata.store.etcd.services.backend import EtcdBackend, attempt
from metadata.store.etcd.services.requests import end_of
from metadata.store.etcd.services.responses import key_value, large_key_value
from metadata.store.etcd.services.sending import STEP_PIECES, ResponseSender, whole_bytes
from metadata.store.state.results import Change, ChangeList
from metadata.store.state.rows import KEY, MODIFIED, VALUE, VERSION, Row
from metadata.store.watchers import Watcher

CATCH_UP_US: Final = 100_000
"""While a restarted member is still catching up with the log, its watch streams postpone their
requests. They check at this interval, in microseconds, whether they can proceed."""
EARLY_BYTES_MAX: Final = 1024 * 1024
"""A stream may buffer this many bytes of requests while its member catches up."""
HELD_MAX: Final = 100_000
"""While a watch stream sends one large response in pieces, it queues at most this many other
responses behind it."""
FRAGMENT_BYTES: Final = 1536 * 1024
"""A large response is split into fragments of about this size, if the client allows that."""
WATCHES_AT_ONCE: Final = 4
"""A watch stream sends the changes of at most this many of its watches before it lets other work
run on the event loop."""
PROGRESS_US: Final = 600_000_000
"""Idle watches get progress notifications at this interval, which is etcd's default."""
NO_WATCH: Final = -1
"""A response has this watch id if it does not concern one particular watch."""
_CODES: Final = {
    INVALID_ARGUMENT: "InvalidArgument",
    PERMISSION_DENIED: "PermissionDenied",
    UNAUTHENTICATED: "Unauthenticated",
}
_PUT, _DELETE = range(2)


class WatchService:
    """Serves `Watch`, and tracks all watch streams of one member."""

    def __init__(self, backend: EtcdBackend) -> None:
        self.backend = backend
        self._streams: dict[EtcdCall, WatchStream] = {}

    def watch(self, call: EtcdCall, request: Any) -> None:
        """Start or cancel a watch, or ask for its progress."""
        if call.state is None:
            call.state = self._streams[call] = WatchStream(self, call)
        call.state.request(request)

    def ended(self, call: EtcdCall) -> None:
        """Forget the stream of a call that has ended."""
        self._streams.pop(call, None)

    def before_stop(self) -> None:
        """Before this member stops, send a progress notification to each watch whose last event is
        so old that its revision may soon be compacted. Clients can then resume those watches on
        another member."""
        for call, stream in list(self._streams.items()):
            attempt(call, stream.keep_resumable)


class _Watch:
    __slots__ = ("id", "request", "silent", "told", "watcher")

    def __init__(self, id: int, request: Any) -> None:
        self.id = id
        self.request = request
        self.watcher: Watcher
        self.told = 0
        """The revision after which the client would resume: that of the last change sent to it, or
        at first the one before the start revision."""
        self.silent = True
        """True if no events were sent since the last periodic progress check."""


class WatchStream:
    """One client's `Watch` call, which carries any number of watches."""

    def __init__(self, service: WatchService, call: EtcdCall) -> None:
        self._service = service
        self._backend = service.backend
        self._member = service.backend.member
        self._call = call
        self._watches: dict[int, _Watch] = {}
        self._woken = OrderedDict[_Watch, None]()
        self._scheduled = self._progress_wanted = self._notifies = False
        self._next = 0
        self._sender: ResponseSender | None = None
        """Set while a large response is being sent; other responses wait for it."""
        self._held: list[Any] = []
        self._early: list[Any] = []
        """Requests that wait until the member has caught up after its start."""
        self._early_bytes = 0
        call.on_drained = self._send_soon
        call.on_ended = self._ended

    def request(self, request: Any) -> None:
        """Handle a client's request, or buffer it while the member is still catching up.

        Until then, a watch from the current revision would report old changes as new ones, and
        permissions may be outdated.
        """
        if not self._early and not self._member.reads.is_catching_up():
            self._handle(request)
            return
        self._early.append(request)
        self._early_bytes += 1 + request.ByteSize()
        if self._early_bytes > EARLY_BYTES_MAX:
            self._call.end(TOO_MANY_REQUESTS)
        elif len(self._early) == 1:
            self._handle_early()

    def _handle_early(self) -> None:
        backend, call = self._backend, self._call
        if self._member.reads.is_catching_up() and not call.ended:
            backend.after(CATCH_UP_US, call, partial(backend.later, call, self._handle_early))
            return
        early, self._early = self._early, []
        for request in early:
            if not call.ended:
                self._handle(request)

    def _handle(self, request: Any) -> None:
        kind = request.WhichOneof("request_union")
        if kind == "create_request":
            self._create(request.create_request)
        elif kind == "cancel_request":
            self._cancel(request.cancel_request.watch_id)
        elif kind == "progress_request":
            self._progress_wanted = True
            self._send_soon()

    def _ended(self) -> None:
        for watch in self._watches.values():
            self._member.watchers.remove(watch.watcher)
        self._watches.clear()
        self._woken.clear()
        if self._sender is not None:
            self._sender.stop()
        self._service.ended(self._call)

    def _respond(self, watch_id: int, **fields: Any) -> None:
        revision = fields.pop("revision", 0)
        header = self._backend.header(revision)
        response = WatchResponse(header=header, watch_id=watch_id, **fields)
        if self._sender is None:
            self._call.send(response)
        elif len(self._held) < HELD_MAX:
            self._held.append(response)
        else:
            self._call.end(TOO_MANY_REQUESTS)

    # --- watches

    def _create(self, request: Any) -> None:
        key, end = request.key or b"\0", end_of(request.range_end)
        problem = self._problem(request, key, end)
        if problem:
            self._respond(NO_WATCH, created=True, canceled=True, cancel_reason=problem)
            return
        watch = _Watch(request.watch_id or self._new_id(), request)

        def wake() -> None:
            self._woken[watch] = None
            self._send_soon()

        watch.told = after = (request.start_revision or self._backend.keys.revision + 1) - 1
        watch.watcher = self._member.watchers.add(key, end, after, wake)
        if request.progress_notify:
            self._member.watchers.report_progress(watch.watcher)
        self._watches[watch.id] = watch
        self._respond(watch.id, created=True)  # which may end the call
        if request.progress_notify and not self._notifies:
            self._notifies = True
            self._notify_later()

    def _problem(self, request: Any, key: bytes, end: bytes | None) -> str:
        if request.start_revision < 0:
            return COMPACTED.text
        if refusal := self._refusal(key, end):
            return refusal
        if end and key >= end:
            return "mvcc: watcher range is empty"
        if request.watch_id in self._watches and request.watch_id:
            return "mvcc: duplicate watch ID provided on the WatchStream"
        if len(self._member.watchers) >= self._member.limits.watches:
            return "etcdserver: too many watches on this member"
        return ""

    def _refusal(self, key: bytes, end: bytes | None) -> str:
        """Return why the client may not read the range now, in etcd's wording, or "" if it may."""
        try:
            self._backend.check_read(self._call, key, end)
        except Refused as error:
            code, text = status_of(error)
            return f"rpc error: code = {_CODES[code]} desc = {text}"
        return ""

    def _new_id(self) -> int:
        while self._next in self._watches:
            self._next += 1
        self._next += 1
        return self._next - 1

    def _cancel(self, watch_id: int) -> None:
        watch = self._watches.get(watch_id)
        if watch is not None:
            self._forget(watch)
            self._respond(watch_id, canceled=True)

    def _forget(self, watch: _Watch) -> None:
        del self._watches[watch.id]
        self._woken.pop(watch, None)
        self._member.watchers.remove(watch.watcher)

    # --- changes

    def _send_soon(self) -> None:
        if self._sender is not None:
            self._sender.resume()
        elif not self._scheduled and (self._woken or self._progress_wanted):
            self._scheduled = True
            self._backend.later(self._call, self._send)

    def _send(self) -> None:
        """Send changes until the call's queue is full; `on_drained` then continues."""
        self._scheduled = False
        call = self._call
        for watch in list(islice(self._woken, WATCHES_AT_ONCE)):
            if self._sender is not None or call.ended or call.queued_bytes > whole_bytes(call):
                return
            del self._woken[watch]
            self._send_changes(watch)
        if self._woken:
            self._send_soon()
        # Progress promises that all earlier events were sent, so it waits until no watch has any.
        elif self._progress_wanted and self._sender is None:
            self._progress_wanted = False
            if self._watches and all(map(self._has_begun, self._watches.values())):
                self._respond(NO_WATCH)

    def _has_begun(self, watch: _Watch) -> bool:
        """Return whether the store has reached the watch's start revision.

        No progress may be reported earlier, because a client resumes after the last progress.
        """
        return bool(watch.request.start_revision <= self._backend.keys.revision)

    def _send_changes(self, watch: _Watch) -> None:
        if self._backend.auth.enabled and (
            why := self._refusal(watch.watcher.key, watch.watcher.end)
        ):
            self._forget(watch)
            self._respond(watch.id, canceled=True, cancel_reason=why)
            return
        try:
            found = watch.watcher.take()
        except Compacted as error:
            if self._member.watchers.skip_compacted(watch.watcher):
                return
            self._forget(watch)
            self._respond(watch.id, canceled=True, compact_revision=error.revision)
            return
        watch.told = found[-1].revision if found else watch.told
        lists = [each.changes for each in found if type(each.changes) is ChangeList]
        if sum([each.size for each in lists]) > whole_bytes(self._call):
            watch.silent = False
            responses = _large_responses(
                watch, self._backend.header(), _Events(lists, watch.request)
            )
            self._sender = ResponseSender(self._backend, self._call, responses, self._sent)
            return
        made = [_event(change, watch.request) for each in lists for change in each]
        if events := [event for event in made if event is not None]:
            watch.silent = False
            self._respond(watch.id, events=events)
        elif watch.watcher.owes_progress and watch.watcher.seen >= watch.request.start_revision:
            watch.watcher.owes_progress = False
            self._respond(watch.id, revision=watch.watcher.seen)

    def _sent(self) -> None:
        held, self._held, self._sender = self._held, [], None
        for response in held:
            self._call.send(response)
        self._send_soon()

    # --- progress

    def keep_resumable(self) -> None:
        """Send a progress notification to each watch whose client would otherwise resume from a
        revision that may soon be compacted, even if the client has not asked for notifications.

        Such a client may not expect a response without events. But the alternative, a cancellation
        because of the compaction, would be a response without events too.
        """
        keys, kept = self._backend.keys, self._member.limits.history_revisions
        oldest = max(keys.compacted - 1, keys.revision - kept // 2)
        for watch in list(self._watches.values()):
            if watch.told < oldest <= watch.watcher.seen:
                self._respond(watch.id, revision=watch.watcher.seen)

    def _notify_later(self) -> None:
        delay_us = PROGRESS_US + self._member.reactor.random.randrange(PROGRESS_US // 10)
        self._backend.after(delay_us, self._call, self._notify)

    def _notify(self) -> None:
        """Send idle watches that asked for progress the revision up to which nothing has
        changed."""
        if self._call.ended:
            return
        for watch in list(self._watches.values()):
            if watch.request.progress_notify:
                seen = watch.watcher.seen
                if (
                    watch.silent
                    and watch not in self._woken
                    and seen >= watch.request.start_revision
                ):
                    self._respond(watch.id, revision=seen)
                watch.silent = True
        self._notify_later()


def _event(change: Change, request: Any) -> Any:
    """Convert a change to a watch event, or return None if the watch's filters exclude it."""
    row, old = change
    kind = _PUT if row[VERSION] else _DELETE
    if kind in request.filters:  # the numbers of the filters are those of the events
        return None
    kv = key_value(row) if kind == _PUT else KeyValue(key=row[KEY], mod_revision=row[MODIFIED])
    event = Event(type=kind, kv=kv)
    if request.prev_kv and old is not None:
        event.prev_kv.CopyFrom(key_value(old))
    return event


class _Events:
    """Changes as the events of a `Large` response, made anew for each iteration."""

    def __init__(self, lists: list[ChangeList], request: Any) -> None:
        self._lists = lists
        self._request = request

    def __iter__(self) -> Iterator[Any]:
        return (self._event(*change) for each in self._lists for change in each.views())

    def _event(self, row: Row, old: Row | None) -> Any:
        old = old if self._request.prev_kv else None
        if type(row[VALUE]) is bytes and (old is None or type(old[VALUE]) is bytes):
            return _event((row, old), self._request)
        kind = _PUT if row[VERSION] else _DELETE
        if kind in self._request.filters:
            return None
        previous = [] if old is None else [large_key_value(old)]
        return Large(Event(type=kind), ("kv", [large_key_value(row)]), ("prev_kv", previous))


def _large_responses(watch: _Watch, header: Any, events: Iterable[Any]) -> Iterator[Large | None]:
    """Yield the WatchResponse for a large set of events: one response with all of them, or several
    fragments if the watch has asked for fragmentation.

    No response is yielded if all events are filtered out. In between, this yields None to let the
    caller pause for other work.
    """

    def response(some: Iterable[Any], fragment: bool = False) -> Large:
        start = WatchResponse(header=header, watch_id=watch.id, fragment=fragment)
        return Large(start, ("events", some))

    part, size = list[Any](), 0
    for number, event in enumerate(events, 1):
        if not number % STEP_PIECES:
            yield None
        if event is None:
            continue
        if not watch.request.fragment:
            yield response(events)
            return
        length = sum(map(len, as_protobuf(event))) if type(event) is Large else event.ByteSize()
        if part and size + length > FRAGMENT_BYTES:
            yield response(part, fragment=True)
            part, size = [], 0
        part.append(event)
        size += length
    if part:
        yield response(part)
