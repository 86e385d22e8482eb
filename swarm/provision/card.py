"""Preparing a boot partition, so that the board installs swarm and joins at its first boot."""

from __future__ import annotations

import contextlib
import json
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final, final

from swarm.core.errors import ConfigError, StorageError
from swarm.provision.enrollment import SETTINGS
from swarm.provision.first_boot import FOLDER, hooks
from swarm.provision.offer import install_script
from swarm.provision.server import SCRIPT
from swarm.provision.volumes import open_volume
from swarm.provision.wheelhouse import Wheelhouse

_DRAFT: Final = f"{FOLDER}.new"
_CLUSTER_MAX: Final = 32 * 1024
"""Bytes that a file can take beyond its size."""


@final
class Card:
    """A boot partition that can be prepared; making this changes nothing.

    Args:
        path: where it is mounted, or an image file.

    Attributes:
        hooks: the files that start the installation, as they will be.
        machines: the architectures that its system may have, judging by its kernels.

    Raises:
        ConfigError: it is no boot partition, or its settings cannot be merged with.
        StorageError: it cannot be read.
    """

    def __init__(self, path: Path) -> None:
        self._path: Final = path
        try:
            self._volume = open_volume(path)
            self.hooks = hooks(self._volume.read)
            self.machines = self._machines()
        except OSError as error:
            raise StorageError(f"cannot read {path}: {error.strerror}") from None

    def _machines(self) -> tuple[str, ...]:
        # The 32-bit system has the 64-bit kernel too.
        if any(self._volume.has(f"kernel{model}.img") for model in ("", "7", "7l")):
            return ("armv7l",)
        return ("aarch64",) if self._volume.has("kernel8.img") else ("aarch64", "armv7l")

    def write(self, wheels: Wheelhouse, settings: Mapping[str, Any], packages: Sequence[str] = ()) -> int:
        """Put the wheels and the settings of the enrollment on it, in place of earlier ones.

        Everything is copied under another name first, so a failure leaves the partition as it was. The board
        installs `packages` with apt.

        Returns:
            The bytes written.

        Raises:
            ConfigError: it has a folder of that name which is not ours.
            StorageError: it is full or read-only.
        """
        with tempfile.TemporaryDirectory(prefix="swarm-card-") as scratch:
            draft = Path(scratch, _DRAFT)
            folder = draft / FOLDER
            (folder / "wheels").mkdir(parents=True)
            for wheel, path in wheels.items():
                shutil.copyfile(path, folder / "wheels" / wheel.file)
            (folder / SCRIPT).write_bytes(install_script(wheels, packages=list(packages)))
            (folder / SETTINGS).touch(0o600)
            (folder / SETTINGS).write_text(json.dumps(settings), encoding="utf-8")
            for name, data in self.hooks.items():
                (draft / name).touch(0o755 if name.endswith(".sh") else 0o644)
                (draft / name).write_bytes(data)
            sizes = [path.stat().st_size for path in draft.rglob("*")]
            try:
                self._replace(draft, sum(sizes) + _CLUSTER_MAX * len(sizes))
            except OSError as error:
                raise StorageError(f"cannot write to {self._path}: {error.strerror}") from None
        return sum(sizes)

    def _replace(self, draft: Path, needed: int) -> None:
        volume = self._volume
        is_ours = any(volume.read(f"{FOLDER}/{name}") is not None for name in (SCRIPT, "install.log"))
        if volume.has(FOLDER) and not is_ours:
            raise ConfigError(f"{self._path} already has a {FOLDER!r} that swarm did not write; rename it")
        volume.remove(_DRAFT)
        if (free := volume.free_bytes()) < needed:
            raise StorageError(
                f"{self._path} has {free / 1e6:.1f} MB free, and {needed / 1e6:.1f} MB are needed; "
                "delete something, or choose fewer --platform"
            )
        try:
            volume.copy_in(draft, _DRAFT)
            volume.remove(FOLDER)
            for name in (FOLDER, *self.hooks):
                volume.move(f"{_DRAFT}/{name}", name)
        finally:
            with contextlib.suppress(OSError, StorageError):
                volume.remove(_DRAFT)
