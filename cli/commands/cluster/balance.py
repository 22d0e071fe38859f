"""`quorate cluster balance`: plans the moves, shows the plan, and carries it out in batches."""

from typing import TYPE_CHECKING

import click

from cli.commands.reassign import until_moved
from cli.input.values import Seconds
from cli.shared_options import Target, output_option, target_options
from cli.terminal.output import echo, emit_json, emit_record, emit_rows
from partitions.clients.tools.errors import Failed, TimedOut

if TYPE_CHECKING:
    from partitions.clients.tools.admin.reassignments.balance import BalanceSummary, BrokerChange


@click.command(epilog="Example: quorate cluster balance --sample 10 --dry-run")
@click.option("--dry-run", is_flag=True, help="Only show what would change.")
@click.option(
    "--leaders-only",
    is_flag=True,
    help="Return each leadership to its preferred broker at once, and move no replica.",
)
@click.option(
    "--sample",
    "sample_s",
    type=Seconds(min=0, max=3600),
    default=0.0,
    help="Measure for this long how much is written to each partition, and balance that too.",
)
@click.option(
    "--batch",
    type=click.IntRange(1, 1000),
    default=50,
    show_default=True,
    help="How many partitions may move at the same time.",
)
@until_moved
@output_option
@target_options
def balance(
    dry_run: bool,
    leaders_only: bool,
    sample_s: float,
    batch: int,
    wait_s: float,
    output: str,
    target: Target,
) -> None:
    """Move partitions so that the load is spread evenly over the brokers.

    It evens out the numbers of replicas and preferred leaders first. Then it evens out bytes and
    traffic, if a broker differs from the mean by more than 10%. As little data as possible is
    copied. The replicas of a partition stay on different machines and in different racks. Brokers
    that are down, drained or full keep what they have, and no disk gets more than it has space for.

    Exits with 0 when everything has moved, and with 4 if some partitions have not moved after
    --wait. In that case, run it again. With --leaders-only, it exits with 1 if a preferred broker
    cannot lead, for example because it is down, drained or behind.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import balance as balancing

    if leaders_only:
        if sample_s:
            raise click.UsageError("--leaders-only moves no replica, so it takes no --sample")
        _restore_leaders(dry_run, output, target)
        return
    plan = run(target, balancing.plan, sample_s)
    document = plan.document()
    if output != "json":
        _emit_plan(document, with_traffic=bool(sample_s))
    moved = 0 if dry_run else run(target, balancing.carry_out, plan, batch, wait_s)
    if output == "json":
        emit_json(document if dry_run else {**document, "partitions_changed": moved})
    if not dry_run and moved < len(plan.changes):
        raise TimedOut(
            f"{len(plan.changes) - moved} of {len(plan.changes)} partitions have not moved after "
            f"{wait_s:g} s"
        )


def _restore_leaders(dry_run: bool, output: str, target: Target) -> None:
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import leaders
    from partitions.protocol.stop_risks import by_reason

    found = run(target, leaders.restore, dry_run=dry_run)
    failures = [(each["topic"], each["partition"], each["reason"]) for each in found["failures"]]
    if output == "json":
        emit_json(found)
    else:
        rows = [{"id": b["id"], "leaders": _change(b, "leaders")} for b in found["brokers"]]
        emit_rows("table", rows, {"id": "BROKER", "leaders": "LEADERS"})
        if failures:
            echo("", *by_reason(failures))
    if failures:
        raise Failed(f"partitions that their preferred broker does not lead: {len(failures)}")


def _emit_plan(document: BalanceSummary, *, with_traffic: bool) -> None:
    columns = {"replicas": "REPLICAS", "leaders": "LEADERS", "bytes": "BYTES"}
    if with_traffic:
        columns["traffic"] = "BYTES/S"
    rows = [
        {"id": each["id"], **{key: _change(each, key) for key in columns}}
        for each in document["brokers"]
    ]
    emit_rows("table", rows, {"id": "BROKER", **columns})
    echo()
    emit_record("table", {key: total for key, total in document.items() if isinstance(total, int)})


def _change(broker: BrokerChange, key: str) -> str:
    before, after = broker["before"][key], broker["after"][key]
    return str(before) if before == after else f"{before} -> {after}"
