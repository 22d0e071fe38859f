"""A client of etcd's API at the members of a virtual store, without a transport."""

from typing import Any

from metadata.store.etcd import messages
from metadata.store.etcd.call import OK, EtcdCall, GrpcStatus, Method
from metadata.store.etcd.client_urls import ClientUrls
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.table import methods_of
from raftlog.types import Buffer
from tests.kits.store.virtual import VirtualStore


class VirtualCall(EtcdCall):
    """Keeps the responses. The client reads them at once, unless `reads` is false."""

    def __init__(self, method: Method) -> None:
        super().__init__()
        self.method = method
        self.responses: list[Any] = []
        self.status: GrpcStatus | None = None
        self.reads = True
        self.unread = 0

    def request(self, **fields: Any) -> VirtualCall:
        """Send a request, as the client."""
        request = self.method.request.FromString(self.method.request(**fields).SerializeToString())
        self.method.serve(self, request)
        return self

    def send(self, response: Any) -> None:
        if not self.ended:
            self.responses.append(response)
            self.unread += 0 if self.reads else response.ByteSize()

    def announce(self, size: int) -> None:
        self._missing, self._pieces = size, []

    def send_pieces(self, pieces: list[Buffer]) -> None:
        data = b"".join(pieces)
        self._pieces.append(data)
        self._missing -= len(data)
        self.unread += 0 if self.reads else len(data)
        assert self._missing >= 0
        if data and not self._missing:
            name = self.method.request.DESCRIPTOR.name.replace("Request", "Response")
            self.responses.append(getattr(messages, name).FromString(b"".join(self._pieces)))

    def end(self, status: GrpcStatus = OK) -> None:
        if not self.ended:
            self.status = status
            self.cancel()

    def cancel(self) -> None:
        """End the call, as the client."""
        if not self.ended:
            self.ended = True
            self.on_ended()

    def read_on(self) -> None:
        """Read all that was sent."""
        self.reads, self.unread = True, 0
        self.on_drained()

    @property
    def queued_bytes(self) -> int:
        return self.unread


class EtcdClient:
    """Calls methods by name."""

    def __init__(self, store: VirtualStore) -> None:
        self.store = store
        self._methods: dict[int, dict[str, Method]] = {}
        for number in store.members:
            self.connect(number)

    def connect(self, number: int) -> None:
        """To a member, also after it was started again."""
        member = self.store.members[number]
        urls = ClientUrls(member, f"http://member:{2379 + number}")
        methods = methods_of(EtcdBackend(member, "cluster"), urls)
        named = {method.path.split("/")[-1]: method for method in methods if method.routes}
        self._methods[number] = {method.path: method for method in methods} | named

    def call(self, method: str, member: int = 1) -> VirtualCall:
        """Begin a call, without a request yet."""
        return VirtualCall(self._methods[member][method])

    def ask(self, method: str, member: int = 1, **fields: Any) -> Any:
        """The response to one request, or the status when that is an error."""
        call = self.call(method, member).request(**fields)
        self.store.run_until(lambda: call.ended)
        return call.responses[0] if call.status == OK else call.status
