"""The caches of libraries, which each computer fills for itself. `CACHES` are below the home folder."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

IN_CACHE_FOLDER: Final = (
    *("fontconfig", "matplotlib", "ImageMagick", "gstreamer-1.0", "babl", "gegl-0.4", "dconf", "inkscape"),
    *("mesa_shader_cache", "mesa_shader_cache_db", "nvidia", "pocl", "pyopencl", "pytools", "blender"),
    *("huggingface", "torch", "torch_extensions", "whisper", "clip", "scikit-image", "scipy-data", "seaborn"),
    *("numba", "cython", "jedi", "parso", "black", "pylint", "arviz", "astropy", "pint", "python-tldextract"),
    *("pip", "uv", "python-entrypoints", "ccache", "go-build", "zig", "deno", "typst", "R", "yt-dlp"),
    *("ms-playwright", "YAPF", "pyright-python", "sunpy", "pytensor", "librosa", "vispy", "warp", "taichi"),
)
CACHES: Final = (
    *(".nv", ".triton", ".cupy", ".keras", ".pytensor", ".astropy/cache", ".EasyOCR", ".u2net", ".duckdb"),
    *(".ccache", ".npm", ".cargo", ".m2", ".gradle", ".java", ".julia", ".fontconfig", ".dbus", ".parallel"),
    *(".config/libreoffice", ".config/inkscape", ".config/Ultralytics", ".wget-hsts", ".local/state/swarm"),
    *[f".texlive{year}" for year in range(2020, 2032)],
    *[f"{folder}/{name}" for folder in (".cache", "Library/Caches") for name in IN_CACHE_FOLDER],
)


def is_library_cache(path: Path) -> bool:
    """Return whether an absolute path without links is in one of this user's."""
    places = [os.path.expanduser(f"~/{name}") for name in CACHES]
    for folder in filter(None, (os.environ.get("XDG_CACHE_HOME"), "/var/cache")):
        places += [f"{folder}/{name}" for name in IN_CACHE_FOLDER]
    return any(map(path.is_relative_to, map(os.path.realpath, filter(os.path.exists, places))))
