"""Interactive shells without the user's settings, which read standard input as if it were pasted."""

import shutil

_COMMANDS = {"bash": ["--norc", "--noediting", "+m", "-i"], "zsh": ["-f", "+Z", "+m", "-i", "-s"]}
SHELLS = {name: [path, *words] for name, words in _COMMANDS.items() if (path := shutil.which(name))}
