"""`quorate completion` prints the scripts with which shells complete `quorate` commands."""

import click

from cli.input.help_texts import examples


@click.command(
    epilog=examples(
        "quorate completion bash > ~/.local/share/bash-completion/completions/quorate",
        "quorate completion fish > ~/.config/fish/completions/quorate.fish",
        "# For zsh, in ~/.zshrc after compinit:",
        "source <(quorate completion zsh)",
    )
)
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
@click.pass_context
def completion(ctx: click.Context, shell: str) -> None:
    """Print the completion script for a shell.

    The script completes commands, options, their values and settings. It also completes topics,
    groups and broker ids, if the cluster of --bootstrap or QUORATE_BOOTSTRAP responds within a
    second.
    """
    from cli.input.shells import Bash, Fish, Zsh
    from cli.main import VARIABLE

    kind = {"bash": Bash, "zsh": Zsh, "fish": Fish}[shell]
    click.echo(kind(ctx.find_root().command, {}, "quorate", VARIABLE).source(), nl=False)
