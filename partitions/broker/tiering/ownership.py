"""Decides whether this cluster may change its folder in the object store.

A *clone*, a cluster that was started from copies of another's disks, has the original's cluster id
and settings, and so the same folder. To tell them apart, the controller regularly commits a new
random *owner token* to the metadata, and then writes it to the object store. So a clone soon finds
a token there that its metadata lacks. It then writes and deletes nothing, until an operator takes
the folder over. The same holds for a cluster that was recovered by force or restored since its last
token, or before its first.

A fresh clone still knows the stored token, just as a restarted cluster does. Three rules cover that
case:

- After a start, a cluster writes only when the token has stayed the same for several renewal
  intervals. A running original would have renewed it meanwhile.
- For some minutes more, the cluster deletes nothing.
- If a running original was too slow to renew the token, it takes the folder back.

A clone has all of the metadata, but not a broker's memory. So a broker learns that these waits are
over only from its own clock, or from a token that is committed after it has registered.

At feature levels without owner tokens, only the wait before deletions applies, and any stored token
is another cluster's.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.feature_levels import OBJECT_STORE_OWNER
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import OwnerTokenSet
from partitions.broker.replicas.tier_state import TakeOver
from partitions.broker.tiering.owner_tokens import (
    OutdatedTokens,
    OwnerToken,
    Stored,
    is_known,
    newest_token,
    owner_folder,
    store_token,
)
from partitions.broker.tiering.scheduler import TieringLimits
from partitions.object_stores.seam import (
    Done,
    ObjectStore,
    ObjectStoreDenied,
    ObjectStoreError,
    ObjectStoreUnavailable,
)
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, Wakeup, run

log = get_logger()

INTERVAL_US_MIN: Final = 100_000
INTERVAL_US_MAX: Final = 10_000_000
"""The token by which a cluster proves that it owns its folder in the object store is renewed every
`remote.log.manager.task.interval.ms`, but that interval is clamped to these two bounds."""
START_INTERVALS: Final = 3
ACTIVE_US: Final = 6 * INTERVAL_US_MAX
"""If the owner token in the object store was written less than this long ago, the cluster that
wrote it may still be running."""
LISTINGS_MAX: Final = 3
"""A check of who owns the object store's folder lists the owner tokens again if this cluster has
renewed its own token during the listing. It fails after this many listings."""

OnDone = Callable[[bool], None]
_UNKNOWN: Final = "the object store has the token of another cluster with the same id"
_RECOVERED: Final = "it was restored from snapshots, or its metadata was recovered by force"
_STARTING: Final = "the cluster has just started, and checks that no other one owns its objects"
_NO_CONTROLLER: Final = "without a controller, it is unknown which cluster owns the objects"


class ClusterAccess(NamedTuple):
    """What tiered storage needs to read and change the cluster's metadata."""

    cluster_id: str
    recovery: str
    """The recovery id in `meta.properties`, which a forced recovery or a restore changes."""
    url: Callable[[], str | None]
    image: Callable[[], MetadataImage]
    catch_up: Callable[[OnDone], None]
    is_controller: Callable[[], bool]
    forget: Callable[[bytes], None]
    """Tells the controller that a deleted topic has no objects any more."""
    set_token: Callable[[bytes | None, OwnerTokenSet, OnDone], None]
    """Replaces the owner token in the metadata if it equals the first argument, and calls back with
    True once that is committed."""


def removal_wait_us(limits: TieringLimits) -> int:
    """Return how long a cluster deletes no objects after it has started: five minutes by
    default."""
    return 10 * max(min(limits.interval_us, INTERVAL_US_MAX), limits.request_us)


