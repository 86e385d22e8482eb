"""Record what a release promises, for the tests in tests/release.

    PYTHON tools/record_release.py SOURCE

PYTHON has the release installed without compilation (SWARM_MYPYC=0), with the extras of its adapters
and `cron`, and SOURCE is its source tree. First move names.txt from the folder of the release before to
tests/release/VERSION, and update it. Beside it this writes interface.json (names, parameters, commands),
home.tar.gz (a home with jobs) and reports.json (JSON fields). Of earlier releases, only the homes stay.
The tests describe the current build with the same functions. Recording takes six minutes, because it waits
for the node to archive a job.
"""

from __future__ import annotations

import contextlib
import dis
import fcntl
import hashlib
import inspect
import json
import os
import pkgutil
import re
import runpy
import shlex
import shutil
import socket
import sqlite3
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import click

import swarm
from swarm.cli.main import cli

RELEASES = Path(__file__).resolve().parents[1] / "tests" / "release"
PROTOCOLS = ("__aenter__", "__aiter__", "__await__", "__call__", "__enter__", "__getitem__", "__iter__")
REPORTS = (
    "status", "nodes", "jobs", "job {finished}", "job {finished} large", "job {unfinished}",
    "results {finished}", "logs {script}", "attach {unfinished}", "events", "policy", "key list", "invite",
    "service publish demo", "service list", "pause", "resume", "submit --command -- true",
    "run --all -- true", "actors --all", "credit", "fs ls -r /", "fs du /", "cron list", "service ps", "ps",
    "stop",
)  # fmt: skip
AWAITED = (
    "finished", "unfinished", "script", "sent", "required", "map", "late", "spread", "added", "rounds",
    "halfway", "resumable", "half_graph", "functions", "mixed", "fan_out", "declared", "counts",
)  # fmt: skip
SCRIPT = "import swarm\nwith swarm.connect() as mesh:\n    print(sum(mesh.gather(mesh.map(abs, [-3]))))\n"
# Under a relative name and as nobody in particular: nothing of the recording machine gets into the home.
SUBMIT = (
    "import runpy, socket, sys; socket.gethostname = lambda: 'host'; "
    "sys.path[0] = '/proc/self/cwd'; del sys.argv[0]; "
    "(runpy.run_path if sys.argv[0].endswith('.py') else runpy.run_module)(sys.argv[0], run_name='__main__')"
)
PROJECT = {
    "report.py": "import imported, rates\n"
    "print(imported.VERSION, rates.RATE, open('data/rows.csv').read(), file=open('report.txt', 'w'))\n",
    "rates.py": "RATE = 7\n",
    "data/rows.csv": "a,b",
    "pin.py": "import declared\nprint(declared.VERSION, open('rows.csv').read())\n",
    "pins.txt": "--no-index\n--find-links wheels\ndeclared\n",
    "inputs/early.txt": "x",
    "inputs/small.txt": "x" * 20,
    "inputs/large.txt": "x" * 300_000,
}
WORKSPACE = {
    "pyproject.toml": "",
    "texts/año 1.txt": "one",
    "texts/long.txt": "two " * 100_000,
    "history.csv": "start\n",
    "obsolete.txt": "",
    "done.py": "import os\nopen('done.txt', 'w').write('done')\nos.remove('obsolete.txt')\n",
    "late.py": "import os, host\n"
    "sizes = sorted(len(open(entry).read()) for entry in os.scandir('stxet'[::-1]))\n"
    "print(host.load().VERSION, sizes, file=open('late.txt', 'w'))\n",
    "sweep.py": "import multiprocessing, os, time\n"
    "def square(n):\n"
    "    time.sleep(int(os.environ.get('RECORDED_PAUSE', 0)) * (n == 4))\n"
    "    with open(f'{n}.square', 'w') as own, open('history.csv', 'a') as shared:\n"
    "        print(n * n, file=own), print(n, file=shared)\n"
    "    return n * n\n"
    "if __name__ == '__main__':\n"
    "    with multiprocessing.Pool() as pool:\n"
    "        print('first', pool.map(square, range(4)), flush=True)\n"
    "        print('last', pool.map(square, [4]))\n",
    "tally.py": "import os\nprint(len(os.listdir('stxet'[::-1])), file=open('tally', 'a'))\n",
}
AROUND = {
    "photos/año 1.raw": "one",
    "photos/trip/2.raw": "two",
    "code/pyproject.toml": "",
    "code/added.py": "import pathlib, sys\n"
    "for path in pathlib.Path(sys.argv[1]).rglob('*.raw'):\n"
    "    path.with_suffix('.big').write_text(path.read_text().upper())\n"
    "print((pathlib.Path.home() / 'photos/trip/2.raw').read_text())\n",
    "code/rounds.py": "import multiprocessing, os, time\n"
    "def draw(n):\n"
    "    with open(f'{n}.drawn', 'w') as file:\n"
    "        file.write(token := os.urandom(4).hex())\n"
    "    return token\n"
    "if __name__ == '__main__':\n"
    "    with multiprocessing.Pool() as pool:\n"
    "        print('first', *pool.map(draw, range(3)), flush=True)\n"
    "        time.sleep(int(os.environ.get('ESUAP_DEDROCER'[::-1], 0)))\n"
    "        print('last', *pool.map(draw, range(3, 6)))\n",
    "code/timed.py": "import multiprocessing, time\n"
    "with multiprocessing.get_context('fork').Pool(2) as pool:\n"
    "    pool.map(time.sleep, [0.1] * 20)\n",
}
"""A user's home folder. A variable that `rounds.py` named plainly would outdate its recorded calls."""
WORKFLOW = """[[tasks]]
id = "draw"
command = "echo $$ > {name}.drawn"

[[tasks]]
id = "fan"
needs = ["draw"]
for_each = [1, 2, 3]
command = "read drawn < {name}.drawn; echo $drawn $$ > {name}.{{}}"

[[tasks]]
id = "join"
needs = ["fan"]
"""
JOIN = "for n in 1 2 3; do read line < {name}.$n; echo $line; done"
GRAPH = """import os, networkx, swarm
def draw(number):
    token = os.urandom(4).hex()
    print("drawn", token)
    return token
def join(*tokens):
    assert {check}
    return " ".join(tokens)
graph = networkx.DiGraph()
graph.add_node("join", task=swarm.task(join, tags={tags}))
for number in range(3):
    graph.add_node(number, task=swarm.task(draw, number))
    graph.add_edge(number, "join")
with swarm.connect() as mesh:
    print(mesh.run_graph(graph).results()["join"])
"""
FLOWS = {
    "pyproject.toml": "",
    "setting": "wrong\n",
    "halfway.toml": f'{WORKFLOW}tags = ["gate=open"]\ncommand = "{JOIN}"\n'.format(name="halfway"),
    "mended.toml": f'{WORKFLOW}command = "read word < setting; test $word = right && {JOIN}"\n'.format(
        name="mended"
    ),
    "half_graph.py": GRAPH.format(check="tokens", tags=["gate=open"]),
    "failed_graph.py": GRAPH.format(check="open('setting').read() == 'right\\n'", tags=[]),
    "resumable.py": "import os, time\n"
    "if not os.path.exists('state'):\n"
    "    print('first', os.getpid(), flush=True)\n"
    "    for name in ('early.txt', 'state'):\n"
    "        with open(name, 'w') as file:\n"
    "            file.write(str(os.getpid()))\n"
    "    time.sleep(int(os.environ.get('ESUAP_DEDROCER'[::-1], 0)))\n"
    "print('last', open('state').read())\n",
}
"""Each run of a command leaves its process id, so a result shows whether it was computed again."""
ITEM = "if [ {} = 3 ]; then read word < setting; test $word = right || exit; fi; echo $$ > item.{}"
FILE_GRAPH = """import os, pathlib, networkx, swarm
def draw(number):
    pathlib.Path(f"{name}.{{number}}").write_text(token := os.urandom(4).hex())
    print("drawn", token)
def join():
    tokens = [pathlib.Path(f"{name}.{{number}}").read_text() for number in range(3)]
    pathlib.Path("{name}.all").write_text("".join(tokens))
graph = networkx.DiGraph()
graph.add_node("join", task={join})
for number in range(3):
    graph.add_node(number, task=swarm.task(draw, number))
    graph.add_edge(number, "join", order_only=True)
with swarm.connect() as mesh:
    mesh.run_graph(graph).results()
print(pathlib.Path("{name}.all").read_text())
"""
HALVES = {
    "pyproject.toml": "",
    "words": "a\nb\nc\n",
    "lists/early.txt": "x",
    "lists/late.txt": "x" * 20,
    "functions.py": FILE_GRAPH.format(name="functions", join='swarm.task(join, tags=["gate=open"])'),
    "mixed.py": FILE_GRAPH.format(
        name="mixed",
        join='swarm.program("cat mixed.0 mixed.1 mixed.2 > mixed.all", shell=True, tags=["gate=open"])',
    ),
    "fan_out.toml": """[[tasks]]
id = "split"
command = "mkdir parts marked upper; split -l 1 words parts/"

[[tasks]]
id = "mark"
needs = ["split"]
for_files = "parts/*"
command = "cat {} {} > marked/{/}"

[[tasks]]
id = "upper"
needs = ["mark"]
for_files = "marked/*"
tags = ["gate=open"]
command = "tr a-z A-Z < {} > upper/{/}"

[[tasks]]
id = "join"
needs = ["upper"]
command = "cat upper/aa upper/ab upper/ac | tee fan_out.all"
""",
    "declared.toml": """[[tasks]]
id = "reverse"
command = ["sort", "-r", "-o", "reversed", "words"]
inputs = { words = { file = "words" } }
outputs = ["reversed"]

[[tasks]]
id = "first"
tags = ["gate=open"]
shell = true
command = "head -n 2 reversed > declared.all"
inputs = { reversed = { task = "reverse", output = "reversed" } }
outputs = ["declared.all"]
""",
}
"""Work that passes files, in each form. It stops halfway, and its last step writes NAME.all."""
WIDENING = {
    "pyproject.toml": "",
    "widening.toml": """[[tasks]]
id = "list"
command = "mkdir drawn; echo early1; echo late1; echo early2; echo late2"

[[tasks]]
id = "draw"
each = ["list"]
cpus = 0.1
command = "case {} in late*) sleep ${RECORDED_PAUSE:-0};; esac; echo {} $$ > drawn/{}"

[[tasks]]
id = "join"
needs = ["draw"]
command = "cat drawn/* > widening.all"
""",
}
"""A fan-out of commands over the lines of a result. Two of its four items finish."""
OWN_FOLDER = Path("/var/tmp/swarm-recorded-folder")  # noqa: S108 - made anew under a lock
"""A home knows what it has saved by digests of absolute paths, so this folder is the same everywhere."""
NOTES = ("saved1", "saved2", "unsaved1", "unsaved2", "late1", "late2")
HALF_SAVED = {
    "pyproject.toml": "",
    "moved.log": "start\n",
    "upper/README": "",
    **{f"notes/{name}": f"{name}\n" for name in NOTES},
}
MOVE = (
    "case {/} in unsaved*) sleep ${RECORDED_PAUSE:+20} 0;; late*) sleep ${RECORDED_PAUSE:-0};; esac; "
    "tr a-z A-Z < {} > upper/{/}; rm {}; echo {/} >> moved.log"
)
"""Each task creates a file, deletes one, and appends to the one that all share."""
SLOW_LINES = "for n in 1 2 3 4 5; do echo line $n >&2; sleep 6; done"
# Only the node that is recorded has the variable, so two tasks are left for the one that opens its home.
COUNT = 'case {/} in early*) ;; *) sleep "${RECORDED_PAUSE:-0}";; esac; wc -c < {} > {/.}.count'

