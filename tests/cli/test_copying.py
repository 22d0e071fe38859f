"""What `quorate backup` and `quorate mirror` say when they cannot do their work."""

import json
from unittest.mock import AsyncMock

import pytest
import trio

from cli.copying.objects import BACKUP_INPUTS, BackupLocation, open_objects
from cli.copying.store import BrokersStore, StoreAccess
from cli.exits import ExitCode
from partitions.clients.copy.backup.cycle_result import BackupResult
from partitions.clients.copy.backup.restore import BackupRestore
from partitions.clients.copy.backup.summaries import PointContents
from partitions.clients.copy.cluster.describing import HIDDEN_TOPICS
from partitions.clients.kafka import ClientError, FailureStage
from partitions.clients.tools.errors import Invalid, PreconditionFailed
from partitions.object_stores import cloud, cloud_errors
from tests.kits.clients.copies import SECOND_US, Site
from tests.kits.clients.copy_stories import transaction
from tests.kits.clients.kafka import server


def test_a_backup_needs_the_parent_of_its_folder(tmp_path):
    with pytest.raises(PreconditionFailed, match=r"parent folder .*missing must exist"):
        open_objects(BackupLocation(str(tmp_path / "missing" / "sub")), creates=True)
    assert not list(tmp_path.iterdir())


def test_a_missing_folder_is_no_backup(quorate, tmp_path):
    result = quorate("backup", "list", str(tmp_path / "nothing"))
    assert result.code == ExitCode.PRECONDITION
    assert f"no backup at {tmp_path / 'nothing'}: the folder does not exist" in result.err


@pytest.mark.parametrize(
    ("topics", "omitted", "code"),
    [
        (0, [HIDDEN_TOPICS], ExitCode.FAILED),
        (1, [HIDDEN_TOPICS], ExitCode.DIFFERS),
        (0, [], ExitCode.OK),
    ],
)
def test_a_backup_that_may_not_see_all_topics_fails(
    topics, omitted, code, quorate, monkeypatch, tmp_path
):
    async def create(backup):
        contents = PointContents(topics=topics, omitted=omitted)
        return BackupResult(time="now", cluster_id="c", contents=contents, unauthorized=omitted)

    monkeypatch.setattr("cli.copying.backups.create", create)
    result = quorate("backup", "create", str(tmp_path), "-b", "unused.invalid:1", "-o", "json")
    assert (result.code, HIDDEN_TOPICS in result.err) == (code, bool(omitted))
    if code:
        kind = json.loads(result.err.splitlines()[-1])["error_kind"]
        assert kind == ("differs" if topics else "denied")


@pytest.mark.parametrize(
    ("step", "options", "is_advised"),
    [("prepare", (), False), ("copy", (), True), ("validate", ("--dry-run",), False)],
)
def test_a_restore_that_loses_the_cluster_while_writing_says_how_to_resume(
    step, options, is_advised, quorate, monkeypatch, tmp_path
):
    monkeypatch.setattr(BackupRestore, "prepare", AsyncMock())
    silence = ClientError("no response", FailureStage.NO_RESPONSE)
    monkeypatch.setattr(BackupRestore, step, AsyncMock(side_effect=silence))
    result = quorate("backup", "restore", str(tmp_path), "-b", "unused.invalid:1", *options)
    assert (result.code, "repeat the command" in result.err) == (4, is_advised)


def save(site, folder):
    for key, data in site.bucket.objects.items():
        (path := folder / key).parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)


@pytest.mark.parametrize("is_damaged", [False, True])
def test_verify_advises_pruning_only_for_damage(is_damaged, quorate, tmp_path):
    site = Site()
    site.run(site.topic("t"))
    site.run(site.write("t", b"saved"))
    site.run(site.backup())
    site.run(site.write("t", b"missed", b"saved"))
    site.run(site.old.delete_records("t", 0, 2))
    site.run(site.backup())
    if is_damaged:
        del site.bucket.objects[site.keys("records")[0]]
    save(site, tmp_path)
    result = quorate("backup", "verify", str(tmp_path), "-o", "json")
    assert result.code == ExitCode.FAILED and "deleted offset 1" in result.err
    assert len(json.loads(result.out)["faults"]) == 1 + is_damaged
    assert ("prune" in result.err) == is_damaged != ("no object is damaged" in result.err)


