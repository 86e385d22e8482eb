"""Rain programs that check their own results. Each takes a client and a folder, and runs on any cluster."""

from __future__ import annotations

import datetime
import gzip
import io
import os
import tarfile
import time
from pathlib import Path

import pytest

import tests.rain_clusters  # noqa: F401 - for `rain`

# isort: split
from rain.client import (
    Input,
    InputDir,
    Output,
    OutputDir,
    Program,
    RainException,
    RainWarning,
    Task,
    TaskException,
    blob,
    directory,
    pickled,
    remote,
    rpc,
    tasks,
)
from rain.client.session import get_active_session

TaskState, ObjectState = rpc.common.TaskState, rpc.common.DataObjectState
PROGRAMS = []


def program(function):
    PROGRAMS.append(function)
    return function


def fetched(session, *made):
    """Submit, and return the bytes of all outputs of some tasks."""
    for task in made:
        task.keep_outputs()
    session.submit()
    return [instance.get_bytes() for task in made for instance in task.fetch_outputs()]


def failure(client, build):
    """Return the message with which the tasks that a function builds fail."""
    with client.new_session() as session:
        build()
        session.submit()
        with pytest.raises(TaskException) as raised:
            session.wait_all()
    return str(raised.value)


def tree(folder):
    return {
        str(path.relative_to(folder)): path.read_bytes() if path.is_file() else None
        for path in folder.rglob("*")
    }


def gate(path):
    """Return a task that ends when a file exists."""
    return tasks.Execute(f"until [ -e {path} ]; do sleep 0.02; done", shell=True, stdout=True)


@program
def session_stack(client, _folder):
    with pytest.raises(RainException, match="No active session"):
        get_active_session()
    default, outer = client.new_session(default=True), client.new_session("outer")
    assert default.session_id != outer.session_id
    with outer.bind_only():
        with client.new_session() as inner, outer.bind_only():
            assert get_active_session() is outer
        assert (get_active_session(), inner.active) == (outer, False)
    assert get_active_session() is default
    with outer:
        outer.wait_all()
    with pytest.raises(RainException, match="closed"), outer:
        pass
    default.close()
    with pytest.raises(RainException, match="No active session"):
        blob("nowhere")


@program
def states_move_on_request(client, _folder):
    with client.new_session() as session:
        joined = tasks.Concat([blob("Hello "), blob("world!")])
        slept = tasks.Sleep(joined, 0.05)
        slept.output.keep()
        assert (session.task_count, session.dataobj_count, slept.state) == (2, 4, None)
        with pytest.raises(RainException, match="not submitted"):
            slept.wait()
        session.submit()
        assert (session.task_count, session.dataobj_count) == (0, 0)
        assert slept.output.fetch().get_bytes() == b"Hello world!"
        assert (joined.state, joined.info) == (TaskState.notAssigned, None)
        assert joined.output.state == ObjectState.unfinished
        session.update([joined, joined.output, slept, slept.output])
        assert (joined.state, slept.output.state) == (TaskState.finished, "finished")
        assert (joined.output.state, joined.output.info.size) == (ObjectState.removed, 12)
        before = vars(slept.info)
        slept.update()
        assert vars(slept.info) == before


@program
def several_submits(client, _folder):
    with client.new_session() as session:
        chains = [blob(str(number)) for number in range(30)]
        for letter in "abc":
            suffix = blob(letter)
            for _ in range(4):
                chains = [tasks.Concat([chain, suffix]).output for chain in chains]
            for chain in chains:
                chain.keep()
            session.submit()
        assert [chain.fetch().get_str() for chain in chains] == [f"{n}aaaabbbbcccc" for n in range(30)]
        dropped = tasks.Concat([suffix]).output
        session.submit()
        tasks.Concat([dropped])
        with pytest.raises(RainException, match=f"{dropped.id}.*not kept"):
            session.submit()


