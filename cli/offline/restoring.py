"""`quorate cluster recover --restored-as` prepares a directory restored from a disk snapshot."""

from pathlib import Path
from random import SystemRandom
from typing import Any, NamedTuple

from cli.terminal.output import echo, emit_json
from metadata.cluster.feature_levels import OBJECT_STORE_OWNER
from metadata.cluster.image import MetadataImage
from partitions.broker.recover.copies import examine, last_image
from partitions.broker.recover.restoring import (
    NAME_CHARACTERS_MAX,
    Restoring,
    plan_restore,
    restore,
)
from partitions.clients.tools.errors import Invalid
from raftlog.disk.fs import OsFileSystem

LISTED_MAX = 10
CONSEQUENCES = """\
Run this with the same name on the restored directory of EVERY broker, before you start any of them.
  - What was acknowledged before the earliest snapshot is kept, if it is on these volumes.
    LATER WRITES MAY BE LOST. Transactions that are open in a snapshot are aborted.
  - These brokers refuse the cluster from which the snapshots were taken, and it refuses them."""
REMOVED_OBJECTS = """\
  - The snapshots do not cover the object store. RECORDS ARE LOST IF THEIR OBJECTS WERE REMOVED
    since, by retention, a trim or the deletion of a topic, unless the bucket has kept their
    versions. `quorate cluster status` names them after the start. Tiered topics: {topics}"""
WITH_TOKENS = """\
  - Tiered storage uploads and removes nothing until `quorate cluster take-over`. Never run that
    in a clone."""
WITHOUT_TOKENS = """\
  - At feature level {level}, THIS CLUSTER WRITES TO AND REMOVES FROM THE ORIGINAL'S OBJECT STORE,
    if there is one. Give a clone credentials that only allow getting and listing objects. From
    level {needed} on, it needs `quorate cluster take-over` for that."""


class DirectoryRestore(NamedTuple):
    """The plan for one restored data directory, and the metadata that its snapshot has."""

    data: Path
    plan: Restoring
    image: MetadataImage


def check_name(name: str) -> None:
    """Raise Invalid unless `name` can be the name of a restore."""
    if not name.strip() or not name.isprintable() or len(name) > NAME_CHARACTERS_MAX:
        raise Invalid(
            f"--restored-as needs a name of 1 to {NAME_CHARACTERS_MAX} printable characters, such "
            "as the date of this restore"
        )


def plan_directory(data: Path, name: str, part_bytes: int) -> DirectoryRestore:
    """Plan the restore of a directory, and change nothing. The caller must hold its lock."""
    fs = OsFileSystem(data)
    plan = plan_restore(examine(fs, part_bytes), name)
    return DirectoryRestore(data, plan, last_image(fs, part_bytes))


def restore_directory(wanted: DirectoryRestore, part_bytes: int, wall_ms: int) -> None:
    """Prepare the directory so that its broker can start. The caller must still hold its lock."""
    fs = OsFileSystem(wanted.data)
    restore(fs, wanted.plan, wall_ms, part_bytes=part_bytes, random=SystemRandom())


def report(directories: list[DirectoryRestore], *, forced: bool, output: str) -> None:
    """Show what was done to a machine's directories or, unless `forced`, what would be done."""
    facts = [_facts(each, forced=forced) for each in directories]
    if output == "json":
        emit_json(facts[0] | {"other_workers": facts[1:]})
        return
    for each in facts:
        _show(each)
    if all(each.plan.is_done for each in directories):
        return
    echo(*CONSEQUENCES.splitlines(), *_of_tiered_storage(facts[0]))
    if forced:
        echo("Done. When all directories are prepared, start the brokers in any order.")
    else:
        echo("Nothing was changed. To apply this, add --force-unclean-recovery.")


def _facts(directory: DirectoryRestore, *, forced: bool) -> dict[str, Any]:
    data, plan, image = directory
    properties = plan.properties
    moving = [
        f"{topic.name}:{number}"
        for topic in image.topics.values()
        for number, partition in enumerate(topic.partitions)
        if partition.former
    ]
    return {
        "data": str(data),
        "cluster_id": properties.cluster_id,
        "node_id": properties.node_id,
        "directory_id": properties.directory_id.hex(),
        "restored_as": plan.name,
        "recovery": properties.recovery,
        "partitions": sum(copy.topic is not None for copy in plan.copies),
        "offline": [copy.name for copy in plan.copies if copy.offline],
        "reassigning": moving,
        "tiered": sorted(
            [name for key, name in image.remote_topics.items() if key in image.topics]
        ),
        "feature_level": image.feature_level or None,
        "changed": forced and not plan.is_done,
        "done": forced or plan.is_done,
    }


def _show(facts: dict[str, Any]) -> None:
    echo(f"broker {facts['node_id']} of cluster {facts['cluster_id']}, in {facts['data']}")
    echo(f"replicas of partitions: {facts['partitions']}")
    echo(f"recovery id: {facts['recovery']} (it must be the same on all brokers)")
    if facts["offline"]:
        echo(f"damaged or offline in this snapshot, and stay so: {_listed(facts['offline'])}")
    if facts["reassigning"]:
        echo(
            "being reassigned when the snapshot was taken, so check their leaders after the "
            f"start: {_listed(facts['reassigning'])}"
        )
    if facts["done"] and not facts["changed"]:
        echo(
            f"This directory was restored as {facts['restored_as']!r} already; nothing was "
            "changed. If it is a snapshot that was taken since then, use a new name on all brokers."
        )


def _of_tiered_storage(facts: dict[str, Any]) -> list[str]:
    level, tiered = facts["feature_level"], facts["tiered"]
    if level is None:  # This snapshot's metadata is damaged, so any topic may be tiered.
        texts = [REMOVED_OBJECTS.format(topics="unknown"), WITH_TOKENS]
    else:
        texts = [REMOVED_OBJECTS.format(topics=_listed(tiered))] if tiered else []
        if level >= OBJECT_STORE_OWNER:
            texts.append(WITH_TOKENS)
        else:
            texts.append(WITHOUT_TOKENS.format(level=level, needed=OBJECT_STORE_OWNER))
    return [line for text in texts for line in text.splitlines()]


def _listed(names: list[str]) -> str:
    rest = len(names) - LISTED_MAX
    return ", ".join(names[:LISTED_MAX]) + (f" and {rest} more" if rest > 0 else "")
