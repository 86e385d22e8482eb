"""Settings of a node: from options, the environment, ``swarm.toml`` and the options of the last start.

They win in this order; variables are called ``SWARM_…``. All use the same names, those of the options of
`swarm join`. This is the only place that reads them.
Every message names the value, where it came from, and what would be right.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

from swarm.core.durations import duration_s
from swarm.core.errors import ConfigError
from swarm.core.ids import Address
from swarm.core.quorums import QUORUMS
from swarm.core.resources import GPU, PIN_PREFIX, Resources, resources_of
from swarm.core.sizes import size_of
from swarm.core.tags import tag_of
from swarm.daemon.config.executor_settings import EXECUTOR_TAG, executor_settings
from swarm.daemon.config.limit_settings import limits_of
from swarm.daemon.config.maintenance_settings import maintenance_settings
from swarm.daemon.policy.rules import LENT, PHONE, Rules, with_values
from swarm.daemon.sensors import host
from swarm.exec.ipc.store_quota import HALF, bound_of, store_size
from swarm.exec.ipc.variables import (
    COMMANDS_VARIABLE,
    CUDA_VARIABLE,
    FOLDERS_VARIABLE,
    GUESTS_VARIABLE,
    SIGNING_KEY_VARIABLE,
    TRUSTED_KEYS_VARIABLE,
)
from swarm.exec.isolation.android import is_android
from swarm.exec.isolation.limits import ISOLATED, Limits
from swarm.exec.isolation.sandbox import FOLDERS
from swarm.formats.documents import check_spellings, excerpt, parse_toml
from swarm.formats.text import read_text
from swarm.gossip.config import PRESETS
from swarm.home.directory import Home, read_json_file, signing_key_path, write_private
from swarm.home.json_text import to_json
from swarm.home.maintenance import UPGRADE
from swarm.home.options import DaemonOptions
from swarm.registry.files import SYSTEM_FOLDER
from swarm.registry.marcopolo.settings import MarcoPoloSettings, marcopolo_settings

PORT_DEFAULT: Final = 7117
KEEP_DEFAULT: Final = "7d"
NAME_SIZE_MAX: Final = 63
SIZE_MIN: Final = 10**6
"""Bytes: who gives a node less has left out the unit."""
SIZE_MAX: Final = 2**60
MEMORY_PER_CORE: Final = 384 * 1024**2
"""Bytes: where `cores` is not said, there is one for each of these at most."""
LENT_DISK_BYTES: Final = 10 * 10**9
"""The most that a lent node stores unless `disk` is set: room for large packages and some thousand photos."""
TAG_COUNT_MAX: Final = 16
TAG_SIZE_MAX: Final = 32
PEER_COUNT_MAX: Final = 64
TRUSTED_COUNT_MAX: Final = 12
"""Their ids are among the facts of the node, which have to fit into a datagram."""
_SETTINGS: Final = (
    "name",
    "port",
    "listen",
    "peer",
    "interface",
    "no_multicast",
    "scan",
    "preset",
    "cores",
    "memory",
    "disk",
    "keep",
    "tag",
    "resource",
    "services",
    "marcopolo",
    "sandbox",
    "allow_upgrades",
    "lend",
    "quorum",
    "record",
)
_KEPT: Final = _SETTINGS[:-2]
"""Without `quorum`, which the file of the mesh keeps, and `record`, which is for one start."""
_LISTS: Final = ("peer", "interface", "tag", "resource")
_SWITCHES: Final = ("no_multicast", "scan", "marcopolo", "allow_upgrades", "lend", "record")
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")


@dataclass(frozen=True, kw_only=True)
class Settings:
    """The settings of one node, checked.

    Attributes:
        name: what people call the node: letters, digits, ``.``, ``_`` and ``-``, at most 63.
        port: the port it must have, None for 7117 or the next free one.
        listen: the address it listens on, "" for all.
        peers: addresses to try, names not resolved yet.
        interfaces: for discovery, empty for all usable ones.
        use_multicast: whether to look for others by multicast and broadcast.
        use_scan: whether to ask every host of the own network.
        preset: which times of gossip suit the network, a name of `swarm.gossip.config.PRESETS`.
        cores: share of the machine for tasks, in cores; 0 for a node that runs none.
        memory_bytes: for tasks, > 0.
        store_bytes_max: for objects on disk, or `swarm.exec.ipc.store_quota.HALF`.
        keep_s: how long results and logs stay after the end of their job, > 0.
        tags: texts ``key`` or ``key=value``, sorted; one for each own executor too.
        resources: what tasks may hold, each unit one at a time.
        services: folder of the services of this machine.
        marcopolo: how to talk MarcoPolo's way, None for not at all.
        limits: what tasks may use, and how they are kept to it.
        quorum: what the mesh shall be or is, one of `QUORUMS`; "" when nothing was said.
        record: whether inputs are kept in a file.
        executors: commands of own executors, by name.
        policy: the owner's rules, by default and by the file.
        trusted_keys: public keys in hexadecimal, whose work alone it runs; none for any work.
        maintenance: what members may order, such as ``reboot``, each with its command.
    """

    name: str
    port: int | None
    listen: str
    peers: tuple[Address, ...]
    interfaces: tuple[str, ...]
    use_multicast: bool
    use_scan: bool
    preset: str
    cores: float
    memory_bytes: int
    store_bytes_max: int
    keep_s: float
    tags: tuple[str, ...]
    resources: Resources
    services: Path
    marcopolo: MarcoPoloSettings | None
    limits: Limits
    quorum: str
    record: bool
    executors: Mapping[str, list[str]]
    policy: Rules
    trusted_keys: tuple[str, ...]
    maintenance: Mapping[str, list[str]]


class _Source:
    """Raw values by setting, each with the words for where it came from."""

    def __init__(self) -> None:
        self.values: dict[str, tuple[object, str]] = {}
        self.marcopolo = MarcoPoloSettings()
        self.executors: dict[str, list[str]] = {}
        self.policy: tuple[dict[str, object], str] = ({}, "")
        self.trusted_keys: tuple[str, ...] = ()
        self.maintenance: dict[str, list[str]] = {}
        self.limits: tuple[dict[str, object], str] = ({}, "")

    def add(self, setting: str, value: object, where: str) -> None:
        self.values.setdefault(setting, (value, where))

    def text(self, setting: str, default: str) -> tuple[str, str]:
        value, where = self.values.get(setting, (default, ""))
        if isinstance(value, bool) or not isinstance(value, (str, int, float)):
            raise ConfigError(f"{where} must be one value, not {excerpt(value)}")
        return str(value), where

    def texts(self, setting: str) -> tuple[list[str], str]:
        value, where = self.values.get(setting, ([], ""))
        items = [value] if isinstance(value, str) else value
        if not isinstance(items, (list, tuple)) or not all(isinstance(item, str) for item in items):
            raise ConfigError(f"{where} must be a list of texts, not {excerpt(value)}")
        return list(items), where

    def switch(self, setting: str) -> bool:
        value, where = self.values.get(setting, (False, ""))
        if not isinstance(value, bool):
            raise ConfigError(f"{where} must be true or false, not {excerpt(value)}")
        return value


def load_settings(
    options: DaemonOptions,
    environment: Mapping[str, str],
    file: Path,
    store: Path,
    kept: Path | None = None,
    is_here: bool = True,
) -> Settings:
    """Return the settings of a start.

    Args:
        options: what this start was asked for; wins.
        environment: variables ``SWARM_NAME`` and so on; lists separated by commas, switches 1 or 0.
        file: swarm.toml; it may be missing.
        store: where objects will be kept, for the default of `disk`.
        kept: what :func:`keep_options` wrote; it may be missing.
        is_here: False to check the settings of a node on another machine.

    Raises:
        ConfigError: a value is wrong, or a name in the file is unknown.
    """
    source = _Source()
    _add_environment(source, environment)
    _add_file(source, file)
    configured, remembered = dict(source.values), {} if kept is None else _kept(kept)
    _add_options(source, options)
    for setting, value in remembered.items():
        source.add(setting, value, f"{setting} in {kept}")
    is_lent = source.switch("lend")
    if is_lent:
        agreed = options.sandbox or (remembered.get("lend") and remembered.get("sandbox")) or ISOLATED
        _fix_lent_sandbox(source, str(agreed), configured)
    memory_bytes = _size(source, "memory", host.memory_bytes())
    read_disk, half_bytes = partial(_disk_size, store), _task_disk_default(store)
    lent_bytes = min(half_bytes, LENT_DISK_BYTES)
    store_bytes_max = _size(source, "disk", lent_bytes if is_lent else HALF, read_disk)
    defaults = Limits(memory_bytes=memory_bytes, disk_bytes=half_bytes)
    if is_lent:
        defaults = defaults._replace(is_lent=True, disk_bytes=store_bytes_max, free_bytes_min=lent_bytes // 2)
    limits = limits_of(source.text("sandbox", ""), *source.limits, read_disk, defaults, is_here)
    policy = with_values(PHONE if is_android() else LENT if is_lent else Rules(), *source.policy)
    return Settings(
        name=_name(source),
        port=_port(source),
        listen=source.text("listen", "")[0],
        peers=_peers(source),
        interfaces=tuple(source.texts("interface")[0]),
        use_multicast=not source.switch("no_multicast"),
        use_scan=source.switch("scan"),
        preset=_preset(source),
        cores=_cores(source, memory_bytes),
        memory_bytes=memory_bytes,
        store_bytes_max=store_bytes_max,
        keep_s=max(duration_s(*source.text("keep", KEEP_DEFAULT)), 1.0),
        tags=_tags(source),
        resources=_resources(source, environment),
        services=Path(source.text("services", str(SYSTEM_FOLDER))[0]).expanduser().absolute(),
        marcopolo=source.marcopolo if source.switch("marcopolo") else None,
        limits=limits,
        quorum=_quorum(source),
        record=source.switch("record"),
        executors=source.executors,
        policy=Rules() if options.temporary else policy,
        trusted_keys=source.trusted_keys,
        maintenance=source.maintenance | ({UPGRADE: []} if source.switch("allow_upgrades") else {}),
    )


def settings_in(home: Home, options: DaemonOptions) -> Settings:
    """Return the settings of the node in `home`, if this process started it; raises ConfigError."""
    return load_settings(options, os.environ, home.config, home.store, home.options)


def _fix_lent_sandbox(source: _Source, agreed: str, configured: Mapping[str, tuple[object, str]]) -> None:
    """Set the sandbox that the lender has agreed to.

    The file and variables outrank remembered options, so a forgotten one would undo it at the next start.
    """
    for setting, wanted in (("lend", True), ("sandbox", agreed)):
        value, where = configured.get(setting, (wanted, ""))
        if value != wanted:
            raise ConfigError(f"{where} is {excerpt(value)}, which contradicts --lend; remove that setting")
    source.values["sandbox"] = (agreed, "--sandbox of a lent node")


def keep_options(kept: Path, options: DaemonOptions) -> None:
    """Remember the options of a start for the next one; those not given now stay as they were.

    Raises:
        StorageError: the file cannot be written.
    """
    before = _kept(kept)
    now = {**before, **{name: value for name, value in _given(options).items() if name in _KEPT}}
    if options.lend and not options.sandbox and not before.get("lend"):
        now["sandbox"] = ISOLATED  # one from before the lending is no consent
    if now != before:
        write_private(kept, to_json(now) + "\n")


def _kept(kept: Path) -> dict[str, object]:
    """Return the options in a file; one that is missing or damaged holds none."""
    found = read_json_file(kept) or {}
    return {name: value for name, value in found.items() if name in _KEPT}


def _given(options: DaemonOptions) -> dict[str, object]:
    values = {setting: getattr(options, setting) for setting in _SETTINGS}
    return {
        setting: list(value) if isinstance(value, tuple) else value
        for setting, value in values.items()
        if value is not None and value is not False and value != ()
    }


def parse_size(text: str, where: str) -> int:
    """Return the bytes that ``100M``, ``1.5Gi`` or ``4096`` mean; see :func:`swarm.core.sizes.size_of`.

    Raises:
        ConfigError: it is no size, 0, or more than any computer has.
    """
    size = size_of(text)
    if not 1 <= size <= SIZE_MAX:
        raise ConfigError(f"{where} is {text!r}, which is no size; write for example 500M or 2G")
    return int(size)


def parse_address(text: str, where: str) -> Address:
    """Return the address that ``host``, ``host:port``, ``::1`` or ``[::1]:port`` means; port 7117 by default.

    Raises:
        ConfigError: it is no address.
    """
    stripped = text.strip()
    name, port = stripped, str(PORT_DEFAULT)
    if stripped.startswith("["):
        name, bracket, rest = stripped[1:].partition("]")
        if not bracket or (rest and not rest.startswith(":")):
            raise ConfigError(f"{where} is {text!r}, which is no address; write [IPv6]:port")
        port = rest[1:] if rest else port
    elif stripped.count(":") == 1:
        name, port = stripped.split(":")
    if not name or any(letter.isspace() or letter == "/" for letter in name):
        raise ConfigError(f"{where} is {text!r}, which is no address; write host:port")
    if not port.isdecimal() or not 1 <= int(port) <= 65535:
        raise ConfigError(f"{where} is {text!r}: {port!r} is no port (1 to 65535)")
    return (name, int(port))


def _add_options(source: _Source, options: DaemonOptions) -> None:
    for setting, value in _given(options).items():
        source.values[setting] = (value, "--" + setting.replace("_", "-"))


def _add_environment(source: _Source, environment: Mapping[str, str]) -> None:
    for setting in _SETTINGS:
        variable = f"SWARM_{setting.upper()}"
        text = environment.get(variable, "")
        if not text:
            continue
        if setting in _SWITCHES:
            if text.lower() not in ("0", "1", "true", "false"):
                raise ConfigError(f"{variable} is {text!r}; write 1 or 0")
            source.add(setting, text.lower() in ("1", "true"), variable)
        elif setting in _LISTS:
            source.add(setting, [item.strip() for item in text.split(",") if item.strip()], variable)
        else:
            source.add(setting, text, variable)


def _add_file(source: _Source, file: Path) -> None:
    try:
        file.stat()
    except FileNotFoundError:
        return
    except OSError:
        pass  # reading it says what is wrong
    values = parse_toml(read_text(file), str(file))
    check_spellings(values, str(file))
    for key, value in values.items():
        setting = key.replace("-", "_")
        if setting in ("policy", "limits") and not isinstance(value, dict):
            raise ConfigError(f"{key} in {file} is {excerpt(value)}; it must be a table, [{key}]")
        if isinstance(value, dict) and setting not in ("executors", "trusted_keys"):
            check_spellings(value, f"[{key}] in {file}")
        if _add_table(source, key, value, file):
            continue
        if setting not in _SETTINGS:
            known = ", ".join(
                [
                    name.replace("_", "-")
                    for name in (*_SETTINGS, "executors", "limits", "maintenance", "policy", "trusted_keys")
                ]
            )
            raise ConfigError(f"{file} sets {excerpt(key)}, which is unknown; known are {known}")
        source.add(setting, value, f"{key} in {file}")


def _add_table(source: _Source, key: str, value: Any, file: Path) -> bool:
    """Take one of the tables of the file; return False if the key names none."""
    setting, where = key.replace("-", "_"), f"[{key}] in {file}"
    if setting == "marcopolo" and isinstance(value, dict):
        is_enabled, source.marcopolo = marcopolo_settings(value, where)
        source.add(setting, is_enabled, f"enabled of {where}")
    elif setting == "executors":
        source.executors = executor_settings(value, f"{key} in {file}")
    elif setting == "trusted_keys":
        source.trusted_keys = _trusted_keys(value, where)
    elif setting == "maintenance":
        source.maintenance = maintenance_settings(value, where)
        if UPGRADE in value:  # another spelling of the option
            source.add("allow_upgrades", source.maintenance.pop(UPGRADE, None) is not None, where)
    elif setting == "policy":
        source.policy = (value, where)
    elif setting == "limits":
        source.limits = (value, where)
    else:
        return False
    return True


def _trusted_keys(table: object, where: str) -> tuple[str, ...]:
    if not isinstance(table, dict):
        raise ConfigError(f'{where} must be a table of lines NAME = "PUBLIC KEY", not {excerpt(table)}')
    if not 1 <= len(table) <= TRUSTED_COUNT_MAX:  # deleting the last key must not open the node to everybody
        raise ConfigError(
            f"{where} has {len(table)} keys; list 1 to {TRUSTED_COUNT_MAX}, or remove it to run any work"
        )
    for name, key in table.items():
        if not isinstance(key, str) or not re.fullmatch(r"[0-9a-fA-F]{64}", key.strip()):
            raise ConfigError(  # without the value, which may be a private key
                f"{excerpt(name)} of {where} is not a public key; write the 64 hexadecimal digits that "
                "`swarm key sign-with` prints"
            )
    return tuple(sorted({key.strip().lower() for key in table.values()}))


def _name(source: _Source) -> str:
    default = re.sub(r"[^A-Za-z0-9._-]", "-", host.host_name()).strip("-._") or "node"
    name, where = source.text("name", default[:NAME_SIZE_MAX])
    if len(name) > NAME_SIZE_MAX or not _NAME.fullmatch(name):
        raise ConfigError(
            f"{where} is {name!r}; a name has letters, digits, '.', '_' and '-', at most {NAME_SIZE_MAX}"
        )
    return name


def _port(source: _Source) -> int | None:
    text, where = source.text("port", "")
    if not text:
        return None
    if not text.isdecimal() or int(text) > 65535:
        raise ConfigError(f"{where} is {text!r}; a port is a number from 1 to 65535, or 0 for any free one")
    return int(text)


def _peers(source: _Source) -> tuple[Address, ...]:
    texts, where = source.texts("peer")
    if len(texts) > PEER_COUNT_MAX:
        raise ConfigError(f"{where} names {len(texts)} addresses; at most {PEER_COUNT_MAX} are tried")
    return tuple([parse_address(text, where) for text in texts])


def _preset(source: _Source) -> str:
    preset, where = source.text("preset", PRESETS[0])
    if preset not in PRESETS:
        raise ConfigError(
            f"{where} is {preset!r}; there are {', '.join(PRESETS)} (docs/operations/networks.md)"
        )
    return preset


def _quorum(source: _Source) -> str:
    quorum, where = source.text("quorum", "")
    if quorum and quorum not in QUORUMS:
        raise ConfigError(
            f"{where} is {quorum!r}; a mesh is {' or '.join(QUORUMS)} (docs/operations/nodes.md)"
        )
    return quorum


def _cores(source: _Source, memory_bytes: int) -> float:
    text, where = source.text("cores", "")
    if not text:  # on a small machine fewer than there are, so that tasks do not fight for memory
        return min(host.cores_default(), float(max(1, memory_bytes // MEMORY_PER_CORE)))
    try:
        cores = float(text)
    except ValueError:
        cores = -1.0
    if not 0 <= cores <= 4096:
        raise ConfigError(f"{where} is {text!r}; write how many cores the mesh may use, for example 2 or 0.5")
    return cores


def _size(source: _Source, setting: str, default: int, read: Callable[[str, str], int] = parse_size) -> int:
    text, where = source.text(setting, "")
    if not text:
        return default
    size = read(text, where)
    if size < SIZE_MIN:
        raise ConfigError(f"{where} is {text!r}, which is {size} bytes; write for example 500M or 2G")
    return size


def _tags(source: _Source) -> tuple[str, ...]:
    words, where = source.texts("tag")
    tags = list(dict.fromkeys([tag_of(word, where) for word in words]))
    for tag in tags:
        if len(tag.encode()) > TAG_SIZE_MAX:
            raise ConfigError(f"{where} has {excerpt(tag)}; a tag has at most {TAG_SIZE_MAX} bytes")
    tags += [f"{EXECUTOR_TAG}{name}" for name in source.executors]
    if len(tags) > TAG_COUNT_MAX:
        raise ConfigError(
            f"{where or 'executors'} has {len(tags)} tags with those of external executors; at most "
            f"{TAG_COUNT_MAX} are allowed"
        )
    return tuple(sorted(tags))


def _resources(source: _Source, environment: Mapping[str, str]) -> Resources:
    words, where = source.texts("resource")
    found = resources_of(words, where)
    has_pins = environment.get("GPIOZERO_PIN_FACTORY", "swarm").lower() != "swarm"
    if has_pins and not any([name.startswith(PIN_PREFIX) for name, _ in found]):
        found = resources_of({**dict(found), f"{PIN_PREFIX}0..27": 1}, where)
    count = dict(found).get(GPU, 0)
    visible = [word for word in environment.get(CUDA_VARIABLE, "").split(",") if word]
    if visible and count > len(visible):
        raise ConfigError(
            f"{where} has {count:g} {GPU}, but {CUDA_VARIABLE}={','.join(visible)} lets this node use "
            f"{len(visible)}; two tasks would get the same one"
        )
    return found


def _task_disk_default(store: Path) -> int:
    """Return half of what is free where the store is, without the store."""
    return max(bound_of(_existing(store), HALF, store_size(store)), SIZE_MIN)


def _disk_size(store: Path, text: str, where: str) -> int:
    """Return the bytes that a size means, or ``10%`` of the whole disk with the store."""
    if not text.endswith("%"):
        return parse_size(text, where)
    number = text[:-1].strip()
    if not number.replace(".", "", 1).isdecimal() or not 0 < float(number) <= 100:
        raise ConfigError(f"{where} is {text!r}; a share of the disk is above 0% and at most 100%")
    try:
        return max(int(shutil.disk_usage(_existing(store)).total * float(number) / 100), SIZE_MIN)
    except OSError as error:
        raise ConfigError(f"{where} is {text!r} of a disk of unknown size ({error}); write a size") from None


def _existing(place: Path) -> Path:
    while not place.exists() and place != place.parent:
        place = place.parent
    return place


def daemon_environment(home: Home, limits: Limits, executors: Mapping[str, list[str]]) -> dict[str, str]:
    """Return the variables that executors get besides those that they inherit: the homes for clients.

    The commands of own executors are in it for the fork server, which takes them out again.
    """
    return {
        "SWARM_HOME": str(home.guests if limits.sandbox == ISOLATED else home.root),
        GUESTS_VARIABLE: str(home.guests),
        FOLDERS_VARIABLE: str(home.root.absolute() / FOLDERS),
        COMMANDS_VARIABLE: to_json(dict(executors)),
    }


def signing_environment(home: Home, settings: Settings) -> dict[str, str]:
    """Return the variables that tell executors whose work to run, and their tasks what to sign with.

    Tasks sign only where all of them were verified: elsewhere any member could have anything signed.
    """
    may_sign = settings.trusted_keys and settings.limits.sandbox != ISOLATED  # isolated ones cannot read it
    key = signing_key_path(home) if may_sign else None
    return {TRUSTED_KEYS_VARIABLE: " ".join(settings.trusted_keys), SIGNING_KEY_VARIABLE: str(key or "")}
