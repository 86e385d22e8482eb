"""Starts, finds and ends the processes and actors of one session."""

from __future__ import annotations

import atexit
import contextlib
import inspect
import time
from collections.abc import Callable, Mapping
from types import MethodType
from typing import Any, Final, final

from swarm.client.errors import Refused
from swarm.client.jobs.graphs import new_job
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.notices.unretrieved import UnretrievedErrors
from swarm.client.jobs.reruns import caller
from swarm.client.processes.calls import CRASH
from swarm.client.processes.errors import NameTaken, NoCapacity, UnknownActor
from swarm.client.processes.handles import ActorHandle, Interface, methods_of
from swarm.client.processes.mailbox import Site
from swarm.client.processes.options import ProcessOptions
from swarm.client.processes.pids import Pid, pid_bytes
from swarm.client.processes.process import ASK_S, OUTPUT_S, OpenMesh, Process, ask
from swarm.client.processes.running import run_process
from swarm.client.processes.serving import async_methods, serve_actor
from swarm.client.specs.options import changed
from swarm.client.specs.signatures import check_call
from swarm.core.errors import ConfigError, ConnectionLost
from swarm.core.ids import short
from swarm.serialization.serialize import function_name
from swarm.wire import processes as words
from swarm.wire.channel_frames import REPLIES

ASYNC_CONCURRENCY: Final = 1000
CLOSE_S: Final = 5.0
_PAUSE_S: Final = 0.02


def _is_command(row: Mapping[str, Any]) -> bool:
    """Return whether a process belongs to a service or a schedule."""
    return words.is_command(row.get("namespace"), row.get("meta"))


