"""`quorate.read_table` and `quorate sql` with a real broker."""

import json
import signal
import subprocess
import sys
from decimal import Decimal

import duckdb
import pyarrow.parquet
import pytest
from confluent_kafka import Producer
from quorate import Differs, UnreadableRecord, kafka_broker, read_table

from cli.records.group_reader import GroupReader
from partitions.clients.kafka import TopicPartition
from partitions.clients.kafka.read_ends import await_final_records
from partitions.clients.kafka.records import produce
from partitions.clients.tools import extras
from partitions.clients.tools.admin.connecting import run
from partitions.clients.tools.errors import Failed, Invalid
from partitions.clients.tools.tables.latest import LatestValueFilter
from partitions.clients.tools.tables.options import TableOptions
from partitions.clients.tools.tables.snapshot import TopicSnapshot
from partitions.clients.tools.target import Target
from partitions.protocol.records import Record, build_batch
from raftlog.addresses import Address
from tests.kits.clients.registry_client import TEA
from tests.kits.clients.table_reading import CHECKS, HOUR_MS, PATIENCE_S, START_MS, Topic
from tests.kits.live.waiting import wait_for

pytestmark = pytest.mark.live
LARGE = 2**62 + 1


@pytest.fixture(scope="module")
def bootstrap():
    with kafka_broker() as kafka:
        orders = [{"city": "Oslo", "total": LARGE}, {"city": "Oslo", "total": 2}, {"city": "Rome"}]
        Topic(kafka.bootstrap, "orders").send(*orders)
        Topic(kafka.bootstrap, "eu-cities.json").send({"city": "Oslo", 'a"; --\x1b': "\x1b[2J"})
        Topic(kafka.bootstrap, "long").send(*[{"n": 1}] * 40_000, "damaged")
        yield kafka.bootstrap


@pytest.fixture
def topic(bootstrap):
    return Topic(bootstrap)


@pytest.fixture
def target(bootstrap):
    return Target((Address("127.0.0.1", int(bootstrap.rpartition(":")[2])),), PATIENCE_S)


@pytest.fixture
def sql(quorate, bootstrap):
    return lambda *words: quorate("sql", *words, "-b", bootstrap, f"--timeout={PATIENCE_S}")


@pytest.mark.parametrize("check", CHECKS)
def test_reading(topic, check):
    check(topic)


def test_polars_pandas_and_duckdb_take_it(bootstrap):
    import pandas
    import polars

    orders = read_table("orders", bootstrap, timeout=PATIENCE_S)
    assert polars.DataFrame(orders)["total"].to_list() == [LARGE, 2, None]
    assert list(pandas.DataFrame.from_arrow(orders)["city"]) == ["Oslo", "Oslo", "Rome"]
    assert int(orders.to_pandas()["total"][0]) == LARGE
    with pytest.raises(TypeError, match="to_pandas"):
        pandas.DataFrame(orders)
    assert len(pyarrow.table(orders)) == 3
    with duckdb.connect() as database:
        assert database.sql("select count(*) from orders a, orders b").fetchall() == [(9,)]


def test_a_client_file_names_cluster_and_registry(
    topic, bootstrap, registry, tmp_path, monkeypatch
):
    monkeypatch.delenv("QUORATE_SCHEMA_REGISTRY")
    registry.add_order(f"{topic.name}-value")
    registry.authorization = "Bearer secret"
    file = tmp_path / "client.properties"
    file.write_text(
        f"bootstrap.servers={bootstrap}\nschema.registry.url={registry.url}\nbearer.auth.token=secret"
    )
    assert read_table(topic.name, client_config=file).schema.names[:2] == ["item", "to"]
    topic.send(TEA)
    assert read_table(topic.name, client_config=file).read_all()["to"].to_pylist() == [{"zip": 5}]


