"""Says which packages the registry lacks, before anything imports them."""

from __future__ import annotations

from typing import Final

from cli.servers.web import extras

PACKAGES: Final = {
    "h11": "h11",
    "fastavro": "fastavro",
    "jsonschema": "jsonschema",
    "grpc_tools": "grpcio-tools",
    "google.protobuf": "protobuf",
    "google.type": "googleapis-common-protos",
}


def require() -> None:
    """Raises Failed with a sentence that names them."""
    extras.require("The schema registry", "registry", PACKAGES)
