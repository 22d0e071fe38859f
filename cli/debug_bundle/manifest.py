"""Build the bundle's manifest, which lists versions, the machine, and included and missing
files."""

import os
import platform
import sys
from collections.abc import Mapping
from datetime import datetime
from importlib import metadata
from typing import Any

from cli.debug_bundle.contents import BundleContents, BundleFile

FORMAT = 1
NAME = "manifest.json"
LIBRARIES = ("trio", "cbor2", "click", "confluent-kafka", "crc32c", "cramjam", "lz4", "msgspec")


def build(
    contents: BundleContents, cluster: str | None, asked: Mapping[str, Any], made: datetime
) -> dict[str, Any]:
    """Build the manifest. `cluster` is the cluster's id, and `asked` has the command's options."""
    return {
        "format": FORMAT,
        "made_at": made.isoformat(timespec="seconds"),
        "cluster_id": cluster,
        "quorate": version_of("quorate") or "a source tree that is not installed",
        "python": sys.version,
        "libraries": {name: version_of(name) for name in LIBRARIES},
        "machine": machine(),
        "asked": dict(asked),
        "files": [member.row() for member in contents.members],
        "missing": contents.missing,
    }


def member(document: Mapping[str, Any]) -> BundleFile:
    """Return the manifest as a file of the archive, exempt from the limit on the total size."""
    whole = BundleContents(1 << 40)
    whole.add_json(NAME, document)
    return whole.members[0]


def version_of(name: str) -> str | None:
    """Return the version of an installed Python distribution, or None if it is not installed."""
    try:
        return metadata.version(name)
    except metadata.PackageNotFoundError:
        return None


def machine() -> dict[str, Any]:
    """Describe the operating system, kernel and processors, without names of the host or of
    users."""
    return {
        "system": platform.system(),
        "kernel": platform.release(),
        "kernel_version": platform.version(),
        "architecture": platform.machine(),
        "distribution": _distribution(),
        "processors": os.cpu_count(),
        "libc": " ".join(platform.libc_ver()).strip() or None,
    }


def _distribution() -> str | None:
    try:
        return platform.freedesktop_os_release().get("PRETTY_NAME")
    except OSError:
        return None
