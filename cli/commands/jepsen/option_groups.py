"""Lists the options of a long command in groups, by what they decide."""

from collections import defaultdict
from typing import Final

import click

GROUPS: Final = {
    "What to test": (
        *("--system", "--system-option", "--workload", "--consistency-model", "--nodes"),
        *("--start-timeout", "--client-config", "--preset", "--mutant"),
    ),
    "Faults": ("--nemesis", "--time-limit", "--each", "--pace", "--links"),
    "Clients": ("--clients", "--rate"),
    "Repeating": ("--seed", "--seeds", "--replay", "--only"),
    "Other machines": (
        *("--nodes-file", "--username", "--ssh-port", "--ssh-private-key", "--known-hosts"),
        *("--strict-host-key-checking", "--sudo", "--ssh-timeout", "--upload"),
        *("--remote-directory", "--keep-data"),
    ),
    "Results": ("--fail-fast", "--junit", "--store", "--output"),
}
OTHERS: Final = "Options"


class WithOptionGroups(click.Command):
    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        titles = {flag: title for title, flags in GROUPS.items() for flag in flags}
        records = defaultdict(list)
        for param in self.get_params(ctx):
            if record := param.get_help_record(ctx):
                title = next((titles[flag] for flag in param.opts if flag in titles), OTHERS)
                records[title].append(record)
        for title in (*GROUPS, OTHERS):
            if records[title]:
                with formatter.section(title):
                    formatter.write_dl(records[title])
