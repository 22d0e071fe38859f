"""The operations of `quorate mirror`."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

import msgspec
import trio

from cli.copying import running
from cli.errors import Failed
from cli.kafka.connecting import failure
from cli.target import Target
from metadata.input.dates import iso
from partitions.client import Address, Client, ClientError, imports
from partitions.copy.copier import Round
from partitions.copy.mirror.following import Mirror, NothingToMirror
from partitions.copy.mirror.promotion import Outcome, Promotion
from partitions.copy.mirror.status import Partition, status
from partitions.copy.model import SCHEMAS, CopyError

Document = dict[str, Any]


@dataclass(frozen=True, kw_only=True)
class Pair:
    """Two clusters, and the topics that a command is about."""

    source: Target | None
    target: Target
    topics: Collection[str] = ()
    """Patterns as in a shell; none is all."""
    excluded: Collection[str] = ()

    def wanted(self, name: str) -> bool:
        """Is this topic chosen?"""
        is_named = not self.topics or any(fnmatchcase(name, each) for each in self.topics)
        return is_named and not self._is_excluded(name)

    def wanted_with_schemas(self, name: str) -> bool:
        """Records need their schemas, so these come with any topic."""
        return self.wanted(name) or (name == SCHEMAS and not self._is_excluded(name))

    def _is_excluded(self, name: str) -> bool:
        return any(fnmatchcase(name, each) for each in self.excluded)

    @contextmanager
    def clients(self) -> Iterator[tuple[Client | None, Client]]:
        """Of the source and of the target."""
        with running.client_of(self.target) as target:
            if self.source is None:
                yield None, target
            else:
                with running.client_of(self.source) as source:
                    try:
                        yield source, target
                    except ClientError as error:
                        addresses = {each.address for each in error.causes or [error]}
                        if addresses <= {*self.source.bootstrap} - {*self.target.bootstrap}:
                            raise _of_source(failure(error)) from error
                        raise


def _of_source(error: Failed) -> Failed:
    """The source has options of its own for its address and its login."""
    reason = error.reason.replace("--client-config", "--from-config")
    return type(error)(f"the source: {reason}", error.advice.replace("--bootstrap", "--from"))


async def follow(
    pair: Pair,
    *,
    interval_s: float,
    replication_factor: int | None,
    acting: Collection[str],
    bytes_per_second: int | None,
    metrics: Address | None,
    on_round: Callable[[Document], None],
    on_notice: Callable[[str], None],
) -> None:
    """Mirror until the process is stopped, or all topics are promoted."""
    with pair.clients() as (source, target):
        assert source is not None
        await source.brokers()  # a wrong address or login is no outage to wait for
        await imports.require(target)
        mirror = Mirror(
            source,
            target,
            wanted=pair.wanted_with_schemas,
            replication_factor=replication_factor,
            acting=acting,
            bytes_per_second=bytes_per_second,
        )
        told: list[str] = []

        def tell(done: Round | ClientError | CopyError) -> None:
            """What lasts is said once."""
            notices = [f"trying again: {done}"]
            if isinstance(done, Round):
                on_round(_document(done))
                notices = [*done.survey.omitted, *mirror.target.differences, *map(str, done.faults)]
                if not done.is_finished:
                    notices.append(
                        f"nothing is copied without its schemas; --exclude {SCHEMAS} does that"
                    )
                if not done.survey.topics:
                    notices.append(
                        "the source has no such topics yet, or none that this user may see"
                    )
                mirror.target.differences.clear()
            for text in [each for each in notices if each not in told]:
                on_notice(text)
            told[:] = notices

        async def copy() -> None:
            try:
                await mirror.follow(interval_s, tell)
            except NothingToMirror:
                if not mirror.progress.rounds:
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
                running.tell_progress(lambda: running.progress_of(mirror)),
            )


def _document(done: Round) -> Document:
    return {
        "time": iso(done.survey.taken_ms),
        "topics": len(done.survey.topics),
        "groups": len(done.survey.groups),
        "bytes": done.bytes,
        "faults": [msgspec.to_builtins(each) | {"message": str(each)} for each in done.faults],
    }


async def partitions(pair: Pair) -> list[Partition]:
    """The mirrored partitions, with their lag if the source is given."""
    with pair.clients() as (source, target):
        return (await status(target, source, pair.wanted)).partitions


async def promote(pair: Pair, *, wait_s: float, force: bool, dry_run: bool) -> Outcome:
    """See `Promotion.run`."""
    with pair.clients() as (source, target):
        promotion = Promotion(source, target, pair.wanted)
        progress = running.tell_progress(
            lambda: promotion.waits_for and f"waiting: {promotion.waits_for}"
        )
        return await running.beside(promotion.run(wait_s, force=force, dry_run=dry_run), progress)
