"""Choose the test files for `make changed`, and print them one on each line.

    python tools/changed.py BASE SECONDS

The change is everything since the commit BASE, committed or not. The checks of the whole repository are
always chosen. The other files follow while their recorded durations add up to at most SECONDS: first those
that changed or quote text which the change removed, then those that are closest to the changed files.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

ALWAYS, AFFECTED, SAME_MODULE, SAME_AREA, UNRELATED = range(5)
REPOSITORY_TESTS = (
    "tests/release/test_interface.py",
    "tests/test_manual.py",
    "tests/test_repository.py",
    "tests/test_tidy.py",
)
MANUAL_TESTS = ("tests/e2e/test_manual_examples.py", "tests/e2e/test_quickstart.py")
# For files that are new, or too quick to be recorded.
UNKNOWN_WITH_NODES_S, UNKNOWN_WITHOUT_NODES_S = 30.0, 1.0
_PHRASE_WORDS = 4
_DOCSTRING = re.compile(r'^\s*""".*?"""', re.DOTALL | re.MULTILINE)
_GENERAL_WORDS = frozenset(["swarm", "test", "compat", "init", "main", "of", "on", "and", ""])


def git(*words: str) -> str:
    """Return what git prints, or nothing if it fails."""
    return subprocess.run(["git", *words], capture_output=True, errors="replace", check=False).stdout


def text_of(path: str) -> str:
    return Path(path).read_text(encoding="utf-8", errors="replace") if Path(path).is_file() else ""


def phrases(source: str) -> set[tuple[str, ...]]:
    """Return the runs of a few words in the strings of a source file."""
    found: set[tuple[str, ...]] = set()
    for string in re.findall(r'"([^"\n]*)"', _DOCSTRING.sub("", source)):
        words = re.findall(r"[a-z]+", string.lower())
        found.update(zip(*[words[start:] for start in range(_PHRASE_WORDS)], strict=False))
    return found


def words_of(path: Path) -> set[str]:
    return {word.removesuffix("s") for word in re.split(r"[/_]", path.as_posix())} - _GENERAL_WORDS


def has_real_nodes(test: str, source: str) -> bool:
    """Return whether a whole test file has the mark `e2e` or `netns`, by its folder or its `pytestmark`."""
    marked = re.search(r"^pytestmark = [^=]*mark\.(e2e|netns)\b", source, re.MULTILINE)
    return test.startswith(("tests/e2e/", "tests/netns/")) or marked is not None


def closeness(test: str, source: str, changed: str) -> int:
    """Return the rank of a test file, given its source, for one changed file."""
    path = Path(changed).with_suffix("")
    package = ".".join(path.parent.parts)
    if test == changed:
        return AFFECTED
    if changed.endswith(".md"):
        return SAME_AREA if test in MANUAL_TESTS else UNRELATED
    if path.name == "conftest":
        return SAME_AREA if Path(test).is_relative_to(path.parent) else UNRELATED
    if path.parts[0] not in ("swarm", "sims"):
        is_used = f'{Path(changed).name}"' in source or f"{package}.{path.name} " in source
        return SAME_MODULE if is_used else UNRELATED
    # End-to-end tests import little, but are named after their subject.
    if f"{package}.{path.name} " in source or Path(test).stem in (f"test_{part}" for part in path.parts):
        return SAME_MODULE
    is_in_area = words_of(path) & words_of(Path(test).with_suffix(""))
    return SAME_AREA if is_in_area or (package != "swarm" and f"{package}." in source) else UNRELATED


def ranked(base: str) -> dict[str, int]:
    """Return the rank of each test file that always runs, or that the change touches."""
    listed = git("diff", "-z", "--name-only", "--no-renames", base)
    changed = (listed + git("ls-files", "-z", "--others", "--exclude-standard")).split("\0")[:-1]
    sources = [path for path in changed if path.startswith(("swarm/", "sims/"))]
    removed = {phrase for path in sources for phrase in phrases(git("show", f"{base}:{path}"))}
    removed -= {phrase for path in sources for phrase in phrases(text_of(path))}
    ranks = {}
    for test in [path.as_posix() for path in Path("tests").rglob("test_*.py") if "bench" not in path.parts]:
        source = text_of(test)
        if test in REPOSITORY_TESTS:
            ranks[test] = ALWAYS
        elif removed and removed & phrases(source):
            ranks[test] = AFFECTED
        else:
            ranks[test] = min([closeness(test, source, path) for path in changed], default=UNRELATED)
    return {test: rank for test, rank in ranks.items() if rank != UNRELATED}


def main() -> None:
    if len(sys.argv) != 3 or not sys.argv[2].isdigit():
        sys.exit(__doc__)
    base, left_s = sys.argv[1], float(sys.argv[2])
    if not git("rev-parse", "--verify", "--quiet", f"{base}^{{commit}}"):
        sys.exit(f"{base!r} is not a commit; name one, as in `make changed BASE=HEAD`")
    durations = {
        test: max(clock_s for clock_s, _ in row.values())
        for test, row in json.loads(text_of("tests/durations.json")).items()
    }
    rows, omitted = [], []
    for test, rank in ranked(base).items():
        unknown_s = UNKNOWN_WITH_NODES_S if has_real_nodes(test, text_of(test)) else UNKNOWN_WITHOUT_NODES_S
        rows.append((rank, durations.get(test, unknown_s), test))
    for rank, seconds, test in sorted(rows):
        if rank == ALWAYS:
            print(test)
        elif seconds <= left_s:
            left_s -= seconds
            print(test)
        else:
            omitted.append(test)
    print(f"{len(rows) - len(omitted)} test files for the changes since {base}", file=sys.stderr)
    if omitted:
        closest = " ".join(omitted[:10])
        print(f"{len(omitted)} more are over CHANGED_SECONDS and not run, such as {closest}", file=sys.stderr)


if __name__ == "__main__":
    main()
