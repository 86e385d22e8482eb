"""Help that lists options and subcommands under headings, and the short help of `-h`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar, Final

import click

SHORT_HELP: Final = {
    "join": (
        "--new --name --cores --memory --tag --lend --allow-upgrades --peer --preset",
        [
            ("swarm join --new", "Create a mesh and print its invitation."),
            ("swarm join swarm1:... --name attic", "Join the mesh of an invitation."),
            ("swarm join", "Start this node again."),
        ],
    ),
    "submit": (
        "--wait --spread --with --env --save --cpus --memory --retries --timeout",
        [
            ("swarm submit dag.py", "Run a script and its tasks."),
            ("swarm submit train.py -- --seed 7", "Pass arguments to a script."),
            ("swarm submit --detach dag.py", "Leave it running; see `swarm attach`."),
            ("swarm submit flow.toml", "Run a workflow."),
        ],
    ),
    "map": (
        "--range --lines --with --save --wait --cpus --memory --retries --timeout",
        [
            ("swarm map *.log -- gzip -k {}", "Run once for each file."),
            ("swarm map --range 1-20 -- python sim.py {}", "Run once for each number."),
            ("swarm map -- echo {1} {2} ::: a b ::: 1 2", "Run every combination."),
        ],
    ),
}
"""What `-h` shows for a command: its common options separated by spaces, and examples with their purpose."""

_IS_SHORT: Final = "swarm.help.short"


class SectionedCommand(click.Command):
    """A command whose `sections` give, for each heading, its options separated by spaces.

    Options that are not named there come first, under `first_section`.
    """

    first_section: ClassVar[str] = "Options"
    sections: ClassVar[Mapping[str, str]] = {}

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Note which name of the help option is used, since click does not tell them apart."""
        ctx.meta[_IS_SHORT] = "-h" in args and "--help" not in args
        return super().parse_args(ctx, args)

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the whole help, or for `-h` the examples and the common options."""
        if not ctx.meta.get(_IS_SHORT) or self.name not in SHORT_HELP:
            super().format_help(ctx, formatter)
            return
        names, examples = SHORT_HELP[self.name]
        rows = self._rows(ctx)
        self.format_usage(ctx, formatter)
        formatter.write_paragraph()
        with formatter.indentation():
            formatter.write_text(self.get_short_help_str(200))
        with formatter.section("Examples"):
            formatter.write_dl(examples, col_max=44)
        with formatter.section("Common options"):
            formatter.write_dl([row for name in names.split() if (row := rows[name])])
        formatter.write_paragraph()
        formatter.write_text(f"`{ctx.command_path} --help` lists all options.")

    def _rows(self, ctx: click.Context) -> dict[str, tuple[str, str] | None]:
        options = [one for one in self.get_params(ctx) if isinstance(one, click.Option)]
        return {max(one.opts, key=len): one.get_help_record(ctx) for one in options}

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the options."""
        rows = self._rows(ctx)
        listed = {
            title: [rows.pop(name, None) for name in names.split()] for title, names in self.sections.items()
        }
        for title, section in {self.first_section: list(rows.values()), **listed}.items():
            with formatter.section(title):
                formatter.write_dl([(row[0].ljust(22), row[1]) for row in section if row], col_max=22)


class SectionedGroup(click.Group):
    """A group whose `sections` give, for each heading, its commands separated by spaces."""

    sections: ClassVar[Mapping[str, str]] = {}

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands."""
        width = max(map(len, self.commands))
        for title, names in self.sections.items():
            rows = [
                (name.ljust(width), self.commands[name].get_short_help_str(200)) for name in names.split()
            ]
            with formatter.section(title):
                formatter.write_dl(rows)
