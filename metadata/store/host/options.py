"""The types of the options that `metadata.aio` and `metadata.blocking` pass to the API on trio."""

from collections.abc import Callable, Mapping
from typing import TypedDict

from metadata.store.errors import Closed
from metadata.store.state.machine import ReplicatedObjects
from metadata.store.tls import Tls
from metadata.store.values import Key, StoreLimits


class OpenOptions(TypedDict, total=False):
    """The keyword arguments of `quorate.store.open`, which describes them."""

    timeout: float
    limits: StoreLimits | None
    secret: str
    listen: str
    sync: bool
    objects: ReplicatedObjects | None
    tls: Tls | None
    peer_secret: str
    moved: Mapping[str, str] | None
    alternate_secret: str
    alternate_peer_secret: str
    secret_optional: bool
    peer_secret_optional: bool
    unsafe_open: bool
    on_failure: Callable[[Closed], object] | None


class ConnectOptions(TypedDict, total=False):
    """The keyword arguments of `quorate.store.connect`, which describes them."""

    timeout: float
    secret: str
    tls: Tls | None
    user: str
    password: str


class WatchOptions(TypedDict, total=False):
    """The keyword arguments of `quorate.store.Store.watch`, which describes them."""

    prefix: Key | None
    start: Key | None
    end: Key | None
    after: int | None


class ViewOptions(TypedDict, total=False):
    """The keyword arguments of `quorate.store.Store.view`, which describes them."""

    max_age: float
