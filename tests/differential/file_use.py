"""What the tasks of a generated script do with files, of which the folder has stale copies.

A task reads only what the script or its ancestors have written, and changes only what no unordered task uses.
So any order of the tasks gives the same files, and so does a second run.
"""

from __future__ import annotations

import random
from typing import NamedTuple

SETTINGS, TABLE, TUNING = "made/settings", "table.txt", "tuning"
"""The script writes the first, and sets a variable of the third. The second is the user's."""
LOG = "made/log.rows"
_ACTIONS = ("", "", "write", "write", "large", "folder", "append", "scratch", "inner", "replace", "remove")

CODE = f"""import glob, shutil
LITTERS = False

def use_files(i):
    sources, action, target = FILES[i]
    seen = [look(name) for name in sources]
    text = f'{{i}} {{zlib.crc32(repr(seen).encode())}}\\n'
    if action == 'inner' and NAP:
        Path(target).write_text('for the child')
        graph = networkx.DiGraph()
        graph.add_node('child', task=swarm.task(child, sources, target, text))
        with swarm.connect() as mesh:
            seen.append(mesh.run_graph(graph).result())
    elif action == 'inner':
        Path(target).write_text('for the child')
        seen.append(child(sources, target, text))
    elif action == 'remove':
        os.remove(target)
    elif action == 'clean':
        clean(i, target)
    elif action:
        Path(target).parent.mkdir(exist_ok=True)
        with open(target, 'a' if action == 'append' else 'w') as file:
            file.write(text * (20_000 if action == 'large' else 1))
    return seen, action in ('scratch', 'inner') and look(target)

def clean(i, folder):
    if i % 3 == 0:
        shutil.rmtree(folder, ignore_errors=True)
    elif os.path.isdir(folder) if i % 3 == 1 else glob.glob(folder + '/*'):
        shutil.rmtree(folder)
    os.mkdir(folder)
    os.mkdir(folder + '/parts')

def child(sources, target, text):
    seen = [look(name) for name in (*sources, target)]
    Path(target).write_text(text)
    return seen

def look(name):
    if name == {TUNING!r}:
        import {TUNING}
        return {TUNING}.RATE
    return Path(name).read_text() if os.path.exists(name) else None

def before():
    import {TUNING}
    {TUNING}.RATE = 5
    Path({SETTINGS!r}).write_text('level 1')
    Path({LOG!r}).write_text('')

def after():
    for _, action, target in FILES.values():
        if action == 'clean' and LITTERS:
            Path(target, 'parts/litter').write_text('of the first version')
    Path('tmp.txt').unlink(missing_ok=True)
    print([look(target) for _, action, target in FILES.values() if action in ('write', 'replace')])"""


class Use(NamedTuple):
    """What one task reads, and what it then does to a file."""

    sources: list[str]
    action: str
    target: str


def _ancestors(needs):
    ancestors = {}
    for i, inputs in needs.items():
        ancestors[i] = {*inputs, *[earlier for need in inputs for earlier in ancestors[need]]}
    return ancestors


def uses_of(program, needs):
    """Return the `Use` of each task, given their inputs in a valid order."""
    dice = random.Random(f"files {program.steps}")
    ancestors, uses = _ancestors(needs), {}
    writers, users = {}, {}
    for i in needs:
        visible = [name for name in writers if writers[name] <= ancestors[i]]
        sources = dice.sample(visible, min(len(visible), dice.randint(0, 3)))
        sources += [name for name in (SETTINGS, TABLE, TUNING) if dice.random() < 0.15]
        action = dice.choice(_ACTIONS)
        targets = {"append": LOG, "scratch": "tmp.txt", "folder": f"made/in{i % 2}/{i}"}
        target = targets.get(action, f"made/{i}")
        if action in ("replace", "remove"):
            removed = {use.target for use in uses.values() if use.action == "remove"}
            own = [name for name in visible if users[name] <= ancestors[i] and name not in removed]
            action, target = (action, dice.choice(own)) if own else ("write", target)
        for name in sources:
            users.setdefault(name, set()).add(i)
        if action not in ("", "append", "scratch"):
            writers.setdefault(target, set()).add(i)
            users.setdefault(target, set()).add(i)
        if not action and random.Random(f"clean {program.steps} {i}").random() < 0.4:
            action, target = "clean", f"made/own{i}"
        uses[i] = Use(sources, action, target)
    return uses


def stale_files(uses):
    """Return the files with which the folder starts. Every other task finds an old copy of its own."""
    names = [use.target for i, use in uses.items() if use.target.startswith("made/") and i % 2]
    names = [name for name in names if not name.startswith("made/own")]
    texts = dict.fromkeys([*names, SETTINGS, LOG, "notes"], "stale\n")
    return texts | {TABLE: "prices\n", f"{TUNING}.py": "RATE = 1\n"}


def readers_of(name, uses):
    """Return the tasks that read a file or module."""
    return tuple(i for i, use in uses.items() if name in use.sources)
