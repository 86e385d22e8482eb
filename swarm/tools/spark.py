"""A real standalone Spark for one program, on reserved cores.

The head runs Spark's master and the real `spark-submit` with the driver; every node runs a worker.
"""

from __future__ import annotations

import contextlib
import importlib.metadata
import importlib.util
import os
import re
import secrets
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from swarm.client.mesh import Mesh
from swarm.core.errors import ConfigError, SwarmError
from swarm.reservations import unreserved
from swarm.tools.agents import NodeLost, Stream
from swarm.tools.allocation import Allocation, Input, Untraceable, allocate
from swarm.tools.commands import run_command
from swarm.tools.programs import find_program, install_line, output_of, write_script
from swarm.tools.spark_tables import LOG_SETTING, Tables, logging_of_commits
from swarm.tools.survey import Site, Unfit, describe, survey
from swarm.trees.walk import absolute

MIB: Final = 1024 * 1024
MEMORY_MIN_MIB: Final = 900
"""Of a node: Spark refuses an executor of less than 450 MiB, and the worker and Python come on top."""
START_S: Final = 300.0
_DEPLOY: Final = "org.apache.spark.deploy"
_LOGGING: Final = """rootLogger.level = warn
rootLogger.appenderRef.console.ref = console
appender.console.type = Console
appender.console.name = console
appender.console.target = SYSTEM_ERR
appender.console.layout.type = PatternLayout
appender.console.layout.pattern = %p %c{1}: %m%n%ex
logger.native.name = org.apache.hadoop.util.NativeCodeLoader
logger.native.level = error
"""


def spark_submit(
    mesh: Mesh, nodes: Sequence[Mapping[str, Any]], words: Sequence[str], say: Callable[[str], object]
) -> int:
    """Run `spark-submit WORDS` on a new Spark of the free cores of some nodes, and return its exit code.

    Raises:
        SwarmError: no node is fit, one was lost, or a table that the program wrote lacks parts.
    """
    words = _relative(words)
    sites, unfit = survey(mesh, nodes, _probe)
    sites = [site for site in sites if site.node["slots"] >= 1]
    if not sites:
        raise SwarmError(f"no node can run Spark: {describe(unfit) or 'none has a whole core'}")
    if unfit:
        say(f"left out {describe(unfit)}")
    free = {key: int(amounts["cpus"]) for key, amounts in unreserved(mesh).items()}
    sites.sort(key=lambda site: -(site.node["memory"] or 0))  # the head has the driver as well
    bundles = [
        {"cpus": free[site.node["id"]], "node": site.node["id"]}
        for site in sites
        if free.get(site.node["id"])
    ]
    bundles = bundles or [{"cpus": int(site.node["slots"]), "node": site.node["id"]} for site in sites]
    given = Input()

    def attempt(is_traced: bool) -> int:
        with allocate(mesh, sites, bundles, "PACK", say, words, is_traced) as allocation:
            names = ", ".join([member.site.node["name"] for member in allocation.members])
            cores = sum([member.cores for member in allocation.members])
            say(f"starting {sites[0].kind}: {cores} cores of {names}, with the driver on the first")
            return _run_program(allocation, words, cores, given, say)

    try:
        return attempt(is_traced=True)
    except Untraceable as obstacle:
        if not given.keep():
            raise SwarmError(f"{obstacle}, so the run must start again; give its input as a file") from None
        say(f"starting again without merging appends, as {obstacle}")
        return attempt(is_traced=False)


def _run_program(
    allocation: Allocation, words: list[str], cores: int, given: Input, say: Callable[[str], object]
) -> int:
    log = f"swarm-spark-{secrets.token_hex(8)}.log"
    tables = Tables(allocation, log, say)
    if len(allocation.members) > 1:
        say(
            "files that Spark reads or writes must be on storage that all of these nodes see at the same path"
        )

    def fetch(report: Callable[[str], object]) -> None:
        with contextlib.suppress(NodeLost):
            allocation.stop()
        with contextlib.suppress(NodeLost):  # fetching says so
            if reason := tables.withdraw_incomplete():
                report(reason)
        with tables.naming_stray_parts():
            allocation.fetch(kept=tables.withdrawn)  # their old parts stay here

    try:
        code = allocation.run(_start(allocation, words, cores, log), given)
    except (SwarmError, KeyboardInterrupt):
        with contextlib.suppress(SwarmError):
            fetch(say)
        raise
    reasons: list[str] = []
    fetch(reasons.append)
    if reasons:
        raise SwarmError(reasons[0])
    return code


def _relative(words: Sequence[str]) -> list[str]:
    """Return the arguments with the program, the first that looks like one, relative to the sent folder."""
    for index, word in enumerate(words):
        if word.partition("=")[0] in ("--master", "--deploy-mode", "--remote"):
            raise ConfigError(f"--jvm starts a Spark of its own; leave out {word}")
        is_value = index > 0 and words[index - 1] in ("--py-files", "--files", "--jars", "--conf", "-c")
        if word.endswith((".py", ".jar")) and not word.startswith("-") and not is_value:
            path = absolute(word)
            if not path.is_file():
                raise ConfigError(f"there is no program {word!r}")
            if not path.is_relative_to(Path.cwd()):
                raise ConfigError(
                    f"{word} is outside the current folder, and only that is sent; cd {path.parent}"
                )
            return [*words[:index], str(path.relative_to(Path.cwd())), *words[index + 1 :]]
    raise ConfigError("name the program to run, as in `swarm spark-submit --jvm program.py`")