# Names


def parameters(item: Any) -> str | None:
    """Return the parameters of a callable as `lambda` takes them; None where Python does not know them."""
    try:
        found = list(inspect.signature(item).parameters.values())
    except (TypeError, ValueError):
        return None
    bare = [
        one.replace(
            annotation=one.empty,
            default=one.empty if one.default is one.empty else 0,
        )
        for one in found
    ]
    return str(inspect.Signature(bare))[1:-1].replace("=0", "=...")


def members(kind: type) -> set[str]:
    """Return the public methods and attributes of a class, with those that its methods give to instances."""
    names = set(getattr(kind, "__dataclass_fields__", ()))
    for base in kind.__mro__:
        if base.__module__.partition(".")[0] in ("swarm", "sims"):
            names |= set(vars(base))
            start = inspect.unwrap(vars(base).get("__init__", object))
            if inspect.isfunction(start):
                names |= {step.argval for step in dis.get_instructions(start) if step.opname == "STORE_ATTR"}
    return {name for name in names if not name.startswith("_") or name in PROTOCOLS}


def shown_members(kind: type, hidden: list[str]) -> list[str]:
    """Return the members that the API reference shows: those with a docstring, or named in the class's."""
    told = set(re.findall(r"\w+", " ".join([base.__doc__ or "" for base in kind.__mro__])))
    told |= {*getattr(kind, "__dataclass_fields__", ()), *getattr(kind, "_fields", ()), *PROTOCOLS}
    is_adapter = kind.__module__.startswith("swarm.compat.")  # the other system's manual has its members
    for name in members(kind):
        member = getattr(kind, name, None)
        if is_adapter or ((inspect.isroutine(member) or isinstance(member, property)) and member.__doc__):
            told.add(name)
    return sorted((members(kind) & told).difference(() if is_adapter else hidden))


