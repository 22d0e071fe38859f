"""Whether this cluster may change its folder in the object store.

A clone has the original's cluster id and settings, and so the same folder. To tell them apart, the
controller regularly commits a new random token, and then stores it. A copy of the brokers'
directories soon lacks the stored token. Such a cluster writes and removes nothing, until an
operator takes over. So does one whose recovery id has changed since its last token.

A fresh copy still knows the token, as a restarted cluster does. Three rules are for that case:

- After a start, a cluster writes only when the token has stayed the same for some of its intervals.
  An original that runs renews it meanwhile.
- For some minutes more, nothing is removed.
- If an original that runs has missed its turn, it takes the folder back.

A copy has all of the metadata, but not a broker's memory. So a broker learns that these waits are
over only from its own clock, or from a token that is committed after it has registered.

Below the feature level of tokens, only the wait before removals applies, and any stored token is
another cluster's.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.feature_levels import OBJECT_STORE_OWNER
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import OwnerTokenSet
from partitions.object_stores.seam import (
    Done,
    ObjectStore,
    ObjectStoreDenied,
    ObjectStoreError,
    ObjectStoreUnavailable,
)
from partitions.replicas.tier_state import TakeOver
from partitions.tiering.owner_tokens import (
    OwnerToken,
    Stored,
    is_known,
    newest_token,
    owner_folder,
    remove_tokens_below,
    store_token,
)
from partitions.tiering.scheduler import TieringLimits
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, Wakeup, run

log = get_logger()

INTERVAL_US_MIN: Final = 100_000
INTERVAL_US_MAX: Final = 10_000_000
"""Between two tokens. Within these bounds it is the interval of tiered storage."""
START_INTERVALS: Final = 3
ACTIVE_US: Final = 6 * INTERVAL_US_MAX
"""A token that is younger shows that its cluster may still run."""
LISTINGS_MAX: Final = 3
"""For one answer, if the cluster's own token changes during each."""

OnDone = Callable[[bool], None]
_UNKNOWN: Final = "the object store has the token of another cluster with the same id"
_RECOVERED: Final = "it was restored from snapshots, or its metadata was recovered by force"
_STARTING: Final = "the cluster has just started, and waits whether another one owns its objects"
_NO_CONTROLLER: Final = "without a controller, it is unknown which cluster owns the objects"


class ClusterAccess(NamedTuple):
    """What tiered storage uses of the metadata quorum."""

    cluster_id: str
    recovery: str
    """The id in `meta.properties`."""
    url: Callable[[], str | None]
    image: Callable[[], MetadataImage]
    catch_up: Callable[[OnDone], None]
    is_controller: Callable[[], bool]
    forget: Callable[[bytes], None]
    """Tells the controller that a deleted topic has no objects any more."""
    set_token: Callable[[bytes | None, OwnerTokenSet, OnDone], None]
    """Replaces a token, and calls back with True if that is committed."""


def removal_wait_us(limits: TieringLimits) -> int:
    """After a start, nothing is removed for this time: five minutes by default."""
    return 10 * max(min(limits.interval_us, INTERVAL_US_MAX), limits.request_us)


