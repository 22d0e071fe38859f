"""Advises the operator when a broker is lost with the only replica of a partition.

`decommission`, `replace`, `remove` and `re-replicate` all get stuck then, and share this advice.
"""

from metadata.cluster.decisions.balance import TopicAndPartition
from metadata.input.partition_names import some_of
from metadata.input.text import hint
from partitions.clients.tools.admin.reassignments.moving import ClusterLayout


def stranded(broker: int, there: ClusterLayout) -> list[TopicAndPartition]:
    """Return the partitions whose only replica is on `broker`, if that broker is down. The target
    of an unfinished move does not count as a replica."""
    if broker not in there.nodes or there.nodes[broker].is_live:
        return []
    return sorted(
        partition for partition in there.held_by(broker) if there.holders(partition) == {broker}
    )


def advice(broker: int, there: ClusterLayout) -> str:
    """Tell the operator how to recover the partitions that only `broker` has. Return "" if there
    are none, or the broker is running."""
    partitions = stranded(broker, there)
    if not partitions:
        return ""
    names = some_of(f"{topic}-{number}" for topic, number in partitions)
    delete = hint("quorate topic delete", partitions[0][0])
    text = (
        f"broker {broker} is down, and has the only replica of {names}. Start it if you can. If "
        "its data is lost for good, save what was tiered with `quorate topic restore`, and then "
        f"delete such topics ({delete}). Partitions that were never tiered can instead begin "
        f"again, empty: on any machine, start a broker with node.id={broker} on a new directory "
        "(`quorate storage format --directory-id new`), and run "
        f"`quorate broker re-replicate {broker:d} --recreate-lost`"
    )
    return text + next(filter(None, (first_step(partition, there) for partition in partitions)), "")


def first_step(partition: TopicAndPartition, there: ClusterLayout) -> str:
    """Return the words that tell an operator to cancel a partition's running reassignment before
    recreating the lost partition with `--recreate-lost`. Return "" if no new replica is being added
    to it."""
    if not there.arriving.get(partition):
        return ""
    options = f"--partition {partition[1]:d} --cancel --wait 0"
    return (
        f" after {hint('quorate topic reassign', partition[0], options=options)} has ended its move"
    )