@program
def constants_are_used_again_without_keep(client, folder):
    (folder / "constant").mkdir()
    (folder / "constant" / "a").write_text("a")
    with client.new_session() as session:
        small, large, tree = blob("s"), blob(b"l" * 500_000), directory(folder / "constant")
        session.submit()
        for _ in range(2):
            joined = tasks.Concat([small, large, tasks.SliceDirectory(tree, "a")])
            assert fetched(session, joined) == [b"s" + b"l" * 500_000 + b"a"]


@program
def waiting_for_some(client, folder):
    with client.new_session() as session:
        quick = tasks.Sleep(blob("x"), 0.01)
        held = tasks.Execute(f"until [ -e {folder}/go ]; do sleep 0.02; done", shell=True, stdin=quick)
        session.submit()
        assert session.wait_some([held, quick]) == ([quick], [])
        quick.output.wait()
        held.update()
        assert quick.output.state == ObjectState.finished
        assert held.state in (TaskState.notAssigned, TaskState.ready, TaskState.running)
        (folder / "go").touch()
        assert session.wait_some([held]) == ([held], [])


@program
def keeping(client, _folder):
    with client.new_session() as session:
        constant = blob("a")
        kept = tasks.Concat([constant])
        session.keep_all()
        dropped = tasks.Concat([kept])
        with pytest.raises(RainException, match="not submitted"):
            kept.output.fetch()
        session.submit()
        for wrong in (dropped.output.keep, dropped.output.fetch, dropped.output.unkeep):
            with pytest.raises(RainException, match=r"keep|kept"):
                wrong()
        assert (constant.fetch().load(), kept.output.fetch().get_str()) == ("a", "a")
        kept.unkeep_outputs()
        assert not kept.output.is_kept()
        with pytest.raises(RainException, match="without keep flag"):
            kept.output.fetch()


@program
def large_fetch(client, _folder):
    parts = [bytes([number]) * 4_700_000 for number in range(6)]
    with client.new_session() as session:
        assert fetched(session, tasks.Concat([blob(part) for part in parts])) == [b"".join(parts)]


@program
def a_failure_ends_its_session_only(client, _folder):
    @remote(name="the faulty one")
    def faulty(ctx):
        ctx.debug("step {} of {count}", 1, count=2)
        raise ValueError("no luck")

    with client.new_session() as other, client.new_session() as session:
        task = faulty()  # made here
        task.output.keep()
        follower = tasks.Concat([task])
        session.submit()
        messages = set()
        for call in (follower.wait, session.wait_all, task.output.fetch, task.output.unkeep, task.update):
            with pytest.raises(TaskException) as raised:
                call()
            messages.add(str(raised.value))
        (message,) = messages
        for part in (
            repr(task),
            'raise ValueError("no luck")',
            "faulty()  # made here",
            "Debug:\nstep 1 of 2",
        ):
            assert part in message
        with other.bind_only():
            assert fetched(other, tasks.Concat([blob("fine")])) == [b"fine"]


@program
def content_types(client, _folder):
    @remote(outputs=[Output(encode="json"), Output(encode="text-latin2"), Output(content_type="user/x")])
    def convert(ctx, first: Input(load=True), second: Input(content_type="json")):
        return [first, second.load()], "žluť", b"raw"

    with client.new_session() as session:
        task = convert(blob({"a": 1}, encode="cbor"), blob(b"[2]"))
        assert fetched(session, task) == [b'[{"a": 1}, [2]]', "žluť".encode("latin2"), b"raw"]
        assert [output.content_type for output in task.outputs] == ["json", "text-latin2", "user/x"]
        assert task.outputs[1].fetch().load() == "žluť"
    assert "Incompatible content types" in failure(client, lambda: convert(pickled(1), pickled(2)))


