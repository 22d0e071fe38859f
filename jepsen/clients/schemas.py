"""A client of a schema registry's REST API, for the workload `schemas`."""

import http.client
import json
from typing import Any, Final

from jepsen.clients.client import Failed, Unknown
from partitions.clients.registry.codes import NOT_CHANGED

TIMEOUT_S: Final = 18.0
"""An HTTP request to the schema registry times out after this many seconds. That is longer than the
registry's own timeout, so that its error arrives, which says whether a change may still take
effect."""


def text_of(schema: int) -> str:
    """Return the Avro schema that stands for a number. All such schemas are compatible with each
    other."""
    field = {"name": f"f{schema}".replace("-", "_"), "type": "int", "default": schema}
    return json.dumps({"type": "record", "name": "Numbered", "fields": [field]})


def number_of(text: str) -> int:
    """Return the number that a test's Avro schema stands for. Histories represent each schema by a
    number, which is stored as the default of the schema's only field."""
    return int(json.loads(text)["fields"][0]["default"])


class SchemasClient:
    """A `Client` of one schema registry instance. `jepsen.checkers.schemas` describes the
    operations."""

    def __init__(self, host: str, port: int) -> None:
        self._connection = http.client.HTTPConnection(host, port, timeout=TIMEOUT_S)

    def invoke(self, f: str, value: Any) -> Any:
        if f == "register":
            subject, schema = value
            found = self._ask("POST", f"/subjects/{subject}/versions", {"schema": text_of(schema)})
            return [subject, schema, found["id"], found["version"]]
        if f == "delete":
            self._ask("DELETE", f"/subjects/{value}")
            try:
                self._ask("DELETE", f"/subjects/{value}?permanent=true")
            except Failed as error:
                raise Unknown(
                    f"the subject was soft-deleted, but its permanent deletion failed: {error}"
                ) from error
            return value
        if f == "look":
            found = self._ask("GET", f"/schemas/ids/{value[0]}")
            return [value[0], found and number_of(found["schema"])]
        rows = [
            [each["version"], each["id"], number_of(each["schema"])]
            for each in self._ask("GET", f"/schemas?subjectPrefix={value[0]}")
            if each["subject"] == value[0]
        ]
        return [value[0], rows]

    def _ask(self, method: str, path: str, body: object = None) -> Any:
        """Send a request and return its JSON response, or None for the error "schema not found"."""
        try:
            self._connection.connect()
        except OSError as error:
            raise Failed(str(error)) from error
        try:
            headers = {"Content-Type": "application/json"}
            self._connection.request(method, path, json.dumps(body) if body else None, headers)
            answer = self._connection.getresponse()
            document = json.load(answer)
        except (OSError, http.client.HTTPException, ValueError) as error:
            kind = Failed if method == "GET" else Unknown
            raise kind(str(error) or type(error).__name__) from error
        finally:
            self._connection.close()
        if answer.status == http.client.OK:
            return document
        if document["error_code"] == 40403:
            return None
        is_certain = method == "GET" or document["message"].startswith(NOT_CHANGED)
        raise (Failed if is_certain else Unknown)(document["message"])

    def close(self) -> None:
        self._connection.close()
