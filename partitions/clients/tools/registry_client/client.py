"""Sends the requests of Confluent's REST API that the commands and the console need."""

import re
import socket
import ssl
import time
from collections.abc import Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgspec
from msgspec import Struct

from partitions.clients.kafka import ClientError
from partitions.clients.kafka.dialing import dial, left_s, reason_of
from partitions.clients.kafka.security.tls import CLOSED, advice
from partitions.clients.tools import admin_port
from partitions.clients.tools.client_settings.registries import (
    DEFAULT_ORIGIN,
    PREFIX,
    SOURCE,
    USER_INFO,
)
from partitions.clients.tools.errors import (
    AuthenticationFailed,
    Denied,
    Failed,
    NotFound,
    TimedOut,
    Unreachable,
)
from partitions.clients.tools.registry_client.connecting import (
    NAME_IT,
    RegistryAccess,
    RegistryServer,
    authorization_of,
)
from partitions.protocol.schemas import names

MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"
NO_SUBJECT, NO_VERSION, NO_SCHEMA = 40401, 40402, 40403
_DESCRIPTION: Final = re.compile(
    r"""\{errorType:\s*['"]?\w*['"]?, description:\s*['"](.*?)['"]?(?:, additionalInfo:.*)?\}""",
    re.DOTALL,
)
_NO_REASON: Final = ("{oldSchema", "{validateFields", "{compatibility")
_PAGE: Final = 500
_MESSAGE_CHARACTERS_MAX: Final = 2000


class SchemaImport(Struct, frozen=True):
    """A schema's reference to a version of another subject, which it imports under `name`."""

    name: str
    subject: str
    version: int


class SchemaEntry(Struct, rename="camel"):
    """A schema as the registry's REST API sends and accepts it.

    A response to a lookup by id lacks the id, and may lack the subject and version.
    """

    schema: str
    schema_type: str | None = None
    references: list[SchemaImport] | None = None
    subject: str | None = None
    version: int | None = None
    id: int | None = None
    guid: str | None = None
    metadata: dict[str, Any] | None = None

    @property
    def properties(self) -> dict[str, str]:
        """Return the properties of the schema's metadata."""
        return (self.metadata or {}).get("properties") or {}

    @property
    def type(self) -> str:
        """Return the schema's format: AVRO, PROTOBUF or JSON."""
        return self.schema_type or "AVRO"


class RegistryRefused(Failed):
    """The schema registry has responded with an error, with this HTTP `status` and error `code`."""

    def __init__(self, message: str, status: int, code: int) -> None:
        super().__init__(message)
        self.status, self.code = status, code


class _Unauthorized(RegistryRefused, AuthenticationFailed):
    """The registry requires credentials, or rejects those that were sent (HTTP 401)."""


class _Forbidden(RegistryRefused, Denied):
    """The registry denies the user permission for the request (HTTP 403)."""


class _Missing(RegistryRefused, NotFound):
    """The registry does not have the requested subject, version, schema or path (HTTP 404)."""


_REFUSALS: Final[dict[int, type[RegistryRefused]]] = {
    401: _Unauthorized,
    403: _Forbidden,
    404: _Missing,
}


class _Error(Struct):
    message: str
    error_code: int = 0


class _Registered(Struct):
    id: int
    version: int | None = None


class Verdict(Struct):
    """The registry's response to a compatibility check, with the reasons if the check fails."""

    is_compatible: bool
    messages: list[str] | None = None


def reasons_in(messages: Sequence[str]) -> list[str]:
    """Extract the readable reasons from a compatibility check's messages in Confluent's format."""
    return [
        found[1] if (found := _DESCRIPTION.fullmatch(each[:5000])) else each
        for each in messages
        if not each.startswith(_NO_REASON)
    ]


def path_of(*parts: object, **query: str | int | bool | None) -> str:
    """Build a URL's path from `parts`, escaping each, and add the query parameters that are
    truthy."""
    given = {name: "true" if value is True else value for name, value in query.items() if value}
    path = "".join(f"/{quote(str(part), safe='')}" for part in parts)
    return f"{path}?{urlencode(given)}" if given else path