def test_a_field_outside_of_the_sample_is_an_error(topic):
    topic.send({"first": 1}, {"rare": 1}, {"last": 1})
    with pytest.raises(UnreadableRecord, match=r"offset 1 .*'rare' has no column"):
        topic.table(sample=2).read_all()
    assert topic.table(sample=0).read_all()["rare"].to_pylist() == [None, 1, None]
    assert "last" in topic.table(start_offset=3).schema.names


def test_an_offset_for_an_absent_partition_is_refused(bootstrap):
    with pytest.raises(Failed, match="no partition 9"):
        read_table("orders", bootstrap, start_offset={9: 1})


def test_a_header_name_that_is_not_utf8_shifts_no_headers(topic, target):
    names = (["a"], ["\udcff"], ["\udcfe"], [], ["b"])
    records = [Record(headers=tuple((name, b"") for name in some)) for some in names]
    batch = bytes(build_batch(records, base_timestamp=START_MS))
    run(target, produce, TopicPartition(topic.name, 0), batch)
    rows = topic.table().read_all()["_headers"].to_pylist()
    assert [[x["key"] for x in row] for row in rows] == [["a"], [r"\xff"], [r"\xfe"], [], ["b"]]


def test_times_limit_what_is_fetched(topic, target):
    for hour in range(9):
        topic.send("x", timestamp=START_MS + hour * HOUR_MS)
    options = TableOptions(
        since_ms=START_MS + 2 * HOUR_MS, until_ms=START_MS + 4 * HOUR_MS, lateness_ms=HOUR_MS
    )
    assert TopicSnapshot(target, topic.name, options, print).ranges[0] == range(2, 5)


@pytest.fixture
def compacted(quorate, bootstrap):
    """A topic with three keys, and a function that removes the values of two by compaction."""
    topic = Topic(bootstrap, policy="compact")
    for key in ("replaced", "kept", "deleted"):
        topic.send(key, key=key, timestamp=START_MS)

    def replace(value):
        topic.send(value, key="replaced").send(None, key="deleted")
        assert quorate("topic", "compact", topic.name, "--now", "-b", bootstrap).code == 0

    return topic, replace


def test_latest_lacks_no_key_that_is_compacted_before_the_first_pass(compacted):
    topic, replace = compacted
    table = topic.table(latest=True)
    replace("newer")
    topic.send("past the end", key="kept")
    assert table.read_all()["_value"].to_pylist() == ["kept", "newer"]
    for end in ({"end_offset": 3}, {"until": START_MS + 1}):
        with pytest.raises(UnreadableRecord, match=r"offset 3 .*compaction may have removed"):
            topic.values(latest=True, **end)
    assert topic.values(latest=True, end_offset=5) == ["kept", "newer"]


def test_latest_follows_a_key_that_is_compacted_between_the_passes(compacted, monkeypatch):
    topic, replace = compacted
    choose, values = LatestValueFilter.choose, ["newest", "newer"]

    def choose_and_replace(*arguments):
        choose(*arguments)
        if values:
            replace(values.pop())

    monkeypatch.setattr(LatestValueFilter, "choose", choose_and_replace)
    assert topic.values(latest=True) == ["kept", "newest"]


def test_latest_keeps_its_end_where_nothing_was_compacted(compacted, topic):
    plain, topic.producer = topic.producer, Producer(topic.settings | {"transactional.id": "x"})
    topic.producer.init_transactions(PATIENCE_S)
    topic.producer.begin_transaction()
    topic.send("committed", key="k").producer.commit_transaction(PATIENCE_S)
    wait_for(topic.values, PATIENCE_S, "the commit to show")
    topic.producer = plain
    for each, count in ((topic, 1), (compacted[0], 3)):
        table = each.table(latest=True)
        each.send("past the end", key="new")
        assert len(table.read_all()) == count


