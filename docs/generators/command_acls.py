"""`python -m docs.generators.command_acls` prints docs/reference/command-acls.md, from `TABLE`.

`tests/cli/acls/test_table.py` runs each row with exactly its ACLs, and then without each of them.
"""

from typing import NamedTuple


class Row(NamedTuple):
    """One use of a command, with its least ACLs.

    An ACL is written `READ topic:NAME` or `ALTER cluster`. A name that ends with `*` is a prefix.
    Commas separate ACLs, and `READ+WRITE` is one for each operation.
    """

    usage: str
    needs: str = ""
    """Without one of these, the command fails and names it."""
    details: str = ""
    """Without one of these, the command says what its result lacks, and keeps its exit code."""
    lists: str = ""
    """Without one of these, brokers leave something out in silence, as in Kafka's lists."""
    either: str = ""
    """The command fails without all of these, which are among `details`."""

    @property
    def acls(self) -> list[str]:
        """Return all ACLs of the row."""
        return each_of(self.needs) + each_of(self.details) + each_of(self.lists)


def each_of(text: str) -> list[str]:
    """Split a field of a row into ACLs of one operation each."""
    pairs = [each.split() for each in text.split(",") if each]
    return [f"{one} {resource}" for some, resource in pairs for one in some.split("+")]


SEE, ALTER = "DESCRIBE cluster", "ALTER cluster"
SETTINGS, SET = "DESCRIBE_CONFIGS cluster", "ALTER_CONFIGS cluster"
TOPICS, IDS = "DESCRIBE topic:*", "DESCRIBE transactional-id:*"
READ_ALL = "READ+DESCRIBE_CONFIGS topic:*, DESCRIBE group:*"
SEE_ALL = "DESCRIBE+DESCRIBE_CONFIGS topic:*, DESCRIBE group:*"
REST = f"{SEE}, {SETTINGS}, DESCRIBE_CONFIGS group:*"
REPLAY = "DELETE topic:dlq.QUEUE, READ group:quorate-replay.dlq.QUEUE*"

