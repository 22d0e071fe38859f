"""The operations of `quorate mirror`."""

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace

import trio

from cli.copying import running
from cli.copying.store import BrokersStore, StoreAccess
from partitions.clients.copy.comparison import CopyVerdict
from partitions.clients.copy.copier import CopyCycle
from partitions.clients.copy.mirror.following import REST_S, Mirror, NothingToMirror
from partitions.clients.copy.mirror.promotion import QUIET_S, Promotion, PromotionOutcome
from partitions.clients.copy.mirror.status import MirrorStatus, status
from partitions.clients.copy.model import CopyError, TopicSelection
from partitions.clients.copy.phases import Phase
from partitions.clients.kafka import Address, Client, ClientError, imports
from partitions.clients.tools.admin.connecting import failure, long_running
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.target import Target


@dataclass(frozen=True, kw_only=True)
class Pair:
    """The source and target clusters of a `quorate mirror` command, and the topics that it
    selects."""

    source: Target | None
    target: Target
    topics: Collection[str] = ()
    """The shell-style patterns of `--topic`. Empty selects all topics."""
    excluded: Collection[str] = ()

    @property
    def wanted(self) -> TopicSelection:
        return TopicSelection(self.topics, self.excluded)

    @contextmanager
    def clients(self) -> Iterator[tuple[Client | None, Client]]:
        """Open clients for the source and the target. The source's is None if its address was not
        given."""
        with running.client_of(self.target) as target:
            if self.source is None:
                yield None, target
            else:
                with running.client_of(self.source, "--from-config") as source:
                    try:
                        yield source, target
                    except ClientError as error:
                        addresses = {each.address for each in error.causes or [error]}
                        if addresses <= {*self.source.bootstrap} - {*self.target.bootstrap}:
                            raise _of_source(error) from error
                        raise


def _of_source(error: ClientError) -> Failed:
    found = failure(error, address_option="--from")
    return type(found)(f"the source: {found.reason}", found.advice)


async def follow(
    pair: Pair,
    *,
    interval_s: float,
    replication_factor: int | None,
    acting: Collection[str],
    bytes_per_second: int | None,
    allows_unprotected: bool,
    metrics: Address | None,
    on_cycle: Callable[[CopyCycle], None],
    on_notice: Callable[[str], None],
) -> None:
    """Mirror until the process is stopped, or all topics are promoted."""
    assert pair.source is not None
    pair = replace(
        pair,
        source=long_running(pair.source, may_end=True),
        target=long_running(pair.target, may_end=True),
    )
    with pair.clients() as (source, target):
        assert source is not None
        await source.brokers()  # a wrong address or password is no outage to wait for
        await imports.require(target)
        mirror = Mirror(
            source,
            target,
            wanted=pair.wanted,
            replication_factor=replication_factor,
            acting=acting,
            bytes_per_second=bytes_per_second,
            allows_unprotected=allows_unprotected,
        )
        told: dict[str, float] = {}

        def tell(done: CopyCycle | ClientError | CopyError) -> None:
            """Report the result of one round of mirroring, or its error, to the user.

            A notice that keeps recurring is shown only once. That includes notices that only come
            up at the mirror's periodic check of the target cluster (at least every REST_S seconds).
            """
            notices = [f"trying again: {done}"]
            if isinstance(done, CopyCycle):
                on_cycle(done)
                notices = [*_notices(done), *mirror.target.differences]
                mirror.target.differences.clear()
            now_s = trio.current_time()
            for text in [each for each in dict.fromkeys(notices) if each not in told]:
                on_notice(text)
            told.update(dict.fromkeys(notices, now_s))
            for text in [each for each, seen_s in told.items() if seen_s < now_s - 3 * REST_S]:
                del told[text]

        async def copy() -> None:
            try:
                await mirror.follow(interval_s, tell)
            except NothingToMirror:
                if not mirror.progress.cycles:
                    raise
                on_notice("all topics are promoted, so the mirror ends")

        async def stop_at_a_signal() -> None:
            await running.until_stopped()
            scope.cancel()

        with trio.CancelScope() as scope:
            await running.beside(
                copy(),
                stop_at_a_signal(),
                running.serve_metrics(mirror, metrics),
                running.tell_progress(lambda: running.progress_of(mirror, target.network.now_s())),
            )


def _notices(done: CopyCycle) -> list[str]:
    notices, registry = (
        [*done.description.omitted, *map(str, done.faults)],
        done.description.registry,
    )
    if not done.is_finished:
        notices.append(
            f"no records are copied while the schemas in {registry} cannot be copied; "
            f"--exclude {registry} copies the records without them"
        )
    if not done.description.topics:
        notices.append("the source has no such topics yet, or none that this user may see")
    return notices


async def compare(pair: Pair) -> MirrorStatus:
    """Compare a mirror's target cluster with its source.

    If they differ by more than lag, the clusters are compared again after a pause, because a
    running mirror may be about to copy what is new.
    """
    with pair.clients() as (source, target):
        phase = Phase()

        async def read() -> MirrorStatus:
            found = await status(target, source, pair.wanted, phase)
            if source is not None and found.comparison.texts(CopyVerdict.DIFFERENT):
                await trio.sleep(QUIET_S)
                found = await status(target, source, pair.wanted, phase)
            return found

        return await running.beside(read(), running.tell_progress(phase.sentence))


async def promote(
    pair: Pair,
    *,
    wait_s: float,
    force: bool,
    dry_run: bool,
    store: StoreAccess,
    redelivers: bool = False,
    allows_unprotected: bool = False,
) -> PromotionOutcome:
    """End the mirroring of the selected topics and open them to producers, printing meanwhile the
    present step and what is being waited for.

    It waits up to `wait_s` for the copy to equal the source. `force` opens the topics even if it
    does not, and `dry_run` only compares. `store` is the source's key-value store, which is only
    looked at if the promotion is not limited to named topics.
    """
    with pair.clients() as (source, target):
        promotion = Promotion(
            source,
            target,
            pair.wanted,
            redelivers=redelivers,
            allows_unprotected=allows_unprotected,
        )
        progress = running.tell_progress(promotion.sentence)
        done = await running.beside(promotion.run(wait_s, force=force, dry_run=dry_run), progress)
        if pair.topics or store.is_left_out:
            return done
        if source is None or done.compared is None:  # It would only be waited for again.
            keys = ["if the source had a key-value store, its keys are not mirrored"]
        else:
            # Without --store, the environment's credentials may be meant for the target's store.
            store = store if store.addresses else StoreAccess()
            keys = await BrokersStore(source, store).left_behind()
        return done._replace(left_behind=(*done.left_behind, *keys))
