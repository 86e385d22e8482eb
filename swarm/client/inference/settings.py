"""The settings of the user's shell that follow work: the time zone, and the variables that it names."""

from __future__ import annotations

import contextlib
import functools
import os
import pickle
import re
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final, final

from swarm.client.console.stderr import say, say_once
from swarm.client.inference.variables import OF_THIS_COMPUTER, function_in, users_variables, word_for
from swarm.client.specs.allowed_misses import allows_missing
from swarm.client.specs.parts import Data
from swarm.client.specs.sent_code import sources_of
from swarm.core.errors import ConfigError
from swarm.core.ids import short
from swarm.exec.ipc.environment import described
from swarm.exec.ipc.submitter import (
    SUBMITTER_VARIABLE,
    Submitter,
    inherited_shell,
    parse_submitter,
    this_shell,
)
from swarm.exec.ipc.time_zones import is_utc, zone_variables
from swarm.exec.ipc.variables import NODE_ID_VARIABLE, NODE_VARIABLE
from swarm.formats.secrets import looks_secret
from swarm.wire.messages import ENCODING_BUFFERS, ENCODING_PICKLE

if TYPE_CHECKING:
    from swarm.client.inference.secret_file import SecretFile

_OF_LOGIN_OR_HARDWARE: Final = (
    r"(SSH_|DBUS_|SUDO_|PIP_|UV_|SSL_CERT_|PROCESSOR_).*|.*(_NUM_THREADS|_VISIBLE_DEVICES|_PROXY|_proxy|_CA_BUNDLE)"
    r"|USER|USERNAME|USERPROFILE|LOGNAME|OLDPWD|SHLVL|TERM|(WAYLAND_)?DISPLAY|LANG|LC_CTYPE|OS|TZ|TZDIR"
    r"|(LOCAL)?APPDATA|NUMBER_OF_PROCESSORS"
)
_SCRIPT: Final = re.compile(rb"(?<![\w./+-])[\w.+-][\w./+-]{0,200}\.(?:py|sh|bash|[rR]|pl|rb|js|lua|jl)\b")
"""The relative path of a script that the code may start."""
_END_BYTES: Final = 256 * 1024
"""So much of each end of a large pickle is searched."""
_SEEN_MAX: Final = 1024


