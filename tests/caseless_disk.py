"""Makes a folder ignore the case of names within this process, as the disks of Windows and macOS do."""

import builtins
import io
import os

_TAKE_PATHS = "stat lstat open mkdir rmdir unlink listdir scandir chmod access utime readlink rename replace"


def ignore_case(monkeypatch, root):
    """From now on, a name below `root` leads to the entry that has it in any case."""
    listdir, prefix = os.listdir, f"{root}/"

    def on_disk(path):
        if not isinstance(path, (str, os.PathLike)) or not str(path).startswith(prefix):
            return path
        found = str(root)
        for name in str(path).removeprefix(prefix).split("/"):
            try:
                entries = listdir(found)
            except OSError:
                entries = []
            found += "/" + next((entry for entry in entries if entry.lower() == name.lower()), name)
        return found

    def caseless(function):
        return lambda *args, **options: function(*map(on_disk, args), **options)

    for module, name in [(builtins, "open"), (io, "open"), *((os, name) for name in _TAKE_PATHS.split())]:
        monkeypatch.setattr(module, name, caseless(getattr(module, name)))
