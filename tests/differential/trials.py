"""Runs generated programs on a household, first plainly and then under swarm, and shrinks the wrong ones."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import signal
import subprocess
import time
from collections import defaultdict
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path

import psutil

from swarm.client.views.job_model import JobModel
from swarm.exec.ipc.step_orders import CHECK_NAME, MERGE_NAME
from tests.differential import oracle, scripts
from tests.differential.faults import (
    AFTERWARDS,
    AT_SCRIPTS,
    CTRL_C,
    DURATION_S,
    FAULTS,
    leader_of,
    scripts_on_one_board,
    strike,
)
from tests.differential.files import Files, move_in
from tests.differential.parts import SECRET_VARIABLE
from tests.differential.programs import GROUP
from tests.differential.runners import COMMANDS, MENDED, OVER_FILES
from tests.mesh_processes import wait_for

HANG_S = 180.0
LINGER_S = 30.0
AT_ONCE = 3
ENDED = ("done", "failed", "cancelled")


def _until(look, seconds):
    end = time.monotonic() + seconds
    while not (value := look()) and time.monotonic() < end:
        time.sleep(0.2)
    return value


def _described(process):
    parents = [f"{parent.name()} ({parent.status()})" for parent in process.parents()[:3]]
    return f"{' '.join(process.cmdline())} ({process.status()}), below {', '.join(parents)}"


def _processes_of(name):
    """Return by process id the commands on any machine that have a program's name, or run in its folder."""
    found = {}
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError, psutil.Error):
            command = (folder / "cmdline").read_bytes()
            is_named = (folder / "comm").read_text().startswith(("swarm-exec", "swarm-files"))
            if is_named or b"executor_main(" in command:  # on the Mac, processes keep their names
                continue  # a node keeps idle executors for later work
            if name in str((folder / "cwd").readlink()) or name.encode() in command:
                found[int(folder.name)] = _described(psutil.Process(int(folder.name)))
    return found


