"""Topics in memory, for `quorate sql` and `read_table` without a broker."""

import json
from decimal import Decimal
from types import SimpleNamespace

import numpy as np
import pyarrow as pa
from quorate import read_table

from partitions.clients.tools.tables import query, snapshot
from partitions.clients.tools.tables.fetching import RecordColumns

NOWHERE = "127.0.0.1:1"
"""Nothing connects to it, because all requests are replaced."""


class Topics:
    """Each topic has one partition, which is fetched in batches of `batch` records."""

    def __init__(self, monkeypatch, registry, quorate):
        self.registry, self._quorate, self._records, self.batch = registry, quorate, {}, 1000
        monkeypatch.setattr(snapshot, "run", self._run)
        monkeypatch.setattr(snapshot, "fetch", self._fetch)
        monkeypatch.setattr(query, "connecting", SimpleNamespace(run=self._metadata))

    def put(self, values, keys=None, name="t"):
        data = [json.dumps(x).encode() if isinstance(x, dict) else x for x in values]
        self._records[name] = keys or [None] * len(data), data

    def table(self, **options):
        return read_table("t", NOWHERE, profile="none", **options)

    def run(self, text, *words):
        return self._quorate("sql", text, "-b", NOWHERE, *words)

    def sql(self, text, *words):
        """The rows as lists, and what is on stderr."""
        result = self.run(text, "-ojson", *words)
        assert result.code == 0, result.err
        rows = json.loads(result.out, parse_float=Decimal)
        return [list(each.values()) for each in rows], result.err

    def refusal(self, text, *words):
        result = self.run(text, *words)
        assert result.code in (1, 2) and "Traceback" not in result.err, result
        return result.err

    def _metadata(self, target, operation):
        return SimpleNamespace(topics=[SimpleNamespace(name=name) for name in self._records])

    def _run(self, target, operation, *arguments):
        if isinstance(own := getattr(operation, "__self__", None), snapshot.TopicSnapshot):
            whole = {0: range(len(self._records[own._topic][1]))}
            own._whole = whole
            own.ranges = own._without_late = {0: whole[0][: own._options.end_offset]}
        return b"the topic's id"

    def _fetch(self, target, topic, ranges, on_poll, needed):
        keys, values = self._records[topic]
        for start in ranges[0][:: self.batch]:
            offsets = np.arange(start, min(start + self.batch, ranges[0].stop))
            columns = (pa.array([x[n] for n in offsets], pa.binary()) for x in (keys, values))
            zeros = np.zeros(len(offsets), np.int32)
            yield RecordColumns(zeros, offsets, offsets, *columns, [()] * len(offsets))
