"""`quorate cluster recover --restored-as` prepares a directory restored from a disk snapshot."""

from __future__ import annotations

from pathlib import Path
from random import SystemRandom
from typing import Any

from cli.terminal.output import echo, emit_json
from partitions.recover.copies import examine, last_image
from partitions.recover.restoring import NAME_CHARACTERS_MAX, Restoring, plan_restore, restore
from partitions.tools.errors import Invalid
from raftlog.disk.fs import OsFileSystem

LISTED_MAX = 10
CONSEQUENCES = """\
Run this with the same name on the restored directory of EVERY broker, before you start any of them.
  - All that was acknowledged before the earliest snapshot is kept. LATER WRITES MAY BE LOST.
  - These brokers refuse the cluster from which the snapshots were taken, and it refuses them.
  - Tiered storage uploads and removes nothing until `quorate cluster take-over`. Never run that
    in a clone."""


def restore_directory(
    data: Path, name: str, *, part_bytes: int, wall_ms: int, forced: bool, output: str
) -> None:
    """Prepare a data directory that was restored from a disk snapshot, so that its broker can
    start. Unless `forced` is true, only show what would change.

    `name` is the operator's name for this restore. The caller must hold the directory's lock.
    """
    if not name.strip() or not name.isprintable() or len(name) > NAME_CHARACTERS_MAX:
        raise Invalid(
            f"--restored-as needs a name of 1 to {NAME_CHARACTERS_MAX} printable characters, such "
            "as the date of this restore"
        )
    fs = OsFileSystem(data)
    plan = plan_restore(examine(fs, part_bytes), name)
    moving = [
        f"{topic.name}:{number}"
        for topic in last_image(fs, part_bytes).topics.values()
        for number, partition in enumerate(topic.partitions)
        if partition.former
    ]
    if forced:
        restore(fs, plan, wall_ms, part_bytes=part_bytes, random=SystemRandom())
    facts = {"data": str(data)} | _facts(plan, moving, is_changed=forced and not plan.is_done)
    if output == "json":
        emit_json(facts)
    else:
        _show(facts)


def _facts(plan: Restoring, moving: list[str], *, is_changed: bool) -> dict[str, Any]:
    properties = plan.properties
    return {
        "cluster_id": properties.cluster_id,
        "node_id": properties.node_id,
        "directory_id": properties.directory_id.hex(),
        "restored_as": plan.name,
        "recovery": properties.recovery,
        "partitions": sum(copy.topic is not None for copy in plan.copies),
        "offline": [copy.name for copy in plan.copies if copy.offline],
        "reassigning": moving,
        "changed": is_changed,
        "done": is_changed or plan.is_done,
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
        return
    echo(*CONSEQUENCES.splitlines())
    if facts["changed"]:
        echo("Done. When all directories are prepared, start the brokers in any order.")
    else:
        echo("Nothing was changed. To apply this, add --force-unclean-recovery.")


def _listed(names: list[str]) -> str:
    rest = len(names) - LISTED_MAX
    return ", ".join(names[:LISTED_MAX]) + (f" and {rest} more" if rest > 0 else "")
