"""`quorate cluster recover` lists a stopped broker's replicas, compares them with those of other
surviving brokers, and forces an unclean recovery.

Forcing makes a surviving replica (a *copy*) the only voter of a Raft group that has lost its
majority.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from random import SystemRandom
from typing import NamedTuple

from cli.offline import recovery_text as text
from cli.terminal.output import emit_json
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.quorum.groups import STORE_GROUP
from metadata.cluster.settings.tiering import URL
from metadata.cluster.settings.tiering.url import parse_url
from metadata.input import files
from partitions.broker import recover
from partitions.broker.recover import (
    Bucket,
    ExaminedDirectory,
    Forced,
    LocalReplica,
    RecoveryReport,
    ReplicaComparison,
)
from partitions.broker.recover.copies import last_image
from partitions.clients.tools.errors import Invalid, PreconditionFailed
from partitions.object_stores.backend import ObjectStoreBackend
from partitions.object_stores.seam import ObjectStoreDenied
from partitions.object_stores.threads import connector
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.peer_addresses import read_addresses
from raftlog.errors import Misconfigured
from raftlog.seams import FileSystem
from raftlog.types import METADATA_GROUP, ReplicaId


@dataclass(frozen=True, slots=True)
class GroupSelection:
    """The Raft groups that the operator selected for recovery, and the risks accepted."""

    metadata: bool
    partitions: tuple[str, ...]
    topics: tuple[str, ...]
    accept_worse: bool
    forced: bool
    accept_missing_objects: bool = False

    @property
    def named(self) -> bool:
        """Return whether the operator selected any Raft group."""
        return bool(self.metadata or self.partitions or self.topics)

    def pick(self, copies: Sequence[LocalReplica]) -> list[LocalReplica]:
        """Return the selected replicas in the order of their groups. Raises Invalid if one is
        absent."""
        picked: dict[int, LocalReplica] = {}
        if self.metadata:
            found = [copy for copy in copies if _goes_with_the_metadata(copy)]
            self._add(picked, "--metadata", found, "it holds no copy of the metadata")
        for name in self.partitions:
            found = [copy for copy in copies if copy.topic is not None and copy.name == name]
            here = ", ".join(copy.name for copy in copies if copy.topic is not None) or "none"
            self._add(picked, f"--partition {name}", found, f"the partitions here are: {here}")
            if len(found) > 1:
                groups = ", ".join(str(copy.group) for copy in found)
                raise Invalid(
                    f"--partition {name}: groups {groups} have that name, of a topic that was "
                    "deleted and recreated; this directory does not know which was deleted. "
                    "Recover the metadata first, and start the broker once"
                )
        for topic in self.topics:
            found = [copy for copy in copies if copy.topic == topic]
            topics = ", ".join(sorted({copy.topic for copy in copies if copy.topic})) or "none"
            self._add(picked, f"--all-partitions-of {topic}", found, f"topics here: {topics}")
        return [picked[group] for group in sorted(picked)]

    @staticmethod
    def _add(
        picked: dict[int, LocalReplica], option: str, found: list[LocalReplica], here: str
    ) -> None:
        if not found:
            raise Invalid(
                f"{option}: not in this directory, so it cannot be recovered here; {here}"
            )
        picked.update({copy.group: copy for copy in found})


def _goes_with_the_metadata(copy: LocalReplica) -> bool:
    """Return whether the option `--metadata` selects this replica for recovery.

    It selects the replica of the cluster metadata, and that of the key-value store unless it is
    damaged. A damaged replica of the store must not prevent the recovery of the metadata.
    """
    return copy.group == METADATA_GROUP or (copy.group == STORE_GROUP and not copy.offline)


def _is_spared(each: ReplicaComparison, me: ReplicaId) -> bool:
    """Return whether this replica belongs to the key-value store and should be left out of a forced
    recovery.

    That is so if a majority of the store's voters survives, or if the replica is empty or not a
    voter.
    """
    copy = each.copy
    return copy.is_store and (each.majority or not copy.last.index or not copy.votes(me))


class RecoverySession(NamedTuple):
    """One run of `quorate cluster recover` on a data directory that the caller has locked."""

    data: Path
    part_bytes: int
    wall_ms: int
    output: str
    settings: Mapping[str, str] = {}
    """From the broker's configuration file."""

    def recover(self, choice: GroupSelection, reports: Sequence[Path], digits: bytes) -> None:
        """Run `quorate cluster recover`: list the directory's replicas, and show how the selected
        ones would become sole voters. With `choice.forced`, make that change.

        `reports` are files with this command's JSON output from other surviving brokers, whose
        replicas are compared with the local ones. `digits` are 8 random bytes, from which a unique
        id for this recovery is made.
        """
        fs = OsFileSystem(self.data)
        here = recover.examine(fs, self.part_bytes)
        picked, me = choice.pick(here.copies), here.properties.replica
        if unread := [copy.group for copy in picked if copy.topic and not copy.offline]:
            here = recover.examine(fs, self.part_bytes, unread)
            picked = choice.pick(here.copies)
        mine = RecoveryReport(here.properties, here.copies)
        alone = [
            copy
            for copy in picked
            if copy.can_start_alone(here.properties) and not (copy.topic and copy.offline)
        ]
        todo = [copy for copy in picked if copy not in alone]
        others = [(str(path), read_report(path)) for path in reports]
        groups = [copy.group for copy in (todo if choice.named else here.copies)]
        compared = recover.compare(mine, others, groups)
        # Every refusal comes before the first write: a group that still has a majority, or a better
        # replica elsewhere, must not be forced.
        if choice.named:
            spared = [c.copy for c in compared if _is_spared(c, here.properties.replica)]
            todo = [copy for copy in todo if copy not in spared]
            compared = [each for each in compared if each.copy not in spared]
            refuse_comparison(compared, others, accept_worse=choice.accept_worse)
        survivors = [other.properties.replica for _, other in others]
        objects = _object_reader(fs, self.part_bytes, me.node, self.settings)
        bucket = Bucket(objects, choice.accept_missing_objects)
        plan = self._plan(here, todo, survivors, choice, digits, bucket)
        done = None
        if choice.forced and plan is not None:
            mine = RecoveryReport(
                plan.properties, here.copies, tuple([copy.group for copy in todo])
            )
            # The report is stored first, so that even after a crash there is no forced directory
            # without the report that the other survivors need for `--follow`.
            document = recover.encode_report(mine, plan)
            done = recover.keep_report(fs, self.wall_ms, json.dumps(document))
            random = SystemRandom()
            recover.force(
                fs, plan, self.wall_ms, part_bytes=self.part_bytes, random=random, bucket=bucket
            )
        if self.output == "json":
            document = recover.encode_report(mine, plan)
            emit_json({**document, "compared": [text.compared_row(each) for each in compared]})
        else:
            text.show(self.data, here, alone, plan, compared if others else [], done)

    def _plan(
        self,
        here: ExaminedDirectory,
        todo: Sequence[LocalReplica],
        survivors: Sequence[ReplicaId],
        choice: GroupSelection,
        digits: bytes,
        bucket: Bucket,
    ) -> Forced | None:
        if not todo:
            return None
        worse, fs = choice.accept_worse, OsFileSystem(self.data)
        address = read_addresses(fs).get(here.properties.node_id, "")
        return recover.plan(
            here.properties,
            todo,
            survivors,
            accept_worse=worse,
            digits=digits,
            address=address,
            salvages=recover.plan_salvages(fs, todo, bucket, self.part_bytes),
        )

    def follow(self, path: Path, *, forced: bool) -> None:
        """Adapt this broker's data directory to a forced recovery that was run on another broker,
        so that the two can form a cluster again.

        `path` is the JSON report of that recovery. Unless `forced` is true, the changes are only
        shown.
        """
        fs = OsFileSystem(self.data)
        leader = read_report(path)
        here = recover.examine(fs, self.part_bytes)
        plan = recover.plan_follow(here, leader)
        if forced:
            random = SystemRandom()
            recover.follow(
                fs, plan, leader, self.wall_ms, part_bytes=self.part_bytes, random=random
            )
        if self.output == "json":
            emit_json(text.followed(here, plan, leader, done=forced))
        else:
            text.show_followed(here, plan, leader, done=forced)


