"""Sphinx settings. `make docs` builds the manual into .build/docs."""  # noqa: INP001 - Sphinx executes it

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from sims.scenario.reference import with_tables
from swarm.cli import main
from swarm.version import __version__

if TYPE_CHECKING:
    from sphinx.application import Sphinx

project = "swarm"
release = __version__
html_theme = "furo"
html_show_copyright = False

extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon"]
myst_enable_extensions = ["deflist"]
myst_heading_anchors = 4
highlight_language = "text"
default_role = "literal"

napoleon_use_ivar = True
autodoc_member_order = "bysource"
autodoc_typehints = "none"
autodoc_default_options = {"members": True, "inherited-members": "BaseException"}

PLUMBING = """
    allow_groups close_in_session dismiss for_each imap_starter items_until_done load_item
    result_in_session serve subscribe
    add_waker add_work call_back fetch fetch_blocking fetch_output follow_job
    in_session is_running leave_behind node_name open remove_waker
    results_of run_trio set_exception set_result set_running_or_notify_cancel settle start_job
    submit_reusing submit_task supply unfetched wait_accepted wake want_output
""".split()  # noqa: SIM905
"""Methods of meshes and futures that only other parts of swarm call."""


def help_sections(command: click.Command, name: str, parent: click.Context | None = None) -> Iterator[str]:
    """Yield a Markdown section with the help of a command, then those of its subcommands."""
    context = click.Context(command, parent, name, terminal_width=88)
    level = "###" if parent is not None and parent.parent is not None else "##"
    yield f"{level} {context.command_path}\n\n```text\n{command.get_help(context)}\n```\n"
    if isinstance(command, click.Group):
        for child_name in command.list_commands(context):
            child = command.get_command(context, child_name)
            if child is not None and not child.hidden:
                yield from help_sections(child, child_name, context)


def insert_references(_app: Sphinx, page: str, source: list[str]) -> None:
    """Fill the command reference and the simulator's tables of keys from the source."""
    if page == "reference/cli":
        source[0] = source[0].replace("<!-- commands -->", "\n".join(help_sections(main.cli, "swarm")))
    elif page == "simulator/scenarios":
        source[0] = with_tables(source[0])


def skip_plumbing(_app: Sphinx, what: str, name: str, *_rest: object) -> bool | None:
    """Leave internal methods out of the API reference."""
    return True if what != "module" and name in PLUMBING else None


def setup(app: Sphinx) -> None:
    """Connect the hooks above."""
    app.connect("source-read", insert_references)
    app.connect("autodoc-skip-member", skip_plumbing)
