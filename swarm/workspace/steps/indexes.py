"""The indexes of layers; see `swarm.wire.layer_views`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from swarm.wire import layer_views
from swarm.wire.facts import digest_of
from swarm.wire.layer_views import Entries, encoded
from swarm.workspace.steps.layers import FOLDER, LINK, NOTE, REMOVED, TAILS, UNSENT, Change

_KINDS: Final = {FOLDER: layer_views.FOLDER, LINK: layer_views.LINK, UNSENT: layer_views.LINK}
"""The content behind a link is unknown, and so is that of a file which was not sent."""


def index_of(changes: Iterable[Change]) -> Entries:
    """Return the index of a layer. Times count only if a task has set them."""
    index: Entries = {}
    for change in changes:
        name = encoded(change.name.removesuffix("/"))
        if change.kind == NOTE:
            entry = index.get(name, layer_views.FOLDER)
            if change.digest or (change.mtime_ns and entry[:1] == layer_views.FOLDER):
                index[name] = entry + b"%b %d" % (change.digest, change.mtime_ns)
        elif change.kind == REMOVED:
            index[name] = layer_views.REMOVED
        elif change.kind == FOLDER and not change.is_new_mode:
            index[name] = layer_views.FOLDER
        else:
            kind = layer_views.TAIL if change.kind in TAILS else _KINDS.get(change.kind, layer_views.FILE)
            entry = kind + change.digest + digest_of(b"%d %d" % (change.mode, change.mtime_ns))[:4]
            if change.kind in TAILS and name in index:  # an earlier command of its batch has changed it too
                entry = index[name][:1] + digest_of(index[name] + entry)
            index[name] = entry
    return index
