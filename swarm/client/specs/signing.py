"""Signing tasks with the submitter's Ed25519 key; `swarm.wire.signed_work` says what is signed."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from swarm.client.specs.options import changed
from swarm.client.specs.parts import PendingTask
from swarm.core.errors import ConfigError, StorageError
from swarm.core.machines import key_id
from swarm.home.directory import MODE_FILE, Home, default_home, signing_key_path
from swarm.net.fsync import full_fsync
from swarm.trees.descriptors import reading
from swarm.wire.job_part import TaskOptions, data_output_untrusted
from swarm.wire.messages import KIND_COMPARISON, KIND_DATA
from swarm.wire.signed_work import Content, Signature, statement

_FILE_SIZE_MAX: Final = 65536


@final
class SigningKey:
    """A private key in a file. It is read when first needed: commands that submit nothing work without it."""

    def __init__(self, path: Path) -> None:
        self.path: Final = path

    @functools.cached_property
    def private(self) -> Ed25519PrivateKey:
        """The key; ConfigError when the file cannot be read or holds none."""
        cure = "choose another with `swarm key sign-with`"
        try:
            with reading(self.path) as file:
                data = file.read(_FILE_SIZE_MAX)
        except OSError as error:
            raise ConfigError(f"cannot read the signing key {self.path}: {error.strerror}; {cure}") from None
        try:
            key = serialization.load_pem_private_key(data, None)
        except (ValueError, TypeError, UnsupportedAlgorithm):
            key = None
        if not isinstance(key, Ed25519PrivateKey):
            raise ConfigError(f"{self.path} is not an unencrypted Ed25519 private key in PEM format; {cure}")
        return key

    @functools.cached_property
    def public(self) -> bytes:
        """The public key, 32 bytes."""
        raw = (serialization.Encoding.Raw, serialization.PublicFormat.Raw)
        return self.private.public_key().public_bytes(*raw)

    @functools.cached_property
    def id(self) -> str:
        """What nodes call it."""
        return key_id(self.public.hex())

    def job_signer(self) -> JobSigner:
        """Return what signs the tasks of a new job."""
        return JobSigner(self)


def chosen_key(home: str | Path | None) -> SigningKey | None:
    """Return the key that ``SWARM_SIGNING_KEY`` or `swarm key sign-with` names, None when neither does."""
    try:
        place = default_home() if home is None else Path(home)
    except ConfigError:  # a client with an invitation needs no home
        place = Path(os.devnull)
    path = signing_key_path(Home(place))
    return None if path is None else SigningKey(path)


def create_key(path: Path) -> None:
    """Write a new key into a new file that only its owner can read; raises StorageError."""
    pem = Ed25519PrivateKey.generate().private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    try:
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, MODE_FILE), "wb") as file:
            file.write(pem)
            file.flush()
            full_fsync(file.fileno())
    except FileExistsError:
        raise StorageError(f"{path} exists; leave out --new to sign with it, or name another file") from None
    except OSError as error:
        raise StorageError(f"cannot write {path}: {error.strerror}") from None


@final
class JobSigner:
    """Signs the tasks of one job, in the order in which they are added."""

    def __init__(self, key: SigningKey) -> None:
        self.key: Final = key
        self._data: dict[int, Content] = {}
        self._last: tuple[TaskOptions, TaskOptions] | None = None

    def sign(self, index: int, task: PendingTask) -> None:
        """Sign a task, or remember data for the tasks that use it; ConfigError when there is no key."""
        private = self.key.private
        if task.kind == KIND_DATA:
            brought = data_output_untrusted(task.payload)
            self._data[index] = (brought.digest, brought.encoding)
            return
        if self._last is None or self._last[0] is not task.options:
            self._last = (task.options, changed(task.options, signer=self.key.id))
        options = task.options = self._last[1]
        function = self._data[task.function] if task.function >= 0 else None
        inputs = [self._data.get(source) for source in task.inputs[::2]]
        rest = (task.output_count, options.environment)
        of_task = private.sign(statement(task.kind, function, task.payload, inputs, *rest))
        of_comparison = b""
        if options.validation is not None:
            comparer, given = options.validation.comparer, inputs if options.environment else []
            of_comparison = private.sign(statement(KIND_COMPARISON, None, comparer, given, *rest))
        submitted = bytes([content is not None for content in inputs])
        task.signature = Signature(self.key.public, submitted, of_task, of_comparison).to_wire()

    def keep_only(self, is_needed: Callable[[int], bool]) -> None:
        """Forget the data that no later task can use."""
        self._data = {index: content for index, content in self._data.items() if is_needed(index)}
