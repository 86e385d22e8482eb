"""Reading a streamparse project on the client, and collecting what its nodes need.

Only streamparse's topology language is used. Its own loader imports `pkg_resources`, which setuptools
has removed.
"""

from __future__ import annotations

import importlib.util
import json
import math
import os
import re
import shutil
import sys
import traceback
from pathlib import Path
from typing import Any, Final

from swarm.compat.storm import topology as model
from swarm.compat.storm.topology import Component, Input, Topology
from swarm.errors import ConfigError

_HOOK: Final = r"(?m)^def ((?:pre|post)_submit)\([^)]*\).*?:(.*\n?(?:[ \t].*\n?|\n)*)"
_SENT: Final = ("streamparse", "pystorm", "simplejson", "six", "thriftpy2", "ply", "ijson")
"""What `import streamparse` loads. All of it works without compiled code; the rest serves only `sparse`."""
_SENT_LINE: Final = re.compile(
    r"(streamparse|pystorm)\s*($|[\[<>=!~;@])|.*#egg=(streamparse|pystorm)$", re.IGNORECASE
)
_PATH_LINE: Final = re.compile(r"(-r|--requirement|-c|--constraint|-f|--find-links)[\s=]*(\S.*)")
_LOCAL_LINE: Final = re.compile(
    r"(-e\s*|--editable[\s=]+|)(\.[^\[;]*|[^\[;]*(?:/|\.whl|\.gz|\.zip)[^\[;]*)(.*)"
)
_GROUPINGS: Final = ("shuffle", "fields", "all", "direct", "none", "local_or_shuffle")
_COUNTS: Final = (model.SPOUT_PENDING, model.BOLT_PENDING, model.WORKERS)
_DURATIONS: Final = (model.MESSAGE_TIMEOUT, model.SUBPROCESS_TIMEOUT, model.TICK_PERIOD)


class Project:
    """The project around a topology's file.

    Args:
        path: such as ``topologies/wordcount.py``.
        stage: the entry of ``envs`` in config.json; needed if there are several.

    Raises:
        ConfigError: the file, ``src`` or the entry is missing, or config.json is malformed.
    """

    def __init__(self, path: Path, stage: str = "") -> None:
        if not path.is_file():
            raise ConfigError(f"{path} is no file; name a topology, such as topologies/wordcount.py")
        self._path = path = path.resolve()
        root = next((folder for folder in path.parents[:3] if (folder / "src").is_dir()), None)
        if root is None:
            raise ConfigError(f"{path.parent.parent} has no folder src; put the spouts and bolts there")
        self._root, file = root, root / "config.json"
        try:
            self._config = dict(json.loads(file.read_bytes())) if file.exists() else {}
            stages = {name: dict(entry) for name, entry in self._config.get("envs", {}).items()}
        except (OSError, ValueError, TypeError, AttributeError) as error:
            raise ConfigError(f"cannot read {file}: {error}") from None
        if stages and (stage not in stages if stage else len(stages) > 1):
            fault = f"no environment {stage!r}" if stage else "several environments"
            raise ConfigError(f"{file} has {fault}; choose one of {', '.join(stages)} with --environment")
        self._stage = stage or next(iter(stages), "")
        self._has_components = False
        self._settings = stages.get(self._stage, {})

    def topology(self, name: str = "", options: dict[str, Any] | None = None) -> Topology:
        """Run the file and return its topology, by default under the file's name.

        Raises:
            ConfigError: the file fails, has no topology, needs Java, or an option has a faulty value.
        """
        found, name = self._load(), name or self._path.stem
        conf = {**model.DEFAULTS, **self._settings.get("options", {})}
        if level := self._settings.get("log", {}).get("level"):
            conf["pystorm.log.level"] = str(level).lower()
        conf |= {**found.config, **(options or {})}
        conf |= {"topology.name": name, "topology.original_name": self._path.stem}
        conf = _checked(conf, "the topology")
        parts = [(key, one.spout_object, one.common) for key, one in found.thrift_spouts.items()]
        parts += [(key, one.bolt_object, one.common) for key, one in found.thrift_bolts.items()]
        return Topology(name, {part[0]: self._component(*part, conf) for part in parts}, conf)

    def hooks(self) -> list[str]:
        """Return the functions that streamparse would call around a submission, as ``file: name``."""
        files = [path for path in (self._root / "tasks.py", self._root / "fabfile.py") if path.is_file()]
        return [
            f"{path.name}: {name}"
            for path in files
            for name, body in re.findall(_HOOK, path.read_text(errors="replace"))
            if re.sub(r'(?s)""".*?"""|#[^\n]*|\bpass\b', "", body).strip()  # a new project has empty ones
        ]

    def environment(self, folder: Path) -> dict[str, Any]:
        """Return the environment for the nodes; part of it is put into an empty folder."""
        libraries = folder / model.LIBRARIES
        libraries.mkdir()
        for name in _SENT:
            spec = importlib.util.find_spec(name)
            if spec and spec.origin and spec.submodule_search_locations:
                # simplejson's small extension is used where it fits, and ignored elsewhere.
                native = () if name == "simplejson" else ("*.so", "*.pyd", "*.c", "*.h", "*.pyx", "*.pxd")
                ignore = shutil.ignore_patterns("__pycache__", "tests", "bootstrap", *native)
                shutil.copytree(Path(spec.origin).parent, libraries / name, ignore=ignore)
            elif spec and spec.origin:
                shutil.copy(spec.origin, libraries)
        with (libraries / "thriftpy2/_compat.py").open("a") as file:
            file.write("\nCYTHON = False\n")
        if self._has_components:
            shutil.copy(self._path, libraries)
        listed = self._root / self._config.get("virtualenv_specs", "virtualenvs") / f"{self._path.stem}.txt"
        return {
            "working_dir": str(self._root / "src"),
            "py_modules": [str(libraries)],
            "requirements": _requirements(listed, self._root) if listed.exists() else [],
        }

    def _load(self) -> Any:
        if importlib.util.find_spec("streamparse") is None:
            raise ConfigError("reading a topology needs streamparse: pip install 'swarm-mesh[storm]'")
        path, before = self._path, sys.path[:]
        sys.path[:0] = [str(self._root / "src"), str(path.parent)]
        names: dict[str, Any] = {"__name__": path.stem, "__file__": str(path)}
        try:
            exec(compile(path.read_bytes(), path, "exec", dont_inherit=True), names)  # noqa: S102
        except Exception as error:  # noqa: BLE001 - the user's code
            frames = traceback.extract_tb(error.__traceback__)
            own = [frame for frame in frames if Path(frame.filename).is_relative_to(self._root)]
            where = f"{own[-1].filename}, line {own[-1].lineno}" if own else path
            is_missing = isinstance(error, ModuleNotFoundError)
            cure = "; this computer needs the project's requirements too" if is_missing else ""
            raise ConfigError(f"{where}: {type(error).__name__}: {error}{cure}") from None
        finally:
            sys.path[:] = before
        classes = [one for one in names.values() if isinstance(one, type)]
        # The file is sent only if it defines components, since its name may be that of a module in src.
        imported = list(vars(sys.modules[path.stem]).values()) if path.stem in sys.modules else []
        own_classes = [one for one in classes if one.__module__ == path.stem and one not in imported]
        self._has_components = any(hasattr(one, "spec") for one in own_classes)
        found = [one for one in classes if getattr(one, "thrift_spouts", None)]
        if not found:
            raise ConfigError(f"{path} defines no subclass of streamparse.Topology")
        return next((one for one in found if one in own_classes), found[0])

    def _component(self, name: str, program: Any, common: Any, shared: dict[str, Any]) -> Component:
        if program.shell is None:
            raise ConfigError(f"{name!r} is a Java component, which cannot run here; use a multilang one")
        count = common.parallelism_hint
        if isinstance(count, dict):
            if self._stage not in count:
                raise ConfigError(
                    f"{name!r} has no parallelism for the environment {self._stage!r}; "
                    f"choose one of {', '.join(count)} with --environment"
                )
            count = count[self._stage]
        command, serializer = program.shell.execution_command, "json"
        if command == model.PYTHON_RUNNER:
            serializer = self._settings.get("serializer", self._config.get("serializer")) or "json"
        if serializer not in ("json", "msgpack"):
            raise ConfigError(f"config.json has the serializer {serializer!r}; use json or msgpack")
        return Component(
            name,
            command,
            program.shell.script,
            serializer,
            count,
            {stream: list(info.output_fields) for stream, info in common.streams.items()},
            tuple(_input(name, stream, grouping) for stream, grouping in common.inputs.items()),
            _checked({**shared, **json.loads(common.json_conf)}, repr(name)),
        )


