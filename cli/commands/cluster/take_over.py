"""`quorate cluster take-over`: makes a cluster the owner of its objects in tiered storage."""

import click

from cli.shared_options import Target, dry_run_option, output_option, target_options
from cli.terminal.output import echo, emit_json, note
from partitions.clients.tools.errors import Failed


@click.command("take-over", epilog="Example: quorate cluster take-over --dry-run")
@dry_run_option("Only show who owns the objects, and what a take-over would do.")
@click.option("--force", is_flag=True, help="Take over even if the current owner is still running.")
@output_option
@target_options
def take_over(dry_run: bool, force: bool, output: str, target: Target) -> None:
    """Make this cluster the owner of its objects in tiered storage.

    Only the owner uploads and removes objects. Use this in a cluster that has replaced the previous
    owner: after a restore from snapshots, or a forced recovery of the metadata. Never use it in a
    clone, whose retention, trims and deletions would then remove the original's objects. It needs
    the permission ALTER on the cluster.

    Exits with 0 when this cluster is the owner, or --dry-run finds that it can become the owner. A
    running owner keeps renewing a token in the object store. If it did so in the last minute, the
    command exits with 1, unless --force is given.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.tiering import stops

    found = run(target, stops.take_over, validate_only=dry_run, force=force)
    age_s = None if found.token_age_ms < 0 else found.token_age_ms // 1000
    if output == "json":
        emit_json(
            {
                "owner": found.reason is None or found.taken_over,
                "taken_over": found.taken_over,
                "reason": found.reason,
                "token_age_seconds": age_s,
                "other_owner_active": found.owner_active,
                "deleted_topics": list(found.deleted_topics),
            }
        )
    elif found.reason is None:
        echo("no other cluster owns the objects: there is nothing to take over")
    elif found.taken_over:
        echo("this cluster owns its objects now")
    else:
        echo(f"this cluster does not own its objects: {found.reason}")
        if age_s is not None:
            echo(f"the owner has last renewed its token {age_s} s ago")
    if found.reason is None:
        return
    if found.taken_over:
        note("quorate: `quorate cluster status` names partitions whose logs lack stored records")
        return
    deleted = ", ".join(found.deleted_topics)
    note(
        "quorate: after a take-over, the other cluster stops its uploads, and this one removes "
        "objects by its own retention and trims"
        + (f", and those of the deleted topics {deleted}" if deleted else "")
    )
    if found.owner_active and not force:
        raise Failed(
            "another cluster owns the object store, and the owner seems to be running: "
            f"it renewed its token {age_s} s ago. If this cluster is a clone, do not take over. "
            "Otherwise stop the other cluster and wait a minute, or add --force"
        )