def _probe() -> tuple[str, dict[str, Any]]:
    spec = importlib.util.find_spec("pyspark")
    if spec is None or spec.origin is None:
        raise Unfit("pyspark is not installed; run `pip install pyspark` with the node's Python")
    version = importlib.metadata.version("pyspark")
    java = f"{os.environ['JAVA_HOME']}/bin/java" if os.environ.get("JAVA_HOME") else find_program("java")
    found = re.search(r'version "(?:1\.)?(\d+)', output_of(java or "java", "-version") or "")
    needed = 17 if int(version.partition(".")[0]) >= 4 else 8
    if not found or int(found[1]) < needed:
        has = f"Java {found[1]} is too old" if found else "Java is not installed"
        raise Unfit(f"{has}; run `{install_line('openjdk-17-jre-headless')}` there")
    memory_mib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // MIB
    if memory_mib < MEMORY_MIN_MIB:
        raise Unfit(
            f"it has {memory_mib} MiB of memory, and Spark needs {MEMORY_MIN_MIB}; leave out --jvm to use it"
        )
    python = f"{sys.version_info.major}.{sys.version_info.minor}"
    return f"Spark {version} with Python {python}", {"home": str(Path(spec.origin).parent)}


def _start(allocation: Allocation, words: list[str], cores: int, log: str) -> Stream:
    """Start the master, then the workers and the driver; return the driver's stream."""
    head = allocation.members[0]
    address = head.site.address
    port = head.agent.open(_free_port, address).result()
    memory_mib = [
        max(MEMORY_MIN_MIB, (member.site.node["memory"] or 0) // MIB) for member in allocation.members
    ]
    settings = {
        "spark.master": f"spark://{address}:{port}",
        # Whoever reaches an open Spark can run code on it.
        "spark.authenticate": "true",
        "spark.authenticate.secret": secrets.token_hex(),
        "spark.master.rest.enabled": "false",
        "spark.ui.enabled": "false",
        "spark.ui.killEnabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.cores.max": str(cores),
        "spark.executor.memory": f"{min(1024, max(512, min(memory_mib) // 3))}m",
        "spark.sql.shuffle.partitions": str(4 * cores),
        LOG_SETTING: log,
    }
    place = ["--host", address, "--port", str(port), "--webui-port", "0"]
    master = head.agent.open(_run, head.site, settings, ["spark-class", f"{_DEPLOY}.master.Master", *place])
    allocation.start_daemon(head, "Spark's master", master)
    # A worker that comes too early tries again only after ten seconds.
    waiting = head.agent.open(_wait_for_port, address, port)
    while not waiting.closed.wait(0.1):
        if master.closed.is_set():
            raise SwarmError(f"Spark's master on {head.site.node['name']} has exited with {master.result()}")
    waiting.result()
    for member, memory in zip(allocation.members, memory_mib, strict=True):
        worker = [
            "spark-class",
            f"{_DEPLOY}.worker.Worker",
            "--host",
            member.site.address,
            "--webui-port",
            "0",
        ]
        worker += ["--cores", str(member.cores), "--memory", f"{memory}m", settings["spark.master"]]
        allocation.start_daemon(
            member, "Spark's worker", member.agent.open(_run, member.site, settings, worker)
        )
    return head.agent.open(_run, head.site, settings, ["spark-submit", *words])


def _run(stream: Stream, site: Site, settings: dict[str, str], words: list[str]) -> int:
    """In an agent: run one of Spark's scripts, with its files outside the folder that goes back."""
    own = Path(tempfile.mkdtemp())
    (own / "spark-defaults.conf").write_text("".join([f"{key} {value}\n" for key, value in settings.items()]))
    log = settings.get(LOG_SETTING)
    (own / "log4j2.properties").write_text(_LOGGING + (logging_of_commits(log) if log else ""))
    # The driver tells the executors which Python to run, so its name must be valid on every node.
    write_script(own / "swarm-python", 'exec "$SWARM_SPARK_PYTHON" "$@"\n')
    variables = {
        "PATH": os.pathsep.join([str(own), *os.get_exec_path()]),
        "PYSPARK_PYTHON": "swarm-python",
        "PYSPARK_DRIVER_PYTHON": sys.executable,
        "SWARM_SPARK_PYTHON": sys.executable,
        "SPARK_HOME": site.facts["home"],
        "SPARK_CONF_DIR": str(own),
        "SPARK_LOCAL_DIRS": str(own),
        "SPARK_WORKER_DIR": str(own),
        "SPARK_LOCAL_IP": site.address,
        "SPARK_LOCAL_HOSTNAME": site.address,
        "SPARK_DAEMON_MEMORY": "256m",
        "SPARK_DAEMON_JAVA_OPTS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    }
    return run_command(stream, ["bash", f"{site.facts['home']}/bin/{words[0]}", *words[1:]], variables)


def _free_port(_stream: Stream, address: str) -> int:
    with socket.create_server((address, 0)) as server:
        return int(server.getsockname()[1])


def _wait_for_port(stream: Stream, address: str, port: int) -> None:
    deadline = time.monotonic() + START_S
    while not stream.closed.wait(0.1):
        with contextlib.suppress(OSError), socket.create_connection((address, port), 1.0):
            return
        if time.monotonic() > deadline:
            raise SwarmError(f"Spark's master has not started within {START_S:.0f} s")