TABLE = {
    "Topics": (
        Row("topic list", lists=TOPICS),
        Row("topic describe TOPIC", "DESCRIBE topic:TOPIC", f"DESCRIBE_CONFIGS topic:TOPIC, {SEE}"),
        Row("topic create TOPIC", "CREATE topic:TOPIC"),
        Row("topic alter TOPIC", "ALTER_CONFIGS topic:TOPIC"),
        Row("topic add-partitions TOPIC", "ALTER topic:TOPIC"),
        Row("topic compact TOPIC", "DESCRIBE+DESCRIBE_CONFIGS topic:TOPIC"),
        Row("topic compact TOPIC --now", "DESCRIBE+ALTER_CONFIGS topic:TOPIC"),
        Row("topic trim TOPIC", "DELETE topic:TOPIC"),
        Row("topic delete TOPIC", "DELETE topic:TOPIC"),
        Row("topic reassign TOPIC", f"{ALTER}, DESCRIBE topic:TOPIC"),
        Row("topic restore --list", ALTER),
        Row("topic restore TOPIC", f"{ALTER}, CREATE+READ+DESCRIBE_CONFIGS topic:TOPIC"),
        Row("topic resume TOPIC --discard", "DELETE+DESCRIBE_CONFIGS topic:TOPIC"),
        Row("apply FILE, to create TOPIC", "CREATE+DESCRIBE+DESCRIBE_CONFIGS topic:TOPIC"),
        Row("apply FILE, to change TOPIC", "ALTER+ALTER_CONFIGS topic:TOPIC"),
        Row("container apply, to create TOPIC", "CREATE+DESCRIBE+DESCRIBE_CONFIGS topic:TOPIC"),
    ),
    "Records and schemas": (
        Row("produce TOPIC", "WRITE topic:TOPIC"),
        Row("produce TOPIC --delay", "WRITE topic:delay.TOPIC, WRITE topic:TOPIC"),
        Row("consume TOPIC", "READ topic:TOPIC"),
        Row("consume TOPIC --group GROUP", "READ topic:TOPIC, READ group:GROUP"),
        Row("sql 'from TOPIC'", "READ topic:TOPIC"),
        Row("bench", "CREATE+READ+WRITE+DELETE topic:quorate-bench-*"),
        Row("schema check-topic", "READ topic:_schemas"),
        Row(
            "registry serve",
            "CREATE+READ+WRITE+DESCRIBE_CONFIGS topic:_schemas, "
            "WRITE transactional-id:schema-registry-_schemas",
        ),
        Row("console"),
    ),
    "Queues and delay topics": (
        Row(
            "queue create QUEUE",
            "CREATE topic:QUEUE, CREATE+WRITE topic:dlq.QUEUE, ALTER_CONFIGS group:QUEUE",
        ),
        Row(
            "queue create QUEUE --if-not-exists, if it exists",
            "CREATE topic:QUEUE, CREATE+ALTER_CONFIGS topic:dlq.QUEUE, ALTER_CONFIGS group:QUEUE",
        ),
        Row("queue alter QUEUE", "DESCRIBE topic:QUEUE, ALTER_CONFIGS group:QUEUE"),
        Row(
            "queue delete QUEUE --topic QUEUE --topic dlq.QUEUE",
            "DELETE topic:QUEUE, DELETE topic:dlq.QUEUE, DELETE+ALTER_CONFIGS group:QUEUE",
        ),
        Row(
            "queue list",
            "DESCRIBE group:QUEUE",
            "DESCRIBE_CONFIGS group:QUEUE, DESCRIBE topic:dlq.QUEUE, DESCRIBE topic:delay.QUEUE",
            "DESCRIBE topic:QUEUE",
        ),
        Row("queue send QUEUE", "WRITE topic:QUEUE"),
        Row("queue work QUEUE", "READ topic:QUEUE, READ group:QUEUE"),
        Row(
            "queue dead-letters QUEUE",
            "DESCRIBE topic:QUEUE, READ topic:dlq.QUEUE",
            "DESCRIBE_CONFIGS group:QUEUE",
        ),
        Row(
            "queue dead-letters QUEUE --replay",
            "WRITE topic:QUEUE, READ topic:dlq.QUEUE",
            f"{REPLAY}, DESCRIBE_CONFIGS group:QUEUE",
            either=REPLAY,
        ),
        Row(
            "delay create TOPIC",
            "WRITE topic:TOPIC, CREATE+READ topic:delay.TOPIC",
            "DESCRIBE_CONFIGS topic:TOPIC",
        ),
        Row("delay list", details="DESCRIBE_CONFIGS topic:*", lists=TOPICS),
        Row("delay list delay.TOPIC", "READ topic:delay.TOPIC"),
        Row("delay describe delay.TOPIC", "DESCRIBE topic:delay.TOPIC"),
        Row("delay cancel delay.TOPIC --offset", "DELETE topic:delay.TOPIC"),
        Row("delay cancel delay.TOPIC --offset --dry-run", "READ topic:delay.TOPIC"),
        Row("delay cancel delay.TOPIC --key", "READ+DELETE topic:delay.TOPIC"),
        Row("delay retry delay.TOPIC", "WRITE topic:delay.TOPIC, WRITE topic:TOPIC"),
        Row("delay drop delay.TOPIC", "DELETE topic:delay.TOPIC"),
    ),
    "Groups and transactions": (
        Row("group list", lists=f"DESCRIBE group:*, {TOPICS}"),
        Row("group describe GROUP", "DESCRIBE group:GROUP", lists="DESCRIBE topic:TOPIC"),
        Row("group reset-offsets GROUP --topic TOPIC", "READ group:GROUP, READ topic:TOPIC"),
        Row("group delete-offsets GROUP --topic TOPIC", "DELETE group:GROUP, READ topic:TOPIC"),
        Row("group delete GROUP", "DELETE group:GROUP"),
        Row("group delete --all-groups", "DELETE group:*", SEE),
        Row("txn list", lists=IDS),
        Row("txn list --hanging", f"{IDS}, {SEE}, {SETTINGS}", "READ topic:*"),
        Row("txn describe ID", "DESCRIBE transactional-id:ID", lists="READ topic:TOPIC"),
        Row("txn abort --id ID", "WRITE transactional-id:ID"),
        Row("txn abort TOPIC", f"{ALTER}, {IDS}, READ topic:TOPIC"),
    ),
    "Settings and security": (
        Row("config list --topic TOPIC", "DESCRIBE_CONFIGS topic:TOPIC"),
        Row("config list --cluster", SETTINGS),
        Row("config describe --group GROUP", "DESCRIBE_CONFIGS group:GROUP"),
        Row("config describe --broker", SETTINGS),
        Row("config set --topic TOPIC", "ALTER_CONFIGS topic:TOPIC"),
        Row("config set --group GROUP", "ALTER_CONFIGS group:GROUP"),
        Row("config set --cluster", SET),
        Row("config unset --topic TOPIC", "ALTER_CONFIGS topic:TOPIC"),
        Row("quota list", SETTINGS),
        Row("quota set", SET),
        Row("quota delete", SET),
        Row("acl list", SEE),
        Row("acl create", ALTER),
        Row("acl delete", ALTER),
        Row("user list", SEE),
        Row("user create", ALTER),
        Row("user passwd", ALTER),
        Row("user delete", ALTER),
        Row("security check", f"{SEE}, {SETTINGS}"),
    ),
    "Clusters and brokers": (
        Row("cluster health", details=SEE),
        Row("cluster status", details=SEE, lists=TOPICS),
        Row("cluster quorum", SEE),
        Row("cluster balance", f"{ALTER}, {TOPICS}"),
        Row("cluster balance --leaders-only", ALTER, TOPICS),
        Row("cluster operations list", SEE),
        Row("cluster operations cancel", ALTER),
        Row("cluster voters add", ALTER),
        Row("cluster voters remove", ALTER),
        Row("cluster upgrade", ALTER),
        Row("cluster take-over", ALTER),
        Row("broker list", details=SEE),
        Row("broker can-stop", SEE),
        Row("broker drain", f"{SET}, {SEE}, {TOPICS}"),
        Row("broker decommission", f"{ALTER}, {TOPICS}"),
        Row("broker replace", f"{ALTER}, {TOPICS}"),
        Row("broker re-replicate", f"{ALTER}, {TOPICS}"),
        Row("broker remove", ALTER),
        Row("broker loggers", SETTINGS),
        Row("broker loggers LEVELS", SET),
        Row("client list", SEE),
        Row("log dirs", SEE, lists=TOPICS),
        Row("debug bundle", f"{SEE}, {SETTINGS}"),
    ),
    "Backups and mirrors": (
        Row("backup create", f"{READ_ALL}, {REST}"),
        Row(
            "backup restore",
            f"{ALTER}, {SET}, CREATE+READ+WRITE+ALTER_CONFIGS topic:*, READ+ALTER_CONFIGS group:*",
        ),
        Row("mirror run, in the source", READ_ALL, REST),
        Row(
            "mirror run, in the target",
            f"{ALTER}, {SET}, CREATE+READ+WRITE+ALTER+ALTER_CONFIGS topic:*, "
            "READ+DELETE+ALTER_CONFIGS group:*",
        ),
        Row("mirror status, in the source", SEE_ALL, f"{REST}, READ topic:delay.*"),
        Row("mirror status, in the target", f"{SEE_ALL}, {REST}", "READ topic:delay.*"),
        Row(
            "mirror promote, in the source",
            f"{READ_ALL}, {SETTINGS}",
            f"{SEE}, DESCRIBE_CONFIGS group:*",
        ),
        Row(
            "mirror promote, in the target",
            f"{ALTER}, {SET}, READ+WRITE+ALTER+ALTER_CONFIGS topic:*, "
            "READ+DELETE+ALTER_CONFIGS group:*",
            lists="CREATE topic:quorate-copy-defaults",
        ),
    ),
}