def test_a_topic_that_was_left_out_is_not_listed_as_deleted(quorate, tmp_path):
    site = Site()
    for name in ("gone", "named", "unnamed"):
        site.run(site.topic(name))
    site.run(site.backup())
    site.run(site.old.delete_topic("gone"))
    site.run(site.backup(topics=["named"]))
    save(site, tmp_path)
    lines = quorate("backup", "list", str(tmp_path), "--topics").out.splitlines()[1:]
    assert [line.split()[4:-1] for line in lines] == [["yes"], ["no"], ["left", "out"]]


def test_a_point_that_a_transaction_has_cut_short_is_not_listed_as_ok(quorate, tmp_path):
    async def story(site):
        await site.topic("t")
        producer = site.source.transactional_producer("p")
        await producer.start()
        await transaction(site, producer, b"open", commits=None)
        for _ in range(2):
            writer = site.process().backup()
            writer._cluster._patience_s = 1
            await writer.cycle()
            await site.write("t", b"acknowledged")
            await site.sleep(SECOND_US)

    site = Site()
    site.run(story(site))
    save(site, tmp_path)
    listed = quorate("backup", "list", str(tmp_path))
    assert [line.split()[-1] for line in listed.out.splitlines()[1:]] == ["ok", "faults"]
    assert "t-0: an open transaction" in listed.err


def test_a_promotion_says_how_to_copy_the_keys_from_the_source(monkeypatch):
    monkeypatch.setattr(BrokersStore, "using", AsyncMock(side_effect=[0, 2]))
    store = BrokersStore(None, StoreAccess())
    assert trio.run(store.left_behind) == []
    [text] = trio.run(store.left_behind)
    assert "2 key(s)" in text and "backup create URL --exclude '*' -b SOURCE" in text


def test_a_partly_copied_topic_is_listed_with_what_it_lacks(quorate, tmp_path):
    async def story(site):
        await site.topic("large")
        for _ in range(20):
            await site.write("large", bytes(900))
        process, cycles = site.process(), []
        site.source.spawn(process.backup(rate=1024).follow(1, cycles.append))
        while not cycles:
            await site.sleep(100_000)
        await process.kill()

    site = Site()
    site.run(story(site))
    save(site, tmp_path)
    assert "not copied yet" in quorate("backup", "list", str(tmp_path), "--topics").err


def test_errors_of_buckets_name_what_the_command_reads():
    said = ["token request", "redirect without LOCATION", "invalid peer certificate"]
    said += [f"<Code>{code}</Code>" for code in cloud_errors._MEANINGS]
    errors = [cloud_errors.explained(OSError(each), "S3", names=BACKUP_INPUTS) for each in said]
    for url in ("https://host/bucket", "s3://id:key@bucket", "s3://host:9000/bucket"):
        with pytest.raises(Invalid) as refusal:
            BackupLocation(url).parsed()
        errors.append(refusal.value)
    unusable = [each.format(names=BACKUP_INPUTS) for each in cloud._UNUSABLE.values()]
    for text in [*map(str, errors), *unusable]:
        assert "remote.log" not in text and "broker" not in text and "{" not in text


def test_the_credentials_of_a_source_have_their_own_option(quorate, mock):
    with server(lambda connection: connection.recv(4096)) as address:
        result = quorate("mirror", "run", "--from", str(address), "-b", mock.bootstrap)
    assert result.code == ExitCode.FAILED
    assert "--from-config" in result.err and "--client-config" not in result.err