def refuse_comparison(
    compared: Sequence[ReplicaComparison],
    others: Sequence[tuple[str, RecoveryReport]],
    *,
    accept_worse: bool,
    noun: str = "broker",
) -> None:
    """Raise PreconditionFailed if the comparison with other surviving replicas shows that the local
    replica should not be forced to become the sole voter.

    That is so if a majority survives, or if another replica has a newer log and `accept_worse` is
    false. Among equal replicas, only one is allowed, since forcing two would create two leaders.
    """
    for each in compared:
        if each.majority and others:
            nodes = ", ".join(str(replica.node) for replica in each.present)
            raise PreconditionFailed(
                f"{each.copy.name}: nothing is lost: {noun}s {nodes} hold a majority of its "
                "copies. Start them, and force nothing"
            )
        if each.worse and not accept_worse:
            term, index = each.best_rank
            raise PreconditionFailed(
                f"{each.copy.name}: {noun} {each.best[0]} has a better copy: it ends at term "
                f"{term}, index {index}, this one at term {each.copy.last.term}, index "
                f"{each.copy.last.index}. Force that one, or add --accept-worse-copy and lose "
                "what only it has"
            )
        if each.preferred is not None:
            raise PreconditionFailed(
                f"{each.copy.name}: {noun} {each.preferred} has an equal copy, and only one of "
                f"them may be kept: force it on {noun} {each.preferred}, with this one's report"
            )


def read_report(path: Path) -> RecoveryReport:
    """Read a file with the JSON output of the recovery command on another surviving broker. Raises
    Invalid if the file has anything else."""
    try:
        return recover.decode_report(files.read_text(path, files.REPORT), str(path))
    except Misconfigured as error:
        raise Invalid(f"cannot read {path} as a report: {error}") from error


def _object_reader(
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
