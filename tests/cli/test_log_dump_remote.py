"""What `quorate log dump` shows of a remote tier."""

import json

from cli.offline.dump.directory import _manifest
from cli.offline.dump.segments import zero_body
from partitions.broker.storage.remote.tier import DropRemote, LocalTrim, Uploaded
from partitions.broker.storage.states.controls import encode_tiering
from raftlog.types import EntryKind
from tests.kits.broker.storage import PATH
from tests.kits.broker.tiered import LARGE, Tiered, rows


def test_entries():
    controls = Uploaded(3, tuple(rows(2))), LocalTrim(7), DropRemote(9)
    bodies = [zero_body(EntryKind.CONTROL, encode_tiering(each)) for each in controls]
    uploaded, *others = json.loads(json.dumps(bodies))
    assert [(each["base"], each["end"]) for each in uploaded["uploaded"]] == [(0, 10), (10, 20)]
    assert others == [{"local_start": 7}, {"drop_remote_below": 9}]


def test_the_snapshot():
    model, name = Tiered(LARGE), f"{PATH}/log.snapshot"
    model.fill(5)
    model.move_all()
    model.save()
    remote = json.loads(json.dumps(_manifest(model.disk, name, model.disk.open(name))[1]["remote"]))
    assert (remote["segments"], remote["end"], remote["bytes"]) == (1, 5, len(model.written()))