def _input(bolt: str, stream: Any, grouping: Any) -> Input:
    for kind in _GROUPINGS:
        if getattr(grouping, kind) is not None:
            return Input(stream.componentId, stream.streamId, kind.upper(), tuple(grouping.fields or ()))
    raise ConfigError(f"{bolt!r} has a custom grouping, which needs Java; use a fields or direct grouping")


def _checked(conf: dict[str, Any], owner: str) -> dict[str, Any]:
    """Return options as JSON gives them back, with the defaults in place of null."""
    try:
        conf = dict(json.loads(json.dumps(conf)))
    except (TypeError, ValueError) as error:
        raise ConfigError(f"the options of {owner} must be JSON values: {error}") from None
    conf |= {key: value for key, value in model.DEFAULTS.items() if conf.get(key) is None}
    for key in (*_COUNTS, *_DURATIONS):
        value = conf.get(key)
        kinds, word = ((int,), "whole number") if key in _COUNTS else ((int, float), "number of seconds")
        if value is not None and not (type(value) in kinds and 0 < value < math.inf):
            raise ConfigError(f"{key} of {owner} is {value!r}; give a positive {word}")
    return conf


def _requirements(path: Path, root: Path, including: tuple[Path, ...] = ()) -> list[str]:
    """Return the lines of a requirements file and of those it includes, without the libraries we send.

    What pip looks for in the current folder is found in the project's root, where `sparse` would run.
    """
    try:
        text = path.read_text(encoding="utf-8-sig").replace("\\\n", " ")
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigError(f"cannot read the requirements {path}: {error}") from None
    lines, including = [], (*including, path.resolve())
    for whole in text.splitlines():
        line = re.sub(r"(^|\s)#.*", "", whole).strip()
        found = _PATH_LINE.fullmatch(line)
        if found and "://" not in line:
            other = (path.parent / found[2]).resolve()
            other = other if other.exists() or not (root / found[2]).exists() else root / found[2]
            if found[1] not in ("-r", "--requirement"):
                lines.append(f"{found[1]} {other}")
            elif other not in including:
                lines += _requirements(other, root, including)
        elif line and not _SENT_LINE.match(line):
            local = _LOCAL_LINE.fullmatch(line)
            is_own = local and os.path.exists(root / local[2].strip())  # noqa: PTH110 - however long
            lines.append(f"{local[1]}{root / local[2]}{local[3]}" if local and is_own else line)
    return lines
