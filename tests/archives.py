"""Unpacks tar archives, on Debian 12's Python too: 3.11.2 has no argument `filter`."""

from __future__ import annotations

import tarfile
from pathlib import Path


def extract(archive: tarfile.TarFile, directory: Path) -> None:
    archive.extraction_filter = getattr(tarfile, "data_filter", None)
    archive.extractall(directory)