_HEAD = """# ACLs for commands

Generated by `make generate`. A test runs each row with exactly these [ACLs](../operate/acls.md), \
and then without each of them.

Without an ACL that it **needs**, a command fails and names the permission. Without one **for the \
whole result**, it says what is missing;
only topics, groups and transactional ids that you may not describe are left out of lists in \
silence, as in Kafka.

READ, WRITE, DELETE and ALTER include DESCRIBE, and ALTER_CONFIGS includes DESCRIBE_CONFIGS. \
`*` means all names, and `name*` a prefix.
[Some settings](../operate/acls.md) need a further permission. \
Users of the console and of the [schema registry](registry.md#authentication-and-permissions)
act with their own ACLs. Only a super user can copy users' credentials.
Copies learn the target's defaults by a trial creation of `quorate-copy-defaults`. Without that, \
each topic gets inherited settings as its own.
`queue list QUEUE` and `delay describe TOPIC` find a delay topic that has another name than \
the default only with DESCRIBE_CONFIGS on it.
On Apache Kafka, `txn list --hanging` and `txn abort TOPIC` also need DESCRIBE on topic \
`__transaction_state`.
For a restore to [keep transactions whole](restores.md#when-a-transaction-may-be-split), \
`backup create` also needs DESCRIBE on transactional id `*`.

With all ACLs of its row, a command causes no refusal in the audit log, unless it looks at a \
topic or group that you may not describe.
"""


def reference() -> str:
    """The page: a table for each subject."""
    lines = [_HEAD]
    for title, rows in TABLE.items():
        lines += [f"## {title}\n", "| Command | Needs | For the whole result |", "|---|---|---|"]
        for row in rows:
            command, comma, remark = row.usage.partition(",")
            whole = ", ".join(filter(None, (row.lists, row.details)))
            needs = _words(row.needs)
            if row.either:
                needs += "; either " + " or ".join(map(_words, each_of(row.either)))
            lines.append(f"| `{command}`{comma}{remark} | {needs} | {_words(whole)} |")
        lines.append("")
    return "\n".join(lines)


def _words(text: str) -> str:
    by_resource: dict[str, list[str]] = {}
    for operation, resource in map(str.split, each_of(text)):
        by_resource.setdefault(resource, []).append(operation)
    parts = []
    for resource, operations in by_resource.items():
        kind, _, name = resource.partition(":")
        on = f"{kind.replace('-', ' ')} `{name}`" if name else "the cluster"
        parts.append(f"{', '.join(operations)} on {on}")
    return "; ".join(parts)


if __name__ == "__main__":
    print(reference(), end="")  # noqa: T201
