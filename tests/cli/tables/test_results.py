from __future__ import annotations

import pyarrow

from cli.tables import results


def test_a_short_result_has_one_header_however_it_arrives(capfd):
    batch = pyarrow.record_batch({"city": ["Oslo"]})

    class InPieces:
        columns = ("city",)

        def project(self, columns):
            return self

        def to_arrow_reader(self, rows):
            return pyarrow.RecordBatchReader.from_batches(batch.schema, [batch] * 3)

    results.write(InPieces(), "table", None)
    assert capfd.readouterr().out.split() == ["city", "Oslo", "Oslo", "Oslo"]