@program
def attributes(client, _folder):
    values = {"null": None, "no": False, "number": 1.5, "text": "ž", "list": [1, [2]], "map": {"a": {}}}

    @remote()
    def echo(ctx, data):
        time.sleep(0.1)
        ctx.debug("one")
        ctx.debug("two")
        ctx.info.user = ctx.spec.user
        result = ctx.blob("abc")
        result.info.user = {**data.spec.user, **data.info.user, "label": data.spec.label}
        return result

    with client.new_session() as session:
        source = blob("x", label="source")
        source.spec.user["from"] = "client"
        first = echo(source)
        first.spec.user.update(values)
        second = echo(first)
        session.submit()
        session.wait_all()
        client.update([first, second.output])
        assert (first.info.user, first.info.debug, first.info.error) == (values, "one\ntwo", None)
        assert (second.output.info.user, second.output.info.size) == ({"from": "client", "label": "out0"}, 3)
        assert first.info.duration >= 0.1
        assert first.info.governor.startswith("127.0.0.1:")
        assert datetime.datetime.fromisoformat(first.info.start_time) < datetime.datetime.now(datetime.UTC)


@program
def directories(client, folder):
    source = folder / "source"
    (source / "sub" / "empty").mkdir(parents=True)
    (source / "sub" / "deep").write_bytes(b"\0deep")
    (source / "large").write_bytes(os.urandom(200_000))
    with client.new_session() as session:
        built = tasks.MakeDirectory(
            {".": directory(source), "new/file": blob("new"), "copy": tasks.LoadDir(source)}
        )
        part = tasks.Sleep(tasks.SliceDirectory(built, "copy/sub/"), 0)
        tasks.Store(built, str(folder / "stored"))
        tasks.Store(tasks.Load(str(source / "large")), str(folder / "large"))
        part.output.keep()
        assert fetched(session, tasks.SliceDirectory(built, "new/file")) == [b"new"]
        session.wait_all()
        part.output.fetch().write(folder / "part")
        with tarfile.open(fileobj=io.BytesIO(part.output.fetch().get_bytes())) as archive:
            assert archive.getnames() == ["deep", "empty"]
    assert tree(folder / "part") == {"deep": b"\0deep", "empty": None}
    copied = {f"copy/{path}": data for path, data in tree(source).items()}
    assert tree(folder / "stored") == {
        **tree(source),
        **copied,
        "copy": None,
        "new": None,
        "new/file": b"new",
    }
    assert (folder / "large").read_bytes() == (source / "large").read_bytes()


@program
def failing_builtin_tasks(client, folder):
    for build, message in [
        (lambda: tasks.Load("relative"), "is not absolute"),
        (lambda: tasks.Load(str(folder / "missing")), "missing' not found"),
        (lambda: tasks.Load(str(folder)), "expects type blob, but directory is provided"),
        (lambda: tasks.Store(blob("x"), str(folder / "no" / "file")), "No such file"),
        (lambda: tasks.Concat([directory(folder)]), "Input 0 object is not blob"),
        (lambda: tasks.MakeDirectory([("../out", blob("x"))]), "leads out"),
        (lambda: tasks.SliceDirectory(directory(folder), "none"), "Path 'none' not found"),
        (lambda: tasks.Execute("echo sorry >&2; exit 7", shell=True), "exit code 7\nStderr: sorry"),
        (lambda: tasks.Execute("no-such-program"), "'no-such-program' cannot be started"),
        (lambda: tasks.Execute("true", output_paths=["result"]), "Path 'result' not found"),
        (lambda: Task([], 0, task_type="buildin/nothing"), "Unknown task type buildin/nothing"),
        (lambda: Task([], 0, task_type="nobody/home"), "Executor 'nobody' is not registered"),
    ]:
        assert message in failure(client, build)


