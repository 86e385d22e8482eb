"""Build of swarm: everything is in pyproject.toml but the compilation of the hot modules by mypyc.

This file compiles only with SWARM_MYPYC=1, and then a failure fails the build. Where the variable is not set,
tools/build_backend.py decides. docs/internals/decisions/0006-mypyc.md has the reasons.
"""

from __future__ import annotations

import gc
import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py

ROOT = Path(__file__).resolve().parent
VARIABLE = "SWARM_MYPYC"
REASON_VARIABLE = "_SWARM_WHY_PURE"
GROUP = "swarm"
OPTIMISATION = "1"
"""Of 0..3. Level 2 makes the simulator 5 % faster and the build a fifth longer; see the decision record."""
PRELUDE = f'#include "__native_{GROUP}.h"\n#include "__native_internal_{GROUP}.h"\n'.encode()
"""How the C file of each module begins. gcc precompiles it, because parsing it is a third of the work."""
SPLITTING = "-freorder-blocks-and-partition"
COLD = "".join(
    f"__attribute__((cold)) extern __typeof__({name}) {name};\n"
    for name in ("CPy_AddTraceback", "CPy_AttributeError", "CPy_TypeError", "CPy_TypeErrorTraceback")
).encode()
"""With these two, gcc sets apart the code that raises errors, a quarter of all, and nodes do not load it."""


def compiler_missing() -> str:
    """Return what is missing for compiling ("" when nothing is), as words for people."""
    command = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")
    if (compiler := shutil.which(command[0])) is None:
        return f"the C compiler {command[0]!r}"
    # Without these tools, the compiler of macOS is a stub that opens a dialog.
    is_apple = (sys.platform, Path(compiler).parent) == ("darwin", Path("/usr/bin"))
    if (
        is_apple
        and subprocess.run(["/usr/bin/xcode-select", "-p"], capture_output=True, check=False).returncode
    ):
        return "Apple's compiler (`xcode-select --install`)"
    headers = [sysconfig.get_path(name) for name in ("include", "platinclude")]
    if not any((Path(folder) / "Python.h").is_file() for folder in headers):
        return f"Python.h in {headers[0]}"
    return ""


def wants_compilation(setting: str | None, missing: str) -> bool:
    """Return whether to compile.

    Args:
        setting: the value of SWARM_MYPYC, None when it is not set.
        missing: what `compiler_missing` found.

    Raises:
        SystemExit: the value is unknown, or demands what cannot be done.
    """
    if setting not in (None, "", "0", "1"):
        raise SystemExit(
            f"{VARIABLE}={setting}: unknown value; use 1 (compile), 0 (do not) or leave it unset"
        )
    if setting == "1" and missing:
        raise SystemExit(
            f"{VARIABLE}=1 demands compiled cores, but {missing} is missing; install it or use 0"
        )
    return setting == "1"


def compiled_files(settings: dict[str, Any], root: Path) -> list[str]:
    """Return the modules to compile, as paths relative to `root`, sorted.

    Args:
        settings: the table [tool.swarm-build] of pyproject.toml.
        root: the repository.

    Raises:
        SystemExit: the table names a module that does not exist.
    """
    files = [
        f"{package.replace('.', '/')}/{name}.py"
        for package, names in settings["compiled"].items()
        for name in names
    ]
    for file in files:
        if not (root / file).is_file():
            raise SystemExit(f"pyproject.toml [tool.swarm-build.compiled] names {file}, which does not exist")
    return sorted(files)


def is_current(product: Path, sources: list[Path]) -> bool:
    """Return whether `product` exists and is newer than all of `sources`."""
    if not product.is_file():
        return False
    made = product.stat().st_mtime_ns
    return all(source.stat().st_mtime_ns < made for source in sources)


class build_pure(build_py):  # noqa: N801 - setuptools shows the class name as the name of the command
    """Adds the file from which `swarm.version.why_pure` reads."""

    def run(self) -> None:
        """Copy the modules, and write the reason if the backend gave one."""
        super().run()
        if reason := os.environ.get(REASON_VARIABLE):
            Path(self.build_lib, "swarm/why_pure.txt").write_text(reason, encoding="utf-8")


