import csv
import io
from decimal import Decimal

import duckdb
import pyarrow
import pytest

from cli.sql import results
from tests.kits.clients.registry_server import registry
from tests.kits.clients.table_topics import topics

__all__ = ["registry", "topics"]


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


@pytest.mark.parametrize("output", ["table", "json", "csv"])
def test_a_failure_within_the_first_page_prints_nothing(capfd, monkeypatch, output):
    batch = pyarrow.record_batch({"city": ["Oslo"]})

    def batches():
        yield batch
        raise OSError("a later record does not fit")

    class Failing:
        columns = ("city",)

        def project(self, columns):
            return self

        def to_arrow_reader(self, rows):
            return pyarrow.RecordBatchReader.from_batches(batch.schema, batches())

    monkeypatch.setattr(results, "rewritten", lambda result, change: result)
    with pytest.raises(duckdb.Error):
        results.write(Failing(), output, None)
    assert not capfd.readouterr().out


NESTINGS = [
    "{}",
    "[{}, null]",
    "{{'a \"b': {}}}",
    "map {{1: [{}]}}",
    "(1, {})",
    "[{{x: {}}}, null]",
]


@pytest.mark.parametrize("nesting", NESTINGS)
def test_parquet_holds_a_value_at_every_depth_or_is_refused(topics, tmp_path, nesting):
    file = tmp_path / "x.parquet"
    for value in ("(1::hugeint << 100) + 1", "interval '1 month 1.002 seconds'"):
        query = f"select {nesting.format(value)} took"
        assert topics.run(query, f"--file={file}").code == 0
        is_same = f"select took::varchar like '%' || ({value})::varchar || '%' from '{file}'"
        assert duckdb.sql(is_same).fetchall() == [(True,)]
    for value in (
        "to_microseconds(750)",
        "interval '-1 day'",
        "(1::hugeint << 125) * 3",
        "'12:00:00+02'::timetz",
    ):
        told = topics.refusal(f"select {nesting.format(value)} took", f"--file={file}")
        assert "cannot hold the column took" in told


def test_json_keeps_the_digits_within_json(topics):
    number = Decimal("123456789012345678901234567890.25")
    found, _ = topics.sql(f"select j, [j], {{a: j}} from (select '[{number}, \"é\"]'::json j)")
    assert found == [[value := [number, "é"], [value], {"a": value}]]


def test_csv_is_exact_unless_it_is_for_a_spreadsheet(topics):
    query = """select '=1+1' "@a", ' -2' b, -3 c, '-4' d, 'x;=1' e, null f"""
    assert topics.run(query, "-ocsv").out == "@a,b,c,d,e,f\n=1+1, -2,-3,-4,x;=1,\n"
    shown = topics.run(query, "-ocsv", "--spreadsheet").out
    header, row = csv.reader(io.StringIO(shown))
    assert (header[0], row) == ("'@a", ["'=1+1", "' -2", "-3", "'-4", "x;=1", ""])
    assert '"x;=1"' in shown
    assert "--output csv" in topics.refusal(query, "--spreadsheet")


def test_pandas_reads_back_a_frame_that_it_has_saved(topics, tmp_path):
    import pandas

    topics.put([{"n": 2**62 + 1, "o": {"l": [1], "j": 1}, "j": 1}, {"o": {"j": "a"}, "j": "a"}])
    with pytest.warns(UserWarning, match="make JSON"):
        frame = topics.table().to_pandas()
    assert frame["o"].struct.field("l").list.len()[0] == 1
    joined = frame.merge(frame[["_offset"]], on="_offset")
    for each in (frame, frame[frame["_offset"] < 5].copy(), pandas.concat([frame] * 2), joined):
        each.to_parquet(file := tmp_path / "x.parquet")
        found = pandas.read_parquet(file)
        assert int(found["n"].iloc[0]) == 2**62 + 1 and list(found["o"].iloc[0]["l"]) == [1]
        exact = pandas.read_parquet(file, dtype_backend="pyarrow")
        assert exact["o"].struct.field("l").list.len().iloc[0] == 1
        assert list(found["j"][:2]) == ["1", '"a"']