@program
def executing(client, _folder):
    upper = Program("tr a-z A-Z", stdin="text", stdout=Output("upper", content_type="text"))
    copy = Program(["cp", "-r", InputDir("tree"), OutputDir("copy")])
    pack = Program(
        "cat a b > both", input_paths=["a", Input("second", path="b")], output_paths=["both"], shell=True
    )
    with client.new_session() as session:
        text = blob("It is\nrainy\n")
        split = tasks.Execute(["tee", Output("log")], stdout="shown", stdin=text)
        made = tasks.Execute(
            "mkdir d; ln -s ../in d/linked; echo 1 > d/own",
            input_paths=[Input("in", dataobj=text)],
            output_paths=[OutputDir("d"), "d/own"],
            shell=True,
        )
        assert split.outputs.labels == ["shown", "log"]
        assert fetched(
            session,
            tasks.Execute("echo 'a  b' c", stdout=True),
            tasks.Execute(["cat", blob("1"), blob("2"), split.outputs["log"]], stdout=True),
            tasks.Execute(["./run", "x"], input_paths=[blob("#!/bin/sh\necho $1", label="run")], stdout=True),
            upper(text=split.outputs["shown"]),
            pack(a=text, second=blob("!")),
            tasks.SliceDirectory(copy(tree=made.outputs["d"]), "linked"),
            tasks.Concat([made.outputs["d/own"]]),
        ) == [
            b"a  b c\n",
            b"12It is\nrainy\n",
            b"x\n",
            b"IT IS\nRAINY\n",
            b"It is\nrainy\n!",
            b"It is\nrainy\n",
            b"1\n",
        ]


@program
def inputs_are_read_only(client, _folder):
    def overwrite(data, write):
        given = Input("x", dataobj=data, write=write)
        return tasks.Execute("echo new > x", input_paths=[given], output_paths=["x"], shell=True)

    @remote()
    def through(ctx, data, method):
        getattr(data, method)("x")
        Path("x").write_bytes(b"new\n")
        return ctx.stage_file("x")

    for content in (b"old", b"old" * 100_000):
        with client.new_session() as session:
            source = tasks.Concat([blob(content)])
            changed = [overwrite(source, True), through(source, "write")]
            assert fetched(session, *changed, tasks.Concat([source, *changed]))[2] == content + b"new\nnew\n"
        refusal = "read-only" if os.geteuid() == 0 else "Permission denied"
        assert refusal in failure(client, lambda data=content: overwrite(blob(data), False))
        assert refusal in failure(client, lambda data=content: through(blob(data), "link"))


@program
def arguments_of_functions(client, _folder):
    class Box:
        def __init__(self, item):
            self.item = item

    @remote(auto_load=True, auto_encode="pickle", inputs={"raw": Input(load=False)})
    def collect(ctx, first, *more, raw, plain=5, **named):
        return first, more[0].item, more[1](), raw.get_bytes(), plain, named

    with client.new_session() as session:
        hidden, made = pickled(3), tasks.Sleep(blob("made"), 0)
        task = collect([pickled(1)], Box({"k": pickled(2)}), lambda: hidden, raw=blob(b"4"), other=made)
        assert task.inputs.labels == [None, "first{0}", "more[0]{0}", "more[1]{0}", "raw{0}", "other{0}"]
        with pytest.raises(TypeError, match="raw"):
            collect(1)
        with pytest.raises(RainWarning, match="blob"):
            collect("x" * 2**20, raw=1)
        fetched(session, task)
        assert task.output.fetch().load() == ([1], {"k": 2}, 3, b"4", 5, {"other": "made"})


