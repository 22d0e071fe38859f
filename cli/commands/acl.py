"""`quorate acl`: who may do what."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from cli.exits import CommandFailed, ExitCode
from cli.kafka import clients
from cli.security.access_rules import described, selecting
from cli.shared_options import Command, Target, output_option, passed_as, target_options
from cli.terminal.completion import complete_groups, complete_topics
from cli.terminal.output import emit_rows, note

if TYPE_CHECKING:
    from confluent_kafka.admin import AclBindingFilter, AdminClient

CLUSTER: Final = "kafka-cluster"
AUTHORIZER: Final = "authorizer.class.name"
STANDARD: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
EVERYBODY: Final = "everybody"
OPERATIONS: Final = (
    "all",
    "read",
    "write",
    "create",
    "delete",
    "alter",
    "describe",
    "describe-configs",
    "alter-configs",
    "idempotent-write",
    "cluster-action",
)
COLUMNS: Final = {
    "principal": "PRINCIPAL",
    "permission": "PERMISSION",
    "operation": "OPERATION",
    "resource": "RESOURCE",
    "name": "NAME",
    "pattern": "PATTERN",
    "host": "HOST",
}


class Right(NamedTuple):
    """An operation on a resource."""

    kind: str
    name: str
    operation: str


@click.group()
def acl() -> None:
    """Who may do what: access rules.

    They apply when the brokers' `authorizer.class.name` is set. Then only `super.users` may do what
    no rule allows. A rule that denies wins over those that allow.
    """


def rule_options(command: Command) -> Command:
    """Add the options that select rights, passed on as `rights`, and those of all rules."""

    def rights(given: dict[str, Any]) -> list[Right]:
        produce, consume, operations = map(given.pop, ("produce", "consume", "operations"))
        resources = [
            *[("TOPIC", name) for name in given.pop("topics")],
            *[("GROUP", name) for name in given.pop("groups")],
            *[("TRANSACTIONAL_ID", name) for name in given.pop("transactional_ids")],
            *([("BROKER", CLUSTER)] if given.pop("cluster") else []),
        ]
        if operations and (produce or consume):
            raise CommandFailed(
                "give --operation with --topic, or --produce and --consume without it",
                ExitCode.USAGE,
            )
        found = [Right("TOPIC", name, "write") for name in produce]
        found += [Right("TOPIC", name, "read") for name in consume]
        if operations:
            found += [Right(*each, operation) for each in resources for operation in operations]
        else:
            found += _usual(resources)
        return list(dict.fromkeys(found))

    return passed_as("rights", rights, _OPTIONS, command)


def _usual(resources: Sequence[tuple[str, str]]) -> list[Right]:
    """What consumers do with groups, and producers with transactional ids."""
    usual = {"GROUP": "read", "TRANSACTIONAL_ID": "write"}
    for kind, name in resources:
        if kind not in usual:
            option = "--cluster" if kind == "BROKER" else f"--topic {name}"
            raise CommandFailed(f"{option} needs --operation", ExitCode.USAGE)
    return [Right(kind, name, usual[kind]) for kind, name in resources]


_OPTIONS: Final = (
    click.option(
        "--produce",
        multiple=True,
        metavar="TOPIC",
        shell_complete=complete_topics,
        help="Write to a topic. May be repeated, like the following ones.",
    ),
    click.option(
        "--consume",
        multiple=True,
        metavar="TOPIC",
        shell_complete=complete_topics,
        help="Read a topic. Consumers also need their --group.",
    ),
    click.option(
        "--group",
        "groups",
        multiple=True,
        metavar="GROUP",
        shell_complete=complete_groups,
        help="Be a member of a consumer group.",
    ),
    click.option(
        "--transactional-id",
        "transactional_ids",
        multiple=True,
        metavar="ID",
        help="Use a transactional id.",
    ),
    click.option(
        "--operation",
        "operations",
        type=click.Choice(OPERATIONS, case_sensitive=False),
        multiple=True,
        help="Instead: this operation on --topic, --group, --transactional-id or --cluster.",
    ),
    click.option("--topic", "topics", multiple=True, metavar="TOPIC", help="With --operation."),
    click.option("--cluster", is_flag=True, help="With --operation."),
    click.option("--prefix", is_flag=True, help="All names that begin with those given."),
    click.option("--deny", is_flag=True, help="Deny instead of allow."),
    click.option(
        "--host",
        default="*",
        show_default="all",
        metavar="ADDRESS",
        help="From this IP address, or range such as 10.0.0.0/8.",
    ),
)


@acl.command(epilog="Example: quorate acl add billing --consume orders --group billing")
@click.argument("principal")
@rule_options
@output_option
@target_options
def add(principal: str, output: str, target: Target, **rule: Any) -> None:
    """Allow or deny something to PRINCIPAL: a user, or `everybody`.

    The names are literal, and `*` means all. Rules apply at once on all brokers.

    \b
    quorate acl add alice --produce orders
    quorate acl add reports --consume sales. --group reports. --prefix
    quorate acl add ops --operation all --cluster
    quorate acl add everybody --deny --produce orders --host 10.0.0.9
    """
    bindings = _bindings(principal, **rule)
    client = clients.admin(target)
    futures = client.create_acls(bindings, request_timeout=target.timeout_s)
    for binding, future in futures.items():
        clients.result_of(future, target, f"adding a rule for {binding.principal}")
    _show(output, bindings)
    read = any(each.operation.name == "READ" and each.restype.name == "TOPIC" for each in bindings)
    if read and not rule["deny"] and not any(each.restype.name == "GROUP" for each in bindings):
        note("quorate: consumers with a group.id also need --group")


@acl.command(epilog="Example: quorate acl remove alice --produce orders")
@click.argument("principal")
@rule_options
@output_option
@target_options
def remove(principal: str, output: str, target: Target, **rule: Any) -> None:
    """Remove the rules that `add` makes with the same options; without any, all of PRINCIPAL."""
    bindings = _bindings(principal, **rule) if rule["rights"] else []
    wanted = [_exactly(each) for each in bindings] or [selecting(principal=_principal(principal))]
    client = clients.admin(target)
    futures = client.delete_acls(wanted, request_timeout=target.timeout_s)
    removed: list[Any] = []
    for future in futures.values():
        removed += clients.result_of(future, target, f"removing rules of {principal}")
    _show(output, removed)
    if not removed:
        raise CommandFailed(f"{principal} has no such rule; `quorate acl list` shows all")


@acl.command("list", epilog="Example: quorate acl list --topic orders")
@click.option("--principal", help="Only the rules for a user, or for `everybody`.")
@click.option("--topic", shell_complete=complete_topics, help="Only the rules that apply to it.")
@click.option("--group", shell_complete=complete_groups, help="Only the rules that apply to it.")
@output_option
@target_options
def list_(
    principal: str | None, topic: str | None, group: str | None, output: str, target: Target
) -> None:
    """List access rules: all, or those that apply to a principal, a topic or a group."""
    if topic is not None and group is not None:
        raise CommandFailed("give --topic or --group, not both", ExitCode.USAGE)
    wanted = selecting(
        kind="ANY" if topic is group is None else "GROUP" if topic is None else "TOPIC",
        name=group if topic is None else topic,
        principal=None if principal is None else _principal(principal),
    )
    client = clients.admin(target)
    future = client.describe_acls(wanted, request_timeout=target.timeout_s)
    found = clients.result_of(future, target, "listing the rules", changes=False)
    if not found:
        _check_listed(client, target)
    _show(output, found)


def _check_listed(client: AdminClient, target: Target) -> None:
    """Raise CommandFailed if there is an error instead of rules: librdkafka does not tell it."""
    from confluent_kafka.admin import AclOperation, ConfigResource

    ask: Any = client.describe_cluster(
        include_authorized_operations=True, request_timeout=target.timeout_s
    )
    cluster = clients.result_of(ask, target, "listing the rules", changes=False)
    allowed = cluster.authorized_operations or ()
    if AclOperation.DESCRIBE not in allowed:
        raise CommandFailed("listing the rules: you may not describe the cluster")
    if AclOperation.DESCRIBE_CONFIGS not in allowed:
        return
    broker = ConfigResource(ConfigResource.Type.BROKER, str(cluster.controller.id))
    (future,) = client.describe_configs([broker], request_timeout=target.timeout_s).values()
    settings = clients.result_of(future, target, "listing the rules", changes=False)
    if not settings[AUTHORIZER].value:
        raise CommandFailed(f"access rules are off: set {AUTHORIZER} on all brokers to {STANDARD}")


def _principal(text: str) -> str:
    if text.casefold() == EVERYBODY:
        return "User:*"
    return text if text.startswith("User:") else f"User:{text}"


def _bindings(
    principal: str, rights: Sequence[Right], prefix: bool, deny: bool, host: str
) -> list[Any]:
    from confluent_kafka.admin import (
        AclBinding,
        AclOperation,
        AclPermissionType,
        ResourcePatternType,
        ResourceType,
    )

    if not rights:
        text = "say what: for example --produce TOPIC, or --consume TOPIC --group GROUP"
        raise CommandFailed(text, ExitCode.USAGE)
    return [
        AclBinding(
            ResourceType[kind],
            name,
            ResourcePatternType.PREFIXED
            if prefix and kind != "BROKER"
            else ResourcePatternType.LITERAL,
            _principal(principal),
            host,
            AclOperation[operation.replace("-", "_").upper()],
            AclPermissionType.DENY if deny else AclPermissionType.ALLOW,
        )
        for kind, name, operation in rights
    ]


def _exactly(rule: Any) -> AclBindingFilter:
    from confluent_kafka.admin import AclBindingFilter

    return AclBindingFilter(
        rule.restype,
        rule.name,
        rule.resource_pattern_type,
        rule.principal,
        rule.host,
        rule.operation,
        rule.permission_type,
    )


def _show(output: str, rules: Sequence[Any]) -> None:
    rows = [described(rule) for rule in rules]
    emit_rows(output, sorted(rows, key=lambda row: [*row.values()]), COLUMNS)
