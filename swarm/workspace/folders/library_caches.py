"""The folders that libraries fill in a user's home. All names are below the home folder.

A *disposable* cache is rebuilt without a visible effect, so each computer may have its own. The others hold
downloads or settings, and the client confirms what work finds and leaves there.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Final

from swarm.trees.layout import is_within
from swarm.wire.facts import digest_of

_BUILT: Final = (
    *("fontconfig", "matplotlib", "ImageMagick", "gstreamer-1.0", "babl", "gegl-0.4", "dconf", "inkscape"),
    *("mesa_shader_cache", "mesa_shader_cache_db", "nvidia", "pocl", "pyopencl", "pytools", "blender"),
    *("torch_extensions", "torch/kernels", "numba", "cython", "jedi", "parso", "black", "pylint", "arviz"),
    *("pint", "pip", "uv", "python-entrypoints", "ccache", "go-build", "zig", "YAPF", "pytensor", "vispy"),
    *("warp", "taichi", "Microsoft/DeveloperTools"),
)
IN_CACHE_FOLDER: Final = (
    *("huggingface", "torch", "whisper", "clip", "scikit-image", "scipy-data", "seaborn", "astropy", "deno"),
    *("python-tldextract", "typst", "R", "yt-dlp", "ms-playwright", "pyright-python", "sunpy", "librosa"),
    *_BUILT,
)
_CACHE_FOLDERS: Final = (".cache", "Library/Caches")
_DISPOSABLE: Final = (
    *(".nv", ".triton", ".cupy", ".pytensor", ".ccache", ".java", ".fontconfig", ".dbus", ".wget-hsts"),
    *(".local/state/swarm", ".parallel/tmp", ".npm/_logs", ".npm/_cacache"),
    *(".parallel/will-cite", ".parallel/runs-without-willing-to-cite"),
    *[f".cache/huggingface/{name}" for name in ("xet", "hub/.locks")],
    # A token changes no download. Without it, one that needs it fails.
    *[f".cache/huggingface/{name}" for name in ("token", "stored_tokens")],
    *[f".texlive{year}" for year in range(2020, 2032)],
    *[f"{folder}/{name}" for folder in _CACHE_FOLDERS for name in _BUILT],
)
CACHES: Final = (
    *(".keras", ".astropy/cache", ".EasyOCR", ".u2net", ".duckdb", ".npm", ".cargo", ".m2", ".gradle"),
    *(".julia", ".parallel", ".config/libreoffice", ".config/inkscape", ".config/Ultralytics"),
    *[f"{folder}/{name}" for folder in _CACHE_FOLDERS for name in IN_CACHE_FOLDER],
    *_DISPOSABLE,
)
STATE_FOLDERS: Final = (".cache/", ".local/state/")
"""Where any library may keep what it can do without, as the XDG specification has it."""
FOLLOWED: Final = ".libraries"
"""In an executor's folder: the links to the client's files (`swarm.exec.runtime.watcher.followed_files`)."""
FONT_FOLDERS: Final = (".local/share/fonts", ".fonts", "Library/Fonts")
FONTS: Final = FONT_FOLDERS[0]
"""The name that stands for all fonts that a user has installed."""
FONT_CACHES: Final = (".cache/fontconfig", ".cache/matplotlib", ".fontconfig")
"""These are disposable only between computers whose users have installed the same fonts."""

_MOVED_BY: Final = {
    ".cache/": "XDG_CACHE_HOME",
    ".config/": "XDG_CONFIG_HOME",
    ".local/share/": "XDG_DATA_HOME",
}
"""These variables stay on the client, so tasks use the usual names."""
_DISPOSABLE_STARTS: Final = tuple([f"{name}/" for name in _DISPOSABLE])
_STARTS: Final = tuple([f"{name}/" for name in CACHES])


def is_disposable(name: str) -> bool:
    """Return whether a name is in a cache that is rebuilt without a visible effect."""
    return f"{name}/".startswith(_DISPOSABLE_STARTS)


def is_of_library(name: str) -> bool:
    """Return whether a name is in one of `CACHES`."""
    return f"{name}/".startswith(_STARTS)


def path_in_home(name: str) -> str:
    """On the client: return the path that a local run would use for a name."""
    if sys.platform in ("darwin", "win32") and is_within(name, ".config/matplotlib"):
        name = name.replace(".config/matplotlib", ".matplotlib", 1)
    for start, variable in _MOVED_BY.items():
        if name.startswith(start) and (folder := os.environ.get(variable)):
            return os.path.join(folder, name.removeprefix(start))
    return os.path.normpath(os.path.join(os.path.expanduser("~"), name))


def fonts_in(home: str) -> bytes:
    """Return a digest of the names of the fonts in a home folder, b"" for none."""
    walks = [os.walk(os.path.join(home, folder)) for folder in FONT_FOLDERS]
    names = [name for walk in walks for _, _, files in walk for name in files if name[0] != "."]
    return digest_of(ascii(sorted(names)).encode()) if names else b""


def is_library_cache(path: Path) -> bool:
    """Return whether an absolute path without links is in one of this user's."""
    places = [os.path.expanduser(f"~/{name}") for name in CACHES]
    for folder in filter(None, (os.environ.get("XDG_CACHE_HOME"), "/var/cache")):
        places += [f"{folder}/{name}" for name in IN_CACHE_FOLDER]
    return any(map(path.is_relative_to, map(os.path.realpath, filter(os.path.exists, places))))
