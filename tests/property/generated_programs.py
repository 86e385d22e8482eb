"""Generates small programs from seeds, and runs each on swarm and on loky.

    python -m tests.property.generated_programs FIRST COUNT

A program has variables of many kinds, and callables of many kinds that read and change them and call each
other. Between its calls it changes the variables and redefines the callables.
"""

from __future__ import annotations

import linecache
import random
import sys
from concurrent.futures import Future
from types import ModuleType

from joblib.externals import loky

import swarm

HEAD = """import collections, dataclasses, enum, functools, types
import numpy as np
"""

VARIABLES = [  # (definition, the place of its number)
    ("@ = #", "@"),
    ("@ = [#, 0]", "@[0]"),
    ("@ = {'a': {'b': (0, [#])}}", "@['a']['b'][1][0]"),
    ("@ = np.full(3, #)", "@[1]"),
    ("@ = np.full(40_000, #)", "@[20_000]"),
    ("@ = bytearray([#])\n@ = [@, #]", "@[1]"),
    ("@ = collections.defaultdict(lambda: #)", "@['k']"),
    ("@ = collections.deque([#])", "@[0]"),
    ("@ = types.SimpleNamespace(n=#)", "@.n"),
    ("class @:\n    n = #", "@.n"),
    ("class @:\n    ns = [#]", "@.ns[0]"),
    ("class B@:\n    ns = [#]\nclass @(B@): pass", "@.ns[0]"),
    ("class C@: pass\n@ = C@()\n@.n = #", "@.n"),
    ("class C@:\n    __slots__ = ('n',)\n@ = C@()\n@.n = #", "@.n"),
    ("@dataclasses.dataclass\nclass C@:\n    n: int = 0\n@ = C@(#)", "@.n"),
    ("class C@:\n    n = 0\n    def __getstate__(self): return {}\n@ = C@()", "@.n"),
    ("def @(): pass\n@.n = #", "@.n"),
    ("def @(ns=[#]): return ns", "@()[0]"),
    ("def m@():\n    n = #\n    return lambda: n\n@ = m@()", "@.__closure__[0].cell_contents"),
]
CALLABLES = [  # BODY has `x`, and returns a number
    "def @(x):\n    BODY",
    "def i@(x):\n    BODY\n@ = lambda x, k=#: i@(x) + k",
    "def i@(ks, x):\n    ks[0] += 1\n    x += ks[0]\n    BODY\n@ = functools.partial(i@, [#])",
    "def m@(n):\n  def f(x):\n    nonlocal n\n    n += 1\n    x += n\n    BODY\n  return f\n@ = m@(#)",
    "class C@:\n  n = #\n  def __call__(self, x):\n    self.n += 1\n    x += self.n\n    BODY\n@ = C@()",
    "class C@:\n  def method(self, x):\n    BODY\n@ = C@().method",
    "class C@:\n  n = #\n  @classmethod\n  def m(c, x):\n    c.n += 1\n    x += c.n\n    BODY\n@ = C@.m",
    "class C@:\n  @property\n  def p(self):\n    x = #\n    BODY\ndef @(x): return C@().p + x",
    "def i@(x):\n    BODY\nt@ = {'f': [i@]}\ndef @(x): return t@['f'][0](x)",
    "def d@(f):\n  @functools.wraps(f)\n  def g(x): return f(x) + #\n  return g\n@d@\ndef @(x):\n    BODY",
]
APPLY = "def apply(first, then, x): return first(x) * 1000 + then(x)"


class Generator:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.variables = {f"v{number}": self.random.choice(VARIABLES) for number in range(4)}

    def filled(self, template, name):
        for decorator in ("dataclasses", "property", "classmethod", "functools", "d@"):
            template = template.replace(f"@{decorator}", f"\0{decorator}")
        return template.replace("@", name).replace("\0", "@").replace("#", str(self.random.randrange(1, 99)))

    def place(self):
        name = self.random.choice(list(self.variables))
        return self.filled(self.variables[name][1], name)

    def callable(self, number):
        changed = [self.place() for _ in range(self.random.randrange(3))]
        lines = [f"global {place}" for place in sorted(set(changed)) if place.isidentifier()]
        lines += [f"{place} += x" for place in changed]
        terms = [f"int({self.place()})" for _ in range(2)]
        if number and self.random.random() < 0.6:
            terms.append(f"f{self.random.randrange(number)}(x)")
        lines.append(f"return x + {' + 3 * '.join(terms)}")
        return self.filled(self.random.choice(CALLABLES), f"f{number}").replace("BODY", "\n    ".join(lines))

    def step(self):
        number, x, dice = self.random.randrange(3), self.random.randrange(9), self.random.random()
        if dice < 0.35:
            return f"for _ in range(2): submit(f{number}, {x})"
        if dice < 0.42:
            return f"each(f{number}, [{x}, 1, 2])"
        if dice < 0.5:
            return f"submit(apply, f{number}, f{self.random.randrange(3)}, {x})"
        if dice < 0.8:
            return f"{self.place()} += {x}"
        if dice < 0.86:
            return f"f{number}({x})"
        if dice < 0.93:
            return self.filled(self.variables[f"v{number}"][0], f"v{number}")
        return self.callable(number)

    def program(self):
        lines = [HEAD, APPLY, *[self.filled(made, name) for name, (made, _) in self.variables.items()]]
        lines += [self.callable(number) for number in range(3)]
        return "\n".join([*lines, *[self.step() for _ in range(20)], ""])


def results_of(source, name, submit, each):
    """Run a program as the script, and return the results of its calls."""
    futures = []
    script = ModuleType("__main__")
    script.submit = lambda *call: futures.append(submit(*call))
    script.each = lambda *call: futures.extend(each(*call))
    linecache.cache[name] = (0, None, source.splitlines(keepends=True), name)
    own, sys.modules["__main__"] = sys.modules["__main__"], script
    try:
        exec(compile(source, name, "exec"), vars(script))
    finally:
        sys.modules["__main__"] = own
    return [future.result(120) for future in futures]


def main(first, count):
    with loky.ProcessPoolExecutor(1) as pool, swarm.local(nodes=1, cores=1) as mesh:

        def on_loky(*call) -> Future:
            future = pool.submit(*call)
            future.exception()  # loky pickles in a thread, while the program would go on
            return future

        calls = 0
        for seed in range(first, first + count):
            source, name = Generator(seed).program(), f"<seed {seed}>"
            wanted = results_of(source, name, on_loky, lambda f, items: [on_loky(f, x) for x in items])
            found = results_of(source, name, mesh.submit, mesh.map)
            if found != wanted:
                sys.exit(f"{source}\nseed {seed}: swarm gives\n{found}, and loky\n{wanted}")
            calls += len(found)
    print(f"{calls} calls are equal")


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