@final
class Spawner:
    """Does the work of the methods of `Mesh` about processes and actors, which document it."""

    def __init__(self, mesh: OpenMesh, site: Site) -> None:
        self._mesh, self.site = mesh, site
        self._followed: dict[bytes, Process] = {}
        self._jobs: dict[bytes, ClientJob] = {}  # started here, and not ended
        self._unasked: dict[bytes, ClientJob] = {}  # actors whose failure would go unnoticed

    def spawn(
        self,
        chosen: Mapping[str, Any],
        function: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        must_fit_now: bool = False,
    ) -> Process:
        """Start a process; with `must_fit_now`, only if a node has room for it."""
        if not callable(function):
            raise TypeError(f"{function!r} is not callable; spawn(function, *args) takes a function first")
        options = ProcessOptions(chosen, is_actor=False)
        check_call(function, args, kwargs)
        self.site.mailbox().post.announce()
        job = self._new_job(options, {"kind": "process", "class": function_name(function)})
        process = self._start(job, options, function, args, kwargs)
        if must_fit_now and process.pid.bytes == job.job:
            row = process.wait_for(
                lambda row: row["state"] != words.WAITING or not row.get("has_room", True), None
            )
            if row["state"] == words.WAITING:
                process.kill()
                asked = f"{options.task.cpus:g} cores and {options.task.memory_bytes} bytes of memory"
                raise NoCapacity(f"no node has {asked} free now; spawn() waits until one has")
        return process

    def actor(
        self, chosen: Mapping[str, Any], kind: type, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> ActorHandle:
        """Start an actor."""
        if not isinstance(kind, type):
            raise TypeError(f"{kind!r} is no class; actor(Class, *args) takes a class and makes the instance")
        options = ProcessOptions(chosen, is_actor=True)
        try:
            check_call(MethodType(inspect.getattr_static(kind, "__init__"), kind), args, kwargs)
        except TypeError as error:
            raise TypeError(f"{kind.__name__}.{error}") from None
        concurrency = options.max_concurrency or (ASYNC_CONCURRENCY if async_methods(kind) else 1)
        interface = Interface(kind.__name__, methods_of(kind), options.call_retries, concurrency)
        job = self._new_job(options, {"kind": "actor", "class": kind.__name__, "calls": list(interface)})
        handle = ActorHandle(Pid(job.job), interface, self.site.mailbox())
        holder = self._start(job, options, serve_actor, (handle, concurrency, kind, *args), kwargs)
        if holder.pid.bytes != job.job:
            return self.get_actor(options.name, options.namespace)
        self._unasked[job.job] = job
        return handle

    def get_actor(self, name: str, namespace: str) -> ActorHandle:
        """Return the handle of the living actor with a name."""
        if not name or not isinstance(name, str):
            raise ConfigError(f"the name of an actor is a text that is not empty, not {name!r}")
        row = self._find(name, namespace, may_be_pid=False)
        if row.get("kind") != "actor":
            raise UnknownActor(f"{name!r} names a process and no actor; use mesh.process({name!r})")
        return ActorHandle(Pid(row["id"]), row["calls"], self.site.mailbox())

    def process(self, which: object, namespace: str) -> Process:
        """Return the process with a pid or a name."""
        pid = self._find(which, namespace)["id"] if isinstance(which, str) else pid_bytes(which)
        self._unasked.pop(pid, None)
        if pid not in self._followed:
            self._find(Pid(pid), "")
        return self._follow(pid)

    def kill(self, which: object, namespace: str, restart: bool) -> None:
        """End a process or an actor; with `restart`, as a crash would."""
        process, post = self.process(which, namespace), self.site.mailbox().post
        process.wait_heard()
        if not restart:
            process.kill()
        elif not isinstance(which, ActorHandle) and _is_command(process.look()):  # it has no mailbox
            for op in ("suspend", "continue"):
                ask(self._mesh, op, {"job": process.pid.bytes})
            return
        with post.lock:
            peer = post.peer(process.pid.bytes)
            if restart:
                post.write()
                post.changed.wait_for(lambda: peer.is_present or peer.fate or post.error, ASK_S)
                post.send(peer, REPLIES, CRASH, 0, [])
            post.core.on_killed(peer, restart, time.monotonic())
            post.write()

    def close(self, cancel: bool) -> None:
        """Wait for the calls to actors that end with the session, unless `cancel`; then end those."""
        jobs = self._jobs.copy().items()
        owned = {pid: job for pid, job in jobs if job.meta["session"] and "owner" not in job.meta}
        if owned and not cancel:
            mailbox = self.site.mailbox()
            with mailbox.post.changed:
                mailbox.post.changed.wait_for(lambda: not owned.keys() & mailbox.caller.busy.keys())
        atexit.unregister(self.wait_for_output)
        self.wait_for_output()
        self._jobs.clear()
        unretrieved = UnretrievedErrors(fails_program=True)
        while self._unasked:
            pid, job = self._unasked.popitem()
            if job.failures and not cancel and pid not in self.site.mailbox().caller.known_failures:
                unretrieved.add(0, next(iter(job.failures.values())))
                unretrieved.forget(0)
        with contextlib.suppress(ConnectionLost, TimeoutError):  # the mesh ends them soon without a client
            for job in owned.values():
                self._cancel(job)
        self.site.close(is_patient=not cancel)

    def wait_for_output(self) -> None:
        """Wait until what processes printed before their last messages to this session has been shown."""
        deadline = time.monotonic() + OUTPUT_S
        for process in self._followed.copy().values():
            process.wait_heard(deadline)

    def _cancel(self, job: ClientJob) -> None:
        """Cancel a job of this session, which may not have reached the leader yet; TimeoutError soon."""
        give_up_at = time.monotonic() + CLOSE_S
        while not job.is_finished():
            try:
                self._mesh.call("cancel", {"job": job.job}, CLOSE_S)
                break
            except Refused:
                if time.monotonic() > give_up_at:
                    raise TimeoutError from None
                time.sleep(_PAUSE_S)

    def _new_job(self, options: ProcessOptions, about: dict[str, object]) -> ClientJob:
        about |= {"name": options.name or None, "namespace": options.namespace, "meta": options.meta}
        about |= {"max_restarts": options.max_restarts, "created": time.time()}
        about["parent"] = self.site.mailbox().pid.bytes
        more = {**({} if options.is_detached else caller()), words.META_KEY: about}
        if options.owner and not options.is_detached:
            more.pop("caller", None)
            more["owner"] = options.owner
        name = options.name or str(about["class"])
        job = new_job(self._mesh, name, is_session=not options.is_detached, on_error="fail", more=more)
        if options.is_detached:
            job.builder.files.leave_folder()
        if not (options.is_detached and options.task.environment):  # as services have, with their files
            job.builder.setup.use_environment(self._mesh.process_environment(options.is_detached))
        if options.is_detached and job.builder.setup.following is not None:
            job.builder.setup.following.may_leave = True
        return job

    def _start(
        self,
        job: ClientJob,
        options: ProcessOptions,
        function: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> Process:
        """Submit the job of a process and return it; or another one that has its name."""
        parent, name = self.site.mailbox().pid, str(job.meta["name"])
        job.builder.brings_foreign = True
        _ = job.builder.add_call(run_process, (parent, function, *args), kwargs, options.task, name)
        signer = job.builder.signer
        asked = options.task if signer is None else changed(options.task, signer=signer.key.id)
        question = {"pid": job.job, "options": asked.to_wire(), "name": options.name}
        answer = ask(self._mesh, words.ADMIT, {**question, "namespace": options.namespace})
        holder = bytes(answer["holder"])
        if holder != job.job and not options.gets_existing:
            cure = "stop it, choose another name, or add get_if_exists=True"
            raise NameTaken(f"the name {options.name!r} is taken by {short(holder)}; {cure}")
        if answer["unfit"]:
            raise NoCapacity(f"no node can ever run {name!r}: {answer['unfit']}")
        if holder != job.job:
            return self._follow(holder)
        job.is_complete = True
        self._jobs[job.job] = job
        process = self._new_process(job)
        self._mesh.start_job(job)
        if options.is_detached or options.owner:
            self._mesh.wait_accepted(job)  # from here on it does not need this program
        return process

    def _follow(self, pid: bytes) -> Process:
        process = self._followed.get(pid)
        if process is None:
            job = ClientJob(pid, {}, self._mesh)
            process = self._new_process(job)
            self._mesh.follow_job(job)
        return process

    def _new_process(self, job: ClientJob) -> Process:
        if not self._followed:  # a program need not close its mesh
            atexit.unregister(self.wait_for_output)
            atexit.register(self.wait_for_output)
        process = self._followed[job.job] = Process(self._mesh, job, self.site)
        job.on_change.append(self._on_change)
        return process

    def _on_change(self, job: ClientJob) -> None:
        if job.is_finished():
            self._followed.pop(job.job, None)
            self._jobs.pop(job.job, None)
            if not job.failures:
                self._unasked.pop(job.job, None)

    def _find(self, which: object, namespace: str, may_be_pid: bool = True) -> dict[str, Any]:
        """Return the row of a process by its name, its pid, or the beginning of that.

        Raises:
            UnknownActor: there is none.
        """
        is_text = isinstance(which, str)
        question: dict[str, object] = {"name": which, "namespace": namespace} if is_text else {}
        if not is_text or (may_be_pid and len(str(which)) >= words.PREFIX_MIN):
            question["pid"] = which if is_text else pid_bytes(which)
        while True:
            row = dict(ask(self._mesh, words.FIND, question))
            if "pid" in row or row["state"] not in (*words.LIVING, words.UNKNOWN):
                return row
            if row["state"] != words.WAITING:
                where = f" in namespace {namespace!r}" if namespace else ""
                what = f"is named {which!r}{where}" if is_text else f"has the pid {which}"
                raise UnknownActor(f"no living actor or process {what}; see `swarm actors`")
            time.sleep(_PAUSE_S)  # its job is on the way to the leader
