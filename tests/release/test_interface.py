"""What the manual of the last release shows remains, unless the changelog says so, and so do stored names."""

import importlib
import inspect
import pkgutil
from pathlib import Path

import pytest

from swarm.aliases import MOVED
from tests.release.recorded import LATEST, ROOT, read, recorder

INTERFACE = read(LATEST / "interface.json")
BREAKS = {}
"""The flags and names that were removed on purpose, each with the commands, modules or classes of it."""


def is_command(key):
    return key.split()[0] == "swarm"


def accepts_calls(old, new):
    """Return whether every call that fits the old parameters fits the new ones, with the same meaning."""
    before, now = (inspect.signature(eval(f"lambda {text}: 0")) for text in (old, new))
    given = list(before.parameters.values())
    positional = [one for one in given if one.kind <= one.POSITIONAL_OR_KEYWORD]
    unnamed = [one for one in given if one.kind == one.POSITIONAL_ONLY]
    named = [one for one in given if one.kind in (one.POSITIONAL_OR_KEYWORD, one.KEYWORD_ONLY)]
    required = {one.name: 0 for one in named if one.default is one.empty}
    try:
        now.bind(*unnamed, **{one.name: 0 for one in named})
        now.bind(*[one for one in unnamed if one.default is one.empty], **required)
        bound = now.bind_partial(*positional).arguments
    except TypeError:
        return False
    kinds = {one.kind for one in now.parameters.values()}
    return all(bound.get(one.name) is one for one in positional if one not in unnamed) and all(
        one.kind in kinds for one in given if one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD)
    )


def changed_calls(name, old, item):
    if inspect.isbuiltin(item) or inspect.ismethoddescriptor(item):
        return []  # compiled functions misreport which parameters take keywords; the pure build checks them
    new = None if old is None else recorder.parameters(item)
    return [] if new is None or accepts_calls(old, new) else [f"{name}({old}) became ({new})"]


def breaks(name, old):
    try:
        item = pkgutil.resolve_name(name)
    except (ImportError, AttributeError):
        return [f"{name} is gone; if it moved, add its module to swarm/aliases.py or keep the name"]
    found = changed_calls(name, old.get("parameters"), item)
    for base in old.get("bases", ()):
        if base not in [kind.__name__ for kind in item.__mro__]:
            found.append(f"{name} is no {base} any more")
    for member, parameters in old.get("members", {}).items():
        if is_removed(name, member):
            continue
        if member not in recorder.members(item):
            found.append(f"{name}.{member} is gone")
        elif parameters is not None:
            found += changed_calls(f"{name}.{member}", parameters, getattr(item, member))
    return found


def is_removed(owner, word):
    return owner in BREAKS.get(word, ())


def test_the_changelog_names_each_break():
    changelog = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8").partition(f"## {LATEST.name}")[0]
    assert [word for word in BREAKS if word not in changelog] == []


def test_stored_names_remain():
    lines = Path(__file__).with_name("stored_names.txt").read_text(encoding="utf-8").splitlines()
    calls = [line.partition("(") for line in lines if line and not line.startswith("#")]
    names = {name: {"parameters": rest[:-1] if rest else None} for name, _, rest in calls}
    assert len(names) > 50
    assert [line for name, old in names.items() for line in breaks(name, old)] == []


def test_names_and_parameters_remain():
    names = {
        name: old
        for name, old in INTERFACE.items()
        if not is_command(name) and not is_removed(*name.rsplit(".", 1))
    }
    assert len(names) > 100
    assert [line for name, old in names.items() for line in breaks(name, old)] == []


def test_commands_and_flags_remain():
    now, found = recorder.commands(), []
    for command, old in INTERFACE.items():
        if not is_command(command):
            continue
        assert command in now
        for word, traits in old.items():
            lost = set(traits) - set(now[command].get(word, ()))
            found += (
                [f"{command} {word} lost {sorted(lost)}"] if lost and not is_removed(command, word) else []
            )
        added = [
            word for word, traits in now[command].items() if word not in old and "optional" not in traits
        ]
        found += [f"{command} demands {word}" for word in added]
    assert found == []


@pytest.mark.parametrize(("old", "new"), MOVED.items())
def test_an_alias_is_the_moved_module(old, new):
    module = importlib.import_module(old)
    assert module is importlib.import_module(new)
    assert module.__spec__.name == new


@pytest.mark.parametrize(
    ("old", "new", "is_compatible"),
    [
        ("a, b=...", "a, b=..., c=..., *, d=...", True),
        ("a, /", "other, /", True),
        ("*, a=...", "**options", True),
        ("a, b=...", "a, b", False),
        ("a, b", "b, a", False),
        ("a, b", "a, *, b", False),
        ("a", "a, /", False),
        ("a", "a, *, b", False),
        ("a, *, b=...", "a", False),
        ("a, **options", "a", False),
        ("a, /", "a, b, /", False),
    ],
)
def test_the_comparison_of_parameters(old, new, is_compatible):
    assert accepts_calls(old, new) is is_compatible
