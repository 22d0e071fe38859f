"""Read from a stopped broker's object store, for `quorate cluster recover`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache

from metadata.cluster.live_settings import LiveSettings
from metadata.settings.tiering import URL
from metadata.settings.tiering.url import parse_url
from partitions.object_stores.backend import ObjectStoreBackend
from partitions.object_stores.seam import ObjectStoreDenied
from partitions.object_stores.threads import connector
from partitions.recover.copies import last_image
from raftlog.seams import FileSystem


def object_reader(
    fs: FileSystem, part_bytes: int, node: int, static: Mapping[str, str]
) -> Callable[[str, int, int], bytes]:
    """Return a function that reads a range of an object, given its key, position and length.

    The store's settings come from the metadata and the broker's file. Nothing is read or contacted
    before the first call.
    """

    @cache
    def backend() -> ObjectStoreBackend:
        image = last_image(fs, part_bytes)
        live = LiveSettings(static, node, lambda: image)
        url = live.optional_text(URL)
        if url is None:
            raise ObjectStoreDenied(f"{URL} is not set")
        return connector(parse_url(url), live)()

    return lambda key, position, length: backend().get(key, position, length)