@final
class Settings:
    """Collects the variables that the work of a session names. Later tasks get them too.

    Args:
        is_mesh_utc: whether all nodes use UTC. If this computer does too, no zone is sent.
        local_nodes: returns the ids of those on this computer.

    Attributes:
        given: names that the user sends in another way.
        withheld: names that the work uses, and that only the nodes of this computer get.
        unsent: the options that would send the files which the work names, and which stay here.
        submitter: the variables of `swarm.exec.ipc.submitter`; to be set before the first task.
        cure: how the user sends a secret, with ``{0}`` for its name.
    """

    def __init__(
        self, is_mesh_utc: Callable[[], bool], local_nodes: Callable[[], list[bytes]] = list
    ) -> None:
        self._local_nodes = local_nodes
        self._variables: dict[str, str] = {}
        self.cure = 'connect with environment={{"env_vars": {{"{0}": os.environ["{0}"]}}}}'
        self.given: set[str] = set()
        self.submitter: dict[str, str] = {}
        self._is_mesh_utc = is_mesh_utc
        self._zone: dict[str, str] = {}
        self._names: list[str] = []
        self._words: dict[str, bytes] = {}  # that stand for each variable
        self._named: set[str] = set()
        self.withheld: set[str] = set()
        self._inherited_secrets = inherited_shell().secret_names
        self._seen: set[bytes] = set()
        self.unsent: list[str] = []
        self._secrets: dict[str, str] = {}
        self._files: list[SecretFile] = []  # earlier tasks may still need the earlier ones
        self._applied: dict[tuple[bytes, bool], bytes] = {}
        self._applied_with = self._variables

    def note(self, environment: bytes, texts: Iterable[bytes], values: Iterable[object] = ()) -> None:
        """Search what a task is made of.

        Args:
            environment: the task's; its modules are searched, and its own variables take precedence.
            texts: source code, command lines or pickles.
            values: its function and inputs.

        Raises:
            ConfigError: it calls a function of the shell that may not leave this computer.
        """
        if len(os.environ) != len(self._names) or len(self._seen) > _SEEN_MAX:
            self._names, self._seen = list(os.environ), set()
            self._words = {name: os.fsencode(word_for(name)) for name in self._names if _is_portable(name)}
        texts = list(texts)
        for value in values:
            if isinstance(value, Data) and value.key not in self._seen and _is_code(value):
                self._seen.add(value.key)
                is_short = len(value.data) < _END_BYTES
                has_word = is_short and any([word in value.data for word in self._words.values()])
                texts.append(_without_opcodes(value.data) if has_word else value.data)
        if environment and environment not in self._seen:
            self._seen.add(environment)
            texts += sources_of(environment).values()
        text = b"\0".join([one[:_END_BYTES] + one[_END_BYTES:][-_END_BYTES:] for one in texts])
        # On a node the variables have been chosen, and looking for files would count as a use of them.
        if (scripts := set(_SCRIPT.findall(text)) - self._seen) and NODE_VARIABLE not in os.environ:
            from swarm.trees.scripts import script_texts  # most programs start no script

            self._seen |= scripts
            text = b"\0".join([text, *script_texts(sorted(map(os.fsdecode, scripts)))])
        if text:
            self._search(text, environment, set())
            for name in sorted(self.withheld.union(self._inherited_secrets)):
                if _is_in(os.environ.get(name, ""), text):
                    cure = "to keep it here, look it up inside the function"
                    say_once(f"a task holds the value of {name}, so the nodes get that; {cure}")
        if not self._zone and not (is_utc() and self._is_mesh_utc()):
            self._zone = self._variables = zone_variables()

    def _search(self, text: bytes, environment: bytes, searched: set[str]) -> None:
        """Collect the variables and exported functions that a text names, and those that these name."""
        for name in [name for name, word in self._words.items() if word in text and _is_named(word, text)]:
            value, function = os.environ.get(name, ""), function_in(name)
            if function and name not in self.given and looks_secret(name, value) and b"bash" in text:
                cure = self.cure.format(name)
                raise ConfigError(f"the shell function {function} seems to hold a secret; to send it, {cure}")
            if self.may_send(name, value, environment, text):
                self._named = self._named | {name}
            if function and name not in searched:
                searched.add(name)
                self._search(b"bash " + os.fsencode(value), environment, searched)

    def current(self) -> dict[str, str]:
        """Return the variables that are sent: the same object for as long as they stay the same."""
        if self.withheld and self._secrets != (secrets := self._secret_values()):
            self._secrets = secrets
            self._variables = self._variables.copy()
        if self._named or self.submitter:
            now = {name: os.environ[name] for name in sorted(self._named) if name in os.environ} | self._zone
            now |= self.submitter
            self._variables = self._variables if now == self._variables else now
        return self._variables

    def applied(self, environment: bytes, is_named: bool = False) -> bytes:
        """Return an environment with the settings. A job that `is_named` is the same on any computer."""
        if not (self._variables or environment):
            return environment
        if self._applied_with is not self._variables:
            self._applied_with = self._variables
            self._applied.clear()
        if (environment, is_named) not in self._applied:
            self._applied[environment, is_named] = self._with_settings(environment, is_named)
        return self._applied[environment, is_named]

    def _with_settings(self, environment: bytes, is_named: bool) -> bytes:
        from swarm.client.specs.environments import with_variables  # most programs need no environment

        own = described(environment).variables
        kept = self._zone if "TZ" in own else {}
        more = {name: text for name, text in self._variables.items() if name not in own and name not in kept}
        if (text := (own | more).get(SUBMITTER_VARIABLE)) and not is_named:
            more |= self._completed(parse_submitter(text)).variables()
        return with_variables(environment, more, self) if more else environment

    def _completed(self, shell: Submitter) -> Submitter:
        """Return a submitter with what work needs to move home. That of plain futures has only a umask."""
        if shell.locale is None and NODE_VARIABLE not in os.environ:
            shell = this_shell(list(map(short, self._local_nodes())))._replace(
                umask=shell.umask, is_reviewed=shell.is_reviewed, may_repeat=shell.may_repeat
            )
        is_on_laptop = NODE_VARIABLE not in os.environ
        names = watched_variables() if is_on_laptop else shell.variable_names
        shell = shell._replace(
            is_judged=True,
            allows_missing=shell.allows_missing or allows_missing(),
            variable_names=sorted({*names, *(() if allows_missing() else self._secrets)}),
            unsent=[*self.unsent, *[f"--env {name}" for name in self._secrets]]
            if self.submitter
            else shell.unsent,
        )
        if self._secrets and shell.home and (is_on_laptop or os.environ.get(NODE_ID_VARIABLE) in shell.home):
            from swarm.client.inference.secret_file import SecretFile  # most work names no secret

            self._files.append(file := SecretFile(self._secrets))
            shell = shell._replace(
                secret_names=list(self._secrets), secret_file=file.path, secret_version=file.version
            )
        return shell

    def _secret_values(self) -> dict[str, str]:
        return {name: os.environ[name] for name in sorted(self.withheld) if name in os.environ}

    def may_send(self, name: str, value: str, environment: bytes = b"", text: bytes = b"") -> bool:
        """Return whether a variable may leave unasked; if not, say so once, unless the task has it anyway."""
        is_text = not re.search("[\ud800-\udfff]", name + value)
        if is_text and not looks_secret(name, value):
            return True
        is_given = name in self.given or (environment and name in described(environment).variables)
        is_news = not (is_given or name in self.withheld)
        if is_news:
            self.withheld.add(name)
        if is_news and not _is_in(value, text):
            why = (
                f"it looks like a secret); to send it, {self.cure.format(name)}"
                if is_text
                else "it is not UTF-8)"
            )
            say(f"swarm: not sending the variable {name} ({why}\n")
        return False


