"""The registry's ASGI application authenticates and routes a request, and encodes the response.

Paths are matched here and not by a web framework, whose routing would cost more than a read by id.
"""

from typing import Final
from urllib.parse import parse_qs, unquote

import msgspec

from cli.servers.registry import schemas, settings, subjects
from cli.servers.registry.calls import RegistryCall, Route, Verbatim, context_name, unsupported
from cli.servers.registry.permissions import SubjectPermissions
from cli.servers.web.logins import LoginRefused, Logins
from cli.servers.web.server import Message, Receive, Send
from partitions.clients.kafka import ClientError
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.clients.registry.reader import explained
from partitions.clients.registry.registry import RegistryInstance

MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"
BODY_BYTES_MAX: Final = 4 * 1024 * 1024
PARAMETERS_MAX: Final = 100
ROUTES: Final = [each for module in (schemas, subjects, settings) for each in module.routes.table]
UNSUPPORTED_PATHS: Final = {
    "associations": "associations",
    "catalog": "the catalog",
    "dek-registry": "encryption keys (dek-registry)",
    "exporters": "exporters",
}
"""The URL prefixes of Confluent's features that this registry lacks, with their names for errors.

They get HTTP 404, which Confluent's serializers take to mean that a topic has no associated
subjects.
"""
UNSUPPORTED_PARAMETERS: Final = frozenset(
    ["findTags", "ruleType", "resourceType", "associationType", "lifecycle"]
)
_JSON: Final = b"application/json"
_ACCEPTED: Final = (
    MEDIA_TYPE.encode(),
    b"application/vnd.schemaregistry+json",
    b"application/octet-stream",
    _JSON,
)
_CHALLENGE: Final = (b"www-authenticate", b'Basic realm="Schema registry", charset="UTF-8"')


class _Node:
    """A node of the routing tree holds the routes whose paths begin with the same segments."""

    def __init__(self) -> None:
        self.children: dict[str, _Node] = {}
        self.methods: dict[str, Route] = {}


def refusal(code: int, sentence: str) -> tuple[str, bytes]:
    """Return the content type and the body of an error response in Confluent's format."""
    return MEDIA_TYPE, msgspec.json.encode({"error_code": code, "message": sentence})


class RegistryApi:
    """The ASGI application that serves the REST API of one instance of the schema registry."""

    def __init__(self, registry: RegistryInstance, logins: Logins) -> None:
        self._registry, self._logins = registry, logins
        self._permissions = SubjectPermissions(registry.reader.partition.topic)
        self._root = _Node()
        for method, path, route in ROUTES:
            node = self._root
            for part in path.split("/")[1:]:
                node = node.children.setdefault(part, _Node())
            node.methods[method] = route

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        """Answer one request."""
        headers = dict(scope["headers"])
        try:
            result = await self._answer(scope, headers, (await receive())["body"])
        except RegistryRefusal as error:
            status, (_, body) = error.code.status, refusal(error.code, str(error))
        else:
            status, body = (204, b"") if result is None else (200, _encoded(result))
        kind = _JSON if headers.get(b"accept", b"").startswith(_JSON) else _ACCEPTED[0]
        head = [(b"content-type", kind), (b"content-length", b"%d" % len(body))]
        if status == Code.UNAUTHORIZED:
            head.append(_CHALLENGE)
        await send({"type": "http.response.start", "status": status, "headers": head})
        await send({"type": "http.response.body", "body": body})

    async def _answer(self, scope: Message, headers: dict[bytes, bytes], body: bytes) -> object:
        method, parts = scope["method"], [each for each in scope["path"].split("/") if each]
        if not parts:
            return {}  # for probes, which have no authentication
        try:
            user = await self._logins.of_header(
                headers.get(b"authorization", b"").decode("latin-1")
            )
            context = None
            if parts[0] == "contexts" and len(parts) > 2:
                context, parts = context_name(_decoded(parts[1])), parts[2:]
            route, variables = self._route("GET" if method == "HEAD" else method, parts)
            if method in ("POST", "PUT"):
                _check_media_type(headers)
            query = _query(scope["query_string"])
            call = RegistryCall(self._registry, self._permissions, user, query, body, context)
            return await route(call, *variables)
        except LoginRefused as error:
            raise RegistryRefusal(Code.UNAUTHORIZED, str(error)) from error
        except ClientError as error:
            text = f"The registry cannot ask the brokers about this user: {explained(error)}"
            raise RegistryRefusal(Code.STORE_ERROR, text) from error

    def _route(self, method: str, parts: list[str]) -> tuple[Route, list[str]]:
        node, variables = self._root, []
        for part in parts:
            if part in node.children and part != "{}":
                node = node.children[part]
            elif "{}" in node.children:
                node = node.children["{}"]
                variables.append(_decoded(part))
            else:
                node = _Node()
        if method in node.methods:
            return node.methods[method], variables
        if node.methods:
            text = f"HTTP 405 Method Not Allowed: this path has {', '.join(sorted(node.methods))}"
            raise RegistryRefusal(Code.METHOD_NOT_ALLOWED, text)
        if parts[0] in UNSUPPORTED_PATHS:
            raise unsupported(UNSUPPORTED_PATHS[parts[0]], Code.NOT_FOUND)
        raise RegistryRefusal(Code.NOT_FOUND, "HTTP 404 Not Found")


def _encoded(result: object) -> bytes:
    return result.encode() if isinstance(result, Verbatim) else msgspec.json.encode(result)


def _decoded(part: str) -> str:
    try:
        return unquote(part, errors="strict")
    except UnicodeDecodeError:
        raise RegistryRefusal(Code.BAD_REQUEST, "The path is not encoded as UTF-8.") from None


def _query(text: bytes) -> dict[str, list[str]]:
    if not text:
        return {}
    try:
        given = parse_qs(
            text.decode(), keep_blank_values=True, errors="strict", max_num_fields=PARAMETERS_MAX
        )
    except ValueError:
        sentence = f"The query is not UTF-8, or has more than {PARAMETERS_MAX} parameters."
        raise RegistryRefusal(Code.BAD_REQUEST, sentence) from None
    # An empty prefix means the default context, and none means all of them.
    query = {name: some for name, some in given.items() if any(some) or name == "subjectPrefix"}
    if lacking := UNSUPPORTED_PARAMETERS.intersection(query):
        raise unsupported(f"the parameter {min(lacking)}")
    return query


def _check_media_type(headers: dict[bytes, bytes]) -> None:
    """Reject the content types that another site can make a browser post: a form, text, or none."""
    kind = headers.get(b"content-type", b"").partition(b";")[0].strip().lower()
    if kind not in _ACCEPTED and (kind or b"origin" in headers):
        text = f"HTTP 415 Unsupported Media Type: send the header Content-Type: {MEDIA_TYPE}"
        raise RegistryRefusal(Code.UNSUPPORTED_MEDIA_TYPE, text)
