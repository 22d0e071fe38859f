"""The fields that commands print with `-o json`, with the directory that a release wrote."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from tests.releases.broker import CLUSTER_ID, Broker

COMMANDS = {
    1: """
        cluster status; cluster health; cluster quorum; topic list; topic describe orders --offsets;
        group list; group describe classic; group describe billing; log dirs; log dirs --partitions;
        config list --topic orders; config get --topic orders retention.ms; config list --cluster;
        consume stamped -e --offset earliest; storage show {data}; storage random-id;
        storage format --data {data}.new --node-id 1 --cluster-id {cluster} --voter {voter};
        log dump {data} --records --topic stamped; config lint {settings};
        topic create new; topic add-partitions new --total 2; topic alter new -c retention.ms=-1;
        produce new -f {settings}; topic trim new --everything;
        config set --topic new segment.ms=9000000; config unset --topic new segment.ms;
        group reset-offsets billing --topic orders --to-earliest --execute;
        group delete-offsets billing --topic orders:1; group delete billing; topic delete new;
        broker drain 1 --undo
    """,
    2: """
        txn list; txn describe open; topic compact table; cluster balance --dry-run;
        cluster upgrade --dry-run; meta get a -a {store};
        meta range --prefix a -a {store}; meta put b c -a {store}; meta del b -a {store};
        meta status -a {store}; meta member list -a {store}; meta lease list -a {store};
        meta lease grant 60 -a {store}
    """,
    3: """
        group describe consumer; group describe jobs; queue stats jobs; queue create more;
        queue send more hello; user list; user create bob --generate; user passwd bob --generate;
        user delete bob; acl list; acl add bob --produce orders; acl remove bob --produce orders;
        quota list; quota set --user bob producer_byte_rate=1000;
        quota remove --user bob producer_byte_rate;
        security check
    """,
    4: "group describe streams; queue dead-letters jobs; config list --group jobs",
    7: """
        topic describe tiered; topic restore --list; topic restore tiered --as again --dry-run;
        meta user list -a {store}; meta role list -a {store}; meta auth status -a {store}
    """,
    8: """
        broker list; queue list; delay describe reminders; delay list reminders;
        delay cancel reminders --key waits; delay create stamped; backup list {backup};
        backup list {backup} --topics; backup verify {backup} --passphrase-file {passphrase};
        backup restore {backup} --topic sarama=back --dry-run;
        backup restore {backup} --topic sarama=back;
        backup create {backup} --passphrase-file {passphrase}; backup prune {backup} --keep 1
    """,
}
"""By the first feature level whose release has them."""

IN_ONE_PROCESS = """
import json, sys, click.testing, cli.main
for line in sys.argv[1:]:
    result = click.testing.CliRunner().invoke(cli.main.cli, [*line.split(), "-o", "json"])
    print(json.dumps([result.stdout, result.stderr + repr(result.exception)]))
"""


def describe(broker: Broker) -> set[str]:
    """Lines like those of `interface`. This changes the data of the broker, which runs."""
    settings = broker.data.with_suffix(".toml")
    settings.write_text('"node.id" = 1\n"log.dirs" = "data"\n')
    values = {"data": broker.data, "store": broker.store, "settings": settings}
    values |= {"cluster": CLUSTER_ID, "voter": f"1@127.0.0.1:9093:{'1' * 32}"}
    values |= {name: broker.data.with_name(name) for name in ("backup", "passphrase")}
    texts = [text for level, text in COMMANDS.items() if level <= broker.level]
    commands = [each.strip() for text in texts for each in text.split(";")]
    printed = broker.python("-c", IN_ONE_PROCESS, *(each.format(**values) for each in commands))
    found = set()
    for command, line in zip(commands, printed.splitlines(), strict=True):
        out, errors = json.loads(line)
        paths = {path for document in documents(out) for path in paths_in(document)}
        assert paths, f"{command}: {errors}"
        found |= {f"json {command}: {path}" for path in paths}
    return found


def documents(text: str) -> Iterator[Any]:
    while text := text.lstrip():
        document, end = json.JSONDecoder().raw_decode(text)
        yield document
        text = text[end:]


def paths_in(value: Any, path: str = "") -> Iterator[str]:
    if isinstance(value, dict):
        for name, each in value.items():
            yield f"{path}.{name}"
            yield from paths_in(each, f"{path}.{name}")
    elif isinstance(value, list):
        for each in value:
            yield from paths_in(each, f"{path}[]")
