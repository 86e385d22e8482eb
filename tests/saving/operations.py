"""Draws a folder, what a task does in it, and what the user does meanwhile; and judges what a save has left.

Tasks on nodes run this file, so it imports only the standard library.
"""

import contextlib
import os
import shutil
import stat
from pathlib import Path

FILES = [
    "a.txt",
    "b c.jpg",
    "ü.bin",
    "top",
    "d/1.txt",
    "d/2.txt",
    "d/deep/3.txt",
    "e/4",
    "run.log",
    "d/x.log",
]
FOLDERS = ["d", "d/deep", "e", "empty"]
LINKS = {"link": "a.txt", "e/up": "../d"}
NEW = ["new", "d/new.txt", "e/new", "out", "out/5", "new.log"]
NAMES = [*FILES, *FOLDERS, *LINKS, *NEW]
OLD_NS = 1_600_000_000_123_456_789

OF_TASKS = ["write", "edit", "append", "move", "move", "copy", "remove", "mkdir", "link", "chmod"]
OF_TASKS += ["swap", "rotate", "move_and_link", "nest", "unnest", "file_for_folder", "folder_for_file"]
OF_USERS = [
    "write",
    "edit",
    "replace",
    "append",
    "remove",
    "link",
    "relink",
    "move_and_link",
    "folder_for_file",
]


def draw_folder(rng):
    """Return the content of each file. All differ, except for one pair and an empty one."""
    sizes = {name: rng.choice([1, 1, 3, 900]) for name in FILES}
    files = {name: "".join([f"{name} {row}\n" for row in range(size)]) for name, size in sizes.items()}
    files[rng.choice(FILES)] = files[rng.choice(FILES)]
    files[rng.choice(FILES)] = ""
    return files


def make_folder(root, files):
    for name in FOLDERS:
        (root / name).mkdir(parents=True)
    for number, (name, text) in enumerate(files.items()):
        (root / name).write_text(text)
        os.utime(root / name, ns=(OLD_NS, OLD_NS + number * 10**9))
    for name, goal in LINKS.items():
        (root / name).symlink_to(goal)


def draw_operations(rng, kinds, count):
    operations = []
    for _ in range(count):
        kind = rng.choice(kinds)
        name = rng.choice([one for one in NAMES if kind != "append" or one.endswith(".log")])
        text = "".join([f"{kind} {rng.getrandbits(48)}\n" for _ in range(rng.choice([1, 1, 600]))])
        operations.append((kind, name, rng.choice(NAMES), text))
    return operations


def perform(operations):
    """Perform some operations in the current folder; those that are impossible are left out."""
    for kind, name, other, text in operations:
        with contextlib.suppress(OSError):
            _perform(kind, Path(name), Path(other), text)
            links = [Path(name) for name, entry in _walk(".") if entry.is_symlink()]
            for link in [link for link in links if not _is_inside(link)]:
                link.unlink()  # it could not return


def _is_inside(link):
    depth = len(link.parts) - 1 - link.readlink().parts.count("..")
    return depth >= 0 and Path.cwd() in Path(os.path.realpath(link)).parents


def _perform(kind, path, other, text):  # noqa: C901 - a table
    spare = Path("spare")
    is_apart = not (path.is_relative_to(other) or other.is_relative_to(path))
    is_file, is_folder = path.is_file() and not path.is_symlink(), path.is_dir() and not path.is_symlink()
    if any([above.is_symlink() for above in (*path.parents, *other.parents)]):
        return
    if kind == "write":
        path.write_text(text)
    elif kind == "edit":
        path.write_text(text + path.read_text())
    elif kind == "replace" and is_file:
        spare.write_text(text)
        spare.replace(path)
    elif kind == "append":
        with path.open("a") as file:
            file.write(text)
    elif kind == "move" and is_apart:
        path.rename(other)
    elif kind == "copy" and is_apart and is_file and not other.is_symlink():
        shutil.copyfile(path, other)
    elif kind == "remove":
        shutil.rmtree(path) if is_folder else path.unlink()
    elif kind == "mkdir":
        path.mkdir(parents=True)
    elif kind in ("link", "relink") and is_apart:
        if kind == "relink":
            path.unlink()
        path.symlink_to(os.path.relpath(other, path.parent))
    elif kind == "chmod" and is_file:
        path.chmod(0o755)
    elif kind == "swap" and is_apart and os.path.lexists(other):
        path.rename(spare)
        other.rename(path)
        spare.rename(other)
    elif kind == "rotate" and is_apart and is_file:
        other.rename(f"{other}.1")
        path.rename(other)
        path.write_text(text)
    elif kind == "move_and_link" and not path.is_symlink() and not os.path.lexists(f"{path}-2"):
        path.rename(f"{path}-2")
        path.symlink_to(f"{path.name}-2")
    elif kind == "nest" and not path.is_symlink():
        path.rename(spare)
        path.mkdir()
        spare.rename(path / path.name)
    elif kind == "unnest" and is_file and path.parent != Path():
        path.rename(spare)
        shutil.rmtree(path.parent)
        spare.rename(path.parent)
    elif kind == "file_for_folder" and is_folder:
        shutil.rmtree(path)
        path.write_text(text)
    elif kind == "folder_for_file" and not is_folder:
        path.unlink()
        path.mkdir()
        (path / "inner").write_text(text)


