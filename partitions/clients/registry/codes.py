"""Defines the schema registry's exception, and the error codes of Confluent's REST API."""

from enum import IntEnum


class Code(IntEnum):
    """An error code of the registry's REST API. Its first three digits are the HTTP status."""

    BAD_REQUEST = 400
    UNAUTHORIZED = 401
    NOT_FOUND = 404
    METHOD_NOT_ALLOWED = 405
    UNSUPPORTED_MEDIA_TYPE = 415
    UNPROCESSABLE = 422
    FORBIDDEN = 40301
    SUBJECT_NOT_FOUND = 40401
    VERSION_NOT_FOUND = 40402
    SCHEMA_NOT_FOUND = 40403
    SUBJECT_SOFT_DELETED = 40404
    SUBJECT_NOT_SOFT_DELETED = 40405
    VERSION_SOFT_DELETED = 40406
    VERSION_NOT_SOFT_DELETED = 40407
    NO_SUBJECT_CONFIG = 40408
    NO_SUBJECT_MODE = 40409
    INCOMPATIBLE_SCHEMA = 40901
    INVALID_SCHEMA = 42201
    INVALID_VERSION = 42202
    INVALID_COMPATIBILITY_LEVEL = 42203
    INVALID_MODE = 42204
    NOT_PERMITTED = 42205
    REFERENCE_EXISTS = 42206
    INVALID_SUBJECT = 42208
    SCHEMA_TOO_LARGE = 42209
    INVALID_RULE_SET = 42210
    CONTEXT_NOT_EMPTY = 42211
    STORE_ERROR = 50001
    TIMEOUT = 50002

    @property
    def status(self) -> int:
        """Return the HTTP status of a response with this error code."""
        return int(str(self.value)[:3])


NOT_CHANGED = "Nothing is changed"
"""An error message that begins with these words guarantees that the request had no effect.
Confluent's API has no code for that, so clients look for the words."""


class RegistryRefusal(Exception):
    """The registry rejects a request, or fails to serve it. `str()` is the client's message."""

    def __init__(self, code: Code, message: str) -> None:
        super().__init__(message)
        self.code = code
