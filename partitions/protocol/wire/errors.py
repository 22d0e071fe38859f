"""Defines the errors in received frames. They are caused by the peer, never by this broker."""


class MalformedFrame(Exception):
    """A frame is not a valid message of the API and version that it claims. Close the
    connection."""


class TooManyElements(MalformedFrame):
    """A request may be valid, but has more array elements than the decoder allows."""


class UnsupportedApi(Exception):
    """A request's header names a Kafka API or a version that this broker cannot decode.

    For ApiVersions (key 18) the answer is a version 0 response with UNSUPPORTED_VERSION (KIP-511);
    for any other key the connection is closed.
    """

    def __init__(self, api_key: int, api_version: int, correlation_id: int) -> None:
        super().__init__(f"no schema for API key {api_key} version {api_version}")
        self.api_key = api_key
        self.api_version = api_version
        self.correlation_id = correlation_id