def watched_variables() -> list[str]:
    """Return the names of those that work must not do without, unless the user accepts that."""
    return [] if allows_missing() else list(filter(_is_portable, users_variables()))


@functools.lru_cache(1024)
def _is_portable(name: str) -> bool:
    if function_in(name):
        return True
    return name.isidentifier() and not re.fullmatch(f"{OF_THIS_COMPUTER}|{_OF_LOGIN_OR_HARDWARE}", name)


def _is_in(secret: str, text: bytes) -> bool:
    return len(secret) >= 8 and os.fsencode(secret) in text  # a shorter one turns up by chance


def _is_code(value: Data) -> bool:
    return value.encoding in (ENCODING_PICKLE, ENCODING_BUFFERS) or value.data.startswith(b"#!")


def _without_opcodes(data: bytes) -> bytes:
    """Return the texts and bytes in a pickle, whose opcodes may spell a short name; other data as it is."""
    import pickletools  # most programs name no variable

    with contextlib.suppress(ValueError):
        found = [argument for _, argument, _ in pickletools.genops(data)] if data[:1] == pickle.PROTO else []
        texts = [text.encode(errors="surrogatepass") for text in found if isinstance(text, str)]
        texts += [_without_opcodes(inner) for inner in found if isinstance(inner, bytes)]
        return b"\0".join(texts) or data
    return data


def _is_named(word: bytes, text: bytes) -> bool:
    """Pickles and bytecode put a length before a text, and any byte after it."""
    if bytes([len(word) % 256]) + word in text:
        return True
    return bool(re.search(rb"%b(?<!\w%b)(?!\w)" % (re.escape(word), re.escape(word)), text))