class build_mypyc(build_ext):  # noqa: N801 - setuptools shows the class name as the name of the command
    """Translates the cores when it runs (not when setup.py is read) and compiles files in parallel."""

    def run(self) -> None:
        """Translate, then compile."""
        self.distribution.ext_modules = translate(
            compiled_files(read_pyproject()["tool"]["swarm-build"], ROOT)
        )
        self.swig_opts = None  # setuptools splits it once more in the second round
        self.finalize_options()
        self.parallel = worker_count()
        super().run()

    def build_extensions(self) -> None:
        """Compile the files of an extension side by side, leaving out those that did not change."""
        compile_serially = self.compiler.compile
        is_gcc = Path(self.compiler.compiler_so[0]).name.endswith("gcc")

        def precompile(name: str, text: bytes, flags: list[str], options: dict[str, Any]) -> list[str]:
            header = Path(self.build_temp, name)
            header.parent.mkdir(parents=True, exist_ok=True)
            header.write_bytes(text)
            options = {**options, "extra_preargs": [*flags, "-x", "c-header"]}
            [made] = compile_serially([str(header)], output_dir=self.build_temp, **options)
            Path(made).replace(f"{header}.gch")
            return [*flags, "-include", str(header)]

        def compile_in_parallel(sources: list[str], output_dir: str, **options: Any) -> list[str]:
            headers = [Path(header) for header in options.get("depends") or []]

            def object_of(source: str) -> Path:
                return Path(self.compiler.object_filenames([source], output_dir=output_dir)[0])

            def compile_one(source: str) -> None:
                compile_serially(
                    [source], output_dir=output_dir, **{**options, "extra_preargs": flags.get(source)}
                )

            stale = [one for one in sources if not is_current(object_of(one), [Path(one), *headers])]
            sharing = [one for one in stale if Path(one).read_bytes().startswith(PRELUDE)]
            if len(sharing) > 3 and is_gcc:
                is_split = splits_functions(self.compiler.compiler_so[0])
                layout = ["-freorder-functions", SPLITTING] if is_split else []
                text = PRELUDE + COLD if is_split else PRELUDE
                flags.update(dict.fromkeys(sharing, precompile("prelude.c", text, layout, options)))
            with ThreadPoolExecutor(worker_count()) as pool:
                for count, _ in enumerate(pool.map(compile_one, stale), 1):
                    if count % 15 == 0:
                        print(
                            f"swarm: compiled {count} of {len(stale)} files\n", end="", flush=True
                        )  # one write
            return [str(object_of(one)) for one in sources]

        # Each module has a small extension that loads the group. Nearly all of its cost is parsing Python.h.
        flags: dict[str, list[str]] = {}
        shims = [one for one in self.extensions if len(one.sources) == 1]
        if len(shims) > 3 and is_gcc:
            common = precompile(
                "python.c", b"#include <Python.h>\n", [], {"extra_postargs": shims[0].extra_compile_args}
            )
            flags.update({one.sources[0]: common for one in shims})
        self.compiler.compile = compile_in_parallel
        super().build_extensions()


def splits_functions(compiler: str) -> bool:
    """Return whether a compiler uses `SPLITTING` at level 2, as gcc does for x86 but not for ARM."""
    question = [compiler, "-O2", "-Q", "--help=optimizers"]
    answer = subprocess.run(question, capture_output=True, check=False, env={**os.environ, "LC_ALL": "C"})
    return [SPLITTING.encode(), b"[enabled]"] in [line.split() for line in answer.stdout.splitlines()]


def worker_count() -> int:
    """Return how many compilers run at once; each takes up to 150 MB."""
    return min(os.cpu_count() or 2, 5)


def translate(files: list[str]) -> list[Extension]:
    """Return the extensions that mypyc makes of the files, all in one group.

    Raises:
        SystemExit: mypyc is not installed, or it rejects a file.
    """
    try:
        from mypyc.build import mypycify
    except ImportError as error:
        raise SystemExit(f"compiling needs mypyc ({error}): install mypy, or set {VARIABLE}=0") from None
    # Neither the installed packages nor a type error in an interpreted module may decide whether it compiles.
    isolation = ["--config-file=", "--no-site-packages", "--follow-imports=silent"]
    arguments = [*isolation, "--ignore-missing-imports", "--check-untyped-defs", *files]
    print(f"swarm: translating {len(files)} modules to C", flush=True)
    extensions: list[Extension] = mypycify(
        arguments, opt_level=OPTIMISATION, debug_level="0", multi_file=True, group_name=GROUP
    )
    gc.freeze()  # collecting the syntax trees at exit would take longer than packing the wheel
    # With hidden symbols, calls between modules need no table. A new compiler's warnings are no failure.
    for extension in extensions:
        extension.extra_compile_args = [*extension.extra_compile_args, "-fvisibility=hidden", "-w"]
    return extensions


def read_pyproject() -> dict[str, Any]:
    """Return pyproject.toml."""
    return tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))


def main() -> None:
    """Run setuptools, with the cores as extensions when they are to be compiled."""
    if not wants_compilation(os.environ.get(VARIABLE), compiler_missing()):
        setup(cmdclass={"build_py": build_pure})
        return
    # That there is an extension makes the wheel one for this platform; build_mypyc finds out which they are.
    announced = Extension(f"{GROUP}__mypyc", sources=[])
    setup(ext_modules=[announced], cmdclass={"build_ext": build_mypyc})


if __name__ == "__main__":
    main()