def _walk(folder, prefix=""):
    for entry in sorted(os.scandir(folder), key=lambda entry: entry.name):
        yield prefix + entry.name, entry
        if entry.is_dir(follow_symlinks=False):
            yield from _walk(entry, f"{prefix}{entry.name}/")


def state(root):
    """Return by name the text and the execute bit of a file, the target of a link, or None for a folder."""
    found = {}
    for name, entry in _walk(root):
        mode = entry.stat(follow_symlinks=False).st_mode
        if stat.S_ISREG(mode):
            with open(entry, "rb", 0) as file:  # noqa: PTH123 - quicker
                found[name] = (file.read().decode(), bool(mode & stat.S_IXUSR))
        else:
            found[name] = Path(entry).readlink() if stat.S_ISLNK(mode) else None
    return found


def texts(found):
    return [value[0] for value in found.values() if isinstance(value, tuple)]


def differences(one, other):
    return {name for name in {*one, *other} if one.get(name, 0) != other.get(name, 0)}


def perform_edits(edits):
    """Perform the user's operations, and return the names of the new links. One may equal an old one."""
    before = _link_times()
    perform(edits)
    return {name for name, made in _link_times().items() if made != before.get(name)}


def _link_times():
    return {name: os.lstat(entry).st_ctime_ns for name, entry in _walk(".") if entry.is_symlink()}


def check_outcome(start, local, edited, saved, new_links):
    """Compare the folder as given, after a local run, after the user's edits, and after the save."""
    touched = differences(start, edited) | new_links
    for name in touched & edited.keys():  # what the user has made stays, and may get a task's rows
        mine, now = edited[name], saved.get(name, "gone")
        has_grown = isinstance(mine, tuple) and isinstance(now, tuple) and now[0].startswith(mine[0])
        old = name.replace(
            "-2/", "/"
        )  # the user has moved its folder, and left a link that a save may follow
        is_followed = old != name and mine == start.get(old) and now == local.get(old)
        is_kept = now == mine or is_followed or (has_grown and name.endswith(".log"))
        assert is_kept, f"the user's {name!r} has changed"
    lines = [line for text in texts(saved) for line in text.splitlines()]
    given = {line for text in texts(start) for line in text.splitlines()}
    for name, value in local.items():  # so does what the task has made, under some name
        if isinstance(value, tuple) and value != start.get(name):
            wanted = set(value[0].splitlines()) - (given if name.endswith(".log") else set())
            assert wanted <= set(lines), f"the task's {name!r} is lost"
    for name, value in saved.items():
        rows = value[0].splitlines() if isinstance(value, tuple) else []
        assert len(rows) == len(set(rows)), f"{name!r} has a row twice"
    for name in differences(local, saved):  # and all else is as after the local run
        assert any([_concerns(name, other) for other in touched]), f"{name!r} differs from the local run"


def _concerns(name, other):
    """Return whether a name is another, or is above, below or beside it, also behind a link."""
    steps, others = name.split("/"), other.split("/")
    return all([_stem(one) == _stem(two) for one, two in zip(steps, others, strict=False)])


def _stem(name):
    return name.partition(".")[0].removesuffix("-2")
