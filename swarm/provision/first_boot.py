"""Adding the install script to what a Raspberry Pi runs at its first boot, and keeping all that is there.

Raspberry Pi OS 13 reads cloud-init's ``user-data``. Version 12 runs ``firstrun.sh`` when ``cmdline.txt``
names it. Raspberry Pi Imager writes its settings into either.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any, Final

from swarm.core.errors import ConfigError

FOLDER: Final = "swarm"
"""On the boot partition."""

_MARK: Final = f"/{FOLDER}/install.py"
_HOOK: Final = (
    f"for d in /boot/firmware /boot; do if [ -f $d{_MARK} ]; "
    f"then python3 $d{_MARK}{{}} >$d/{FOLDER}/install.log 2>&1; fi; done"
)
_RUN: Final = (
    "systemd.run=/boot/firmware/firstrun.sh systemd.run_success_action=reboot "
    "systemd.unit=kernel-command-line.target"
)
_FIRSTRUN: Final = """#!/bin/bash
rm -f /boot/firmware/firstrun.sh
sed -i 's| systemd\\.run=.*kernel-command-line\\.target||' /boot/firmware/cmdline.txt
exit 0
"""


def hooks(read: Callable[[str], bytes | None]) -> dict[str, bytes]:
    """Return the files of a boot partition that start the install script, as they must become.

    Args:
        read: returns a file of the partition, or None.

    Raises:
        ConfigError: what is there cannot be merged with.
    """
    found = {name: read(name) for name in ("cmdline.txt", "firstrun.sh", "user-data")}
    texts = {name: data.decode(errors="surrogateescape") for name, data in found.items() if data is not None}
    run = re.search(r"systemd\.run=(\S+)", texts["cmdline.txt"])
    if run and run[1].endswith("/firstrun.sh") and "firstrun.sh" in texts:
        changed = {"firstrun.sh": _in_script(texts["firstrun.sh"], " --later")}
    elif "user-data" in texts:
        changed = {"user-data": _in_user_data(texts["user-data"])}
    elif run or "firstrun.sh" in texts:
        raise ConfigError(
            "cmdline.txt and firstrun.sh on the card do not belong together; write the card again"
        )
    else:
        first, newline, rest = re.split(r"(\r?\n|\Z)", texts["cmdline.txt"], maxsplit=1)
        changed = {
            "firstrun.sh": _in_script(_FIRSTRUN, " --later"),
            "cmdline.txt": f"{first.rstrip()} {_RUN}{newline}{rest}",
        }
    return {name: text.encode(errors="surrogateescape") for name, text in changed.items()}


def _in_script(text: str, option: str) -> str:
    """Return a shell script with the hook before its end: where it deletes itself, or exits."""
    if _MARK in text:
        return text
    end = re.search(r"^(rm .*firstrun\.sh|exit\b)", text, re.MULTILINE)
    before, after = (text[: end.start()], text[end.start() :]) if end else (text.rstrip("\n") + "\n", "")
    return f"{before}{_HOOK.format(option)}\n{after}"


def _in_user_data(text: str) -> str:
    """Return cloud-init's file with the hook as its last command. Comments stay where that is possible."""
    if re.match(r"#!.*\b(ba|da)?sh\b", text):
        return _in_script(text, "")
    text = text.removeprefix("\ufeff") if text.strip() else "#cloud-config\n"
    if not text.lstrip().startswith("#cloud-config"):
        raise ConfigError("user-data on the card does not begin with #cloud-config; add that line")
    try:
        import yaml
    except ImportError:
        raise ConfigError("merging with user-data on the card needs PyYAML: `pip install pyyaml`") from None
    try:
        settings = yaml.safe_load(text) or {}
    except yaml.YAMLError as error:
        raise ConfigError(
            f"user-data on the card is not valid YAML: {' '.join(str(error).split())}"
        ) from None
    # Without a user, Lite waits at the console for ever, and runcmd with it.
    has_user = isinstance(settings, dict) and (settings.get("user") or settings.get("users"))
    key, hook = ("runcmd", _HOOK.format("")) if has_user else ("bootcmd", _HOOK.format(" --early"))
    if not isinstance(settings, dict) or not all(
        isinstance(settings.get(name) or [], list) for name in ("runcmd", "bootcmd")
    ):
        raise ConfigError("user-data on the card must be a mapping, with lists as its runcmd and bootcmd")
    commands = settings.get(key) or []
    if hook in commands:
        return text
    wanted = {**settings, key: [*commands, hook]}
    edited = _with_command(text, key, json.dumps(hook))
    try:
        is_right = yaml.safe_load(edited) == wanted
    except yaml.YAMLError:
        is_right = False
    options: dict[str, Any] = {"sort_keys": False, "allow_unicode": True}
    return edited if is_right else f"#cloud-config\n{yaml.safe_dump(wanted, **options)}"


def _with_command(text: str, key: str, command: str) -> str:
    """Return the text with one more item in a list of the usual layout; the caller checks the result."""
    newline = "\r\n" if "\r\n" in text else "\n"
    text = text if text.endswith("\n") else text + newline
    block = re.search(rf"^{key}:.*\n((?:[ #-].*\n|\r?\n)*)", text, re.MULTILINE)
    if block is None:
        return f"{text}{key}:{newline}  - {command}{newline}"
    item = re.search(r"^ *(?=-)", block[1], re.MULTILINE)
    return f"{text[: block.end()]}{item[0] if item else '  '}- {command}{newline}{text[block.end() :]}"
