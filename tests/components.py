"""Finds out which adapters and tools of `components.toml` have changed since their tests last passed."""

import hashlib
import tomllib


def components(root):
    return tomllib.loads((root / "tests/components.toml").read_text(encoding="utf-8")).values()


def files_of(root, patterns):
    """Return the files that some patterns name, and those in the folders that they name."""
    named = [path for pattern in patterns for path in root.glob(pattern)]
    found = {path for top in named for path in (top, *top.rglob("*")) if path.is_file()}
    return sorted(path.relative_to(root).as_posix() for path in found if path.suffix != ".pyc")


def digests(root):
    """Return for each test file of a component a digest of it, of its sources and of the pinned libraries."""
    found = {}
    for component in components(root):
        sources = files_of(root, [*component["sources"], "tools/constraints.txt"])
        content = b"".join(name.encode() + (root / name).read_bytes() for name in sources)
        for test in files_of(root, component["tests"]):
            found[test] = hashlib.sha256(content + (root / test).read_bytes()).hexdigest()[:16]
    return found


def journeys(root):
    return {journey for component in components(root) for journey in component["journeys"]}
