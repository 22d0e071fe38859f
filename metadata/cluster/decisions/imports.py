"""The rule of topics that are being filled with the batches of another log.

Such a topic is created as one, and opened once. So it has no records of producers and no open
transaction while it is filled, and no broker knows it without knowing that it refuses producers.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import IMPORTS, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.internal_topics import is_internal
from metadata.settings.tiering import RESTORE_FROM

IMPORT_SOURCE: Final = "import.source"


def check_import(
    image: MetadataImage, name: str, before: Mapping[str, str] | None, after: Mapping[str, str]
) -> None:
    """Check a topic's own settings; `before` is None for a new topic. Raises INVALID_CONFIG or
    UNSUPPORTED_VERSION."""
    if IMPORT_SOURCE in after:
        require_level(image, IMPORTS, "topics that are filled from a backup or another cluster")
    if not after.get(IMPORT_SOURCE):
        return
    if before is not None and not before.get(IMPORT_SOURCE):
        text = "can only be given when a topic is created: this one is open for producers"
    elif is_internal(name):
        text = f"is not for {name}: the brokers store their state in this topic"
    elif after.get(RESTORE_FROM):
        text = f"and {RESTORE_FROM} exclude each other"
    else:
        return
    raise MetadataError(ErrorCode.INVALID_CONFIG, f"{IMPORT_SOURCE} {text}")
