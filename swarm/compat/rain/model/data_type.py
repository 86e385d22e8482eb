"""The two kinds of data objects."""

import enum


class DataType(enum.Enum):
    """Bytes, or a tree of files."""

    BLOB = "blob"
    DIRECTORY = "dir"