class RegistryClient:
    """A blocking client of a schema registry's REST API.

    Each request waits at most for the configured timeout, and failures raise Failed.
    """

    def __init__(self, registry: RegistryAccess) -> None:
        self.registry = registry
        self._servers = list(registry.servers)
        self._authorization = registry.authorization

    def subjects(self, prefix: str = "", *, deleted: bool = False) -> list[str]:
        """Return the sorted subjects that start with `prefix`; with `deleted`, soft-deleted too."""
        found = self.ask(list[str], path_of("subjects", subjectPrefix=prefix, deleted=deleted))
        return sorted(
            name for name in found if name.startswith(prefix) or _is_in_context(name, prefix)
        )

    def latest_versions(self, prefix: str = "") -> Iterator[SchemaEntry]:
        """Yield the latest version of each subject that starts with `prefix`, in few requests.

        Nothing is yielded if the registry does not support that listing.
        """
        seen: set[str | None] = set()
        while True:
            query: dict[str, Any] = {"subjectPrefix": prefix, "offset": len(seen), "limit": _PAGE}
            try:
                page = self.ask(list[SchemaEntry], path_of("schemas", latestOnly=True, **query))
            except RegistryRefused:
                return
            new = [each for each in page if each.subject not in seen]
            seen.update(each.subject for each in new)
            yield from new
            if len(new) != _PAGE:
                return

    def versions(self, subject: str, *, deleted: bool = False) -> list[int]:
        """Return a subject's version numbers; with `deleted`, also those of soft-deleted
        versions."""
        return self.ask(list[int], path_of("subjects", subject, "versions", deleted=deleted))

    def version(
        self, subject: str, version: int | None = None, *, deleted: bool = False
    ) -> SchemaEntry:
        """Fetch one version of a subject, or the latest if `version` is None."""
        path = path_of("subjects", subject, "versions", version or "latest", deleted=deleted)
        return self.ask(SchemaEntry, path)

    def by_id(self, number: int, subject: str | None = None) -> SchemaEntry:
        """Fetch the schema with this id.

        `subject` is where the schema probably is, which helps a registry to check the user's
        permission.
        """
        entry = self.ask(SchemaEntry, path_of("schemas", "ids", number, subject=subject))
        return msgspec.structs.replace(entry, id=number)

    def by_guid(self, guid: str) -> SchemaEntry:
        """Fetch a schema by its GUID, which newer serializers put into a record's header."""
        return self.ask(SchemaEntry, path_of("schemas", "guids", guid))

    def register(
        self, subject: str, new: SchemaEntry, *, normalize: bool
    ) -> tuple[int, int | None]:
        """Register a schema, and return its id and version: the existing ones if it is a repeat."""
        path = path_of("subjects", subject, "versions", normalize=normalize)
        done = self.ask(_Registered, path, "POST", _body(new))
        if done.version is None:  # Older registries only tell the id.
            return done.id, self.look_up(subject, new, normalize=normalize).version
        return done.id, done.version

    def look_up(self, subject: str, new: SchemaEntry, *, normalize: bool) -> SchemaEntry:
        """Return the subject's version that has the schema `new`, or raise NotFound."""
        return self.ask(
            SchemaEntry, path_of("subjects", subject, normalize=normalize), "POST", _body(new)
        )

    def check(
        self, subject: str, new: SchemaEntry, version: int | None, *, normalize: bool
    ) -> Verdict:
        """Check whether `new` is compatible with one `version` of a subject.

        With None, it is checked against the versions that the subject's compatibility level covers.
        """

        def against(*more: object) -> Verdict:
            parts = ("compatibility", "subjects", subject, "versions", *more)
            path = path_of(*parts, verbose=True, normalize=normalize)
            return self.ask(Verdict, path, "POST", _body(new))

        try:
            return against(version) if version else against()
        except RegistryRefused as error:
            if version or error.code not in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED):
                raise
            return against("latest")  # Older registries want a version.

    def level(self, subject: str | None) -> str:
        """Return a subject's effective compatibility level, or the global one for None."""
        return str(self.config(subject).get("compatibilityLevel"))

    def deciding_config(self, subject: str, level: str | None = None) -> dict[str, Any]:
        """Return the settings by which a subject's new versions are judged, once `level` is set.

        For an alias, these are the settings of the subject that it stands for.
        """
        config = self.config(subject)
        if alias := config.get("alias"):
            return self.config(names.to_ask(subject, str(alias)))
        return config | {"compatibilityLevel": level} if level else config

    def config(self, subject: str | None) -> dict[str, Any]:
        """Return a subject's settings with those that it inherits, or the global ones for None."""
        path = path_of("config", subject, defaultToGlobal=True) if subject else "/config"
        try:
            return self.ask(dict[str, Any], path)
        except RegistryRefused as error:
            if subject and error.status == HTTPStatus.NOT_FOUND:
                return self.config(None)
            raise

    def own_level(self, subject: str) -> str | None:
        """Return the compatibility level that is set on the subject itself, or None if it has
        none."""
        try:
            return self.ask(dict[str, Any], path_of("config", subject)).get("compatibilityLevel")
        except NotFound:
            return None

    def set_level(self, subject: str | None, level: str) -> None:
        """Set the compatibility level of a subject, or the global one if `subject` is None."""
        path = path_of("config", subject) if subject else "/config"
        self.ask(object, path, "PUT", {"compatibility": level})

    def delete(self, subject: str, version: int | None, *, permanent: bool) -> list[int]:
        """Delete one version, or with None the whole subject, and return the deleted version
        numbers.

        A `permanent` deletion has to follow a soft one.
        """
        parts = ("subjects", subject, *(("versions", version) if version else ()))
        path = path_of(*parts, permanent=permanent)
        return [self.ask(int, path, "DELETE")] if version else self.ask(list[int], path, "DELETE")

    def ask[T](
        self, kind: type[T], path: str, method: str = "GET", body: Mapping[str, Any] | None = None
    ) -> T:
        """Send a request, and decode its JSON response as `kind`. Raises Failed on any error.

        After a 401, the request is repeated once if there are Kafka credentials to try.
        """
        data = None if body is None else msgspec.json.encode(body)
        response = self._send(method, path, data)
        if response.status == HTTPStatus.UNAUTHORIZED and self._take_kafka_credentials():
            response = self._send(method, path, data)
        try:
            if response.status < HTTPStatus.MULTIPLE_CHOICES:
                return msgspec.json.decode(response.body, type=kind)
            error = msgspec.json.decode(response.body, type=_Error)
        except ValueError, msgspec.DecodeError, RecursionError:
            said = response.status_line.partition(" ")[2][:80]
            cause = f"does not respond as a schema registry: it says {said}"
            error = _Error(f"{self._servers[0]} {cause}", response.status)
            if response.status == HTTPStatus.UNAUTHORIZED:
                error.message = said
        message = error.message[:_MESSAGE_CHARACTERS_MAX]
        if response.status == HTTPStatus.UNAUTHORIZED:
            what = (
                "does not accept the credentials" if self._authorization else "needs authentication"
            )
            message = (
                f"{self._servers[0]} {what} ({message.rstrip('.')}): use a profile or client file "
                f"with your Kafka user, or with {USER_INFO}"
            )
        raise _REFUSALS.get(response.status, RegistryRefused)(
            message, response.status, error.error_code
        )

    def _take_kafka_credentials(self) -> bool:
        """After a 401 from the schema registry, use the user's Kafka credentials for further
        requests, unless the registry has credentials of its own.

        Returns whether a retry is worthwhile, because they differ from what was last sent, as a
        renewed token does.
        """
        if self.registry.authorization:
            return False
        try:
            tried, found = (
                self._authorization,
                authorization_of(self.registry.kafka_authenticator()),
            )
        except (ClientError, OSError) as error:
            raise AuthenticationFailed(
                f"cannot authenticate to the schema registry: {error}"
            ) from error
        if found and not (self.registry.inherits or all(s.is_private for s in self._servers)):
            raise AuthenticationFailed(
                f"{self._servers[0]} needs authentication, and without TLS your Kafka password is "
                f"not sent to it: use https, or set {SOURCE}=SASL_INHERIT"
            )
        self._authorization = found
        return found != tried

    def _send(self, method: str, path: str, body: bytes | None) -> admin_port.AdminPortResponse:
        """Send a request, failing over to the registry's other instances.

        Only a GET is repeated once it has been sent, because a write may already have taken effect.
        """
        headers = {"Accept": f"{MEDIA_TYPE}, application/json"}
        headers |= {"Content-Type": MEDIA_TYPE} if body is not None else {}
        headers |= {"Authorization": self._authorization} if self._authorization else {}
        failures, is_late = [], False
        for _ in range(len(self._servers)):
            server, is_sent = self._servers[0], False
            deadline = time.monotonic() + self.registry.timeout_s
            try:
                with self._connect(server, deadline) as connection:
                    is_sent = True
                    request = admin_port.AdminPortRequest(method, server.path + path, headers, body)
                    return admin_port.ask(connection, str(server.address), request, deadline)
            except OSError as error:
                is_late |= is_sent and isinstance(error, TimeoutError)
                failures.append(f"{server}: {self._reason(error, server, is_sent)}")
            if is_sent and method != "GET":
                break
            self._servers.append(self._servers.pop(0))
        raise (TimedOut if is_late else Unreachable)(self._unreachable(failures))

    def _connect(self, server: RegistryServer, deadline: float) -> socket.socket:
        plain = dial(server.address, left_s(deadline))
        if not server.is_tls or self.registry.tls is None:
            return plain
        with plain:
            return self.registry.tls.wrap_socket(plain, server_hostname=server.address.host)

    def _reason(self, error: OSError, server: RegistryServer, is_sent: bool) -> str:
        if isinstance(error, TimeoutError):
            return f"no response within {self.registry.timeout_s:g} s (--timeout)"
        if isinstance(error, ssl.SSLError) and not isinstance(error, CLOSED):
            if getattr(error, "reason", "") in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
                return "it has no TLS: use http://"
            return advice(error, PREFIX, "registry")
        return reason_of(error) + (
            "; does it need https://?" if is_sent and not server.is_tls else ""
        )

    def _unreachable(self, failures: Sequence[str]) -> str:
        text, origin = f"no schema registry at {'; '.join(failures)}", self.registry.origin
        if origin == DEFAULT_ORIGIN:
            return f"{text}. Start one with `quorate dev --registry`, or {NAME_IT}"
        return f"{text} [{origin}]" if origin else text


def _is_in_context(subject: str, prefix: str) -> bool:
    """Return whether a subject's name starts with `prefix` when its context is ignored.

    Below /contexts/NAME, a registry returns subjects with a context that the prefix lacks.
    """
    return names.split(subject)[1].startswith(prefix.removeprefix(names.ANY))


def _body(new: SchemaEntry) -> dict[str, Any]:
    body: dict[str, Any] = {"schema": new.schema}
    body |= {"schemaType": new.type} if new.type != "AVRO" else {}
    return body | ({"references": new.references} if new.references else {})
