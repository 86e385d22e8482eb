"""Files in the mesh: a small replicated file system for programs and their tasks.

::

    files = swarm.fs.FileSystem()
    files.put("logs", "/logs")
    with files.open("/logs/monday.txt", "r") as lines:
        ...

With fsspec installed, libraries reach the same files as ``swarm://logs/monday.txt``.
"""

from swarm.fs.checking import Check
from swarm.fs.filesystem import File, FileSystem, Info, Usage
from swarm.fs.paths import normalize
from swarm.wire.files import BLOCK_BYTES

__all__ = ["BLOCK_BYTES", "Check", "File", "FileSystem", "Info", "Usage", "normalize"]
