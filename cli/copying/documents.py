"""The JSON that `quorate backup` and `quorate mirror` print for their results. Scripts rely on its
fields."""

from collections.abc import Iterable, Iterator

from msgspec import to_builtins
from msgspec.structs import asdict

from metadata.input.dates import iso
from partitions.clients.copy.backup.cycle_result import BackupResult
from partitions.clients.copy.backup.restore_result import RestoreResult
from partitions.clients.copy.backup.summaries import PointSummary
from partitions.clients.copy.backup.verification import Verified
from partitions.clients.copy.copier import CopyCycle
from partitions.clients.copy.findings import CopyOutcome
from partitions.clients.copy.model import CopyFault


def of_backup(made: BackupResult) -> dict[str, object]:
    """Return the document of `backup create`."""
    return {
        "time": made.time,
        "cluster_id": made.cluster_id,
        **asdict(made.contents),
        "store_failed": made.store_failed,
        "bytes": made.bytes,
        "faults": _of_faults(made.faults),
        "damage": made.damage,
        "gaps": _of_faults(made.gaps),
        "unauthorized": made.unauthorized,
        "differences": made.differences,
        "notices": made.notices,
        "held_back": [
            {"topic": topic, "partition": number, "offset": end}
            for (topic, number), end in sorted(made.held_back.items())
        ],
        "left_out": made.left_out,
        "compared": made.comparison.counts(),
    }


class PointRows:
    """The rows of `backup list`. They can be read several times, and are never all in memory."""

    def __init__(self, points: Iterable[PointSummary]) -> None:
        self._points = points

    def __iter__(self) -> Iterator[dict[str, object]]:
        for point in self._points:
            yield {
                "time": point.time,
                "cluster_id": point.cluster_id,
                **asdict(point.contents),
                "state": point.state,
                "problems": point.problems,
            }


def of_verified(verified: Verified) -> dict[str, object]:
    """Return the document of `backup verify`."""
    fields = verified._asdict()
    del fields["passphrase_error"]  # It is among the damage.
    return fields | {"faults": _of_faults(verified.faults)}


def of_restore(done: RestoreResult) -> dict[str, object]:
    """Return the document of `backup restore`."""

    def messages(outcome: CopyOutcome) -> list[str]:
        return [str(finding) for finding in done.findings if finding.outcome is outcome]

    return {
        "dry_run": done.dry_run,
        "time": done.time,
        "point": done.point,
        "cluster_id": done.cluster_id,
        "topics": to_builtins(done.topics),
        "groups": done.groups,
        "schemas": done.schemas,
        "rules": done.acls,
        "quotas": done.quotas,
        "users": done.users,
        "store": done.store,
        "compared": done.compared,
        "notices": messages(CopyOutcome.WHOLE),
        "differences": messages(CopyOutcome.COPY_DIFFERS),
        "faults": _of_faults(done.faults),
        "findings": [finding.to_json() for finding in done.findings],
    }


def of_mirror_cycle(done: CopyCycle) -> dict[str, object]:
    """Return a line of `mirror run`."""
    return {
        "time": iso(done.description.taken_ms),
        "topics": len(done.description.topics),
        "groups": len(done.description.groups),
        "bytes": done.bytes,
        "faults": _of_faults(done.faults),
        "purges": done.notices,
    }


def _of_faults(faults: Iterable[CopyFault]) -> list[dict[str, object]]:
    return [to_builtins(fault) | {"message": str(fault)} for fault in faults]