def describe(item: Any, hidden: list[str]) -> dict[str, Any]:
    """Return what callers rely on: the parameters of a function; of a class also bases and members."""
    if inspect.isclass(item):
        inside = {name: getattr(item, name, None) for name in shown_members(item, hidden)}
        return {
            "parameters": parameters(item),
            "bases": [base.__name__ for base in item.__mro__[1:] if issubclass(base, Exception)],
            "members": {
                name: parameters(member) if inspect.isroutine(member) else None
                for name, member in inside.items()
            },
        }
    return {"parameters": parameters(item)} if inspect.isroutine(item) else {}


def public_names(module: Any) -> list[str]:
    own = [name for name, item in vars(module).items() if getattr(item, "__module__", "") == module.__name__]
    return [name for name in getattr(module, "__all__", own) if not name.startswith("_")]


def documented(source: Path) -> Iterator[str]:
    """Yield the dotted names that the manual and the examples mention or import.

    The developer guide promises nothing: it names modules to show where the code is.
    """
    pages = [
        page for page in source.glob("docs/**/*.md") if not page.is_relative_to(source / "docs/internals")
    ]
    for path in [source / "README.md", *pages, *source.glob("examples/**/*.py")]:
        text = path.read_text(encoding="utf-8")
        yield from re.findall(r"\b(?:swarm|sims)(?:\.\w+)+", text)
        for module, names in re.findall(r"from ((?:swarm|sims)[\w.]*) import ([\w, ]+)", text):
            yield from (f"{module}.{name.strip()}" for name in names.split(","))