class Trial:
    """One program. Making it runs the program locally; without an outcome, start and finish it.

    Attributes:
        outcome, reasons: the oracle's.
        ran: the run under swarm.
        strikes: the faults that it has met.
        nodes: the names of those whose work was accepted, if its run was right.
        reruns: the `scripts.unaffected_reruns` of an edited graph that has met no fault, else None.
        causes: if it has any, why swarm says that the tasks of its graphs were not reused.
    """

    def __init__(self, house, program):
        self.program, self.files = program, Files(house, program)
        self._house, self._command = house, COMMANDS[program.command]
        self._job = self._errors = ""
        self.strikes, self._edited_at, self.nodes = [], 0.0, set()
        self.reruns = None
        self.causes = []
        self._began = time.monotonic()
        self.files.reset()
        self._before = self.files.states()
        if program.edit:
            with self._before_edit():
                self._end(self._type(self._local_line()))
        self._local = self._end(self._type(self._local_line()))
        self.outcome = None
        if self._local.code != 0:  # such as a pool that forks while another thread holds a lock
            self.outcome, self.reasons = oracle.INVALID, [f"exit code {self._local.code}"]
            self.ran, self.seconds = self._local, time.monotonic() - self._began
            self.files.remove()
            return
        self.files.reset()
        self.files.give_owners()
        self._owners = self.files.owners_states()

    @contextlib.contextmanager
    def _before_edit(self):
        subprocess.run(["sh", "-ec", self.program.edit.before], cwd=self.files.project, check=True)
        yield
        time.sleep(0.02)  # make compares times, which the kernel rounds
        subprocess.run(["sh", "-ec", self.program.edit.line], cwd=self.files.project, check=True)

    def _local_line(self):
        if self._command.driver:
            return "env NAP=0 " + ("make -k -j3" if self._command.is_pool else "sh -e local.sh")
        if self._command.name == "map":
            return f"sh -ec 'for i in $(seq 0 {self.program.count - 1}); do {self.files.call} $i 0; done'"
        return f"{self.files.call} 0"

    def line(self):
        """Return the command with swarm. Calls sleep to meet the fault, and to make a map spread."""
        command, program, script = self._command, self.program, self.files.script
        added = [f"--with {folder}" for folder in self.files.added]
        added += ["--timeline"] * command.is_pool
        nap = 0.6 if program.command in ("map", OVER_FILES) else 0.01
        if program.fault not in ("", AFTERWARDS):
            nap = {"loop": 0.4, "resumed": 0.4, "dask": 0.1, "each": 2}.get(program.runner, 1)
        if command.builds_tasks:
            nap = (0.01, 4, 9)[min(len(program.faults), 2)]
        if command.driver:
            interpreter = "sh" if command.driver.endswith(".sh") else "python"
            start = ["swarm", command.words, *added] if command.words else [interpreter]
            return " ".join([*start, "-k -j" if command.is_pool else command.driver])
        ends = {
            "python": f"{command.flags} {script} {nap}",
            "map": f"--range 0-{program.count - 1} -- {self.files.call} {{}} {nap}",
            "submit": f"{script} -- {nap}",
        }
        if program.command == OVER_FILES and program.steps:
            ends["map"] = f"{' '.join(self.files.first_inputs())} -- {self.files.call} {{/.}} {nap}"
        return " ".join(["swarm", command.words, *added, *ends[command.name].split()])

    def _type(self, line):
        """Start a line as a terminal does, in a process group of its own."""
        secret = f"{SECRET_VARIABLE}={self.files.secrets[SECRET_VARIABLE]}"
        variables = f"{self._house.activate} SWARM_INTERLEAVE=1 COLOUR=green TZ=Asia/Tokyo {secret}"
        variables += f" NAP={3 if self.program.fault else int(self._command.is_checked)}"
        streams = self._streams()
        script = f"cd {self.files.project}; export {variables}; exec {line} >>{streams[0]} 2>>{streams[1]}"
        return self._house.client.spawn("env", "--default-signal=INT", "setsid", "sh", "-ec", script)

    def _streams(self):
        # Not in a folder of PYTHONPATH, where any new file makes steps run again.
        return [self._house.client.folder / f".host/tmp/{self.files.name}.{name}" for name in ("out", "err")]

    def _end(self, process):
        try:
            code = process.wait(HANG_S)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            code = None
        process.communicate()
        output, errors = (path.read_bytes() for path in self._streams())
        for path in self._streams():
            path.unlink()
        return oracle.Run(code, output, errors.decode(errors="replace"), self.files.states())

    def run_draft(self):
        """Run its first version under swarm, if it has one, and edit that."""
        source, draft = self.files.source, self.program.draft
        if self.program.command == MENDED:
            first_version = self.files.first_draft(f"{source}    mistyped()\n", has_other_inputs=True)
        elif draft:
            for final, first in [(draft.final, draft.first), *draft.others]:
                assert final in source
                source = source.replace(final, first)
            first_version = self.files.first_draft(source, draft.has_other_inputs, draft.files)
        elif self.program.edit:
            first_version = self._before_edit()
        else:
            return
        with first_version:
            self._errors = self._end(self._type(self.line().replace(" --detach", ""))).errors
        self._edited_at = time.time()

    def start(self):
        """Start it under swarm."""
        line = self.line()
        if self._errors and self._command.name == "submit":
            line = f"swarm retry --update {''.join(re.findall(r'job ([a-z2-7]{16})', self._errors)[-1:])}"
            line += " --detach" * self._command.is_detached
        elif self._errors and self._command.driver.endswith(".py"):
            line += " --reuse"
        self._process, self.ran = self._type(line), None
        if self._command.is_detached:
            submitted = self._end(self._process)
            if submitted.code == 0:
                self._job = submitted.output.decode().split()[-1]
                self._errors += submitted.errors
            else:
                self.ran = submitted

    def has_ended(self):
        """Return whether its work is over."""
        if not self._job:
            return self._process.poll() is not None
        rows = self._house.client.nodes[0].ask("jobs")
        return any(row["job"] == self._job and row["state"] in ("done", "failed") for row in rows)

    def has_begun(self):
        """Return whether a board has its folder, or will never get it."""
        folders = (os.walk(board.node.home.scratch) for board in self._house)
        return self.has_ended() or any(
            self.files.script in names for _, _, names in itertools.chain(*folders)
        )

    def _jobs(self):
        """Return the rows of the jobs that have its name, and of their descendants."""
        rows = wait_for(lambda: [self._house.client.nodes[0].ask("jobs")], LINGER_S, "the jobs")[0]
        own = [row for row in rows if self.files.name in row["name"]]
        for parent in own:
            own += [row for row in rows if row.get("parent") == parent["job"] and row not in own]
        return own

    def _unfinished_jobs(self):
        return [row for row in self._jobs() if row["state"] not in ENDED]

    def runs_its_script(self):
        """Return whether a node has started its script, or it has ended."""
        return self.has_ended() or any(row["tasks"]["running"] for row in self._unfinished_jobs())

    def has_finished_tasks(self):
        """Return whether its script's quick tasks have finished. Other programs need only have begun."""
        if not self._command.builds_tasks:
            return self.has_begun()
        rows = self._jobs()
        running = {row["job"] for row in rows if row["state"] not in ENDED}
        done = sum(row["tasks"]["done"] for row in rows if row.get("parent") in running)
        return self.has_ended() or done >= scripts.COUNT // 2

    def _harms_to_the_mesh(self):
        """Return a line about jobs that run for nobody, and one about tasks that ran again for nothing."""
        harms = []
        if self._command.name == "submit" and not _until(lambda: not self._unfinished_jobs(), LINGER_S):
            left = [f"{row['job']} is {row['state']}" for row in self._unfinished_jobs()]
            harms.append(f"jobs are left: {', '.join(left)}")
        if self._command.builds_tasks:
            lags_s = {board.name: board.host.identity.lag_s for board in self._house}
            runs = scripts.runs_in(self.ran.errors, lags_s)
            if self.ran.code == 0 and not runs:
                harms.append("the standard error of its tasks has not arrived")
            if self.program.lacks() and "ended without that data" in self.ran.errors:
                return harms  # results that were made without the laptop's data must not be reused
            if re.search(r"mac is left out: it needs your version of '~/", self.ran.errors):
                runs = scripts.without_runs_on("mac", runs)  # they have failed after their last line
            if self._edited_at and scripts.STYLES[self.program.runner].is_graph and not self.strikes:
                self.reruns = scripts.unaffected_reruns(self.program, runs, self._edited_at)
                self.causes = self._causes_of_reruns() if self.reruns else []
            if repeated := scripts.repeated_without_cause(self.program, runs, self.strikes, self._edited_at):
                harms.append(f"finished tasks ran again without cause: {repeated}")
        return harms

    def _causes_of_reruns(self):
        lines = []
        for row in self._jobs():
            model = JobModel(row["job"]).refresh(self._house.client.nodes[0].ask)
            tasks = defaultdict(list)
            for task, why in model.not_reused.items():
                tasks[why].append(f"{model.tasks[task].name} #{task}")
            lines += [f"{row['name']}: {', '.join(names)}: {why}" for why, names in tasks.items()]
        return lines

    def _accepted_nodes(self):
        errors, laptop = self.ran.errors, self._house.client.nodes[0]
        if self._command.is_pool:
            return set(re.findall(r"timeline of (\w+):.* s call accepted", errors))
        if self._command.builds_tasks:
            return set(re.findall(r"ran at (\w+) ", errors))
        jobs = set(re.findall(r"job ([a-z2-7]{16})", errors)[-1:])
        rows = [
            row
            for job in jobs
            for row in wait_for(partial(laptop.ask, "job", {"job": job}), LINGER_S, "the job")["tasks_detail"]
        ]
        return {
            row["node"]
            for row in rows
            if row["state"] == "done" and row["name"] not in (CHECK_NAME, MERGE_NAME)
        }

    def _follow(self):
        line = f"swarm attach {self._job}" if self._job else self.line()
        process = self._type(line) if self._job else self._process
        if self.program.fault == CTRL_C:
            _until(self.has_begun, LINGER_S)
            time.sleep(2)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGINT)
            if not (interrupted := self._end(process)).code:
                return interrupted
            self._errors += interrupted.errors
            process = self._type(line)
        return self._end(process)

    def finish(self):
        """Wait for its end, judge it, and remove its files."""
        ran, files = self.ran or self._follow(), self.files
        self.ran = ran._replace(errors=self._errors + ran.errors)
        # No second look after a clean one: an executor that is exiting has lost its command line.
        is_clean = _until(lambda: not _processes_of(files.name), LINGER_S)
        left = {} if is_clean else _processes_of(files.name)
        harms = [f"processes are left: {left}"] if left else []
        for pid in left:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        harms += self._harms_to_the_mesh()
        harms += [f"of the owners, {line}" for line in oracle.changes(self._owners, files.owners_states())]
        if self._command.name == "make" and ran.code == 0 and self._end(self._type("make -q")).code:
            harms.append("a plain make finds more to do")
        if leaked := files.leaked():
            harms.append(f"secrets have reached a board: {', '.join(leaked)}")
        self.outcome, self.reasons = oracle.judge(self.program, self._before, self._local, self.ran, harms)
        if self.outcome in (oracle.WITH_NODES, oracle.AT_HOME):
            self.nodes = self._accepted_nodes()
        self.seconds = time.monotonic() - self._began
        files.remove()
        return self

    def report(self):
        """Return the program, what is wrong with its run, and the command that repeats it."""
        again = f"make differential ARGS=\"'{self.program}'\""
        parts = [
            self.files.source,
            self.files.pipeline.get(self._command.driver, ""),
            f"$ {self.line()}",
            self.ran.errors[-12_000:],
            *[f"{struck}" for struck in self.strikes],
            *self.reasons,
            *self.causes,
            f"Repeat it: {again}",
        ]
        return "\n".join(parts)