def test_a_read_fails_if_a_transaction_holds_back_final_records(
    topic, sql, quorate, bootstrap, tmp_path, monkeypatch
):
    def consume(*options):
        return quorate("consume", topic.name, "-b", bootstrap, f"--timeout={PATIENCE_S}", *options)

    def results():
        return (
            sql(f"from {topic.name}", f"--file={tmp_path}/all.csv"),
            quorate("backup", "create", f"{tmp_path}/backup", "-t", topic.name, "-b", bootstrap),
            *map(consume, ("-e", "--last=5")),
            consume("-e", "--offset=-5"),
            consume("-e", "-g", topic.name),
        )

    def impatient(client, ends, wanted, patience_s, **more):
        return await_final_records(client, ends, wanted, 0, **more)

    topic.send("first")
    other = Producer(topic.settings | {"transactional.id": topic.name})
    other.init_transactions(PATIENCE_S)
    other.begin_transaction()
    for partition in (0, 1):
        other.produce(topic.name, "undecided", partition=partition)
    assert other.flush(PATIENCE_S) == 0
    assert consume("-e").code == 0
    topic.send("later")

    hidden = f"holds back {topic.name} partition 0 from offset 1; "
    with monkeypatch.context() as patched:
        for module in ("tools.admin.open_transactions", "copy.cluster.source"):
            patched.setattr(f"partitions.clients.{module}.await_final_records", impatient)
        patched.setattr("cli.records.group_reader.GroupReader", lambda *x: GroupReader(*x[:-1], 0))
        for result in results():
            assert result.code == 7 and hidden in result.err, result.err
        assert not (tmp_path / "all.csv").exists()
        assert consume("--last=1", "--count=1").code == 7
        with pytest.raises(Differs, match=hidden):
            topic.values()
    assert topic.values(end_offset=1) == ["first"]
    parts = (["--count=1"], ["-p1"], ["--until=2020-01-01"], ["-Xisolation.level=read_uncommitted"])
    for options in parts:
        assert consume("-e", *options).code == 0

    other.abort_transaction(PATIENCE_S)
    for result in results():
        assert result.code == 0 and "records are missing" not in result.err, result.err
    assert consume("-e").out.count("later") == 1
    topic.admin.delete_consumer_groups([topic.name])[topic.name].result(PATIENCE_S)


def test_another_topic_of_the_same_name_is_an_error(topic, bootstrap):
    table = topic.send("one").table()
    topic.admin.delete_topics([topic.name])[topic.name].result(PATIENCE_S)
    Topic(bootstrap, topic.name).send("other")
    with pytest.raises(Failed, match="created again"):
        table.read_all()


@pytest.mark.parametrize(
    "wrong",
    [
        {"since": "soon"},
        {"lateness": "1h"},
        {"lateness": 5, "until": "now"},
        {"errors": "skip"},
        {"partitions": [-1]},
        {"schema": 5},
        {"timeout": 0},
    ],
)
def test_wrong_arguments(bootstrap, wrong):
    with pytest.raises(Invalid, match=next(iter(wrong))):
        read_table("orders", bootstrap, **wrong)


@pytest.mark.parametrize(
    "query, lines",
    [
        (
            "select city, sum(total) s from ORDERS group by 1 order by 1",
            f"city,s Oslo,{LARGE + 2} Rome,",
        ),
        (
            "select count(*) n from orders a join orders b using (city) "
            'join "eu-cities.json" using (city)',
            "n 4",
        ),
        ("with orders as (from orders where total = 2) select _offset from orders", "_offset 1"),
        ("pivot (select city from orders) on city", "Oslo,Rome 2,1"),
        ("select '' a, null a, 'x,\"' b", 'a,a,b "",,"x,"""'),
        ("select column_type from (describe orders) limit 1", "column_type VARCHAR"),
        ("select current_setting('autoinstall_known_extensions') s", "s false"),
    ],
)
def test_queries(sql, query, lines):
    result = sql(query, "-o", "csv")
    assert (result.code, result.out.split()) == (0, lines.split()), result.err


