"""`swarm key sign-with`: the key that signs the work submitted from here."""

from __future__ import annotations

import json
import os
from pathlib import Path

import click

from swarm.cli.shared import complain, home_option, json_option, print_json
from swarm.cli.text import printable


@click.command("sign-with")
@click.argument("file", required=False, type=click.Path(dir_okay=False, path_type=Path))
@click.option("--new", "is_new", is_flag=True, help="Create FILE with a new key.")
@click.option("--off", "is_off", is_flag=True, help="Stop signing. The key file is kept.")
@home_option
@json_option
def sign_with_command(
    file: Path | None, is_new: bool, is_off: bool, home: Path | None, as_json: bool
) -> None:
    """Sign the work submitted from here with the private key in FILE.

    Prints the public key. A node that lists keys under [trusted-keys] in its swarm.toml runs only work that
    one of them signed. Without FILE, shows the key in use.
    """
    from swarm.client.specs.signing import SigningKey, create_key
    from swarm.exec.ipc.variables import SIGNING_KEY_VARIABLE
    from swarm.home.directory import Home, signing_key_path, write_private

    if (is_off and file is not None) or (is_new and file is None):
        raise click.UsageError("give FILE, --new FILE or --off, for example: --new ~/swarm-signing.pem")
    place = Home(home)
    path = None if is_off else file.expanduser().absolute() if file else signing_key_path(place)
    if is_new and path is not None:
        create_key(path)
    public = None if path is None else SigningKey(path).public.hex()
    if file is not None or is_off:
        place.create()
        write_private(place.signing, json.dumps({"key": path and str(path)}) + "\n")
        if SIGNING_KEY_VARIABLE in os.environ:
            complain(f"{SIGNING_KEY_VARIABLE} is set, and overrides this choice")
    if as_json:
        print_json({"file": path and printable(str(path)), "public_key": public})
    elif public is None:
        click.echo("work is not signed; `swarm key sign-with --new FILE` creates a key")
    else:
        click.echo(f"Work is signed with {printable(str(path))}.")
        click.echo("To make a node run only signed work, add this to its swarm.toml and restart it:\n")
        click.echo(f'[trusted-keys]\nkey-{public[:8]} = "{public}"')
