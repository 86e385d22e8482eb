"""What the owner of a machine says to its node: pause, resume, policy."""

from __future__ import annotations

from typing import Any

import click

from swarm.cli.node.daemons import chosen_daemons, on_options
from swarm.cli.shared import Duration, is_given, json_option, print_json
from swarm.cli.tables import print_table
from swarm.cli.text import printable

_COMPUTING = ("mode", "until", "reason")


def _seconds(_ctx: click.Context, _parameter: click.Parameter, words: tuple[str, ...]) -> float:
    """Return the seconds that words such as ``30m`` or ``2 hours`` mean, 0 for none."""
    if not words:
        return 0.0
    try:
        seconds = Duration().convert(" ".join(words), None, None)
    except click.BadParameter as error:
        raise click.BadParameter(
            f"{error.message}. (For jobs, use `swarm suspend ID` and `swarm continue ID`.)"
        ) from None
    if not seconds:
        raise click.BadParameter("it must be longer than 0; leave it out for no time limit")
    return seconds


_network_option = click.option(
    "--network", is_flag=True, help="Apply to object transfers between hosts instead of computing."
)


@click.command("pause")
@click.argument("time", nargs=-1, metavar="[TIME]", callback=_seconds)
@click.option("--finish", is_flag=True, help="Let running tasks finish, but accept no new ones.")
@_network_option
@on_options
@json_option
def pause_command(time: float, finish: bool, network: bool, as_json: bool, **where: Any) -> None:
    """Pause computing on this node for TIME (30m, 1h, 2d) or until `swarm resume`.

    Running tasks are frozen at once and move to other nodes after a minute (the `frozen_s` rule of `swarm
    policy`). The node stays in the mesh, serves its stored objects and can remain the leader. The pause
    survives a restart.

    With --network, the node stops transferring inputs and results over 64 KiB and keeps running tasks that
    need no such transfer.
    """
    if finish and network:
        raise click.UsageError("--finish and --network cannot be combined; give one of them")
    for node in chosen_daemons(**where):
        _say(
            node.name,
            node.ask("pause", {"seconds": time, "finish": finish, "network": network}),
            as_json,
            network,
        )


@click.command("resume")
@click.argument("time", nargs=-1, metavar="[TIME]", callback=_seconds)
@click.option(
    "--always",
    is_flag=True,
    help="Override the policy for TIME or indefinitely. Heat and memory rules still apply.",
)
@_network_option
@on_options
@json_option
def resume_command(time: float, always: bool, network: bool, as_json: bool, **where: Any) -> None:
    """Resume computing, or transfers with --network, subject to `swarm policy`."""
    if time and not always:
        raise click.UsageError("TIME is how long the policy is overridden; add --always")
    for node in chosen_daemons(**where):
        _say(
            node.name,
            node.ask("resume", {"seconds": time, "always": always, "network": network}),
            as_json,
            network,
        )


@click.group("policy", invoke_without_command=True)
@on_options
@json_option
@click.pass_context
def policy_command(ctx: click.Context, /, as_json: bool, **where: Any) -> None:
    """Show the rules for when this node computes, with their current readings.

    Set rules in the [policy] table of swarm.toml, or at run time with `swarm policy set`. A rule is ignored
    if its sensor is unavailable on this machine. Under `transfers=free`, a node on mobile data runs no tasks;
    control messages (a few hundred bytes per second) use any network.
    """
    if ctx.invoked_subcommand is None:
        for node in chosen_daemons(**where):
            _show(node.name, node.ask("policy", {}), as_json)


def _ask_policy(op: str, args: dict[str, Any], as_json: bool, where: dict[str, Any]) -> None:
    """Do what a word behind `swarm policy` says, with the options that stand before it, too."""
    ctx = click.get_current_context()
    assert ctx.parent is not None, "it is called by the group"
    for name in where:
        if not is_given(name):
            where[name] = ctx.parent.params[name]
    for node in chosen_daemons(**where):
        _show(node.name, node.ask(op, args), as_json or ctx.parent.params["as_json"])


@policy_command.command("set")
@click.argument("rules", nargs=-1, required=True, metavar="KEY=VALUE...")
@on_options
@json_option
def set_command(rules: tuple[str, ...], as_json: bool, **where: Any) -> None:
    """Change and save policy rules. `KEY=` restores the value in swarm.toml or the default.

    Example: swarm policy set battery=no charge_min=50 "hours=mon-fri 18:00-08:00, sat sun"
    """
    changes: dict[str, str] = {}
    for rule in rules:
        key, sign, value = rule.partition("=")
        if not sign or not key:
            raise click.UsageError(f"{rule!r} is not a rule; write KEY=VALUE, for example battery=no")
        changes[key.strip()] = value.strip()
    _ask_policy("policy_set", {"rules": changes}, as_json, where)


@policy_command.command("reload")
@on_options
@json_option
def reload_command(as_json: bool, **where: Any) -> None:
    """Reload the policy from swarm.toml."""
    _ask_policy("policy_reload", {}, as_json, where)


def _say(node: str, view: dict[str, Any], as_json: bool, is_about_network: bool = False) -> None:
    """Say whether the node computes, or whether it copies objects."""
    names = ("transfers_mode", "transfers_until", "transfers") if is_about_network else _COMPUTING
    if as_json:
        print_json(dict(zip(_COMPUTING, [view[name] for name in names], strict=True)))
    else:
        activity = "transferring objects" if is_about_network else "computing"
        click.echo(computing_text(node, view[names[2]], activity))


def computing_text(node: str, reason: str, activity: str = "computing") -> str:
    """Return whether a node computes, given why it does not."""
    return f"{node} is not {activity}: {printable(reason)}" if reason else f"{node} is {activity}"


def _show(node: str, view: dict[str, Any], as_json: bool) -> None:
    if as_json:
        print_json(view)
        return
    _say(node, view, False)
    if view["mode"] == "always":
        until = f" until {view['until']}" if view["until"] else ""
        click.echo(f"the rules are overridden{until}")
    if view["transfers"]:
        click.echo(f"it is not transferring objects: {view['transfers']}")
    elif view["transfers_mode"] == "always":
        until = f" until {view['transfers_until']}" if view["transfers_until"] else ""
        click.echo(f"the transfer rules are overridden{until}")
    print_table(("rule", "value", "now", ""), [_row(rule) for rule in view["rules"]])


def _row(rule: dict[str, Any]) -> tuple[str, ...]:
    value = rule["value"]
    text = ("yes" if value else "no") if isinstance(value, bool) else str(value) or "-"
    if value and rule["rule"].endswith("_rate"):
        text = f"{value / 1_000_000:g}M"
    if "reading" not in rule:
        return (rule["rule"], text, "", "")
    if rule["reading"] is None:
        return (rule["rule"], text, "unknown", "ignored")
    return (rule["rule"], text, rule["reading"], "broken" if rule["reason"] else "kept")