class Ownership:
    """One per broker. Each compares the stored token by itself, and the controller renews it."""

    def __init__(
        self,
        reactor: Reactor,
        store: ObjectStore,
        cluster: ClusterAccess,
        limits: Callable[[], TieringLimits],
        on_change: Callable[[], None],
    ) -> None:
        """`on_change` is called when `may_write` has become true."""
        self.refusal = ""
        """Why this cluster is not the owner; empty if it is, or if that is not known yet."""
        self.failure = ""
        """Why the last comparison or renewal has failed."""
        self._reactor = reactor
        self._store = store
        self._cluster = cluster
        self._limits = limits
        self._on_change = on_change
        self._folder = owner_folder(cluster.cluster_id)
        self._wakeup = Wakeup(reactor)
        self._has_begun = self._is_needed = self._is_tidying = False
        self._first: OwnerTokenSet | None = None
        """The record when this broker registered."""
        self._seen: OwnerTokenSet | None = None
        self._compared_us: int | None = None
        """When the last listing began that has shown no other owner."""
        self._unopposed_us: int | None = None
        """Since then every listing has shown no other owner."""
        self._writes_us: int | None = None
        """Since then this broker may write."""
        self._has_waited = False
        """The wait before removals is over, or was not needed."""
        self._held: tuple[int, str] | None = None
        """The generation and the URL with which this broker has last seen its cluster own."""
        self._askers: list[Done] = []

    @property
    def has_tokens(self) -> bool:
        """Does the feature level allow them?"""
        return self._cluster.image().feature_level >= OBJECT_STORE_OWNER

    @property
    def may_write(self) -> bool:
        """As far as is known. `confirm` makes sure."""
        return self._unopposed_us is not None and self._has_started()

    @property
    def may_remove(self) -> bool:
        """The same for objects that the original of this cluster could need."""
        return self.may_write and self._is_established()

    def _has_started(self) -> bool:
        """Is the wait after a start over? Then the controller has committed another token."""
        own = self._cluster.image().owner_token
        return self._has_begun and (own is None or own != self._first)

    def _is_established(self) -> bool:
        """Is the wait before removals over?"""
        if self._writes_us is not None and not self._has_waited:
            waited_us = self._reactor.now_us() - self._writes_us
            self._has_waited = waited_us >= removal_wait_us(self._limits())
        return self._has_waited

    def _interval_us(self) -> int:
        return max(INTERVAL_US_MIN, min(self._limits().interval_us, INTERVAL_US_MAX))

    def image_changed(self) -> None:
        """To be called from the moment at which the image has this process's registration."""
        image = self._cluster.image()
        own, was_needed = image.owner_token, self._is_needed
        self._is_needed = bool(image.remote_topics)
        if not self._has_begun:
            self._has_begun, self._first, self._seen = True, own, own
            self._has_waited = not self._is_needed  # it has no objects that an original could have
            Task(self._reactor, "ownership", self._work)
        elif self._is_needed and not was_needed:
            self._wakeup.set()
        if own is not None and own != self._seen:
            self._seen = own
            self._has_waited |= own.may_remove
            self._note_state()
            if self.refusal:
                self._wakeup.set()

    def _note_state(self) -> None:
        if not self.may_write:
            self._writes_us = None
            return
        if (own := self._cluster.image().owner_token) is not None:
            self._held = own.generation, own.url
        if self._writes_us is None:
            self._writes_us = self._reactor.now_us()
            self._on_change()

    def confirm(self, done: Done) -> None:
        """Call back with None if this broker may write, by a listing that is younger than one
        interval. An error is never reported before this call has returned."""
        if self.may_write and self._is_fresh():
            done(None)
            return
        self._askers.append(done)
        if len(self._askers) == 1:
            run(self._compare(), self._tell, ObjectStoreError)

    def _is_fresh(self) -> bool:
        compared_us, now_us = self._compared_us, self._reactor.now_us()
        return compared_us is not None and now_us < compared_us + self._interval_us()

    def _tell(self, result: Stored | ObjectStoreError) -> None:
        error = result if isinstance(result, ObjectStoreError) else None
        if error is None and not self.may_write:
            error = ObjectStoreDenied(self.problem() or _STARTING)
        askers, self._askers = self._askers, []
        for done in askers:
            done(error)

    def problem(self) -> str:
        """A sentence if this cluster is not the owner."""
        if not (self.refusal and self._is_needed):
            return ""
        return (
            "this cluster does not own its objects in tiered storage, and neither uploads nor "
            f"removes any: {self.refusal}. In a clone, leave it so. If this cluster has replaced "
            "the owner, see `quorate cluster take-over --dry-run`"
        )

    # --- comparing

    async def _compare(self) -> Stored:
        """List the tokens, and note whether they show another owner. Raises ObjectStoreError."""
        cluster = self._cluster
        for _ in range(LISTINGS_MAX):
            began_us, url = self._reactor.now_us(), cluster.url()
            before = cluster.image().owner_token
            stored = await newest_token(self._store, self._folder, before)
            if stored.newest is None or is_known(stored.newest, before, url):
                return self._compared(stored, began_us, "")
            # A token is committed before it is stored, so only an image that lags can lack it.
            if not await Call[bool](cluster.catch_up):
                raise ObjectStoreUnavailable(_NO_CONTROLLER)
            after = cluster.image().owner_token
            if is_known(stored.newest, after, url):
                return self._compared(stored, began_us, "")
            if after == before:
                return self._compared(stored, began_us, _UNKNOWN)
        raise ObjectStoreUnavailable("the object store lists its owner too slowly")

    def _compared(self, stored: Stored, began_us: int, refusal: str) -> Stored:
        if self._was_recovered():
            refusal = _RECOVERED
        if refusal and not self.refusal:
            log.error("this cluster does not own its objects in tiered storage", reason=refusal)
        elif self.refusal and not refusal:
            log.warning("this cluster owns its objects in tiered storage again")
        self.refusal = refusal
        if refusal:
            self._compared_us = self._unopposed_us = None
        else:
            self._compared_us = began_us
            if self._unopposed_us is None:
                self._unopposed_us = began_us
        self._note_state()
        return stored

    def _was_recovered(self) -> bool:
        own = self._cluster.image().owner_token
        return own is not None and own.recovery != self._cluster.recovery

    # --- renewing

    async def _work(self) -> None:
        """A broker that may write, and is not the controller, compares only before its writes."""
        while True:
            failure = ""
            if self._is_needed and (self._cluster.is_controller() or not self.may_write):
                try:
                    await self._run_once()
                except ObjectStoreError as error:
                    failure = str(error)
            self.failure = failure
            await self._wakeup.wait(self._interval_us() if self._is_needed else None)

    async def _run_once(self) -> None:
        own = self._cluster.image().owner_token
        stored = await self._compare()
        if not (self._cluster.is_controller() and self.has_tokens):
            return
        if not self.refusal:
            if self._has_started() or self._has_given_way():
                await self._renew(own, stored)
        elif (other := stored.newest) is not None and self._was_displaced_by(other):
            log.warning("a clone has begun to use the object store, which is taken back")
            await self._replace(own, other, other.generation + 1, may_remove=True)

    def _has_given_way(self) -> bool:
        """Would an original have renewed the token by now?"""
        assert self._compared_us is not None and self._unopposed_us is not None
        return self._compared_us - self._unopposed_us >= self._start_wait_us()

    def _start_wait_us(self) -> int:
        """An original has the interval of the record, while a clone's settings may differ."""
        return 0 if self._first is None else START_INTERVALS * self._first.interval_ms * 1000

    def _was_displaced_by(self, other: OwnerToken) -> bool:
        """This broker has not restarted since its cluster was the owner, so the other one is the
        copy. After a take-over, the other has a higher generation."""
        is_held = self._held == (other.generation, self._cluster.url())
        return is_held and self._has_waited

    async def _renew(self, own: OwnerTokenSet | None, stored: Stored) -> None:
        """The next token is committed only when the last one is stored, since a record has two."""
        last = None if own is None else OwnerToken.of(own)
        if last is not None and last != stored.newest:
            await store_token(self._store, self._folder, last)
        generation = 0 if last is None else last.generation
        await self._replace(own, last, generation, may_remove=self._is_established())
        if last is not None and not self._is_tidying:
            self._is_tidying = True
            removal = remove_tokens_below(self._store, self._folder, last)
            run(removal, self._tidied, ObjectStoreError)

    def _tidied(self, error: ObjectStoreError | None) -> None:
        """Renewals do not wait for this. After a failure, the next one tries again."""
        self._is_tidying = False

    async def _replace(
        self,
        own: OwnerTokenSet | None,
        last: OwnerToken | None,
        generation: int,
        *,
        may_remove: bool,
    ) -> bool:
        """Commit a token that follows `last`, and store it. False unless `own` was the cluster's
        record until then. Raises ObjectStoreError."""
        record = OwnerTokenSet(
            generation=generation,
            number=0 if last is None else last.number + 1,
            token=self._reactor.random.randbytes(16),
            previous=None if last is None else last.value,
            url=self._cluster.url() or "",
            recovery=self._cluster.recovery,
            interval_ms=self._interval_us() // 1000,
            may_remove=may_remove,
        )
        seen = None if own is None else own.token
        if not await Call[bool](partial(self._cluster.set_token, seen, record)):
            return False
        await store_token(self._store, self._folder, OwnerToken.of(record))
        return True

    # --- at an operator's word

    async def take_over(self, *, is_trial: bool, is_forced: bool) -> TakeOver:
        """Become the owner, unless another one seems to run and `is_forced` is false. The cluster
        must have tokens. Raises ObjectStoreError."""
        cluster = self._cluster
        if not await Call[bool](cluster.catch_up):
            raise ObjectStoreUnavailable(_NO_CONTROLLER)
        stored = await self._compare()
        image, other = cluster.image(), stored.newest
        age_ms = -1 if other is None else max(0, self._reactor.wall_ms() - stored.modified_ms)
        is_active = bool(self.refusal) and 0 <= age_ms < ACTIVE_US // 1000
        deleted = [name for key, name in image.remote_topics.items() if key not in image.topics]
        found = TakeOver(self.refusal, age_ms, is_active, False, sorted(deleted))
        if not self.refusal:
            return found
        if is_trial or (is_active and not is_forced):
            return found
        own = image.owner_token
        # The other cluster may be taking the folder back right now, with the next generation.
        generation = 2 + max([each.generation for each in (own, other) if each is not None])
        if not await self._replace(own, other, generation, may_remove=True):
            raise ObjectStoreUnavailable("the controller has not confirmed the take-over")
        await self._compare()
        if self.refusal:
            raise ObjectStoreUnavailable("another cluster has taken over at the same time")
        log.warning("an operator has taken over the objects of tiered storage")
        return found._replace(is_done=True)