def _run_alone(house, program):
    trial = Trial(house, program)
    if trial.outcome is None:
        trial.run_draft()
        trial.start()
        trial.finish()
    return trial


def _run_with_faults(house, programs, faults):
    with ThreadPoolExecutor(GROUP) as threads:
        made = list(threads.map(lambda program: Trial(house, program), programs))
        trials = [one for one in made if one.outcome is None]
        list(threads.map(Trial.run_draft, trials))
        if faults[0] in AT_SCRIPTS:
            with scripts_on_one_board(house, is_leader=faults[0] == "script-leader"):
                list(threads.map(Trial.start, trials))
                _until(lambda: all(map(Trial.runs_its_script, trials)), LINGER_S)
        else:
            list(threads.map(Trial.start, trials))
        if faults == [AFTERWARDS]:
            _until(lambda: all(map(Trial.has_ended, trials)), HANG_S)
            time.sleep(DURATION_S)  # for replication
            with FAULTS[AFTERWARDS](house):
                list(threads.map(Trial.finish, trials))
        else:
            has_scripts = any(COMMANDS[program.command].builds_tasks for program in programs)
            if has_scripts:
                _until(lambda: all(map(Trial.has_finished_tasks, trials)), LINGER_S)
            else:
                _until(lambda: 2 * sum(map(Trial.has_begun, trials)) >= len(trials), LINGER_S)
            for fault in faults:
                time.sleep(scripts.SETTLED_S + 0.5 if has_scripts else 3)
                struck = strike(house, fault)
                for trial in trials:
                    trial.strikes.append(struck)
            list(threads.map(Trial.finish, trials))
    leader_of(house)
    return made


def run_all(house, programs):
    """Yield a finished trial for each program. Neighbours that meet the same fault meet it together."""
    move_in(house)
    for faults, group in itertools.groupby(programs, lambda program: program.faults):
        waiting = iter(group)
        while faults and (some := list(itertools.islice(waiting, GROUP))):
            yield from _run_with_faults(house, some, faults)
        with ThreadPoolExecutor(AT_ONCE) as threads:
            running = set()
            while running := running | {
                threads.submit(_run_alone, house, one)
                for one in itertools.islice(waiting, AT_ONCE - len(running))
            }:
                done, running = wait(running, return_when=FIRST_COMPLETED)
                yield from (one.result() for one in done)


def shrink(house, trial):
    """Return the trial of the simplest program that is still wrong."""
    for program in trial.program.simpler():
        (simpler,) = run_all(house, [program])
        if simpler.outcome == oracle.WRONG:
            return shrink(house, simpler)
    return trial