class Ownership:
    """Tracks on one broker whether its cluster, and not a copy of it, owns its folder in the object
    store.

    The owner proves that with a token, an object that its controller renews. Each broker compares
    the stored token with the cluster's metadata. After a start, a broker passes through these
    states:

    | State       | may_write | may_remove | Ends when                                       |
    |-------------|-----------|------------|-------------------------------------------------|
    | starting    | no        | no         | no other owner is seen, and a new token commits |
    | writing     | yes       | no         | `removal_wait_us` is over, or a token says so   |
    | established | yes       | yes        | a listing shows another owner                   |
    | refused     | no        | no         | this cluster takes the folder over, or back     |
    """

    def __init__(
        self,
        reactor: Reactor,
        store: ObjectStore,
        cluster: ClusterAccess,
        limits: Callable[[], TieringLimits],
        on_change: Callable[[], None],
    ) -> None:
        """Prepare to track whether this cluster owns its folder in `store`. `on_change` is called
        when this broker becomes allowed to write there."""
        self.refusal = ""
        """Why the cluster does not own its folder; empty if it does, or if that is not known
        yet."""
        self.failure = ""
        """The error of the last attempt to check or renew the token; empty if it succeeded."""
        self._reactor = reactor
        self._store = store
        self._cluster = cluster
        self._limits = limits
        self._on_change = on_change
        self._folder = owner_folder(cluster.cluster_id)
        self._outdated = OutdatedTokens(store, self._folder)
        self._listed: OwnerToken | None = None
        """The newest token of the last listing."""
        self._wakeup = Wakeup(reactor)
        self._has_begun = self._is_needed = self._is_tidying = False
        self._first: OwnerTokenSet | None = None
        """The token that the metadata had when this broker registered."""
        self._seen: OwnerTokenSet | None = None
        self._compared_us: int | None = None
        """When the last check began that found no other owner."""
        self._unopposed_us: int | None = None
        """Since this time, no check of the object store has found another cluster owning this
        cluster's folder. It is None before the first check, and while another cluster is the
        owner."""
        self._writes_us: int | None = None
        """Since this time, this broker has been allowed to write to the object store; None if it is
        not."""
        self._has_waited = False
        """After a start, a cluster deletes no objects for some minutes, in case it is a copy of a
        running cluster. This is true once that time is over, or if no wait was needed."""
        self._held: tuple[int, str] | None = None
        """The token's generation, which rises with each take-over, and the object store's URL, when
        this broker last saw its cluster as the owner."""
        self._askers: list[Done] = []

    @property
    def has_tokens(self) -> bool:
        """Whether the cluster's feature level lets it write owner tokens: objects that prove that
        this cluster, and not a copy of it, owns its folder in the object store."""
        return self._cluster.image().feature_level >= OBJECT_STORE_OWNER

    @property
    def may_write(self) -> bool:
        """Whether this broker may write to the object store: its last check has shown that no other
        cluster owns the folder, and the wait after a start is over. That check may be old;
        `confirm` makes sure that it is recent."""
        return self._unopposed_us is not None and self._has_started()

    @property
    def may_remove(self) -> bool:
        """Whether this broker may delete objects from the object store. After a start that is
        allowed some minutes later than writing, because this cluster may run on copies of the disks
        of another one, which still needs the objects."""
        return self.may_write and self._is_established()

    def _has_started(self) -> bool:
        """Return whether a broker that has just started has waited long enough to write to the
        object store. That is so once the controller has committed a new owner token since the
        broker registered, or if the cluster has no token."""
        own = self._cluster.image().owner_token
        return self._has_begun and (own is None or own != self._first)

    def _is_established(self) -> bool:
        """Return whether the minutes after a start are over in which the cluster deletes no
        objects, in case it is a copy of a running cluster."""
        if self._writes_us is not None and not self._has_waited:
            waited_us = self._reactor.now_us() - self._writes_us
            self._has_waited = waited_us >= removal_wait_us(self._limits())
        return self._has_waited

    def _interval_us(self) -> int:
        return max(INTERVAL_US_MIN, min(self._limits().interval_us, INTERVAL_US_MAX))

    def image_changed(self) -> None:
        """Update the ownership from the cluster's metadata. Call this after each change of the
        metadata, from the one that contains this broker process's registration on."""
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
        """Check that this broker may write to the object store, and call `done` with None if so, or
        else with an error. The owner tokens are listed again if the last listing is older than
        their renewal interval. An error is never reported before this call has returned."""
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
        """Return a message for the operator if this cluster does not own its folder in the object
        store; otherwise ""."""
        if not (self.refusal and self._is_needed):
            return ""
        return (
            "this cluster does not own its objects in tiered storage, and neither uploads nor "
            f"removes any: {self.refusal}. In a clone, leave it so. If this cluster has replaced "
            "the owner, see `quorate cluster take-over --dry-run`"
        )

    # --- comparing

    async def _compare(self) -> Stored:
        """Read the newest owner token in the object store, and record whether this cluster or
        another one wrote it. Raises ObjectStoreError."""
        cluster = self._cluster
        for _ in range(LISTINGS_MAX):
            began_us, url = self._reactor.now_us(), cluster.url()
            before = cluster.image().owner_token
            known = self._listed, None if before is None else OwnerToken.of(before)
            expected = max(filter(None, known), default=None)
            stored = await newest_token(self._store, self._folder, expected)
            self._listed = stored.newest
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
        raise ObjectStoreUnavailable(
            "the object store is too slow: the owner token changed during each listing"
        )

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
        """Return whether the cluster was restored or recovered, and has not taken over since.
        Without tokens there is no take-over, so then this is never a reason to refuse."""
        own = self._cluster.image().owner_token
        return self.has_tokens and self._cluster.recovery != ("" if own is None else own.recovery)

    # --- renewing

    async def _work(self) -> None:
        """Check periodically which cluster owns the object store's folder, and on the controller
        renew the owner token. Other brokers skip the check once they may write; they then check
        before their writes instead."""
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
        """Return whether this newly started cluster has waited long enough to rule out that it is a
        copy of a running cluster, which would have renewed the owner token meanwhile."""
        assert self._compared_us is not None and self._unopposed_us is not None
        return self._compared_us - self._unopposed_us >= self._start_wait_us()

    def _start_wait_us(self) -> int:
        """Return how long a newly started cluster watches the owner token, in case it is a copy of
        a running cluster that renews the token. The renewal interval comes from the token's
        metadata record, because a copy's settings may differ from the original's."""
        return 0 if self._first is None else START_INTERVALS * self._first.interval_ms * 1000

    def _was_displaced_by(self, other: OwnerToken) -> bool:
        """Return whether the owner token `other` was written by a cluster that runs on copies of
        this one's disks, so that this cluster should take the object store's folder back.

        That is so if this broker has not restarted since its own cluster was the owner. A take-over
        by an operator raises the token's generation, and is respected.
        """
        is_held = self._held == (other.generation, self._cluster.url())
        return is_held and self._has_waited

    async def _renew(self, own: OwnerTokenSet | None, stored: Stored) -> None:
        """Commit the next owner token to the metadata, and write it to the object store.

        If the store lacks the current token, that is written first. The metadata keeps only the
        last two tokens, so the cluster would not recognize an older one in the store as its own.
        """
        last = None if own is None else OwnerToken.of(own)
        if last is not None and last != stored.newest:
            await store_token(self._store, self._folder, last)
        generation = 0 if last is None else last.generation
        await self._replace(own, last, generation, may_remove=self._is_established())
        if own is not None and not self._is_tidying:
            self._is_tidying = True
            run(self._outdated.remove_some(own), self._tidied, ObjectStoreError)

    def _tidied(self, error: ObjectStoreError | None) -> None:
        """Note that the deletion of outdated owner tokens from the object store has ended. An
        error is ignored, because the deletion is repeated when the token is next renewed."""
        self._is_tidying = False

    async def _replace(
        self,
        own: OwnerTokenSet | None,
        last: OwnerToken | None,
        generation: int,
        *,
        may_remove: bool,
    ) -> bool:
        """Commit the owner token that follows `last`, and write it to the object store. Return
        False if it was not committed, for example because the metadata's token is no longer `own`.
        Raises ObjectStoreError."""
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
        # Commit first: a stored token that the metadata lacks would look like another cluster's.
        if not await Call[bool](partial(self._cluster.set_token, seen, record)):
            return False
        await store_token(self._store, self._folder, OwnerToken.of(record))
        return True

    # --- at an operator's word

    async def take_over(self, *, is_trial: bool, is_forced: bool) -> TakeOver:
        """Make this cluster the owner of its folder in the object store, at an operator's request.

        Nothing is changed with `is_trial` (a dry run), or if the present owner seems to be running
        and `is_forced` is false. The feature level must allow owner tokens. Raises
        ObjectStoreError.
        """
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
        generation = 2 + max([0 if each is None else each.generation for each in (own, other)])
        if not await self._replace(own, other, generation, may_remove=True):
            raise ObjectStoreUnavailable(
                "the controller has not confirmed the take-over of the object store by this cluster"
            )
        await self._compare()
        if self.refusal:
            raise ObjectStoreUnavailable(
                "another cluster has taken over the object store at the same time"
            )
        log.warning("an operator has taken over the objects of tiered storage")
        return found._replace(is_done=True)
