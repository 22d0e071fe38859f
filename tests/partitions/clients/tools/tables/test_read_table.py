"""`read_table` understands the arguments that choose a cluster as the commands do."""

import pytest
from quorate import read_table

from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.tables import query, table
from tests.kits.clients.table_memory import NOWHERE


class Chosen(Exception):
    """Ends a call that has found its target, before it connects."""


@pytest.fixture
def target_of(monkeypatch, quorate):
    def chosen(target, *_):
        raise Chosen(target)

    monkeypatch.setattr(table, "TopicTable", chosen)
    monkeypatch.setattr(query, "run_query", lambda text, target, *_: chosen(target))
    monkeypatch.setenv("QUORATE_PROFILE", "none")

    def target_of(function, *arguments, **named):
        with pytest.raises(Chosen) as caught:
            function(*arguments, **named)
        return caught.value.args[0]

    return target_of


def test_arguments_and_variables_mean_what_they_mean_for_sql(
    target_of, quorate, tmp_path, monkeypatch
):
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "client").write_text("client.id=file\nfetch.min.bytes=2")
    by_program = target_of(
        read_table,
        *("t", NOWHERE),
        registry=f"http://{NOWHERE}",
        client_config="~/client",
        client_settings={"client.id": " typed ", "fetch.max.bytes": 2000},
        timeout="1m",
    )
    words = ["-Xclient.id= typed ", "-Xfetch.max.bytes=2000", "--timeout=1m"]
    words += [f"--bootstrap={NOWHERE}", f"--registry=http://{NOWHERE}", "--client-config=~/client"]
    assert by_program == target_of(quorate, "sql", "from t", *words)
    assert (by_program.timeout_s, dict(by_program.client_settings)["client.id"]) == (60, "typed")
    monkeypatch.setenv("QUORATE_BOOTSTRAP", NOWHERE)
    monkeypatch.setenv("QUORATE_CLIENT_CONFIG", "~/client")
    by_variables = target_of(read_table, "t")
    assert by_variables == target_of(quorate, "sql", "from t")
    assert by_variables.servers == NOWHERE and ("client.id", "file") in by_variables.client_settings


@pytest.mark.parametrize(
    ("wrong", "cause"),
    [
        ({"timeout": float("nan")}, "timeout"),
        ({"timeout": 3601}, "timeout"),
        ({"timeout": "soon"}, "timeout"),
        ({"client_config": "/"}, "is a directory"),
        ({"client_settings": {" ": 1}}, "without a name"),
    ],
)
def test_a_wrong_argument_is_refused(target_of, wrong, cause):
    with pytest.raises(Invalid, match=cause):
        read_table("t", NOWHERE, **wrong)


def test_unused_settings_of_tls_are_a_warning_and_nothing_is_printed(target_of, capfd):
    settings = {"ssl.endpoint.identification.algorithm": "none"}
    with pytest.warns(UserWarning, match="there is no TLS"):
        target_of(read_table, "t", NOWHERE, client_settings=settings)
    assert capfd.readouterr() == ("", "")