def names_of(source: Path, listed: list[str]) -> dict[str, Any]:
    """Return a description of each name that the manual shows."""
    hidden = runpy.run_path(str(source / "docs" / "conf.py"))["PLUMBING"]
    wanted = [name for name in listed if not name.endswith(".*")]
    for module in [name.removesuffix(".*") for name in listed if name.endswith(".*")]:
        wanted += [f"{module}.{name}" for name in public_names(pkgutil.resolve_name(module))]
    found: dict[str, Any] = {}
    for name in documented(source):
        with contextlib.suppress(AttributeError):  # such as the file swarm.toml
            item = pkgutil.resolve_name(name)
            # A mention pins only the path. The parameters of swarm's names are pinned by names.txt.
            found[name] = describe(item, hidden) if name.startswith("sims.") else {}
    return found | {name: describe(pkgutil.resolve_name(name), hidden) for name in wanted}


# Commands


def commands(command: click.Command = cli, path: str = "swarm") -> dict[str, dict[str, list[str]]]:
    """Return for each command what its options, and its arguments by position, accept and demand."""
    context = click.Context(command)
    words: dict[str, list[str]] = {}
    arguments = [one for one in command.params if isinstance(one, click.Argument)]
    for one in command.params:
        traits = ["flag" if getattr(one, "is_flag", False) else "value"]
        traits += [] if one.required else ["optional"]
        traits += ["many"] if one.multiple or one.nargs < 0 else []
        traits += [f"={choice}" for choice in getattr(one.type, "choices", ())]
        is_argument = isinstance(one, click.Argument)
        names = [f"argument {arguments.index(one) + 1}"] if is_argument else one.opts + one.secondary_opts  # type: ignore[arg-type]  # it is one
        words |= dict.fromkeys(names, traits)
    found = {path: words}
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            below = command.get_command(context, name)
            assert below is not None, f"{path} lists {name}"
            found |= commands(below, f"{path} {name}")
    return found


# A home and its reports


def run(home: Path, *words: str, folder: str = "", check: bool = True) -> str:
    """Return what Python prints when it is run beside a home, or in a folder there."""
    environment = {key: value for key, value in os.environ.items() if not key.startswith("SWARM_")}
    environment |= {"SWARM_HOME": str(home), "SWARM_EXECUTOR_PRIORITY": "normal", "LOGNAME": "user"}
    done = subprocess.run(
        [sys.executable, *words],
        cwd=home.parent / folder, env=environment, capture_output=True, text=True, timeout=240, check=False,
    )  # fmt: skip
    if check:
        assert done.returncode == 0, f"{words} ended with {done.returncode}:\n{done.stdout}\n{done.stderr}"
    return done.stdout


