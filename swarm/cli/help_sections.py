"""Help that lists options and subcommands under headings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

import click


class SectionedCommand(click.Command):
    """A command whose `sections` give, for each heading, its options separated by spaces.

    Options that are not named there come first, under `first_section`.
    """

    first_section: ClassVar[str] = "Options"
    sections: ClassVar[Mapping[str, str]] = {}

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the options."""
        options = [one for one in self.get_params(ctx) if isinstance(one, click.Option)]
        rows = {max(one.opts, key=len): one.get_help_record(ctx) for one in options}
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