def test_options_use_keys_and_times_that_the_query_does_not_name(sql, topic):
    topic.send({"n": 1}, key="k", timestamp=START_MS).send({"n": 2}, key="k")
    for option, total in (("--latest", 2), ("--since=1h", 2), ("--until=1h", 1), ("--sample=0", 3)):
        assert sql(f"select sum(n) s from {topic.name}", option, "-ocsv").out == f"s\n{total}\n"
    query = f"select _key, epoch_ms(_timestamp) from {topic.name} limit 1"
    assert sql(query, "-ocsv").out.split()[1] == f"k,{START_MS}"


def test_names_and_values_stay_text(sql):
    shown = sql('from "eu-cities.json"').out
    assert 'a"; --' in shown and "\x1b" not in shown
    [row] = json.loads(sql('from "eu-cities.json"', "-o", "json").out)
    assert row['a"; --\x1b'] == "\x1b[2J"


def test_a_column_of_json_takes_any_value(sql, topic):
    topic.send({"x": {"a": 1}}, {"x": 2})
    result = sql(f"select x from {topic.name}", "-ojson", f"--schema={topic.name}=x json")
    assert json.loads(result.out) == [{"x": '{"a":1}'}, {"x": "2"}]


def test_json_is_valid_and_has_all_digits(sql):
    query = "select max(total) t, 'nan'::double n, 'a NaN' s from orders"
    shown = sql(query, "-o", "json", "--schema", "orders=total decimal(30,2)").out
    assert json.loads(shown, parse_float=Decimal) == [{"t": LARGE, "n": "NaN", "s": "a NaN"}]
    for count in (0, 10_001):
        assert len(json.loads(sql(f"from range({count})", "-o", "json").out)) == count


@pytest.mark.parametrize(
    "query, code, cause",
    [
        ("from absent", 1, "no such topic: absent"),
        ("from eu.cities", 2, "double quotes"),
        ("from eu-cities", 2, "double quotes"),
        ("select town from orders", 2, "town"),
        ("show tables", 2, "quorate topic list"),
        ("delete from orders", 2, "only read"),
        ("select n from long", 1, "offset 40000 of long partition 0"),
    ],
)
def test_failures(sql, query, code, cause):
    result = sql(query, "-o", "csv")
    assert result.code == code and cause in result.err and "Traceback" not in result.err, result.err


def test_a_file_is_whole_or_unchanged(sql, tmp_path):
    file = tmp_path / "it's.parquet"
    assert sql("select *, sum(total) over () s from orders", f"--file={file}").code == 0
    assert sql("from long", f"--file={file}").code == 1
    assert pyarrow.parquet.read_table(file)["s"].to_pylist() == [LARGE + 2] * 3
    assert list(tmp_path.iterdir()) == [file]


def test_the_process_ends_before_the_end_of_a_topic_and_at_ctrl_c(bootstrap, tmp_path):
    command = [sys.executable, "-m", "cli.main", "sql", "-b", bootstrap, "-ocsv", "--errors=keep"]
    logging = [command[0], "-v", *command[1:], "select n from long limit 1"]
    done = subprocess.run(logging, timeout=PATIENCE_S, capture_output=True, check=True)
    assert done.stdout == b"n\n1\n"
    assert b"import 'duckdb'" in done.stderr and b"import 'pandas'" not in done.stderr
    endless = "select sum(hash(n + range)) from long, range(1000000000000)"
    with subprocess.Popen([*command, endless, f"--file={tmp_path}/x"]) as process:
        try:
            wait_for(lambda: list(tmp_path.glob("*/draft")), PATIENCE_S, "the query to begin")
            process.send_signal(signal.SIGINT)
            assert process.wait(PATIENCE_S) == 130
        finally:
            process.kill()
    assert list(tmp_path.iterdir()) == []


def test_without_the_extra_both_name_what_to_install(sql, bootstrap, monkeypatch):
    monkeypatch.setattr(extras, "_is_installed", lambda module: module != "pyarrow")
    result = sql("from orders")
    assert result.code == 5 and "the extra `tables`: pip install pyarrow" in result.err
    with pytest.raises(ImportError, match="pip install pyarrow"):
        read_table("orders", bootstrap)
