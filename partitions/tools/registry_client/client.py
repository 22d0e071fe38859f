"""The requests of Confluent's REST API that the commands and the console make."""

from __future__ import annotations

import re
import socket
import ssl
import time
from collections.abc import Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import Any, Final, TypeVar
from urllib.parse import quote, urlencode

import msgspec
from msgspec import Struct

from partitions.client import ClientError
from partitions.client.dialing import dial, left_s, reason_of
from partitions.client.security.tls import CLOSED, advice
from partitions.registry import names
from partitions.tools import admin_port
from partitions.tools.client_settings.registries import DEFAULT_ORIGIN, PREFIX, SOURCE, USER_INFO
from partitions.tools.errors import (
    AuthenticationFailed,
    Denied,
    Failed,
    NotFound,
    TimedOut,
    Unreachable,
)
from partitions.tools.registry_client.connecting import (
    NAME_IT,
    RegistryAccess,
    RegistryServer,
    authorization_of,
)

T = TypeVar("T")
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
    """What a schema imports, under the name that it uses for it."""

    name: str
    subject: str
    version: int


class SchemaEntry(Struct, rename="camel"):
    """A schema. Responses by id lack the id, and may lack subject and version."""

    schema: str
    schema_type: str | None = None
    references: list[SchemaImport] | None = None
    subject: str | None = None
    version: int | None = None
    id: int | None = None

    @property
    def type(self) -> str:
        """AVRO, PROTOBUF or JSON."""
        return self.schema_type or "AVRO"


class RegistryRefused(Failed):
    """The registry has responded with an error."""

    def __init__(self, message: str, status: int, code: int) -> None:
        super().__init__(message)
        self.status, self.code = status, code


class _Unauthorized(RegistryRefused, AuthenticationFailed):
    """The status is 401."""


class _Forbidden(RegistryRefused, Denied):
    """The status is 403."""


class _Missing(RegistryRefused, NotFound):
    """The status is 404."""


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
    """The result of a check of compatibility."""

    is_compatible: bool
    messages: list[str] | None = None


def reasons_in(messages: Sequence[str]) -> list[str]:
    """The sentences in the messages of a verdict, without Confluent's braces around them."""
    return [
        found[1] if (found := _DESCRIPTION.fullmatch(each[:5000])) else each
        for each in messages
        if not each.startswith(_NO_REASON)
    ]


def path_of(*parts: object, **query: str | int | bool | None) -> str:
    """Parts may have any characters. Parameters that are None, empty or False are left out."""
    given = {name: "true" if value is True else value for name, value in query.items() if value}
    path = "".join(f"/{quote(str(part), safe='')}" for part in parts)
    return f"{path}?{urlencode(given)}" if given else path


class RegistryClient:
    """Its methods block for at most the time limit of each request, and raise Failed."""

    def __init__(self, registry: RegistryAccess) -> None:
        self.registry = registry
        self._servers = list(registry.servers)
        self._authorization = registry.authorization

    def subjects(self, prefix: str = "", *, deleted: bool = False) -> list[str]:
        """Sorted. `deleted`: also those that are softly deleted."""
        found = self.ask(list[str], path_of("subjects", subjectPrefix=prefix, deleted=deleted))
        return sorted(
            name for name in found if name.startswith(prefix) or _is_in_context(name, prefix)
        )

    def latest_versions(self, prefix: str = "") -> Iterator[SchemaEntry]:
        """Those of all subjects, in few requests. Some registries cannot, and give none."""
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
        """Their numbers."""
        return self.ask(list[int], path_of("subjects", subject, "versions", deleted=deleted))

    def version(
        self, subject: str, version: int | None = None, *, deleted: bool = False
    ) -> SchemaEntry:
        """None is the latest."""
        path = path_of("subjects", subject, "versions", version or "latest", deleted=deleted)
        return self.ask(SchemaEntry, path)

    def by_id(self, number: int, subject: str | None = None) -> SchemaEntry:
        """`subject` is where it probably is, which helps a registry to check the permission for
        it."""
        entry = self.ask(SchemaEntry, path_of("schemas", "ids", number, subject=subject))
        return msgspec.structs.replace(entry, id=number)

    def by_guid(self, guid: str) -> SchemaEntry:
        """For records that name their schema so."""
        return self.ask(SchemaEntry, path_of("schemas", "guids", guid))

    def register(
        self, subject: str, new: SchemaEntry, *, normalize: bool
    ) -> tuple[int, int | None]:
        """The id and the version, which are those of an equal schema if the subject has one."""
        path = path_of("subjects", subject, "versions", normalize=normalize)
        done = self.ask(_Registered, path, "POST", _body(new))
        if done.version is None:  # Older registries only tell the id.
            return done.id, self.look_up(subject, new, normalize=normalize).version
        return done.id, done.version

    def look_up(self, subject: str, new: SchemaEntry, *, normalize: bool) -> SchemaEntry:
        """The subject's version that has this schema."""
        return self.ask(
            SchemaEntry, path_of("subjects", subject, normalize=normalize), "POST", _body(new)
        )

    def check(
        self, subject: str, new: SchemaEntry, version: int | None, *, normalize: bool
    ) -> Verdict:
        """Against one version, or against those that the subject's level asks for."""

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
        """The level of compatibility that counts for a subject, or for all."""
        path = path_of("config", subject, defaultToGlobal=True) if subject else "/config"
        try:
            return str(self.ask(dict[str, Any], path).get("compatibilityLevel"))
        except RegistryRefused as error:
            if subject and error.status == HTTPStatus.NOT_FOUND:
                return self.level(None)
            raise

    def own_level(self, subject: str) -> str | None:
        """The level that is set for this very subject."""
        try:
            return self.ask(dict[str, Any], path_of("config", subject)).get("compatibilityLevel")
        except NotFound:
            return None

    def set_level(self, subject: str | None, level: str) -> None:
        """For a subject, or for all."""
        path = path_of("config", subject) if subject else "/config"
        self.ask(object, path, "PUT", {"compatibility": level})

    def delete(self, subject: str, version: int | None, *, permanent: bool) -> list[int]:
        """The numbers of the versions. A permanent deletion has to follow a soft one."""
        parts = ("subjects", subject, *(("versions", version) if version else ()))
        path = path_of(*parts, permanent=permanent)
        return [self.ask(int, path, "DELETE")] if version else self.ask(list[int], path, "DELETE")

    def ask(
        self, kind: type[T], path: str, method: str = "GET", body: Mapping[str, Any] | None = None
    ) -> T:
        """The response as this type."""
        data = None if body is None else msgspec.json.encode(body)
        response = self._send(method, path, data)
        if response.status == HTTPStatus.UNAUTHORIZED and self._take_kafka_credentials():
            response = self._send(method, path, data)
        try:
            if response.status < HTTPStatus.MULTIPLE_CHOICES:
                return msgspec.json.decode(response.body, type=kind)
            error = msgspec.json.decode(response.body, type=_Error)
        except (ValueError, msgspec.DecodeError, RecursionError):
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
        """Whether there are credentials that have not been tried, such as a newer token."""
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
        """A request goes to the next instance if it was not sent, or if it only reads."""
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
    """Below /contexts/NAME, a registry answers with the context that the prefix lacks."""
    return names.split(subject)[1].startswith(prefix.removeprefix(names.ANY))


def _body(new: SchemaEntry) -> dict[str, Any]:
    body: dict[str, Any] = {"schema": new.schema}
    body |= {"schemaType": new.type} if new.type != "AVRO" else {}
    return body | ({"references": new.references} if new.references else {})
