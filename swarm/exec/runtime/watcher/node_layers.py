"""Where the executors of a node find the layers of a job that only one of them was given.

Each has a small file, which holds it or names it in the store. The files count as cached, and may be evicted.
The task that lacks one fails by its node's fault, and its next attempt is given all its layers.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from pathlib import Path
from typing import final

from swarm.core.errors import DecodeError
from swarm.wire.codec import pack, unpack_body_untrusted
from swarm.wire.messages import ENCODING_REMOTE_LAYER
from swarm.workspace.steps.shown_layers import Given, Known


@final
class LayerFiles:
    """The `NodeLayers` of one job.

    Args:
        folder, store: where those files are, and the node's objects.
        reserve: is told the size of the folder and by how much it will grow; raises OSError if it may not.
    """

    def __init__(self, folder: Path, store: Path, reserve: Callable[[int, int], object]) -> None:
        self._folder = folder
        self._store = store
        self._reserve = reserve

    def put(self, task: int, is_rest: bool, layer: Known) -> None:
        """Keep a layer; raises OSError."""
        digest, source, encoding = layer.given
        is_remote = encoding == ENCODING_REMOTE_LAYER
        if is_remote and isinstance(source, Path):  # the description goes with its attempt
            source = source.read_bytes()
        places = [source, ""] if isinstance(source, bytes) else [b"", source.name]
        data = pack([digest, *places, encoding, layer.height, layer.token, layer.place])
        path = self._path_of(task, is_rest, is_remote)
        size = 0
        with contextlib.suppress(OSError, ValueError):
            size = int(self._folder.with_suffix(".lock").read_bytes())
            if path.read_bytes() == data:
                return
        self._folder.mkdir(parents=True, exist_ok=True)
        self._reserve(size, len(data))
        draft = path.with_suffix(f".{os.getpid()}")
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW
        with os.fdopen(os.open(draft, flags, 0o600), "wb") as file:
            file.write(data)
        draft.replace(path)

    def get(self, task: int, is_rest: bool) -> Known:
        """Return a layer, a remote one only if the node has no copy; raises OSError."""
        for is_remote in (False, True):
            with contextlib.suppress(FileNotFoundError, DecodeError):
                body = unpack_body_untrusted(self._path_of(task, is_rest, is_remote).read_bytes())
                digest, data, name = body.take_bytes(), body.take_bytes(), body.take_text()
                given = Given(digest, self._store / Path(name).name if name else data, body.take_int())
                return Known(given, body.take_int(), body.take_bytes(), body.take_int())
        raise OSError("this node has evicted the files of an earlier step")

    def _path_of(self, task: int, is_rest: bool, is_remote: bool) -> Path:
        return self._folder / f"{task}{'-rest' * is_rest}{'-remote' * is_remote}"
