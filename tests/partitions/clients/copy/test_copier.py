"""The copier on simulated clusters. Each safety rule has a story, and a mutant that it catches."""

import pytest

from partitions.clients.copy import batches
from partitions.clients.copy.backup import layout, plan, saved_schemas
from partitions.clients.copy.backup.cycles import BackupCycles
from partitions.clients.copy.backup.files import FileWriter
from partitions.clients.copy.backup.restore import BackupRestore
from partitions.clients.copy.backup.resuming import BackupResumer
from partitions.clients.copy.cluster import describing, schemas, settings
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.cluster.target import ClusterTarget
from partitions.clients.copy.copier import Copier, may_lack_tombstones
from partitions.clients.copy.model import CopyError
from partitions.clients.kafka import ClientError
from partitions.testing.logs import quiet_logs
from tests.kits.clients import copy_stories
from tests.kits.clients.copies import Site, mutate
from tests.kits.soak import first
from tests.partitions.clients.copy.runs import run_seed


def tell(story):
    with quiet_logs():
        site = Site(settings=copy_stories.ACLS_ON)
        site.run(story(site))


@pytest.mark.parametrize("story", copy_stories.STORIES, ids=lambda story: story.__name__)
def test_story(story):
    tell(story)


@pytest.mark.sim
@pytest.mark.parametrize("seed", first(1, range(40)))
def test_everything_fails_at_any_point(seed):
    run_seed(seed)


MUTANTS = [
    (batches.chunk_of, "is_visible and", "not header.control and", "only_committed_records"),
    (batches.chunk_of, "batch if is_inside", "batch if True", "a_time_cuts"),
    (describing._spans, "committed=True", "committed=False", "only_committed_records"),
    (
        describing.describe_cluster,
        "spans |= await _spans(client, schemas)",
        "spans = await _spans(client, schemas) | await _spans(client, listed)",
        "a_schema_registered",
    ),
    (ClusterSource._diverged, "if ends and", "if False and", "a_truncated_source_is"),
    (ClusterSource._compared, "== at.last_batch", "", "a_truncated_source_stops"),
    (Copier._skips_ahead, "task.is_new and task.anew", "True", "retention_that_overtakes"),
    (may_lack_tombstones, ">= kept_ms", "< 0", "a_missed_tombstone"),
    (BackupResumer._resumed, "if not segment.key:", "if True:", "a_killed_backup"),
    (BackupCycles.claim, "if keys != [own]:", "if False:", "another_clusters"),
    (FileWriter._put, "if is_secret:", "if False:", "all_else"),
    (layout.is_intact, "== checksum(data)", "is not None", "a_damaged_object"),
    (plan._require_objects, "missing and not choice.skips_damage", "False", "a_missing_object"),
    (plan._range, "max(start, held.source_end_min)", "start", "a_time_cuts"),
    (BackupRestore._check_names, "topic.name in present", "False", "nothing_is_overwritten"),
    (BackupRestore._with_settings, "not await", "True or await", "old_records"),
    (saved_schemas._apply, "only_adds=is_later", "only_adds=False", "a_time_keeps"),
    (BackupRestore._begun_with, "and copy_state.restore", "and False", "an_interrupted_restore"),
    (schemas.Additions.check, "not is_same(first, each.schema)", "False", "schemas_are_added"),
    (BackupRestore._plan_schemas, "history.clashes_with(self._registry)", "False", "the_id_of"),
    (settings.accepted, "known.side_effects", "False", "inherited_settings"),
    (settings.of_topic, "differing | ", "", "inherited_settings"),
    (ClusterTarget.obstacle, "if copy_state and", "if True or", "nothing_is_overwritten"),
    (ClusterTarget._offsets, "min(each.offset,", "max(each.offset,", "a_mirror_follows"),
]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, name", MUTANTS, ids=[each[0].__qualname__ for each in MUTANTS]
)
def test_mutant_is_caught(function, right, wrong, name, monkeypatch):
    (story,) = [each for each in copy_stories.STORIES if each.__name__.startswith(name)]
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises((AssertionError, ValueError, pytest.fail.Exception, CopyError, ClientError)):
        tell(story)