@program
def results_of_functions(client, _folder):
    @remote(outputs=("left", "right"))
    def give(ctx, value):
        return value

    @remote
    def annotated(ctx) -> Output("answer", encode="json"):
        return {"a": 1}

    @remote(outputs=[Output("file"), OutputDir("folder")])
    def staging(ctx):
        assert not list(Path().iterdir())
        Path("d").mkdir()
        Path("d/inner").write_text("inner")
        Path("f").write_text("[1]")
        staged = ctx.stage_file("f", content_type="json"), ctx.stage_directory("d")
        assert not list(Path().iterdir())
        return staged

    with client.new_session() as session:
        remote(outputs=0)(lambda ctx: None)()
        staged, renamed = (
            staging(),
            give([1, 2], outputs=[Output("one", encode="json"), Output(encode="json")]),
        )
        staged.outputs["file"].keep()
        assert (renamed.outputs.labels, annotated().outputs.labels) == (["one", "right"], ["answer"])
        assert fetched(
            session,
            give({"right": b"r", "left": "l"}),
            give((blob("passed on"), b"")),
            renamed,
            annotated(),
            tasks.SliceDirectory(staged.outputs["folder"], "inner"),
        ) == [b"l", b"r", b"passed on", b"", b"1", b"2", b'{"a": 1}', b"inner"]
        assert staged.outputs["file"].fetch().load() == [1]
        only = remote(outputs=["a"])(give.fn)
        by_label, encoded = only({"a": "x"}), only({"a": "x"}, output=Output(encode="json"))
        assert fetched(session, by_label, encoded) == [b"x", b'{"a": "x"}']
        session.wait_all()
    for value, message in [
        ([b"1", b"2", b"3"], "should return 2 outputs, got 3"),
        ([1, 2], "Invalid result object: 1"),
        ({"left": b""}, "'right'"),
        (None, "not a sequence"),
    ]:
        assert message in failure(client, lambda value=value: give(value))


@program
def declared_content_types(client, _folder):
    @remote(outputs=[Output(content_type=name) for name in ("json", "text-latin2", "text", None)])
    def write(ctx):
        latin = ctx.blob("žluť", encode="text-latin2")
        return "[1, 2]", "žluť", latin, latin

    @remote(auto_load=True, auto_encode="json", inputs={"text": Input(content_type="text")})
    def read(ctx, values, text):
        return [*values, text]

    with client.new_session() as session:
        made = write()
        both = read([*made.outputs[:3], tasks.Sleep(made.outputs[2], 0)], made.outputs[3])
        raw = tasks.Concat([made.outputs[0]])
        fetched(session, made, both, raw)
        assert both.output.fetch().load() == [[1, 2], *["žluť"] * 4]
        assert (made.outputs[0].fetch().load(), made.outputs[0].content_type) == ([1, 2], "json")
        with pytest.raises(RainException, match=r"can't decode None.*get_bytes"):
            raw.output.fetch().load()


@program
def a_parameter_may_be_called_name(client, _folder):
    @remote()
    def greet(ctx, name="nobody"):
        return f"Hello {name}"

    with client.new_session() as session:
        shown = Program(["cat", Input("name")], stdout=True)(name=blob("file"))
        assert fetched(session, greet(name="Ada"), shown) == [b"Hello Ada", b"file"]
        assert [remote()(lambda ctx: "")(name="a").name, Program("true")(name="b").name] == ["a", "b"]


@program
def small_inputs_are_ordinary_files(client, _folder):
    pack = Program("gzip x", input_paths=["x"], output_paths=["x.gz"])
    with client.new_session() as session:
        (packed,) = fetched(session, pack(x=blob("text")))
        assert gzip.decompress(packed) == b"text"


@program
def any_label_can_be_an_argument(client, _folder):
    labels = ["input data", "/data/in.txt", "../up", "-n", "a;b", "+out", "", None]
    with client.new_session() as session:
        given = [blob(str(number), label=label) for number, label in enumerate(labels)]
        plain = tasks.Execute(["echo", blob("", label="sub/in.txt")], stdout=True)
        shown = tasks.Execute(["cat", *given], stdout=True, shell=True)
        assert fetched(session, shown, plain) == [b"01234567", b"sub/in.txt\n"]


@program
def drawing(client, _folder):
    with client.new_session() as session:
        first = tasks.Concat([blob("a", label='say "hi"')])
        first.output.keep()
        session.submit()
        tasks.Sleep(first, 0)
        graph = session.make_graph()
        lines = graph.make_dot("G").splitlines()
    assert (lines[0], lines[-1], graph.size) == ("digraph G {", "}", 5)
    assert [sum([word in line for line in lines]) for word in ("oval", "box", "->", r"say \"hi\"")] == [
        2,
        3,
        4,
        1,
    ]
