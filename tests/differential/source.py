"""The source text of a generated program. Its last argument is how long each call sleeps, in seconds."""

from __future__ import annotations

import re
import sys
from textwrap import indent

from tests.differential.parts import PARTS
from tests.differential.runners import RUNNERS
from tests.differential.scripts import STYLES, blocks_of
from tests.netns.unlike_household import WORKERS

_MODULES = {
    *sys.stdlib_module_names,
    "concurrent.futures",
    "multiprocessing.pool",
    "multiprocessing.util",
    "joblib",
    "dask",
    "networkx",
    "numpy",
    "swarm",
}
_NAMES = ("i", "inputs", "out", "source", "target")


def is_shell(program):
    """Return whether it is a shell script."""
    if RUNNERS[program.runner].run or program.runner in STYLES:
        return False
    return all(PARTS[step.part].is_shell for step in program.steps)


def source_of(program, folders):
    """Return the text, given how it spells the two folders of each step."""
    return (_shell if is_shell(program) else _python)(program, dict(zip(program.steps, folders, strict=True)))


def _shell(program, folders):
    lines = ["i=$1", 'sleep "$2"']
    for step, (inputs, out) in folders.items():
        call, rare = PARTS[step.part].call, "|".join(map(str, program.rare_calls))
        lines.append(f"inputs={inputs}; out={out}; source=$inputs/$i.txt; target=$out/$i.out")
        lines.append(f"case $i in {rare}) {call};; esac" if step.calls == "rare" else call)
    return "\n".join([*lines, 'echo "done $i"', ""])


def _block(head, *bodies):
    return f"{head}:\n" + indent("\n".join(filter(None, bodies)), "    ")


def _with_names(code, folders):
    """Put the definitions of the paths that some code uses before it."""
    inputs, out = (f"Path({one!r})" + ".expanduser()" * one.startswith("~") for one in folders)
    values = {"target": "out / f'{i}.out'", "source": "inputs / f'{i}.txt'", "out": out, "inputs": inputs}
    for name, value in values.items():
        if re.search(rf"\b{name}\b", code):
            code = f"{name} = {value}\n{code}"
    return code


def _body(part):
    if not part.is_shell:
        return part.call
    names = [name for name in _NAMES if re.search(rf"\${name}\b", part.call)]
    line = "".join(f"{name}=${at}; " for at, name in enumerate(names)) + part.call
    return f"subprocess.run(['sh', '-c', {line!r}, *map(str, [{', '.join(names)}])], check=True)"


def _python(program, folders):
    def section(name):
        texts = [_with_names(getattr(PARTS[step.part], name), pair) for step, pair in folders.items()]
        return "\n".join(filter(None, texts))

    runner, blocks, values = RUNNERS[program.runner], ["NAP = float(sys.argv[-1])"], ["i"]
    for step, pair in folders.items():
        part, name = PARTS[step.part], step.part.replace("-", "_")
        blocks += [part.top, _block(f"def do_{name}(i)", _with_names(_body(part), pair))]
        values.append(f"i in {program.rare_calls} and " * (step.calls == "rare") + f"do_{name}(i)")
    nap = "" if program.runner in STYLES else "time.sleep(NAP)"
    blocks.append(_block("def call(i)", nap, f"return {', '.join(values)}"))
    make = runner.make.replace("CONTEXT", f"multiprocessing.get_context({program.variant!r})")
    if start := section("start"):
        blocks.append(_block("def start()", start))
    else:
        make = re.sub("(, )?initializer=start", "", make)
    if program.runner in STYLES:
        blocks += blocks_of(program)
    elif not runner.run:
        blocks.append("print(call(int(sys.argv[1])))")
    else:
        calls = f"results = run(call, range({program.count}))"
        main = [
            section("before"),
            make,
            _block("def run(function, items)", runner.run),
            section("ready"),
            calls,
        ]
        main += [section("between"), runner.end, "print(*results, sep='\\n')", section("after")]
        blocks += [_block("def main()", *main), _block("if __name__ == '__main__'", "main()")]
    text = "\n\n".join(filter(None, blocks)).replace("WORKERS", str(WORKERS))
    used = {name for one in re.findall(r"(?<![\w.'])(\w+)\.(\w+)", text) for name in (one[0], ".".join(one))}
    return f"import {', '.join(sorted(used & _MODULES))}\nfrom pathlib import Path\n\n{text}\n"