def ask(home: Path, command: str) -> Any:
    """Return the first line of what a command prints with --json."""
    words, dashes, rest = command.partition(" -- ")
    text = run(home, "-m", "swarm", *f"{words} --json{dashes}{rest}".split())
    return json.loads(text.splitlines()[0])


def join(home: Path, options: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    ask(home, f"join --port {port} {options}")


def fields(value: object, path: str = "") -> set[str]:
    """Return the path of everything in a JSON value, and again with its type unless that is null."""
    found = {path}
    if isinstance(value, dict):
        found = found.union(*[fields(item, f"{path}.{key}") for key, item in value.items()])
    elif isinstance(value, list):
        found = found.union(*[fields(item, f"{path}[]") for item in value])
    if value is not None:
        found.add(f"{path}: {'number' if type(value) in (int, float) else type(value).__name__}")
    return found


def reports(home: Path) -> dict[str, list[str]]:
    """Return the fields that commands report about a recorded home whose jobs are done; stop its node."""
    jobs = {job["name"]: job["job"] for job in ask(home, "jobs")}
    found = {command: ask(home, command.format_map(jobs)) for command in REPORTS}
    found["events"] = {key: found["events"][key] for key in ("event", "time")}  # which comes first varies
    return {command: sorted(fields(value)) for command, value in found.items()}


def wait_for_task(home: Path, name: str) -> None:
    while not any(job["name"] == name and job["tasks"]["done"] for job in ask(home, "jobs")):
        time.sleep(0.2)


def wait_for_row(home: Path, table: str) -> None:
    print(f"waiting for a row in the journal's table {table}", file=sys.stderr)
    while True:
        with contextlib.closing(sqlite3.connect(f"file:{home}/journal.db?mode=ro", uri=True)) as journal:
            if journal.execute("SELECT 1 FROM rows WHERE tab = ?", (table,)).fetchone():
                return
        time.sleep(1)


def write_files_and_commands(home: Path) -> None:
    """Add files, and a schedule and a service that both write into a lasting folder."""
    as_user = ("-c", SUBMIT, "swarm")
    run(home, "-c", SUBMIT, "stored_state.py", "files")
    run(home, *as_user, "run", "--all", "--lasting", "--", "sh", "-c", "echo kept > note")
    run(home, *as_user, "cron", "add", "tick", "*/2 * * * * *", "--", "sh", "-c", "echo tick >> ticks")
    run(home, *as_user, "service", "run", "web", "--", "sh", "-c", "echo start | tee -a starts; sleep 3600")
    while len(list(home.glob("folders/*/*"))) < 3:
        time.sleep(0.2)


def write_project(home: Path) -> None:
    """Add work that needs files and wheels of a folder which is not recorded, and a log in segments."""
    folder, as_user = home.parent, ("-c", SUBMIT, "swarm")
    make_wheel = runpy.run_path(str(RELEASES.parent / "wheels.py"))["make_wheel"]
    make_wheel(folder / "wheels", "declared", "2.5")
    shutil.unpack_archive(make_wheel(folder / "wheels", "imported", "1.5"), folder / "site-packages", "zip")
    for name, text in PROJECT.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")
    gated = ("submit", "--detach", "--tag=gate=open")
    with mock.patch.dict(os.environ, PYTHONPATH=str(folder / "site-packages")):
        run(home, *as_user, *gated, "--name=sent", "report.py")
    run(home, *as_user, *gated, "--name=required", "--requirements=pins.txt", "--working-dir=data", "pin.py")
    run(home, *as_user, "submit", "--name=logged", "--command", "--", "sh", "-c", SLOW_LINES)
    inputs = [name for name in PROJECT if name.startswith("inputs/")]
    run(
        home,
        *as_user,
        "map",
        "--detach",
        "--name=map",
        "--no-workspace",
        "--cpus=0.25",
        *inputs,
        "--",
        "sh",
        "-c",
        COUNT,
    )
    wait_for_task(home, "map")


def write_workspace(home: Path) -> None:
    """Add work whose files and packages no scan can find, and a spread script in its second round."""
    folder, installed = home.parent / "project", home.parent / "site-packages"
    make_wheel = runpy.run_path(str(RELEASES.parent / "wheels.py"))["make_wheel"]
    loader = "def load(): return __import__('nigulp'[::-1])"
    for wheel in (
        make_wheel(home.parent / "wheels", "plugin", "3.5"),
        make_wheel(home.parent / "wheels", "host", source=loader, needs=["plugin; extra == 'plugin'"]),
    ):
        shutil.unpack_archive(wheel, installed, "zip")
    for name, text in WORKSPACE.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")
    with mock.patch.dict(os.environ, PYTHONPATH=str(installed)):
        for command in (
            "submit --detach --name=written done.py",
            "submit --detach --name=late --tag=gate=open late.py",
            "cron add tally '*/10 * * * * *' -- python tally.py",
            "submit --detach --name=spread --spread sweep.py",
        ):
            run(home, "-c", SUBMIT, "swarm", *shlex.split(command), folder=folder.name)
    wait_for_task(home, "written")
    spread = next(job["job"] for job in ask(home, "jobs") if job["name"] == "spread")
    while "first" not in run(home, "-m", "swarm", "logs", spread) or not list(home.glob("folders/*/tally")):
        time.sleep(1)


def write_added_folders_and_records(home: Path) -> list[str]:
    """Add work with a folder outside its project, and records of a run and of calls; return their results."""
    user = home.parent / "user"
    for name, text in AROUND.items():
        (user / name).parent.mkdir(parents=True, exist_ok=True)
        (user / name).write_text(text, encoding="utf-8")
    with mock.patch.dict(os.environ, HOME=str(user)):
        for command in (
            "python timed.py",
            f"submit --detach --name=added --tag=gate=open --with {user}/photos added.py {user}/photos",
            "submit --detach --name=rounds --spread --save=. --tree rounds.py",
        ):
            run(home, "-c", SUBMIT, "swarm", *command.split(), folder="user/code")
    job = next(job["job"] for job in ask(home, "jobs") if job["name"] == "rounds")
    while not (drawn := re.search(r"first (\w+) (\w+) (\w+)", run(home, "-m", "swarm", "logs", job))):
        time.sleep(1)
    return list(drawn.groups())


@contextlib.contextmanager
def plain_shell() -> Iterator[None]:
    """Have the same variables on every machine during the block: finished work counts only under its own."""
    kept = {name: os.environ[name] for name in ("HOME", "PYTHONPATH") if name in os.environ}
    with mock.patch.dict(os.environ, kept, clear=True, PATH="/usr/bin:/bin", LANG="C.UTF-8"):
        yield


def shell_digest() -> str:
    return hashlib.sha256(Path("/bin/sh").read_bytes()).hexdigest()


def write_steps_and_checkpoints(home: Path) -> dict[str, str]:
    """Add a half-finished workflow, a script with a checkpoint, and a workflow and a map that have failed.

    Return the files of the failed ones, and what the script has printed.
    """
    folder, saved = home.parent / "flows", home.parent / "before"
    folder.mkdir()
    for name, text in FLOWS.items():
        (folder / name).write_text(text, encoding="utf-8")
    with plain_shell():
        for command in (
            "submit --detach --name=halfway --workspace halfway.toml",
            "submit --detach --name=mended --workspace mended.toml",
            f"map --detach --name=items --workspace --retries=0 --range=0-3 -- sh -c '{ITEM}'",
            "submit --detach --name=resumable --checkpoint=state resumable.py",
        ):
            run(home, "-c", SUBMIT, "swarm", *shlex.split(command), folder=folder.name)
    jobs = {job["name"]: job["job"] for job in ask(home, "jobs")}
    for name in ("mended", "items"):
        while ask(home, f"job {jobs[name]}")["state"] != "failed":
            time.sleep(1)
        run(home, "-m", "swarm", "results", jobs[name], "--save", str(saved), "--tree", check=False)
    while not (first := re.search(r"first (\d+)", run(home, "-m", "swarm", "logs", jobs["resumable"]))):
        time.sleep(1)
    files = {path.name: path.read_text() for path in saved.rglob("*") if path.is_file()}
    return files | {"resumable": first[1]}


def write_submitted_graphs(home: Path) -> dict[str, list[str]]:
    """Add two scripts with graphs: one waits for its last task, which has failed in the other.

    Return the values of the finished tasks of each.
    """
    drawn = {}
    for name in ("half_graph", "failed_graph"):
        with plain_shell():
            words = ("submit", "--detach", f"--name={name}", f"{name}.py")
            job = run(home, "-c", SUBMIT, "swarm", *words, folder="flows").strip()
        drawn[name] = drawn_by(home, job)
        while name == "failed_graph" and ask(home, f"job {job}")["state"] != "failed":
            time.sleep(1)
    return drawn


def write_halves(home: Path) -> dict[str, list[str]]:
    """Add the work of `HALVES` and a map in the workspace; return what the graphs have drawn."""
    folder = home.parent / "halves"
    for name, text in HALVES.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")
    inputs = "lists/early.txt lists/late.txt"
    commands = {
        "functions": "submit --workspace functions.py",
        "mixed": "submit --workspace mixed.py",
        "fan_out": "submit --workspace fan_out.toml",
        "declared": "submit --no-workspace declared.toml",
        "counts": f"map --workspace --cpus=0.25 {inputs} -- sh -c {shlex.quote(COUNT)}",
    }
    jobs = {}
    with plain_shell():
        for name, command in commands.items():
            verb, *words = shlex.split(command)
            words = ["swarm", verb, "--detach", f"--name={name}", *words]
            jobs[name] = run(home, "-c", SUBMIT, *words, folder=folder.name).strip()
    for name in ("fan_out", "declared", "counts"):
        wait_for_task(home, name)
    return {name: drawn_by(home, jobs[name]) for name in ("functions", "mixed")}


def wait_for_tasks(home: Path, name: str, prefix: str, count: int) -> None:
    """Wait until some tasks of a job are done whose names begin with a prefix."""
    job = next(job["job"] for job in ask(home, "jobs") if job["name"] == name)
    done: list[object] = []
    while len(done) < count:
        time.sleep(1)
        tasks = ask(home, f"job {job}")["tasks_detail"]
        done = [task for task in tasks if task["name"].startswith(prefix) and task["state"] == "done"]


def write_fan_outs(home: Path) -> None:
    """Add half-finished fan-outs: one of commands, and one of functions whose values have keyed digests."""
    folder = home.parent / "widening"
    folder.mkdir()
    for name, text in WIDENING.items():
        (folder / name).write_text(text, encoding="utf-8")
    with plain_shell():
        run(
            home,
            "-c",
            SUBMIT,
            "swarm",
            "submit",
            "--detach",
            "--name=widening",
            "widening.toml",
            folder=folder.name,
        )
    run(home, "-c", SUBMIT, "stored_state.py", "fanned")
    wait_for_tasks(home, "widening", "draw[early", 2)
    wait_for_tasks(home, "fanned", "fill[early", 2)


@contextlib.contextmanager
def own_folder() -> Iterator[Path]:
    """Reserve `OWN_FOLDER` for this process. It exists neither when the block begins nor afterwards."""
    with OWN_FOLDER.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        shutil.rmtree(OWN_FOLDER, ignore_errors=True)
        try:
            yield OWN_FOLDER
        finally:
            shutil.rmtree(OWN_FOLDER, ignore_errors=True)


def write_half_saved_map(home: Path) -> None:
    """Add a map whose client is killed: two tasks are saved, two are only done, and two have not ended."""
    with own_folder() as folder, plain_shell():
        for name, text in HALF_SAVED.items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_text(text, encoding="utf-8")
        inputs = [f"notes/{name}" for name in NOTES]
        words = ["map", "--detach", "--name=half_saved", "--cpus=0.1", *inputs, "--", "sh", "-c", MOVE]
        job = run(home, "-c", SUBMIT, "swarm", *words, folder=str(folder)).strip()
        attach = [sys.executable, "-m", "swarm", "attach", job]
        log = folder / "moved.log"
        with subprocess.Popen(attach, cwd=folder, env=os.environ | {"SWARM_HOME": str(home)}) as client:
            while len(log.read_text().split()) < 3 or list(folder.glob("notes/saved*")):
                time.sleep(0.2)
            time.sleep(1)
            client.kill()
        wait_for_tasks(home, "half_saved", "notes/unsaved", 2)
        assert sorted(log.read_text().split()) == ["saved1", "saved2", "start"], "the client lived too long"
        shutil.copytree(folder, home.parent / "half_saved")


def drawn_by(home: Path, job: str) -> list[str]:
    """Wait until the three first tasks of a script's graph have printed their tokens, and return those."""
    tokens: list[str] = []
    while len(tokens) < 3:
        time.sleep(1)
        tokens = re.findall(r"drawn (\w{8})\b", run(home, "-m", "swarm", "logs", job, "--json"))
    return sorted(tokens)


def write_home(home: Path) -> None:
    """Let the release write a home: jobs in every stored form, files, a policy, and a rotated key."""
    for name in ("stored_jobs.py", "stored_module.py", "stored_state.py"):
        shutil.copy(RELEASES / name, home.parent)
    (home.parent / "script.py").write_text(SCRIPT, encoding="utf-8")
    with mock.patch.dict(os.environ, RECORDED_PAUSE="3600"):
        join(home, "--new --name stored --no-multicast --listen 127.0.0.1 --preset local --cores 16")
    ask(home, "policy set frozen_s=77 upload_rate=5000000")
    ask(home, "key rotate")
    second = home.with_name("second")
    join(second, f"{ask(home, 'invite')['invitation']} --name second --no-multicast --listen 127.0.0.1")
    run(home, "-c", SUBMIT, "stored_state.py", "quorum")
    wait_for_task(home, "quorum")
    ask(second, "leave")
    run(home, "-c", SUBMIT, "stored_state.py", "archived")
    write_project(home)
    finished = write_steps_and_checkpoints(home)
    graphs = write_submitted_graphs(home)
    halves = write_halves(home)
    write_fan_outs(home)
    write_half_saved_map(home)
    wait_for_row(home, "archived")
    run(home, "-c", SUBMIT, "stored_jobs.py")
    run(home, "-c", SUBMIT, "swarm", "submit", "--detach", "--name=script", "--tag=gate=open", "script.py")
    run(home, "-c", SUBMIT, "stored_state.py", "running")
    wait_for_row(home, "task_checkpoints")
    wait_for_task(home, "unfinished")
    write_files_and_commands(home)
    write_workspace(home)
    facts = {"node": ask(home, "status")["node"], "key": ask(home, "key list")["keys"][0]["fingerprint"]}
    facts |= {"finished": finished, "shell": shell_digest(), "graphs": graphs, "halves": halves}
    facts["python"] = sys.version_info[:2]
    facts["drawn"] = write_added_folders_and_records(home)
    facts["session"] = json.loads(run(home, "-c", SUBMIT, "stored_state.py", "session"))
    (home.parent / "facts.json").write_text(json.dumps(facts), encoding="utf-8")
    ask(home, "stop")
    (home / "daemon.log").unlink()
    (home / "machine").write_text("0" * 16 + "\n", encoding="ascii")  # a moved home, wherever it is opened


def pack_home(home: Path, archive: Path) -> None:
    def anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
        # The journal knows a result by the time of its file, to the nanosecond; tar would round it.
        entry.pax_headers = {"SWARM.mtime_ns": str((home.parent / entry.name).lstat().st_mtime_ns)}
        return entry

    with tarfile.open(archive, "w:gz") as tar:
        for name in (home.name, "facts.json", "flows", "half_saved"):
            tar.add(home.parent / name, name, filter=anonymous)


def unpack_home(archive: Path, folder: Path) -> Path:
    """Return the recorded home, unpacked in a folder beside its facts.json and its projects."""
    with tarfile.open(archive) as tar:
        for entry in tar:
            if entry.issym():
                (folder / entry.name).symlink_to(entry.linkname)
                continue
            path, content = folder / entry.name, tar.extractfile(entry)
            if content is None:
                path.mkdir()
            else:
                path.write_bytes(content.read())
            path.chmod(entry.mode)
            os.utime(path, ns=(int(entry.pax_headers["SWARM.mtime_ns"]),) * 2)
    return folder / "home"


def finish_jobs(home: Path) -> None:
    """Start the node of a recorded home with the tag that its jobs wait for, and wait for them."""
    join(home, "--tag gate=open")
    for job in ask(home, "jobs"):
        if job["name"] in AWAITED:
            run(home, "-m", "swarm", "attach", job["job"])


def write_json(path: Path, value: dict[str, Any]) -> None:
    lines = [f"{json.dumps(key)}: {json.dumps(item)}" for key, item in sorted(value.items())]
    path.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    folder = RELEASES / swarm.__version__
    lines = (folder / "names.txt").read_text(encoding="utf-8").splitlines()
    listed = [line for line in lines if line and not line.startswith("#")]
    write_json(folder / "interface.json", names_of(Path(sys.argv[1]), listed) | commands())
    with tempfile.TemporaryDirectory() as scratch:
        home = Path(scratch) / "home"
        try:
            write_home(home)
            pack_home(home, folder / "home.tar.gz")
            finish_jobs(home)
            write_json(folder / "reports.json", reports(home))
        finally:
            with contextlib.suppress(AssertionError):  # it has stopped, unless something failed
                ask(home, "stop")


if __name__ == "__main__":
    main()
